"""A clock that moves only when it is advanced.

It fires timers in order of deadline and then of registration, and lets the work that each one triggers finish before
firing the next. It skips heartbeats and other routine work, so that idle time and idle nodes are free.

`VirtualClock._move` is the only loop that moves a clock. Advances, steps and ticks differ in where they end.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock, ClockPauses
from kube32_sim.apimachinery.clock.timers import (
    Callback,
    PeriodicTimer,
    PeriodicTimerQueue,
    RoutineWork,
    SkippableWork,
    TimerQueue,
    do_nothing,
)
from kube32_sim.apimachinery.clock.timestamps import (
    MAX_TIME,
    format_rfc3339,
    round_to_micros,
)
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apimachinery.util.usage_errors import UsageValueError

EPOCH = 1_767_225_600.0  # 2026-01-01T00:00:00Z, the default start of a virtual clock
WAKEUPS_PER_YIELD = 64  # yield periodically, so that a long advance does not starve the event loop


def compute_advance_end(start: float, seconds: float) -> float:
    """Return the Unix time at which an advance would end, or raise ValueError if the duration is invalid."""
    if not 0 <= seconds < math.inf:
        raise UsageValueError(
            f"cannot advance the clock by {seconds} seconds: the duration must be finite and non-negative"
        )
    until = round_to_micros(start + seconds)
    if until > MAX_TIME:
        raise UsageValueError(f"cannot advance the clock beyond {format_rfc3339(MAX_TIME)}")
    return until


class VirtualClock(Clock):
    """A deterministic clock that moves only when it is advanced.

    Attributes:
        last_work_time: The Unix time of the last timer that has fired, other than heartbeats and routine work.
    """

    mode = "Virtual"
    is_lockstep = True
    speed = 0.0
    _burst_seconds = 0.0  # how far apart the timers of a burst may be

    def __init__(self, start: float = EPOCH) -> None:
        super().__init__()
        self.last_work_time = -math.inf
        self._now = start
        self._due = TimerQueue()
        self._periodic = PeriodicTimerQueue()
        self._routine = TimerQueue()
        self._routine_work: dict[RoutineWork, None] = {}  # of the timers in `_routine`
        self._advance_lock = asyncio.Lock()
        self._ceiling = math.inf  # see `TickingClock.set_ceiling`
        self._moving_to = -math.inf  # the end of the advance or step that is in progress
        self._burst_waiters = 0
        self._woken = 0  # timers fired since the last yield to the event loop

    def now(self) -> float:
        return self._now

    @property
    def is_moving(self) -> bool:
        return self.speed > 0 or self._advance_lock.locked()

    def restore(self, stored: float) -> None:
        """Continue from the time that a store has recorded. Call this before any timer is scheduled."""
        self._now = round_to_micros(stored)

    def jump_forward(self, now: float) -> None:
        """Move the clock forward to `now` without firing timers. Do nothing if `now` is in the past.

        Timers that become overdue fire on the next advance.
        """
        self._now = max(self._now, round_to_micros(now))

    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        if when > MAX_TIME:
            return do_nothing  # the clock never reaches this time
        deadline = max(round_to_micros(when), self.now())
        self._on_timer_added(deadline)
        return self._due.add(deadline, when, callback)

    def call_for_routine_work(self, when: float, callback: Callback, work: RoutineWork) -> Callback:
        if when > MAX_TIME:
            return do_nothing
        deadline = max(round_to_micros(when), self.now())
        self._on_timer_added(deadline)

        def fire() -> None:
            self._routine_work.pop(work, None)
            callback()

        def cancel() -> None:
            self._routine_work.pop(work, None)
            cancel_timer()

        self._routine_work[work] = None
        cancel_timer = self._routine.add(deadline, when, fire)
        return cancel

    def call_periodically(
        self, first: float, period: float, callback: Callback, work: SkippableWork | None = None, node: str = ""
    ) -> Callback:
        if first > MAX_TIME:
            return do_nothing
        deadline = max(round_to_micros(first), self.now())
        self._on_timer_added(deadline)
        return self._periodic.add(deadline, period, callback, work, node)

    def _on_timer_added(self, when: float) -> None:
        """Let a subclass learn the time of a new timer."""

    def get_next_event_time(self) -> float:
        """Return the Unix time of the next timer that is not periodic, or infinity if there is none."""
        return min(self._due.get_next_deadline(), self._routine.get_next_deadline())

    def has_work_due(self, until: float) -> bool:
        """Return whether anything other than idle heartbeats and routine work is due by the Unix time `until`."""
        return (
            self._due.get_next_deadline() <= until
            or any(work.get_busy_time() <= until for work in self._routine_work)
            or self._periodic.is_busy_by(until)
        )

    def _get_next_timer_time(self) -> float:
        return min(self.get_next_event_time(), self._periodic.get_next_deadline())

    def _take_control(self) -> AbstractAsyncContextManager[None]:
        """Return a context in which only the caller moves the clock."""
        return self._advance_lock

    async def sleep(self, seconds: float) -> None:
        signal = self.new_signal()
        cancel = self.call_at(self.now() + max(0.0, seconds), signal.set)
        try:
            await signal.wait()
        finally:
            cancel()

    async def wait_until_idle(self) -> None:
        with self.deferred_writes.forbid():
            await self.task_counter.wait_until_idle()

    async def wait_for_timer_burst(self) -> None:
        end = min(self._moving_to, self._now + self._burst_seconds)
        if self._due.get_next_deadline() <= end:
            self._burst_waiters += 1
            try:
                await self.sleep(end - self._now)
            finally:
                self._burst_waiters -= 1

    async def settle(self) -> None:
        await self.advance(0.0)

    async def advance(self, seconds: float, pauses: ClockPauses | None = None) -> float:
        async with self._take_control():
            until = self.advance_end = compute_advance_end(self._now, seconds)
            await self.task_counter.wait_until_settled()
            with self.deferred_writes.allow():
                if pauses is not None:
                    await self._move_with_pauses(until, pauses)
                await self._move(lambda: until, self._drain_if_needed)
            # The deferred writes have just been made, and controllers may react to them.
            await self.task_counter.wait_until_settled()
            await self._move(lambda: until, self._drain_if_needed)
            self.crashes.raise_if_crashed()
            return self._now

    async def _move_with_pauses(self, until: float, pauses: ClockPauses) -> None:
        while True:
            await self._move(lambda: round_to_micros(min(until, pauses.get_pause_time())), self._drain_if_needed)
            has_paused = await pauses.pause()
            await self.task_counter.wait_until_settled()
            # A reaction can make more work due at once, so the end of the advance may need several pauses.
            if self._now >= until and not has_paused:
                return

    async def step(self, until: float, *, skip_idle: bool = False) -> bool:
        until = round_to_micros(min(until, MAX_TIME))
        async with self._take_control():
            await self.task_counter.wait_until_settled()
            self.crashes.raise_if_crashed()
            return await self._move(
                lambda: min(until, self._ceiling), self._drain, is_done=lambda: True, skip_idle=skip_idle
            )

    async def _move(
        self,
        get_end: Callable[[], float],
        wait_for_work: Callable[[], Awaitable[None]],
        *,
        is_done: Callable[[], bool] = lambda: False,
        skip_idle: bool = True,
    ) -> bool:
        """Fire timers in order, and return whether `is_done` stopped that before the end. Hold `_advance_lock`.

        Args:
            get_end: Returns the Unix time to move to, which a new ceiling can lower during the move.
            wait_for_work: Waits for the work that a timer has caused.
            is_done: Is asked after each timer, or after each burst of timers.
        """
        self._moving_to = get_end()
        try:
            while (skip_idle and self._skip_idle_time(get_end())) or self._fire_next_timer(get_end()):
                await wait_for_work()
                if not self._burst_waiters and is_done():
                    return True
            self._set_time(get_end())
            return False
        finally:
            self._moving_to = -math.inf

    def _set_time(self, time: float) -> None:
        self._now = max(self._now, time)
        # No request may see the new time with older heartbeats. Neither may a task that a ticking clock has overtaken.
        if not self.deferred_writes.is_allowed or self.task_counter.is_busy:
            self.deferred_writes.flush()

    def _skip_idle_time(self, until: float) -> bool:
        """Park the idle heartbeats that are due next, and jump over routine work. Return whether the clock jumped."""
        horizon = min(until, self._due.get_next_deadline())
        # If the next timer is going to resume all heartbeats, parking helps only with those that are due twice by then.
        resumed_at = until if self.deferred_writes.is_allowed else horizon
        while self._periodic.get_next_deadline() <= min(horizon, self._routine.get_next_deadline()):
            if not self._park_next_timer(resumed_at):
                return False
        first = self._routine.get_next_deadline()
        if not self._now <= first < horizon:
            return False
        period = max((work.get_period() for work in self._routine_work), default=0.0)
        if horizon - period <= first:
            return False
        horizon = min([horizon, *(work.get_busy_time() for work in self._routine_work)])
        while self._periodic.get_next_deadline() < horizon:
            if not self._park_next_timer(MAX_TIME):
                horizon = self._periodic.get_next_deadline()
        end = round_to_micros(horizon - period)
        if end <= first:
            return False
        self._set_time(end)
        for work in tuple(self._routine_work):
            work.skip_until(end)
        return True

    def _park_next_timer(self, until: float) -> bool:
        if timer := self._periodic.park(self._now, until, self.is_observed):
            self.deferred_writes.add(partial(self._resume_timer, timer), timer.node)
        return timer is not None

    def _resume_timer(self, timer: PeriodicTimer) -> None:
        self._periodic.resume(timer, self.now())
        self._on_timer_added(self._periodic.get_next_deadline())

    def _fire_next_timer(self, until: float) -> bool:
        """Fire the next timer, or return False if none is due by `until`."""
        when = self._periodic.get_next_deadline()
        if when <= min(until, self.get_next_event_time()):
            timer: tuple[float, Callback] | None = when, self._periodic.pop(self._now)
        else:
            is_routine = self._routine.get_next_deadline() < self._due.get_next_deadline()
            timer = (self._routine if is_routine else self._due).pop_due(until)
            if timer is not None and not is_routine:
                self.last_work_time = timer[0]
        if timer is None:
            return False
        when, callback = timer
        self._set_time(when)  # Never fire early, or the waiter would reschedule itself.
        self._woken += 1
        self.crashes.run_timer(callback)
        return True

    async def _drain_if_needed(self) -> None:
        if self.task_counter.is_busy or self._woken >= WAKEUPS_PER_YIELD:
            await self._drain()

    async def _drain(self) -> None:
        """Wait for the work that a timer triggered, or yield to the event loop if there is none."""
        self._woken = 0
        if self.task_counter.is_busy:
            await self.task_counter.wait_until_settled()
        else:
            await yield_to_loop()
