"""When a node acts on a fault, or on the deletion of its Node."""

from __future__ import annotations

from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import NODES, PODS
from tests.support.pod_cluster import PodCluster
from tests.support.scripts import KEEP, script

NODE = "linux-0"


async def list_phases(pods: PodCluster) -> list[str]:
    return sorted(pod["status"]["phase"] for pod in (await pods.client.list(PODS)).items)


async def test_kubelet_keeps_the_pace_of_evictions_under_memory_pressure(pods: PodCluster) -> None:
    for name in "abc":
        await pods.create(name=name)
    await pods.fault(NODE, "memory-pressure")
    await pods.advance(4)
    await pods.advance(2)
    assert await list_phases(pods) == ["Failed", "Running", "Running"]
    await pods.advance(5)
    assert await list_phases(pods) == ["Failed", "Failed", "Running"]


async def test_node_powers_off_thirty_seconds_after_its_shutdown_began(pods: PodCluster) -> None:
    await pods.fault(NODE, "shutdown")
    await pods.advance(15)
    for seconds, fault in ((14, "shutdown"), (1, "stopped")):
        await pods.cluster.advance(seconds)
        assert (await pods.cluster.client.get(NODES, "", NODE))["metadata"]["annotations"][FAULT] == fault


async def test_partitioned_node_sees_a_deletion_only_when_it_is_healed(pods: PodCluster) -> None:
    await pods.create(script("trap 'echo term; exit 0' TERM; sleep 600 & wait"), metadata=KEEP)
    await pods.fault(NODE, "partitioned")
    await pods.delete()
    await pods.advance(10)
    await pods.heal(NODE)
    assert (await pods.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:10Z"


async def test_kubelet_does_not_recreate_a_deleted_node(pods: PodCluster) -> None:
    await pods.advance(1)
    await pods.client.delete(NODES, "", NODE)
    await pods.cluster.advance(60)
    assert not (await pods.cluster.client.list(NODES)).items
