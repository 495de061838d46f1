"""Tests for the clock that follows the host's date."""

import pytest

from kube32_sim.apimachinery.clock.host import HostClock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import EPOCH
from tests.support.waiting import eventually


async def test_clock_in_lockstep_fires_slightly_overdue_timers_at_their_own_times(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    date = EPOCH
    monkeypatch.setattr(RealClock, "now", lambda self: date)
    clock = HostClock()
    clock.start()
    try:
        await clock.advance(1)
        fired_at: list[float] = []
        for seconds in (3601, 3602):
            clock.call_at(EPOCH + seconds, lambda: fired_at.append(clock.now() - EPOCH))
        date = EPOCH + 3605
        await clock.settle()
        await eventually(lambda: len(fired_at) == 2, "both timers have fired")
    finally:
        await clock.stop()
    assert fired_at == [3601, 3602]
