"""Test the `slow` node fault, which delays every kubelet operation."""

from itertools import pairwise

import pytest

from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.support.node_health import get_ready_status, get_renew_time, set_node_fault
from tests.support.objects import named_pod, pod
from tests.support.pod_cluster import PodCluster
from tests.support.waiting import step_until

pytestmark = pytest.mark.pod_cluster(profile="kube32")

NODE = "esp32-node-01"


async def count_running(pods: PodCluster) -> int:
    return (await pods.list_phases()).count("Running")


@pytest.mark.parametrize(("fault", "delay"), [("slow", 5), ("slow:2s", 2)])
async def test_pods_start_sequentially_with_delay(pods: PodCluster, fault: str, delay: int) -> None:
    await pods.advance(12)
    await pods.fault(NODE, fault)
    await pods.advance(60)  # Reach a steady state.
    started = pods.cluster.clock.now()
    for name in ("a", "b", "c"):
        await pods.client.create(PODS, "default", pod(name))
    await pods.cluster.settle()
    assert await count_running(pods) == 0
    await step_until(pods.cluster.clock, lambda: count_running(pods), "a pod runs", within=60)
    assert delay <= pods.cluster.clock.now() - started <= 2 * delay  # A status report may have been in progress.
    first = pods.cluster.clock.now()
    await ClusterOperations(pods.cluster).wait_for("pods", "jsonpath={.status.phase}=Running", timeout="1m")
    assert pods.cluster.clock.now() - first == 2 * delay


async def test_delay_shorter_than_lease_keeps_node_ready(pods: PodCluster) -> None:
    await pods.fault(NODE, "slow")
    renewed = set()
    for _ in range(120):
        await pods.advance(1)
        renewed.add(await get_renew_time(pods.cluster, NODE))
        assert await get_ready_status(pods.cluster, NODE) == "True"
    assert 20 <= len(renewed) <= 26


async def test_delay_longer_than_lease_makes_node_flap(pods: PodCluster) -> None:
    await pods.fault(NODE, "slow:25s")
    seen = []
    for _ in range(300):
        await pods.advance(1)
        seen.append(await get_ready_status(pods.cluster, NODE))
    changes = [after for before, after in pairwise(seen) if before != after]
    assert changes.count("Unknown") > 2
    assert changes.count("True") > 2


async def test_clearing_fault_removes_delay(pods: PodCluster) -> None:
    await pods.fault(NODE, "slow:30s")
    await pods.advance(60)
    await pods.heal(NODE)
    await pods.advance(60)  # Let delayed operations finish.
    await pods.create()
    assert await count_running(pods) == 1
    before = pods.cluster.clock.now()
    await pods.advance(300)
    assert await get_renew_time(pods.cluster, NODE) >= before + 295


async def test_renewal_rate_is_unchanged_during_and_after_short_delay(pods: PodCluster) -> None:
    """A slow node leaves the heartbeat fast path, and returns to it when the fault is cleared."""
    await pods.advance(60)
    for fault in ("slow:3s", None):
        await set_node_fault(pods.cluster, NODE, fault)
        await pods.advance(60)
        times = set()
        for _ in range(60):
            await pods.advance(1)
            times.add(await get_renew_time(pods.cluster, NODE))
        assert 11 <= len(times) <= 13, fault


@pytest.mark.parametrize(("fault", "left"), [("slow:40s", 5), ("slow:70s", 0)])
async def test_busy_linux_node_loses_its_pods_only_if_the_delay_exceeds_the_timeout(fault: str, left: int) -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await set_node_fault(cluster, "linux-0", fault)
        for name in "abcde":
            await cluster.client.create(PODS, "default", named_pod(name, nodeName="linux-0"))
        await cluster.advance(1800)
        assert await PodCluster(cluster).list_phases() == ["Running"] * left
