"""Test the warnings that rest on what already fails in a cluster, or on what depends on the affected pods."""

import pytest

from tests.integration.features.preview.exports import (
    bound_claim,
    build_object,
    failing,
    mounting,
    namespace,
    restarted,
    running,
    service,
    updated,
    workload,
)
from tests.integration.features.preview.helpers import DRAIN, NODES, SURVIVE, budget, machine, unready_machine
from tests.support import objects
from tests.support.objects import named_pod

WEB = running("web", "a")
STUCK = failing("other", "b", reason="ContainerCreating")


def vertical_autoscaler(mode):
    target = {"kind": "Deployment", "name": "web"}
    return build_object(
        "autoscaling.k8s.io/v1", "VerticalPodAutoscaler", "web", targetRef=target, updatePolicy={"updateMode": mode}
    )


DOUBTFUL_DRAINS = {
    "may change the requests": [*WEB, vertical_autoscaler("Recreate")],
    "(node port)": [*WEB, service("web", type="NodePort")],
    "(volume provisioner)": running("disks", "a", containers=[objects.container(image="local-path-provisioner")]),
    "(file server)": [
        *WEB,
        service("web", clusterIP="10.96.0.9"),
        *bound_claim(nfs={"server": "10.96.0.9", "path": "/"}),
    ],
    "(image registry)": [
        *WEB,
        service("web"),
        *running("app", "b", containers=[objects.container(image="web.default.svc:443/app")]),
    ],
}
HARMLESS_DRAINS = {
    "pod needs no pod network": [*running("web", "a", hostNetwork=True), *STUCK],
    "unrelated DaemonSet crashes": [*WEB, *failing("logs", "ab", "DaemonSet")],
    "stuck pod may wait for its volume": [*WEB, *failing("other", "b", reason="ContainerCreating", **mounting())],
    "autoscaler of another workload": [*running("api", "a"), vertical_autoscaler("Recreate")],
    "autoscaler only recommends": [*WEB, vertical_autoscaler("Off")],
}


@pytest.mark.parametrize(("warning", "existing"), DOUBTFUL_DRAINS.items(), ids=DOUBTFUL_DRAINS)
def test_drain_names_the_sign_of_trouble(passing_preview, warning, existing):
    err = passing_preview([*NODES, *existing], [], *DRAIN)
    assert warning in err
    assert err.count("Warning") == 1


@pytest.mark.parametrize("existing", HARMLESS_DRAINS.values(), ids=HARMLESS_DRAINS)
def test_drain_ignores_trouble_that_cannot_affect_it(passing_preview, existing):
    assert "Warning" not in passing_preview([*NODES, *existing], [], *DRAIN)


@pytest.mark.parametrize("question", [(), SURVIVE, ("--how-many",), ("--nodes-needed",), ("--explain", "web-0")])
def test_every_question_names_a_broken_node_that_ties_for_a_pod(passing_preview, question):
    err = passing_preview([*NODES, *running("peer", "a"), *STUCK], [workload("web")], *question)
    assert "stuck in ContainerCreating on b" in err


def test_broken_node_that_cannot_get_the_pod_is_not_named(passing_preview):
    pod = named_pod("p", nodeSelector={"kubernetes.io/hostname": "a"})
    assert "Warning" not in passing_preview([*NODES, *running("peer", "a"), *STUCK], [pod])


def test_how_many_names_the_failing_pods_of_the_workload(passing_preview):
    assert "unlike default/web-0" in passing_preview([*NODES, *failing("web", "a")], WEB[:1], "--how-many")


@pytest.mark.parametrize(
    ("existing", "warning", "count"),
    [
        ([*running("web", "aab"), budget(minAvailable=2)], "fewer pods would stay ready", 1),
        ([*running("web", "aab"), budget(minAvailable=1)], "", 0),
        (running("web", "a", tolerations=[{"operator": "Exists"}]), "stay on it: default/web-0", 1),
    ],
)
def test_survive_names_what_is_lost_with_a_node(preview_files, existing, warning, count):
    err = preview_files([*NODES, *existing], [], *SURVIVE).stderr
    assert warning in err
    assert err.count("Warning") == count


def test_ingresses_are_read_from_a_running_cluster(preview_simulator):
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 443}}}}
    ingress = build_object("networking.k8s.io/v1", "Ingress", "shop", rules=[{"http": {"paths": [path]}}])
    result = preview_simulator([workload("web"), service("web"), ingress], [], *SURVIVE)
    assert result.exit_code == 0
    assert "(Ingress shop)" in result.stderr


def test_recreate_rollout_is_stuck_behind_a_pod_on_a_failed_node(failing_preview):
    deployment = updated(WEB[0], "spec", strategy={"type": "Recreate"})
    err = failing_preview([unready_machine("a"), machine("b"), deployment, WEB[1]], [restarted(deployment)])
    assert "waits for pods to stop on nodes that are not Ready: a" in err


def test_stateful_set_cannot_scale_up_behind_a_failing_replica(preview_files):
    result = preview_files([*NODES, *failing("db", "a", "StatefulSet")], [workload("db", 3, "StatefulSet")])
    assert result.exit_code == 1


def test_openshift_node_selector_does_not_hide_the_warning_about_tolerations(passing_preview):
    tolerations = "scheduler.alpha.kubernetes.io/defaultTolerations"
    annotations = {"openshift.io/node-selector": "pool=app", tolerations: '[{"key": "spot", "operator": "Exists"}]'}
    existing = [machine("a", {"pool": "app"}), namespace("team", annotations)]
    err = passing_preview(existing, [workload("web", namespace="team")])
    assert [name in err for name in annotations] == [True, True]
    assert err.count("Warning") == 2
