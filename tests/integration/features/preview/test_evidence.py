"""Test the warnings that rest on what already fails in a cluster, or on what depends on the affected pods."""

import pytest

from kube32_sim import Cluster
from kube32_sim.cli import main
from tests.integration.features.preview.exports import (
    READY,
    bound_claim,
    build_object,
    failing,
    mounting,
    namespace,
    node,
    restarted,
    running,
    service,
    updated,
    workload,
)
from tests.integration.features.preview.helpers import budget
from tests.support import objects
from tests.support.objects import named_pod

NODES = [node("a"), node("b")]
WEB = running("web", "a")
DRAIN = ("--drain", "a")
SURVIVE = ("--survive", "node")
STUCK = failing("other", "b", reason="ContainerCreating")


def vertical_autoscaler(mode):
    target = {"kind": "Deployment", "name": "web"}
    return build_object(
        "autoscaling.k8s.io/v1", "VerticalPodAutoscaler", "web", targetRef=target, updatePolicy={"updateMode": mode}
    )


DOUBTFUL_DRAINS = {
    "may change the requests": [*NODES, *WEB, vertical_autoscaler("Recreate")],
    "(node port)": [*NODES, *WEB, service("web", type="NodePort")],
    "(volume provisioner)": [
        *NODES,
        *running("disks", "a", containers=[objects.container(image="local-path-provisioner")]),
    ],
    "(file server)": [
        *NODES,
        *WEB,
        service("web", clusterIP="10.96.0.9"),
        *bound_claim(nfs={"server": "10.96.0.9", "path": "/"}),
    ],
    "(image registry)": [
        *NODES,
        *WEB,
        service("web"),
        *running("app", "b", containers=[objects.container(image="web.default.svc:443/app")]),
    ],
}
HARMLESS_DRAINS = {
    "pod needs no pod network": [*running("web", "a", hostNetwork=True), *STUCK],
    "unrelated DaemonSet crashes": [*WEB, *failing("logs", "ab", "DaemonSet")],
    "stuck pod may wait for its volume": [*WEB, *failing("other", "b", reason="ContainerCreating", **mounting())],
    "autoscaler only recommends": [*WEB, vertical_autoscaler("Off")],
}


@pytest.mark.parametrize(("warning", "existing"), DOUBTFUL_DRAINS.items(), ids=DOUBTFUL_DRAINS)
def test_drain_names_the_sign_of_trouble(preview_files, warning, existing):
    code, _, err = preview_files(existing, [], *DRAIN)
    assert (code, warning in err, err.count("Warning")) == (0, True, 1), err


@pytest.mark.parametrize("existing", HARMLESS_DRAINS.values(), ids=HARMLESS_DRAINS)
def test_drain_ignores_trouble_that_cannot_affect_it(preview_files, existing):
    code, _, err = preview_files([*NODES, *existing], [], *DRAIN)
    assert (code, "Warning" in err) == (0, False), err


@pytest.mark.parametrize("question", [(), SURVIVE, ("--how-many",), ("--nodes-needed",), ("--explain", "web-0")])
def test_every_question_names_a_broken_node_that_ties_for_a_pod(preview_files, question):
    assert (
        "stuck in ContainerCreating on b"
        in preview_files([*NODES, *running("peer", "a"), *STUCK], [workload("web")], *question)[2]
    )


def test_broken_node_that_cannot_get_the_pod_is_not_named(preview_files):
    pod = named_pod("p", nodeSelector={"kubernetes.io/hostname": "a"})
    assert "Warning" not in preview_files([*NODES, *running("peer", "a"), *STUCK], [pod])[2]


def test_how_many_names_the_failing_pods_of_the_workload(preview_files):
    assert "unlike default/web-0" in preview_files([*NODES, *failing("web", "a")], WEB[:1], "--how-many")[2]


@pytest.mark.parametrize(
    ("existing", "warning"),
    [
        ([*running("web", "aab"), budget(minAvailable=2)], "fewer pods would stay ready"),
        ([*running("web", "aab"), budget(minAvailable=1)], ""),
        (running("web", "a", tolerations=[{"operator": "Exists"}]), "stay on it: default/web-0"),
    ],
)
def test_survive_names_what_is_lost_with_a_node(preview_files, existing, warning):
    err = preview_files([*NODES, *existing], [], *SURVIVE)[2]
    assert (warning in err, err.count("Warning")) == (True, int(bool(warning)))


def test_ingresses_are_read_from_a_running_cluster(capsys):
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 443}}}}
    ingress = build_object("networking.k8s.io/v1", "Ingress", "shop", rules=[{"http": {"paths": [path]}}])
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        for obj in (workload("web"), service("web"), ingress):
            cluster.apply(obj)
        cluster.advance(30)
        assert main.run(["preview", "--server", cluster.url, *SURVIVE]) == 0
    assert "(Ingress shop)" in capsys.readouterr().err


def test_recreate_rollout_is_stuck_behind_a_pod_on_a_failed_node(preview_files):
    down = updated(node("a"), "status", conditions=[{**READY, "status": "Unknown"}])
    deployment = updated(WEB[0], "spec", strategy={"type": "Recreate"})
    code, _, err = preview_files([down, node("b"), deployment, WEB[1]], [restarted(deployment)])
    assert (code, "waits for pods to stop on nodes that are not Ready: a" in err) == (1, True)


def test_stateful_set_cannot_scale_up_behind_a_failing_replica(preview_files):
    assert preview_files([*NODES, *failing("db", "a", "StatefulSet")], [workload("db", 3, "StatefulSet")])[0] == 1


def test_openshift_node_selector_does_not_hide_the_warning_about_tolerations(preview_files):
    tolerations = "scheduler.alpha.kubernetes.io/defaultTolerations"
    annotations = {"openshift.io/node-selector": "pool=app", tolerations: '[{"key": "spot", "operator": "Exists"}]'}
    existing = [node("a", {"pool": "app"}), namespace("team", annotations)]
    code, _, err = preview_files(existing, [workload("web", namespace="team")])
    assert (code, [name in err for name in annotations], err.count("Warning")) == (0, [True, True], 2), err
