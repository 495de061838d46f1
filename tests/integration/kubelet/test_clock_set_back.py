"""Test heartbeats and node failure detection when the system clock jumps backward."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kube32_sim.apimachinery.util.clock import VirtualClock, parse_time
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client import LEASES, NODES
from kube32_sim.cluster.cluster import Cluster

HOUR = 3600.0


class AdjustableClock(VirtualClock):
    """A clock whose wall time can be set back without affecting pending timers, like `RealClock`."""

    behind = 0.0

    def now(self) -> float:
        return super().now() - self.behind

    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        return super().call_at(when + self.behind, callback)

    def call_for_routine_work(self, when: float, callback: Callable[[], None], work: object) -> Callable[[], None]:
        return self.call_at(when, callback)  # `RealClock` skips nothing either.

    def call_periodically(
        self, first: float, period: float, callback: Callable[[], None], *_: Any
    ) -> Callable[[], None]:
        return super().call_periodically(first + self.behind, period, callback)

    async def sleep(self, seconds: float) -> None:
        signal = self.new_signal()
        cancel = self.call_at(self.now() + seconds, signal.set)
        try:
            await signal.wait()
        finally:
            cancel()


@pytest.fixture(params=["heartbeat writer", "regular writes"])
def heartbeats(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.cluster.dependencies.VirtualClock", AdjustableClock)
    if request.param == "regular writes":
        monkeypatch.setattr(LocalClient, "heartbeat_writer", lambda *_: None)


def set_back(cluster: Cluster) -> None:
    assert isinstance(cluster.clock, AdjustableClock)
    cluster.clock.behind += HOUR


async def lease_renew_time(cluster: Cluster, name: str) -> float:
    lease = await cluster.client.get(LEASES, "kube-node-lease", name)
    return parse_time(lease["spec"]["renewTime"])


async def ready(cluster: Cluster, name: str) -> tuple[str, str]:
    """Return the status and lastHeartbeatTime of a node's Ready condition."""
    node = await cluster.client.get(NODES, "", name)
    (condition,) = [item for item in node["status"]["conditions"] if item["type"] == "Ready"]
    return condition["status"], condition["lastHeartbeatTime"]


@pytest.mark.usefixtures("heartbeats")
async def test_heartbeats_continue_after_clock_jump() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.advance(60)
        set_back(cluster)
        before = await ready(cluster, "esp32-node-01")
        for _ in range(6):
            await cluster.advance(10)
            status, heartbeat_time = await ready(cluster, "esp32-node-01")
            assert status == "True"
            assert heartbeat_time != before[1]
            assert 0 <= cluster.clock.now() - await lease_renew_time(cluster, "esp32-node-01") <= 5
            before = status, heartbeat_time


@pytest.mark.sample(2)
@pytest.mark.usefixtures("heartbeats")
@pytest.mark.parametrize("seconds_before_jump", [0.0, 7.0])
async def test_node_lost_just_before_clock_jump_is_detected(seconds_before_jump: float) -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.advance(60)
        patch = {"metadata": {"annotations": {"sim.kube32.io/fault": "partitioned"}}}
        await cluster.client.patch(NODES, "", "esp32-node-01", patch)
        await cluster.advance(seconds_before_jump)
        set_back(cluster)
        await cluster.advance(31)  # two lease durations, because earlier observations are discarded
        assert (await ready(cluster, "esp32-node-01"))[0] == "Unknown"
        assert (await ready(cluster, "esp32-node-02"))[0] == "True"


@pytest.mark.usefixtures("heartbeats")
async def test_node_lost_after_clock_jump_is_detected_on_time() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.advance(60)
        set_back(cluster)
        await cluster.advance(60)
        patch = {"metadata": {"annotations": {"sim.kube32.io/fault": "partitioned"}}}
        await cluster.client.patch(NODES, "", "esp32-node-01", patch)
        await cluster.advance(16)
        assert (await ready(cluster, "esp32-node-01"))[0] == "Unknown"
        assert (await ready(cluster, "esp32-node-02"))[0] == "True"
