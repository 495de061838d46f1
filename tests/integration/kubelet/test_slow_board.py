"""Test the `slow` node fault, which delays every kubelet operation."""

from __future__ import annotations

from itertools import pairwise

import pytest

from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from tests.support.waiting import step_until

FAULT = "sim.kube32.io/fault"


async def set_fault(cluster: Cluster, fault: str | None) -> None:
    await cluster.client.patch(NODES, "", "esp32-node-01", {"metadata": {"annotations": {FAULT: fault}}})
    await cluster.settle()


async def create(cluster: Cluster, name: str) -> None:
    pod = {"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    await cluster.client.create(PODS, "default", pod)


async def count_running(cluster: Cluster) -> int:
    return sum(pod["status"]["phase"] == "Running" for pod in (await cluster.client.list(PODS, "default")).items)


async def ready_status(cluster: Cluster) -> str:
    node = await cluster.client.get(NODES, "", "esp32-node-01")
    return str(next(item["status"] for item in node["status"]["conditions"] if item["type"] == "Ready"))


@pytest.mark.parametrize(("fault", "delay"), [("slow", 5), ("slow:2s", 2)])
async def test_pods_start_sequentially_with_delay(fault: str, delay: int) -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await cluster.advance(12)
        await set_fault(cluster, fault)
        await cluster.advance(60)  # Reach a steady state.
        started = cluster.clock.now()
        for name in ("a", "b", "c"):
            await create(cluster, name)
        await cluster.settle()
        assert await count_running(cluster) == 0
        await step_until(cluster.clock, lambda: count_running(cluster), "a pod runs", within=60)
        assert delay <= cluster.clock.now() - started <= 2 * delay  # A status report may have been in progress.
        first = cluster.clock.now()
        await cluster.wait_for("pods", "jsonpath={.status.phase}=Running", timeout="1m")
        assert cluster.clock.now() - first == 2 * delay


async def test_delay_shorter_than_lease_keeps_node_ready() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await set_fault(cluster, "slow")
        renewed = set()
        for _ in range(120):
            await cluster.advance(1)
            renewed.add((await cluster.client.get(LEASES, "kube-node-lease", "esp32-node-01"))["spec"]["renewTime"])
            assert await ready_status(cluster) == "True"
        assert 20 <= len(renewed) <= 26


async def test_delay_longer_than_lease_makes_node_flap() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await set_fault(cluster, "slow:25s")
        seen = []
        for _ in range(300):
            await cluster.advance(1)
            seen.append(await ready_status(cluster))
        changes = [after for before, after in pairwise(seen) if before != after]
        assert changes.count("Unknown") > 2
        assert changes.count("True") > 2


async def test_clearing_fault_removes_delay() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await set_fault(cluster, "slow:30s")
        await cluster.advance(60)
        await set_fault(cluster, None)
        await cluster.advance(60)  # Let delayed operations finish.
        await create(cluster, "p")
        await cluster.settle()
        assert await count_running(cluster) == 1
        before = cluster.clock.now()
        await cluster.advance(300)
        lease = await cluster.client.get(LEASES, "kube-node-lease", "esp32-node-01")
        assert parse_time(lease["spec"]["renewTime"]) >= before + 295


async def test_renewal_rate_is_unchanged_during_and_after_short_delay() -> None:
    """A slow node leaves the heartbeat fast path, and returns to it when the fault is cleared."""
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await cluster.advance(60)
        renewals = []

        async def renewed() -> float:
            lease = await cluster.client.get(LEASES, "kube-node-lease", "esp32-node-01")
            return parse_time(lease["spec"]["renewTime"])

        for fault in ("slow:3s", None):
            await set_fault(cluster, fault)
            await cluster.advance(60)
            times = set()
            for _ in range(60):
                await cluster.advance(1)
                times.add(await renewed())
            renewals.append(len(times))
        assert renewals == [12, 12] or all(11 <= count <= 13 for count in renewals)


@pytest.mark.parametrize(("fault", "loses_pods"), [("slow:40s", False), ("slow:70s", True)])
async def test_busy_linux_node_loses_its_pods_only_if_the_delay_exceeds_the_timeout(
    fault: str, loses_pods: bool
) -> None:
    async with Cluster(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.patch(NODES, "", "linux-0", {"metadata": {"annotations": {FAULT: fault}}})
        spec = {"nodeName": "linux-0", "containers": [{"name": "c", "image": "i"}]}
        for name in "abcde":
            await cluster.client.create(PODS, "default", {"metadata": {"name": name}, "spec": spec})
        await cluster.advance(1800)
        assert await count_running(cluster) == (0 if loses_pods else 5)
        assert len((await cluster.client.list(PODS, "default")).items) == (0 if loses_pods else 5)
