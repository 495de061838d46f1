"""Test that a fork's kubelets and controllers resume from the parent's state."""

from __future__ import annotations

from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, VirtualClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import DEPLOYMENTS, EVENTS, LEASES, NODES, PODS, Client
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.kubelet.process import KubeletGroup
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.objects import MAPS, config_map, node, pod
from tests.support.scenario import FAULT, template, workload
from tests.support.stores import check_consistency
from tests.support.waiting import eventually

PORT_DEPENDENT_RESOURCES = ("services", "endpoints", "endpointslices")


async def get_placements(client: Client) -> dict[str, str]:
    return {item["metadata"]["name"]: item["spec"].get("nodeName", "") for item in (await client.list(PODS)).items}


async def set_node_fault(client: Client, name: str, fault: str = "stopped") -> None:
    await client.patch(NODES, "", name, {"metadata": {"annotations": {FAULT: fault}}})


def keys_written_since(cluster: Cluster, since: int) -> list[str]:
    """Return the keys written after a revision, ignoring heartbeats and the API server's own address."""
    events = (event for event in cluster.store._log if event.revision > since)  # type: ignore[attr-defined]
    return [
        event.stored.key
        for event in events
        if event.stored.group_resource[1] not in PORT_DEPENDENT_RESOURCES and not event.heartbeat
    ]


async def test_node_failure_in_fork_does_not_affect_parent() -> None:
    async with Cluster(nodes=4, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=6))
        await cluster.advance("33s")
        before = await get_placements(cluster.client)
        async with cluster.fork() as fork:
            assert await get_placements(fork.client) == before
            await set_node_fault(fork.client, "esp32-node-02")
            await fork.advance("345s")
            after = await get_placements(fork.client)
            moved = {name for name in before if before[name] != after[name]}
            assert moved == {name for name, node_name in before.items() if node_name == "esp32-node-02"} != set()
            assert all(after.values())
        await cluster.advance("345s")
        assert await get_placements(cluster.client) == before


async def test_resuming_components_writes_nothing() -> None:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster:
        for number in range(9):
            await cluster.client.create(PODS, "default", pod(f"p{number}"))
        crashes = {"sim.kube32.io/run-seconds": "7", "sim.kube32.io/exit-code": "1"}
        await cluster.client.create(PODS, "default", pod("crashes", annotations=crashes))
        await cluster.advance("63s")  # No status report is due within this second.
        async with cluster.fork() as fork:
            await fork.settle()
            assert keys_written_since(fork, cluster.store.revision) == []
            await fork.advance("0.001s")
            assert keys_written_since(fork, cluster.store.revision) == []


@pytest.mark.parametrize("duration", ["47s", "61.7s", "10m"])
async def test_fork_keeps_timing_of_heartbeats_restarts_and_deletions(duration: str) -> None:
    async def observe(cluster: Cluster) -> JsonObject:
        pods = {item["metadata"]["name"]: item["status"] for item in (await cluster.client.list(PODS)).items}
        leases = (await cluster.client.list(LEASES, "kube-node-lease")).items
        return pods | {item["metadata"]["name"]: item["spec"]["renewTime"] for item in leases}

    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster:
        crashes = {"sim.kube32.io/run-seconds": "7", "sim.kube32.io/exit-code": "1"}
        await cluster.client.create(PODS, "default", pod("crashes", annotations=crashes))
        await cluster.client.create(PODS, "default", pod("runs"))
        await cluster.client.create(PODS, "default", pod("goes"))
        await cluster.advance("31.3s")
        await cluster.client.delete(PODS, "default", "goes")
        async with cluster.fork() as fork:
            await fork.advance(duration)
            await cluster.advance(duration)
            assert await observe(fork) == await observe(cluster)


async def test_fork_inherits_node_faults() -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("p"))
        await cluster.advance("20s")
        node_name = (await get_placements(cluster.client))["p"]
        await set_node_fault(cluster.client, node_name, "partitioned")
        await cluster.advance("60s")
        async with cluster.fork() as fork:
            await fork.advance("300s")
            assert (await get_placements(fork.client))["p"] not in ("", node_name)
            await set_node_fault(fork.client, node_name, "")
            await fork.advance("30s")
            ready = (await fork.client.get(NODES, "", node_name))["status"]["conditions"]
            assert [condition["status"] for condition in ready if condition["type"] == "Ready"] == ["True"]


async def test_node_without_kubelet_gets_none_in_fork() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await cluster.client.create(NODES, "", node("by-hand"))
        await cluster.advance("60s")
        async with cluster.fork() as fork:
            await fork.advance("60s")
            assert {item.name for item in fork.store.list(("coordination.k8s.io", "leases"))} == {"esp32-node-01"}


async def test_fork_takes_over_nodes_of_remote_kubelets() -> None:
    async with Cluster(nodes=0) as cluster, HttpClient(cluster.access) as http:
        kubelets = KubeletGroup(lambda _: http, RealClock(), IdGenerator(), [("far", "esp32-c3")])
        await kubelets.start()
        await cluster.client.create(PODS, "default", pod("p"))

        def is_running() -> bool:
            stored = cluster.store.get(("", "pods"), "default/p")
            return stored is not None and stored.get_object()["status"]["phase"] == "Running"

        await eventually(is_running, "the pod runs")
        async with cluster.fork() as fork:
            assert isinstance(fork.clock, VirtualClock)
            await kubelets.stop()
            await fork.advance("600s")
            remote_node = await fork.client.get(NODES, "", "far")
            assert [
                condition["status"] for condition in remote_node["status"]["conditions"] if condition["type"] == "Ready"
            ] == ["True"]
            await fork.client.create(PODS, "default", pod("later"))
            await fork.advance("30s")
            assert (await fork.client.get(PODS, "default", "later"))["status"]["phase"] == "Running"


async def test_fork_clock_starts_at_parent_time() -> None:
    async with Cluster(nodes=0) as cluster:
        earlier = cluster.clock.now()
        async with cluster.fork() as fork:
            assert earlier <= fork.clock.now() <= cluster.clock.now()
            assert fork.clock.mode == "Virtual"
            now = fork.clock.now()
            await fork.advance("1h")
            assert fork.clock.now() == pytest.approx(now + 3600, abs=1e-5)


async def test_fork_of_sqlite_cluster_is_not_persisted(tmp_path: Path) -> None:
    file = tmp_path / "cluster.db"
    async with Cluster(nodes=1, clock="virtual", store=f"sqlite:{file}") as cluster:
        await cluster.client.create(MAPS, "default", config_map("before"))
        async with cluster.fork() as fork:
            assert fork.options.store == "memory"
            await fork.client.create(MAPS, "default", config_map("after"))
            await fork.advance("1h")
            assert not fork.store.defers_durability
    async with Cluster(nodes=1, clock="virtual", store=f"sqlite:{file}") as restarted:
        names = {item["metadata"]["name"] for item in (await restarted.client.list(MAPS, "default")).items}
        assert "before" in names
        assert "after" not in names


async def test_fork_does_not_repeat_parent_events() -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("p"))
        await cluster.advance("30s")
        async with cluster.fork() as fork:
            await fork.advance("30s")
            fork_reasons = [item["reason"] for item in (await fork.client.list(EVENTS)).items]
        assert fork_reasons == [item["reason"] for item in (await cluster.client.list(EVENTS)).items]


async def test_nested_fork_is_independent_of_its_parent() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, cluster.fork() as fork:
        await fork.advance("30s")
        await fork.client.create(MAPS, "default", config_map("of-the-fork"))
        async with fork.fork() as nested:
            assert nested.clock.now() == fork.clock.now() > cluster.clock.now()
            await nested.client.delete(MAPS, "default", "of-the-fork")
            await nested.advance("30s")
        assert (await fork.client.get(MAPS, "default", "of-the-fork"))["metadata"]["name"] == "of-the-fork"


@pytest.mark.slow
async def test_fork_of_etcd_replica_runs_standalone_in_memory(etcd: Etcd) -> None:
    store = f"{etcd.url}{fresh_prefix()}"
    async with Cluster(nodes=1, store=store) as cluster, HttpClient(cluster.access) as client:

        def is_registered() -> bool:
            return cluster.store.get(("coordination.k8s.io", "leases"), "kube-node-lease/esp32-node-01") is not None

        await eventually(is_registered, "the leader's board has registered")
        await client.create(MAPS, "default", config_map("before"))
        async with cluster.fork() as fork:
            assert not fork.store.is_optimistic
            await fork.client.create(PODS, "default", pod("p"))
            await fork.advance("60s")
            assert (await fork.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"
            assert (await fork.client.get(MAPS, "default", "before"))["metadata"]["name"] == "before"
            check_consistency(fork.store)  # type: ignore[attr-defined]
        assert cluster.store.get(("", "pods"), "default/p") is None


async def test_node_imported_into_idle_fork_gets_kubelet() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, cluster.fork() as fork:
        loaded = node("came")
        loaded["metadata"]["annotations"] = {"sim.kube32.io/runs-as": "esp32-c3"}
        await fork.client.create(NODES, "", loaded)
        await fork.advance("60s")
        imported = await fork.client.get(NODES, "", "came")
        assert [
            condition["status"] for condition in imported["status"]["conditions"] if condition["type"] == "Ready"
        ] == ["True"]
        assert fork.store.get(("coordination.k8s.io", "leases"), "kube-node-lease/came") is not None
