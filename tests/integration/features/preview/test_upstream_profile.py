"""Test previews with the `kubernetes` profile."""

from collections import Counter

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, EXPLANATIONS, JOBS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.source.reading import read_cluster
from tests.conformance.scheduler.results import RECORDED_CASES, cluster_objects, load_case
from tests.integration.features.preview.exports import default_storage_class, job, updated, workload
from tests.integration.features.preview.helpers import HOSTNAME, WEB, machine, nodes_of, preview, status_of, web
from tests.support import objects
from tests.support.objects import container, with_kind

HOST_PORT = {"containers": [container(ports=[{"containerPort": 8080, "hostPort": 8080}])]}
PREFER_APART = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 50, "podAffinityTerm": WEB}]}


def require_node(name):
    terms = [{"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [name]}]}]
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}


@pytest.mark.parametrize(
    "number", [pytest.param(number, marks=[pytest.mark.slow] * bool(number % 10)) for number in range(RECORDED_CASES)]
)
def test_preview_matches_recorded_decision(preview_files, number):
    case = load_case(number)
    expected = case["expected"]
    result = preview_files(cluster_objects(case), [with_kind("Pod", case["pod"])])
    assert result.stderr.startswith("Using --profile kubernetes")
    (placement,) = status_of(result)["placements"]
    feasible = [node for node in placement["nodes"] if node["feasible"]]
    top = placement.get("tieBreak", [placement["node"]] if placement["node"] else [])
    actual = {"outcome": "scheduled", "feasible": [node["name"] for node in feasible], "top": top}
    if len(feasible) > 1:
        actual["totals"] = [node["score"] for node in feasible]
        actual["plugins"] = {name: [node["plugins"][name] for node in feasible] for name in feasible[0]["plugins"]}
    if not feasible:
        actual |= {"outcome": "unschedulable", "message": placement["message"]}
    if "victims" in placement:
        actual |= {"outcome": "preempts", "victims": sorted(victim["pod"] for victim in placement["victims"])}
    assert actual == expected


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("spec", "nodes", "reason"),
    [
        ({"containers": [container(resources={"requests": {"cpu": "100"}})]}, [None], "Insufficient cpu"),
        ({"affinity": {"podAntiAffinity": PREFER_APART}}, ["linux-0", "linux-1"], ""),
        ({}, ["linux-0", "linux-1"] * 2, ""),
        (HOST_PORT, ["linux-0", "linux-1", None], "node(s) didn't have free ports for the requested pod ports"),
        ({"containers": [container(resources={"limits": {"example.com/gpu": "1"}})]}, ["linux-1"], ""),
    ],
    ids=["cpu", "preferred-anti-affinity", "small-replicas", "host-port", "extended-resource"],
)
async def test_preview_scheduler_and_explanation_match_kubernetes(spec, nodes, reason):
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        gpu = {field: {"example.com/gpu": "1"} for field in ("capacity", "allocatable")}
        await cluster.client.patch(NODES, "", "linux-1", {"status": gpu}, subresource="status")
        status = await preview(cluster, objects=[web(len(nodes), **spec)])
        assert nodes_of(status) == nodes
        await cluster.client.create(DEPLOYMENTS, "default", web(len(nodes), **spec))
        await cluster.advance(5)
        pods = (await cluster.client.list(PODS, "default")).items
        assert Counter(pod["spec"].get("nodeName") for pod in pods) == Counter(nodes)
        for pod in (pod for pod in pods if pod["status"]["phase"] != "Running"):
            message = status["placements"][-1]["message"]
            assert message.startswith(f"0/2 nodes are available: 2 {reason}.")
            assert pod["status"]["conditions"][0]["message"] == message
            why = await cluster.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": pod["metadata"]["name"]}}})
            assert [node["reason"] for node in why["status"]["nodes"]] == [reason, reason]


@pytest.mark.sample(2)
@pytest.mark.parametrize("scheduler", ["kube32", "kestrel", "kubernetes"])
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_preview_uses_the_controllers_of_the_server_with_any_scheduler(profile, scheduler):
    requests = {"containers": [container(resources={"requests": {"memory": "1Mi"}})]}
    workloads = [
        (DEPLOYMENTS, workload("running", 3, **requests)),
        (DEPLOYMENTS, updated(workload("paused", **requests), "spec", paused=True)),
        (JOBS, updated(job("queue", **requests), "spec", parallelism=3)),
        (DAEMONSETS, workload("agent", kind="DaemonSet", **requests)),
    ]
    options = {"profile": profile, "scheduler_profile": scheduler, "board": "linux", "clock": "virtual"}
    for resource, manifest in workloads:
        async with Engine(**options) as cluster:
            anchor = with_kind("Pod", objects.pod("anchor", requests={"memory": "1Mi"}))
            status = await preview(cluster, objects=[anchor, manifest])
            await cluster.client.create(PODS, "default", anchor)
            await cluster.client.create(resource, "default", manifest)
            await cluster.advance(1.5 if profile == "kube32" else 0.5)
            pods = (await cluster.client.list(PODS, "default")).items
            assert Counter(nodes_of(status)) == Counter(pod["spec"].get("nodeName") for pod in pods), manifest


async def test_read_cluster_reports_server_profile_and_scheduler():
    async with Engine(scheduler_profile="kestrel", nodes=0, clock="virtual") as cluster:
        state = await read_cluster(cluster.access)
    assert state.server_profile == ("kube32", "kestrel")


def test_unusual_running_pod_counts_and_other_kinds_are_ignored(preview_files):
    claims = {"resourceClaims": [{"name": "gpu", "resourceClaimName": "gpu"}]}
    resident = updated(objects.sized_pod("old", "24Gi", nodeName="a", **claims), "status", phase="Running")
    existing = [machine("a"), resident, objects.config_map_manifest()]
    status = status_of(preview_files(existing, [objects.sized_pod("new", "24Gi")]))
    assert status["placements"][0]["nodes"][0]["detail"] == "memory 24Gi requested, 8Gi free of 32Gi"
    assert preview_files(existing, [web(1, **claims)]).exit_code == 1, "the claim does not exist"


def test_wide_output_shows_plugins_and_ties(preview_files):
    out = preview_files(map(machine, "ab"), [web(1)], output="wide").stdout
    assert "PodTopologySpread" in out
    assert "first by name of 2 tied" in out


def test_daemon_set_follows_node_affinity(preview_files):
    daemon = workload("web", kind="DaemonSet", affinity=require_node("b"))
    assert nodes_of(status_of(preview_files(map(machine, "abc"), [daemon]))) == ["b"]


def test_claim_templates_use_volumes_or_default_class(preview_files):
    stateful = updated(workload("web", 2, "StatefulSet"), "spec", volumeClaimTemplates=[objects.claim_manifest("data")])
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    volume = objects.manifest("PersistentVolume", "v", spec=spec)
    assert nodes_of(status_of(preview_files([machine("a")], [stateful, volume]))) == ["a", None]
    result = preview_files([machine("a"), default_storage_class("csi")], [stateful])
    assert result.exit_code == 0, result.stderr
    assert nodes_of(status_of(result)) == ["a", "a"], result.stderr


@pytest.mark.parametrize(
    ("spec", "change"),
    [
        (HOST_PORT, "remove host port 8080"),
        ({"affinity": require_node("b")}, "remove the node affinity"),
        (
            {"topologySpreadConstraints": [{**WEB, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]},
            f"remove the spread constraint on {HOSTNAME}",
        ),
    ],
)
def test_explain_suggests_pod_and_node_changes(preview_files, spec, change):
    result = preview_files([machine("a"), machine("b", unschedulable=True)], [web(2, **spec)], "--explain", "web-1")
    status = status_of(result)
    assert {change, "uncordon node b"} <= {item["text"] for item in status["changes"]}


@pytest.mark.slow
@pytest.mark.parametrize(("spec", "fit", "survive", "lacking"), [({}, 30, 20, {"pods": 3}), (HOST_PORT, 3, 2, {})])
def test_capacity_respects_pod_limit_and_host_ports(preview_files, spec, fit, survive, lacking):
    status = status_of(preview_files(map(machine, "abc"), [web(1, **spec)], "--how-many", "--survive", "node"))
    assert status["capacity"]["rounds"] == fit
    assert status["survival"]["rounds"] == survive
    assert status["capacity"]["stop"]["lacking"] == lacking


def test_preview_tolerates_duplicate_invalid_and_custom_objects(passing_preview):
    node = updated(machine("a"), "metadata", uid="1")
    flux = {"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": {"name": "f"}}
    err = passing_preview([node, node, flux, objects.pod_manifest(hostNetwork="yes")], [web(1)])
    assert err.count("the object is ignored") == 1


def test_priority_class_is_inferred_from_pods_in_the_file(preview_files):
    existing = objects.pod_manifest(nodeName="a", priorityClassName="high", priority=9)
    assert preview_files([machine("a"), existing], [web(1, priorityClassName="high")]).exit_code == 0


def test_new_claim_warns_if_the_file_has_no_storage_class(passing_preview):
    assert "no StorageClass was found" in passing_preview([machine("a")], [web(1), objects.claim_manifest("data")])


@pytest.mark.parametrize("spec", [HOST_PORT, {"containers": [container(resources={"requests": {"cpu": "3"}})]}])
def test_kubelet_rejects_preassigned_pod_that_does_not_fit(failing_preview, spec):
    err = failing_preview([machine("a", unschedulable=True)], [web(2, nodeName="a", **spec)])
    assert "1 of 2 pods would not pass kubelet admission" in err


def test_host_network_daemon_set_tolerates_unavailable_network(preview_files):
    node = machine("a", taints=[{"key": "node.kubernetes.io/network-unavailable", "effect": "NoSchedule"}])
    daemon = workload("web", kind="DaemonSet", hostNetwork=True)
    assert nodes_of(status_of(preview_files([node], [daemon]))) == ["a"]
