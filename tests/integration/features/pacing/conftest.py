"""Fixtures that observe and shorten the pauses of an advance."""

import pytest

from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.features.pacing import advance, programs


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the seconds since the cluster's start at which advances pause."""
    times: list[float] = []
    wait = advance.AdvancePacer._wait

    async def record(self: advance.AdvancePacer, quiet: float) -> None:
        times.append(round(self._clock.now() - EPOCH))
        await wait(self, quiet)

    monkeypatch.setattr(advance.AdvancePacer, "_wait", record)
    return times


@pytest.fixture
def short_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let an advance give up quickly on code that sends no request."""
    monkeypatch.setattr(programs, "MAX_POLL_INTERVAL", 0.05)
