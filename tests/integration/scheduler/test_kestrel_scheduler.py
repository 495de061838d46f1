"""The Kestrel scheduler profile in a cluster: placement, preemption and unsupported features."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from kube32_sim.kestrel import selection
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from tests.integration.scheduler.harness import (
    HOSTNAME,
    PRIORITIES,
    REQUIRED,
    SCHEDULER_ONLY,
    ZONE,
    SchedulerHarness,
    affinity_spec,
    scheduling_message,
    start_harness,
)
from tests.support import objects


@pytest.fixture
async def harness() -> AsyncIterator[SchedulerHarness]:
    async with start_harness(scheduler_profile="kestrel") as instance:
        yield instance


async def test_cpu_requests_limit_placement(harness: SchedulerHarness) -> None:
    assert (await harness.pod("first", cpu="1500m"))["spec"]["nodeName"] == "n1"
    assert scheduling_message(await harness.pod("second", cpu="501m")) == "0/1 nodes are available: 1 Insufficient cpu."
    assert (await harness.pod("third", cpu="500m"))["spec"]["nodeName"] == "n1"


async def test_least_allocated_node_is_preferred(harness: SchedulerHarness) -> None:
    await harness.node("n2", cpu="4")
    assert [(await harness.pod(f"p{i}"))["spec"]["nodeName"] for i in range(4)] == ["n2", "n1", "n2", "n2"]


async def test_taint_blocks_pods_without_toleration(harness: SchedulerHarness) -> None:
    await harness.set_node_spec("n1", taints=[{"key": "hw", "value": "gpu", "effect": "NoSchedule"}])
    assert scheduling_message(await harness.pod("p")) == "0/1 nodes are available: 1 node(s) had untolerated taint(s)."
    tolerant = await harness.pod("q", tolerations=[{"key": "hw", "operator": "Exists"}])
    assert tolerant["spec"]["nodeName"] == "n1"
    await harness.set_node_spec("n1")
    await harness.cluster.advance("2s")
    assert await harness.node_of("p") == "n1"


@pytest.mark.parametrize("max_scan_nodes", [100, 0], ids=["scan", "vectorized"])
async def test_anti_affinity_spreads_pods_across_zones(harness: SchedulerHarness, monkeypatch, max_scan_nodes) -> None:
    monkeypatch.setattr(selection, "MAX_SCAN_NODES", max_scan_nodes)
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 0)
    await harness.node("n2", zone="a")
    await harness.node("n3", zone="b")
    placed = [await harness.pod(f"p{i}", labels={"app": "x"}, **affinity_spec(ZONE, app="x")) for i in range(3)]
    assert [pod["spec"].get("nodeName") for pod in placed] == ["n1", "n3", None]
    assert scheduling_message(placed[2]) == "0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules."


async def test_pod_affinity_colocates_pods_on_node(harness: SchedulerHarness) -> None:
    await harness.node("n2")
    near = affinity_spec(HOSTNAME, "podAffinity", app="db")
    assert "didn't match pod affinity rules" in scheduling_message(await harness.pod("web", cpu="0", **near))
    await harness.pod("db", labels={"app": "db"})
    await harness.cluster.advance("2s")
    assert await harness.node_of("web") == await harness.node_of("db") == "n1"


async def test_zone_relabel_moves_pods_to_new_affinity_domain(harness: SchedulerHarness) -> None:
    await harness.node("n2", zone="b")
    await harness.pod("one", labels={"app": "x"}, **affinity_spec(ZONE, app="x"))
    await harness.client.patch(NODES, "", "n1", {"metadata": {"labels": {ZONE: "b"}}})
    assert not (await harness.pod("two", labels={"app": "x"}, **affinity_spec(ZONE, app="x")))["spec"].get("nodeName")


async def test_deleting_pod_releases_resources_and_anti_affinity(harness: SchedulerHarness) -> None:
    await harness.pod("one", cpu="2", labels={"app": "x"}, **affinity_spec(HOSTNAME, app="x"))
    await harness.pod("two", cpu="2", labels={"app": "x"})
    await harness.force_delete("one")
    await harness.cluster.advance("2s")
    assert await harness.node_of("two") == "n1"


async def test_nomination_reserves_freed_capacity(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2", level="low")
    await harness.pod("urgent", cpu="2", level="high")
    await harness.cluster.advance("1s")
    await harness.force_delete("old")
    others = [await harness.pod("thief", cpu="1"), await harness.pod("equal", cpu="1", level="high")]
    assert [pod["spec"].get("nodeName") for pod in others] == [None, None]
    assert [pod["status"].get("nominatedNodeName") for pod in others] == [None, None]
    await harness.cluster.advance("1s")
    assert await harness.node_of("urgent") == "n1"


async def test_higher_priority_pod_takes_over_nomination_without_new_victims(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2", level="low")
    await harness.pod("urgent", cpu="2", level="middle")
    await harness.cluster.advance("1s")
    await harness.pod("first", cpu="2", level="high")
    await harness.cluster.advance("2s")
    assert (await harness.nominated("first"), await harness.nominated("urgent")) == ("n1", "")
    assert await harness.terminating() == ["old"]
    await harness.force_delete("old")
    await harness.cluster.advance("2s")
    assert (await harness.node_of("first"), await harness.node_of("urgent")) == ("n1", "")


async def test_preemption_evicts_only_necessary_victims(harness: SchedulerHarness) -> None:
    for name, level in (("a", "low"), ("b", ""), ("c", "low"), ("d", "middle")):
        await harness.pod(name, cpu="500m", level=level)
    await harness.pod("urgent", cpu="1", level="high")
    await harness.cluster.advance("1s")
    assert await harness.terminating() == ["b", "c"]  # Among equal priorities, the newest is evicted.
    await harness.cluster.advance("20s")
    assert await harness.terminating() == ["b", "c"]


async def test_preemption_policy_never_evicts_nothing(harness: SchedulerHarness) -> None:
    await harness.client.create(
        PRIORITY_CLASSES, "", {"metadata": {"name": "patient"}, "value": 500, "preemptionPolicy": "Never"}
    )
    await harness.pod("old", cpu="2")
    await harness.pod("patient", cpu="2", level="patient")
    await harness.cluster.advance("5s")
    assert await harness.terminating() == []
    assert await harness.nominated("patient") == ""


async def test_highest_priority_pending_pod_is_scheduled_first(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2", level="high")
    for level in ("low", "high", "middle"):
        await harness.pod(f"of-{level}", cpu="2", level=level)
    await harness.force_delete("old")
    await harness.cluster.advance("2s")
    assert [await harness.node_of(f"of-{level}") for level in PRIORITIES] == ["", "", "n1"]


async def test_nominated_pod_binds_to_another_free_node(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2")
    await harness.pod("urgent", cpu="2", level="high")
    await harness.cluster.advance("1s")
    await harness.node("n2")
    await harness.cluster.advance("1s")
    assert await harness.node_of("urgent") == "n2"


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        (
            {
                "topologySpreadConstraints": [
                    {"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
                ]
            },
            "spec.topologySpreadConstraints[0].whenUnsatisfiable: Kestrel does not support DoNotSchedule",
        ),
        (
            {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "v"}}]},
            "spec.volumes[0].persistentVolumeClaim: Kestrel supports volume claims only on boards",
        ),
        (
            affinity_spec("rack", app="x"),
            f"spec.affinity.podAntiAffinity.{REQUIRED}[0].topologyKey: Kestrel supports only",
        ),
    ],
)
async def test_unsupported_field_keeps_pod_pending_and_is_named(
    harness: SchedulerHarness, spec: JsonObject, field: str
) -> None:
    pod = await harness.pod("p", **spec)
    assert find_condition(pod, "PodScheduled")["reason"] == "Unschedulable"
    assert scheduling_message(pod).startswith(field)
    await harness.cluster.advance("2s")
    assert await harness.node_of("p") == ""
    (event,) = await harness.events("FailedScheduling")
    assert event["message"] == scheduling_message(pod)


async def test_zone_affinity_requires_zone_labels(harness: SchedulerHarness) -> None:
    await harness.client.patch(NODES, "", "n1", {"metadata": {"labels": {ZONE: None}}})
    assert scheduling_message(await harness.pod("p", **affinity_spec(ZONE, app="x"))) == (
        f"spec.affinity.podAntiAffinity.{REQUIRED}[0].topologyKey: "
        f"node n1 has no {ZONE} label, which the pod's affinity terms require"
    )
    assert (await harness.pod("q"))["spec"]["nodeName"] == "n1"
    await harness.client.patch(NODES, "", "n1", {"metadata": {"labels": {ZONE: "a"}}})
    await harness.cluster.advance("2s")
    assert await harness.node_of("p") == "n1"


async def test_duplicate_hostname_labels_block_hostname_affinity(harness: SchedulerHarness) -> None:
    await harness.node("n2")
    await harness.client.patch(NODES, "", "n2", {"metadata": {"labels": {HOSTNAME: "n1"}}})
    assert scheduling_message(await harness.pod("p", **affinity_spec(HOSTNAME, app="x"))).startswith(
        f"spec.affinity.podAntiAffinity.{REQUIRED}[0].topologyKey: nodes n1, n2 share kubernetes.io/hostname=n1"
    )
    assert (await harness.pod("plain"))["spec"]["nodeName"] == "n1"
    await harness.pod("loner", nodeName="n1", **affinity_spec(HOSTNAME, app="x"))
    assert scheduling_message(await harness.pod("q")).startswith("spec: nodes n1, n2 share")


async def test_unsupported_anti_affinity_of_bound_pod_blocks_matching_pods(harness: SchedulerHarness) -> None:
    await harness.pod("odd", nodeName="n1", **affinity_spec("rack", app="x"))
    assert (await harness.pod("other", labels={"app": "y"}))["spec"]["nodeName"] == "n1"
    elsewhere = await harness.client.create(PODS, "kube-system", objects.pod("p", labels={"app": "x"}))
    assert elsewhere["spec"]["nodeName"] == "n1"
    pending = await harness.pod("p", cpu="0", labels={"app": "x"})
    assert scheduling_message(pending).startswith(
        "metadata.labels: may match a term of pod default/odd on node n1: spec.affinity.podAntiAffinity"
    )
    await harness.force_delete("odd")
    await harness.cluster.advance("2s")
    assert await harness.node_of("p") == "n1"


async def test_node_with_uncountable_pod_accepts_no_new_pods(harness: SchedulerHarness) -> None:
    for name in ("odd", "odder"):
        await harness.pod(name, nodeName="n1", resources={"requests": {"cpu": "1"}})
    assert scheduling_message(await harness.pod("p", cpu="0")) == (
        "0/1 nodes are available: 1 node(s) had a pod whose requests Kestrel cannot count "
        "(default/odd: spec.resources)."
    )
    await harness.force_delete("odd", "odder")
    await harness.cluster.advance("2s")
    assert await harness.node_of("p") == "n1"


@pytest.mark.parametrize(
    ("cpu", "spec", "reason"),
    [
        ("many", {}, "node(s) had a field that Kestrel cannot parse (status.allocatable[cpu])"),
        (
            "1",
            affinity_spec(ZONE, app="x"),
            f"spec.affinity.podAntiAffinity.{REQUIRED}[0].topologyKey: "
            f"node n has no {ZONE} label, which the pod's affinity terms require",
        ),
    ],
)
def test_explanation_names_what_kestrel_cannot_evaluate(cpu: str, spec: JsonObject, reason: str) -> None:
    algorithm = KestrelAlgorithm()
    algorithm.cache.put_node(objects.node("n", allocatable={"cpu": cpu}), 1)
    pod = algorithm.cache.read_pod(objects.stored_pod("p", spec=spec))
    assert algorithm.explain(pod, algorithm.cache.table.nodes.values()) == {"n": reason}


async def test_running_pods_are_not_counted_twice_on_boards() -> None:
    async with Engine(nodes=1, clock="virtual", scheduler_profile="kestrel") as cluster:
        client = cluster.client
        await cluster.advance("5s")
        total = int(
            (await client.get(NODES, "", "esp32-node-01"))["status"]["allocatable"]["memory"].removesuffix("Ki")
        )

        async def pod(name: str, kib: int) -> str:
            created = await client.create(PODS, "default", objects.sized_pod(name, f"{kib}Ki"))
            return str(created["spec"].get("nodeName", ""))

        assert await pod("runs", 100) == "esp32-node-01"
        await cluster.advance("30s")
        remaining = (await client.get(NODES, "", "esp32-node-01"))["status"]["allocatable"]["memory"]
        assert remaining == f"{total - 100}Ki"
        assert await pod("too-large", total - 99) == ""
        assert await pod("exact", total - 100) == "esp32-node-01"


async def test_nominations_and_victim_order_survive_restart(tmp_path: Path) -> None:
    options = {"scheduler_profile": "kestrel", "store": f"sqlite:{tmp_path / 'store'}"}
    async with start_harness(**options) as harness:
        for name in ("c", "a", "b"):
            await harness.pod(name, cpu="600m")
            await harness.cluster.advance("1s")
        await harness.pod("urgent", cpu="600m", level="high")
        await harness.cluster.advance("1s")
        assert await harness.terminating() == ["b"]
    async with Engine(**SCHEDULER_ONLY, **options) as cluster:
        harness = SchedulerHarness(cluster)
        await harness.force_delete("b")
        assert (await harness.pod("thief", cpu="600m"))["spec"].get("nodeName") is None
        await harness.cluster.advance("2s")
        assert await harness.node_of("urgent") == "n1"
        await harness.force_delete("thief")
        await harness.pod("next", cpu="600m", level="middle")
        await harness.cluster.advance("1s")
        assert await harness.terminating() == ["a"]
