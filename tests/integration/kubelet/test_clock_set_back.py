"""Test heartbeats and node failure detection when the system clock jumps backward."""

from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.cluster.engine import Engine
from tests.support.node_health import get_ready_condition, get_ready_status, get_renew_time, set_node_fault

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
async def cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Engine]:
    monkeypatch.setattr("kube32_sim.cluster.initial_state.VirtualClock", AdjustableClock)
    if request.param == "regular writes":
        monkeypatch.setattr(LocalClient, "heartbeat_writer", lambda *_: None)
    async with Engine(nodes=2, clock="virtual") as started:
        await started.advance(60)
        yield started


def set_back(cluster: Engine) -> None:
    assert isinstance(cluster.clock, AdjustableClock)
    cluster.clock.behind += HOUR


async def test_heartbeats_continue_after_clock_jump(cluster: Engine) -> None:
    set_back(cluster)
    before = await get_ready_condition(cluster, "esp32-node-01")
    for _ in range(6):
        await cluster.advance(10)
        ready = await get_ready_condition(cluster, "esp32-node-01")
        assert ready["status"] == "True"
        assert ready["lastHeartbeatTime"] != before["lastHeartbeatTime"]
        assert 0 <= cluster.clock.now() - await get_renew_time(cluster, "esp32-node-01") <= 5
        before = ready


@pytest.mark.sample(2)
@pytest.mark.parametrize("seconds_before_jump", [0.0, 7.0])
async def test_node_lost_just_before_clock_jump_is_detected(cluster: Engine, seconds_before_jump: float) -> None:
    await set_node_fault(cluster, "esp32-node-01", "partitioned")
    await cluster.advance(seconds_before_jump)
    set_back(cluster)
    await cluster.advance(31)  # two lease durations, because earlier observations are discarded
    assert await get_ready_status(cluster, "esp32-node-01") == "Unknown"
    assert await get_ready_status(cluster, "esp32-node-02") == "True"


async def test_node_lost_after_clock_jump_is_detected_on_time(cluster: Engine) -> None:
    set_back(cluster)
    await cluster.advance(60)
    await set_node_fault(cluster, "esp32-node-01", "partitioned")
    await cluster.advance(16)
    assert await get_ready_status(cluster, "esp32-node-01") == "Unknown"
    assert await get_ready_status(cluster, "esp32-node-02") == "True"
