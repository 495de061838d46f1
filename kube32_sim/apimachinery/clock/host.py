"""The default clock, which follows the host's date and can also be advanced."""

from math import inf

from kube32_sim.apimachinery.clock.base import ClockPauses
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import round_to_micros

MAX_DRIFT = 0.1  # seconds by which the clock can be ahead of the host's date without having skipped time
MAX_REPLAY = 10.0  # seconds by which a clock in lockstep can be behind the host's date before it jumps there


class HostClock(TickingClock):
    """A ticking clock that catches up whenever it is behind the host's date, as it is after a suspension.

    Until it first skips time, it behaves like the real clock and costs as little: it shows the host's date, nothing
    waits for running work, and an overdue timer fires late instead of holding the time back. It then runs in lockstep.
    Even then, it jumps over a suspension, because firing a weekend's timers in order could take hours.
    """

    is_lockstep = False

    def now(self) -> float:
        if self._limit == -inf:
            return self._now
        date = self._real.now()
        if self.is_lockstep and (now := super().now()) >= date - MAX_REPLAY:
            return now
        # Each write reads the clock several times, so the usual case avoids the calls of `min` and `max`.
        return date if self._now <= date <= self._ceiling else max(self._now, min(date, self._ceiling))

    def monotonic(self) -> float:
        return self._now if self.is_lockstep else self.now()

    async def advance(self, seconds: float, pauses: ClockPauses | None = None) -> float:
        if seconds > 0:
            self._enter_lockstep()
        return await super().advance(seconds, pauses)

    async def step(self, until: float, *, skip_idle: bool = False) -> bool:
        self._enter_lockstep()
        return await super().step(until, skip_idle=skip_idle)

    def jump_forward(self, now: float) -> None:
        super().jump_forward(now)
        self._notice_lead()

    def _enter_lockstep(self) -> None:
        self._now = self.now()  # In lockstep, `now` stops at an overdue timer, which must not set the clock back.
        self.is_lockstep = True

    def _notice_lead(self) -> None:
        """Enter lockstep if a store, a template or a snapshot has brought a skip, or the host's date was set back."""
        if self._now > self._real.now() + MAX_DRIFT:
            self._enter_lockstep()

    def _get_free_running_time(self) -> float:
        return max(super()._get_free_running_time(), round_to_micros(self._real.now()))

    def _hold(self) -> None:
        # Make up for the lag, so that a skip adds to the host's date and the clock ticks on if that date is set back.
        self._offset += max(0.0, self._real.now() - super()._get_free_running_time())
        super()._hold()

    def _release(self) -> None:
        self._notice_lead()
        super()._release()

    async def _wait_for_work(self) -> None:
        if self.is_lockstep:
            await super()._wait_for_work()
