"""Test that a preview ends, and gives the reason, if the cluster would replace pods forever."""

import random

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.questions.prediction import predict
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.exports import updated, workload, write_export
from tests.integration.features.preview.helpers import machine, named, to_manifests
from tests.support.endless_preemption import (
    BATCH,
    EXPLANATION,
    HIGH,
    HOSTNAME,
    URGENT,
    ZONE,
    build_affinity,
    prepare_loop,
)
from tests.support.explanations import explain
from tests.support.objects import deployment_manifest, named_pod, pod_template, sized_pod, with_metadata
from tests.support.seeds import choose_size

APPS = ("a", "b", "c", "d", "e")
PRIORITIES = {"low": 0, "medium": 100, "high": 1000}
TAINT = {"key": "broken", "effect": "NoExecute"}


@pytest.mark.parametrize("topology", [HOSTNAME, ZONE])
def test_preview_says_that_the_preemptor_may_never_get_its_node(topology, tmp_path, run_cli):
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=2") as cluster:
        app = write_export(tmp_path / "app.json", [prepare_loop(cluster, topology)])
        result = run_cli("preview", "--server", cluster.url, "-f", app)
    assert result.exit_code == 1
    assert EXPLANATION in result.stdout
    assert "1 of 1 pods would not be placed" in result.stderr


def test_preview_under_kestrel_preempts_a_daemon_pod_only_once(tmp_path, run_cli):
    app = write_export(tmp_path / "app.json", [URGENT])
    with Cluster(profile="kubernetes", scheduler_profile="kestrel", clock="virtual", nodes="linux=1") as cluster:
        cluster.apply([HIGH, workload("batch", kind="DaemonSet")])
        cluster.advance(5)
        result = run_cli("preview", "--server", cluster.url, "-f", app)
    assert result.exit_code == 0
    assert "evicts 1: default/batch-" in result.stdout


@pytest.fixture
def preview_during_loop(tmp_path, run_cli):
    """Return a function that previews manifests on a cluster in which `urgent` is already preempting forever."""

    def run(manifests, *options):
        files = ["-f", write_export(tmp_path / "app.json", manifests)] if manifests else []
        with Cluster(profile="kubernetes", clock="virtual", nodes="linux=1") as cluster:
            cluster.apply([HIGH, BATCH])
            cluster.advance(5)
            cluster.apply(URGENT)
            cluster.advance(3)
            return run_cli("preview", "--server", cluster.url, *files, *options)

    return run


def test_existing_loop_is_only_a_warning_for_an_unrelated_pod(preview_during_loop):
    result = preview_during_loop([named_pod("other")])
    assert result.exit_code == 0
    assert "these pods would also not run: default/urgent" in result.stderr


def test_explanation_of_a_looping_pod_finds_that_a_new_node_helps(preview_during_loop):
    result = preview_during_loop([], "--explain", "urgent")
    assert EXPLANATION in result.stdout
    assert "add one linux node" in result.stdout


async def test_loop_in_one_trial_does_not_keep_the_pod_from_preempting_in_the_next():
    """Each trial lets the pod onto one node. It would preempt forever on a, but only once on b."""
    batch = workload("batch", nodeSelector={HOSTNAME: "a"})
    standalone = with_metadata(named_pod("standalone", nodeName="b"), labels={"app": "batch"})
    urgent = updated(URGENT, "spec", nodeSelector={"open": "yes"})
    open_node = {"metadata": {"labels": {"open": "yes"}}}
    async with open_copy(ClusterState([machine("a"), machine("b")], []), "kubernetes", PreviewControlPlane) as copy:
        await predict(copy, to_manifests(HIGH, batch, standalone, urgent))
        async with copy.trial():
            await copy.client.patch(NODES, "", "a", open_node)
            await copy.settle()
            assert copy.has_given_up_preempting(await copy.client.get(PODS, "default", "urgent"))
        async with copy.trial():
            await copy.client.patch(NODES, "", "b", open_node)
            await copy.settle()
            pod = await copy.client.get(PODS, "default", "urgent")
    assert pod["spec"].get("nodeName") == "b"


def test_search_for_nodes_ends_if_the_looping_pod_cannot_use_a_new_one(tmp_path, run_cli):
    pinned = {**URGENT, "spec": {**URGENT["spec"], "nodeSelector": {HOSTNAME: "linux-0"}}}
    batch = workload("batch", nodeSelector={HOSTNAME: "linux-0"})
    app = write_export(tmp_path / "app.json", [pinned])
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=1") as cluster:
        cluster.apply([HIGH, batch])
        cluster.advance(5)
        result = run_cli("preview", "--server", cluster.url, "--nodes-needed", "-f", app)
    assert result.exit_code == 1
    assert EXPLANATION in result.stdout + result.stderr


@pytest.mark.parametrize(("kind", "seconds"), [("Deployment", 0), ("Deployment", 2), ("DaemonSet", 0)])
def test_preview_says_that_a_taint_keeps_evicting_the_pods(kind, seconds, preview_files):
    web = workload("web", kind=kind, tolerations=[{**TAINT, "operator": "Exists", "tolerationSeconds": seconds}])
    result = preview_files([machine("n1", taints=[TAINT])], [web], "--profile", "kubernetes", output="table")
    assert result.exit_code == 1
    assert "a NoExecute taint of its node keeps evicting this pod and its replacements" in result.stdout


def generate_workload(rng: random.Random, app: str) -> JsonObject:
    """Generate a Deployment or a pod with a priority, and usually with an affinity or anti-affinity to another app."""
    spec = sized_pod(app, rng.choice(["1Gi", "1Gi", "6Gi"]), priorityClassName=rng.choice(list(PRIORITIES)))["spec"]
    if kind := rng.choice(["podAntiAffinity", "podAntiAffinity", "podAntiAffinity", "podAffinity", None]):
        spec["affinity"] = build_affinity(kind, rng.choice(APPS), rng.choice([HOSTNAME, ZONE]))
    if rng.random() < 0.6:
        return deployment_manifest(app, rng.randint(1, 3), template=pod_template(app, **spec))
    return with_metadata(named_pod(app, **spec), labels={"app": app})


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("profile", "seed"),
    [
        *(("kubernetes", seed) for seed in choose_size(range(4, 84, 4), long=range(500))),  # 44 and 80 have a loop.
        *(("kestrel", seed) for seed in choose_size(range(8), long=range(200))),
    ],
)
def test_previews_and_advances_of_a_random_fleet_end(profile, seed, tmp_path, run_cli):
    rng = random.Random(seed)
    with Cluster(profile=profile, clock="virtual", nodes=f"linux={rng.randint(1, 3)}") as cluster:
        for node in cluster.list("nodes"):
            cluster.patch(f"node/{node['metadata']['name']}", {"metadata": {"labels": {ZONE: rng.choice("ab")}}})
        for name, value in PRIORITIES.items():
            cluster.apply(named("scheduling.k8s.io/v1", "PriorityClass", name, value=value))
        for app in APPS:
            change = generate_workload(rng, app)
            result = run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "app.json", [change]))
            assert result.exit_code in (0, 1), result.stderr
            assert "would not finish" not in result.stderr
            cluster.apply(change)
            cluster.advance(10)
            if change["kind"] == "Pod":
                assert ("may never" in result.stdout) == ("may never" in str(explain(cluster, "Pod", app)))


def test_taint_that_is_tolerated_for_minutes_does_not_end_the_preview_early(preview_files):
    toleration = {**TAINT, "operator": "Exists", "tolerationSeconds": 300}
    template = pod_template("web", nodeName="a", tolerations=[toleration])
    deployment = deployment_manifest("web", template=template, minReadySeconds=400)
    result = preview_files([machine("a", taints=[TAINT])], [deployment], output="table")
    assert "keeps evicting" not in result.stdout
    assert "would not finish" in result.stderr


def build_rejected_and_large_deployments() -> list[JsonObject]:
    """Return two replicas that every kubelet rejects, and four that each need a node of their own."""
    rejected = workload("web", securityContext={"sysctls": [{"name": "kernel.msgmax", "value": "1"}]})
    large = workload("large")
    rejected["spec"]["replicas"], large["spec"]["replicas"] = 2, 4
    for deployment, memory in ((rejected, "1Mi"), (large, "9Gi")):
        deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"memory": memory}}
    return [rejected, large]


def test_search_for_nodes_counts_each_replica_of_a_failing_deployment_once(tmp_path, run_cli):
    app = write_export(tmp_path / "app.json", build_rejected_and_large_deployments())
    result = run_cli("preview", "--profile", "kubernetes", "--nodes", "2", "--nodes-needed", "-f", app)
    assert result.stdout.splitlines()[0] == (
        "No. These pods would not run, for the reasons below: default/web-0, default/web-1. "
        "All other pods fit with 2 more nodes."
    )


def test_search_for_nodes_ignores_the_retries_of_a_deployment_that_already_fails(run_cli):
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=2") as cluster:
        cluster.apply(build_rejected_and_large_deployments())
        cluster.advance(2)
        result = run_cli("preview", "--server", cluster.url, "--nodes-needed")
    assert result.stdout.splitlines()[0] == "All pods fit with 2 more nodes."
