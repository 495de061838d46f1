"""Decide when a controller's next pass begins, and how long it rests after a slow reconciliation."""

from math import ceil, floor

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock

INTERVAL_EPSILON = 1e-5  # rounding tolerance, as a fraction of the interval
# A controller pauses after a slow reconciliation, or recounting a large namespace would starve its deletion.
SLOW_RECONCILE_SECONDS = 0.005
SLOW_RECONCILE_PAUSE_FACTOR = 3
MAX_PAUSE_SECONDS = 3.0  # A reconciliation also seems slow if the process was suspended during it.


class PassSchedule:
    """Aligns passes to multiples of `interval` seconds from `start`. If that is None, work never waits for a pass."""

    def __init__(self, interval: float | None, start: float) -> None:
        self.interval = interval
        self.start = start
        self._last_pass = -1

    def skip_first_pass(self) -> None:
        self._last_pass = 0

    def record_pass(self, time: float) -> None:
        if self.interval is not None:
            self._last_pass = self._count_intervals(time, self.interval)

    def compute_next_pass_time(self, now: float, *, changed: float | None, due: float | None) -> float | None:
        """Return when to handle a change that was made at `changed` and a key that is `due`, or None without either."""
        interval = self.interval
        times = [when for when in (changed, due) if when is not None]
        if not times or interval is None:
            return min(times, default=None)
        if now < self.start + (self._last_pass - 1) * interval:  # the clock was set back
            self.start = now
            self._last_pass = -1
        pass_numbers = []
        if changed is not None:  # a change always waits for the next tick
            pass_numbers.append(0 if self._last_pass < 0 else self._count_intervals(changed, interval) + 1)
        if due is not None:
            pass_numbers.append(ceil((due - self.start) / interval - INTERVAL_EPSILON))
        return self.start + max(min(pass_numbers), self._last_pass + 1) * interval

    def round_up(self, delay: float) -> float:
        """Return the time from one pass to the first that is at least `delay` later."""
        return delay if self.interval is None else ceil(delay / self.interval - INTERVAL_EPSILON) * self.interval

    def _count_intervals(self, time: float, interval: float) -> int:
        return floor((time - self.start) / interval + INTERVAL_EPSILON)


class SlowReconcilePause:
    """Leaves most of the CPU time to other tasks if reconciling is slow, which it never is on a virtual clock.

    Otherwise, a stream of changes to a large set of pods would trigger one reconciliation per event loop iteration.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._paused_until = 0.0  # monotonic time

    def record_reconcile(self, started: float) -> None:
        """Note that a reconciliation has ended, which began at a monotonic time."""
        if (duration := self._clock.monotonic() - started) > SLOW_RECONCILE_SECONDS:
            self._paused_until = started + duration + min(duration * SLOW_RECONCILE_PAUSE_FACTOR, MAX_PAUSE_SECONDS)

    async def wait(self) -> None:
        """Wait until the pause has ended, if there is one.

        The task counts as busy during the pause, because its pending key keeps the cluster from being settled. So it
        must not sleep on the cluster's clock, which an advance holds until no task is busy. It sleeps on a
        separate clock instead, which has its own task counter and so leaves the task busy on the cluster's.
        """
        if (remaining := self._paused_until - self._clock.monotonic()) > 0:
            self._paused_until = 0.0  # Otherwise, each later key would pause too while the cluster's clock is held.
            # Limit the pause again, in case the host's date has been set back since the reconciliation.
            await RealClock().sleep(min(remaining, MAX_PAUSE_SECONDS))
