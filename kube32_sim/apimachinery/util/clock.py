"""Real and virtual clocks. No other module reads the system time or sleeps.

A `VirtualClock` moves only when advanced. It fires timers in order of deadline and then of registration, and lets the
work that each one triggers finish before firing the next. It skips heartbeats and other routine work, so that idle
time and idle nodes are free (`deferred_writes.py`). `ticking_clock.py` defines a variant that moves by itself.

`VirtualClock._move` is the only loop that moves a clock. Advances, steps and ticks differ in where they end.
Components that pace a clock do so through `clock_driver.py`.

To detect when that work has finished, a clock counts busy tasks. A task started with `spawn` is busy unless it is
waiting in `sleep` or on a `Signal`, as work queues and in-process watches do.
"""

from __future__ import annotations

import asyncio
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from contextvars import ContextVar, copy_context
from datetime import UTC, datetime, timedelta
from functools import lru_cache, partial
from typing import Any, Protocol

from kube32_sim.apimachinery.util.crashes import CrashMonitor
from kube32_sim.apimachinery.util.deferred_writes import DeferredWrites
from kube32_sim.apimachinery.util.timers import (
    Callback,
    PeriodicTimer,
    PeriodicTimerQueue,
    RoutineWork,
    SkippableWork,
    TimerQueue,
    do_nothing,
)
from kube32_sim.apimachinery.util.usage_errors import UsageValueError

EPOCH = 1_767_225_600.0  # 2026-01-01T00:00:00Z, the default start of a virtual clock
MAX_TIME = 253_402_300_799.0  # 9999-12-31T23:59:59Z, the latest time that RFC 3339 can represent
WAKEUPS_PER_YIELD = 64  # yield periodically, so that a long advance does not starve the event loop
IDLE_POLL_SECONDS = 0.02  # interval for polling a condition on a real clock
UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def to_datetime(seconds: float) -> datetime:
    """Convert Unix seconds to a time in UTC. On Windows, `datetime.fromtimestamp` fails before 1970 and after 3000."""
    return UNIX_EPOCH + timedelta(seconds=seconds)


def format_rfc3339(seconds: float) -> str:
    """Format Unix seconds as a metav1.Time, such as `2026-01-01T00:00:00Z`."""
    return _format_seconds(int(seconds))


@lru_cache(maxsize=64)
def _format_seconds(seconds: int) -> str:
    return f"{_format_minute(seconds // 60)}{seconds % 60:02d}Z"


@lru_cache(maxsize=64)
def _format_minute(minutes: int) -> str:
    return to_datetime(minutes * 60).strftime("%Y-%m-%dT%H:%M:")


@lru_cache(maxsize=16)
def format_rfc3339_micro(seconds: float) -> str:
    """Format Unix seconds as a metav1.MicroTime, such as `2026-01-01T00:00:00.000000Z`."""
    micros = int(seconds * 1e6 + 0.5)
    whole = micros // 1_000_000
    return f"{_format_seconds(whole)[:-1]}.{micros - whole * 1_000_000:06d}Z"


def parse_time(text: str) -> float:
    """Convert an RFC 3339 timestamp to Unix seconds, raising ValueError if it is invalid."""
    return datetime.fromisoformat(text).timestamp()


def round_to_micros(seconds: float) -> float:
    """Round to microseconds, so that floating-point errors do not accumulate over many steps."""
    return int(seconds * 1e6 + 0.5) / 1e6


class ClockNotVirtualError(Exception):
    """An attempt was made to advance a real clock."""

    def __init__(self) -> None:
        super().__init__("the clock is real; only a virtual clock can be advanced")


async def yield_to_loop() -> None:
    """Let other ready tasks run once. The caller still counts as busy."""
    await asyncio.sleep(0)


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel tasks and wait until they have ended, ignoring their exceptions. A None is skipped."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


class ActiveTaskCounter:
    """Counter of busy tasks, used to wait until the simulator is idle.

    A task that waits for an external program, such as a webhook, counts as busy. `wait_until_idle` ignores such tasks,
    because that program may itself be calling the API.
    """

    def __init__(self) -> None:
        self._busy = 0
        self._external = 0
        self.times_idle = 0  # constant during one uninterrupted period of work
        self._waiters: list[asyncio.Future[None]] = []
        self._settle_waiters: list[asyncio.Future[None]] = []  # also wait for external calls
        self._last_in_line: list[asyncio.Future[None]] = []  # busy tasks that wait for the other tasks

    def increment(self) -> None:
        self._busy += 1

    def decrement(self) -> None:
        self._busy -= 1
        self._wake()

    def begin_external_wait(self) -> None:
        self._external += 1
        self._wake()

    def end_external_wait(self) -> None:
        self._external -= 1

    def _wake(self) -> None:
        if self._last_in_line and self._busy <= self._external + len(self._last_in_line):
            _wake_waiters(self._last_in_line)
        if self._busy <= self._external:
            self.times_idle += 1
            _wake_waiters(self._waiters)
        if self._busy == 0:
            _wake_waiters(self._settle_waiters)

    @property
    def is_busy(self) -> bool:
        return self._busy > 0

    @property
    def is_computing(self) -> bool:
        """Whether any task is busy with something other than waiting for an external program."""
        return self._busy > self._external

    async def wait_until_settled(self) -> None:
        """Wait until every task is idle. Unlike `wait_until_idle`, also wait for calls to external programs."""
        while self._busy > 0:
            await _wait_until_woken(self._settle_waiters)

    async def wait_for_others(self) -> None:
        """Wait until every other task is idle or waiting for an external program. The caller still counts as busy."""
        if self._busy > self._external + len(self._last_in_line) + 1:
            await _wait_until_woken(self._last_in_line)

    async def wait_until_idle(self) -> None:
        """Wait until every task is idle or waiting for an external program.

        Tasks may have become busy again by the time the caller resumes.
        """
        if self._busy > self._external:
            await _wait_until_woken(self._waiters)


def _wake_waiters(waiters: list[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)
    waiters.clear()


async def _wait_until_woken(waiters: list[asyncio.Future[None]]) -> None:
    waiter = asyncio.get_running_loop().create_future()
    waiters.append(waiter)
    await waiter


class _TaskActivity:
    """State shared by a spawned task and its children: their clock and the number of external calls in progress."""

    __slots__ = ("clock", "external_calls")

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.external_calls = 0


_CURRENT_ACTIVITY: ContextVar[_TaskActivity | None] = ContextVar("current_activity", default=None)


def is_tracked_by_virtual_clock() -> bool:
    """Return whether the current task, or one of its ancestors, was started with a virtual clock's `spawn`."""
    activity = _CURRENT_ACTIVITY.get()
    return activity is not None and isinstance(activity.clock, VirtualClock)


class Signal:
    """A single-waiter event. `set` counts the waiter as busy immediately, before it resumes."""

    def __init__(self, counter: ActiveTaskCounter) -> None:
        self._task_counter = counter
        self._future: asyncio.Future[None] | None = None
        self._set = False

    def set(self) -> None:
        self._set = True
        if self._future is not None and not self._future.done():
            self._task_counter.increment()
            self._future.set_result(None)

    async def wait(self) -> None:
        """Wait until the signal is set, then clear it. Only one task may wait at a time."""
        if not self._set:
            future = self._future = asyncio.get_running_loop().create_future()
            self._task_counter.decrement()
            try:
                await future
            finally:
                if not future.done() or future.cancelled():
                    self._task_counter.increment()
                self._future = None
        self._set = False


class ClockPauses(Protocol):
    """Interrupts an advance, so that programs outside the simulator can keep up with it."""

    def get_pause_time(self) -> float:
        """Return the Unix time at which to call `pause`, or infinity. The clock asks again after each timer."""

    async def pause(self) -> bool:
        """Wait if there is a reason to, and return whether there was. The end of an advance calls this too."""


class Clock(ABC):
    """Base class for clocks. Times are Unix timestamps, and times and durations are in seconds.

    Once a task or timer has crashed, `settle`, `advance` and `step` raise `BackgroundTaskError`.

    Attributes:
        is_observed: If set, returns whether someone would notice if the clock skipped a periodic timer.
    """

    mode: str
    speed = 1.0  # simulated seconds per real second

    def __init__(self) -> None:
        self.task_counter = ActiveTaskCounter()
        self.crashes = CrashMonitor()
        self.deferred_writes = DeferredWrites()
        self.is_observed: Callable[[PeriodicTimer], bool] | None = None

    def start(self) -> None:  # noqa: B027
        """Let a ticking clock begin to move. Other clocks need not be started or stopped."""

    async def stop(self) -> None:  # noqa: B027
        """Stop a ticking clock."""

    @abstractmethod
    def now(self) -> float:
        """Return the current Unix time in seconds."""

    @property
    def is_moving(self) -> bool:
        """Whether time passes by itself or is being advanced."""
        return True

    def now_rfc3339(self) -> str:
        return _format_seconds(int(self.now()))

    def monotonic(self) -> float:
        """Return a time in seconds for measuring durations. Changes to the system clock do not affect it."""
        return self.now()

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Suspend the current task, which must have been started with `spawn`."""

    @abstractmethod
    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        """Schedule a callback and return a function that cancels it. A time in the past is due immediately."""

    def call_for_routine_work(self, when: float, callback: Callback, work: RoutineWork) -> Callback:
        """Schedule a callback like `call_at`, but let a virtual clock skip `work` and call back late.

        A skip ends at least one period of the work before anything else is due, so the last occurrence is always real.
        The same `work` can have only one timer at a time.
        """
        return self.call_at(when, callback)

    @abstractmethod
    def call_periodically(
        self, first: float, period: float, callback: Callback, work: SkippableWork | None = None, node: str = ""
    ) -> Callback:
        """Schedule a callback for the time `first` and every `period` seconds; return a function that cancels it.

        A virtual clock fires periodic timers before other timers of the same time. Until `work` is busy, it may call
        `work.skip_until` for only the last occurrence instead, as one of the `deferred_writes` of `node`. Work is busy
        if an occurrence would cause other work, or if the next one would not overwrite all its effects.
        """

    @abstractmethod
    async def wait_until_idle(self) -> None:
        """On a virtual clock, wait for running work to finish so that the next operation is deterministic."""

    async def wait_for_timer_burst(self) -> None:  # noqa: B027
        """Let the timers that a moving virtual clock is about to fire go first, to handle their effects at once.

        The caller must have been started with `spawn`. It resumes before the advance or step returns.
        """

    @abstractmethod
    async def settle(self) -> None:
        """Run all work that is due at the current time."""

    @abstractmethod
    async def advance(self, seconds: float, pauses: ClockPauses | None = None) -> float:
        """Advance the clock, run everything that becomes due, and return the new time.

        Raises:
            ClockNotVirtualError: The clock is real.
            ValueError: `seconds` is negative or not finite, or the result exceeds `MAX_TIME`.
        """

    @abstractmethod
    async def step(self, until: float, *, skip_idle: bool = False) -> bool:
        """Move toward the time `until` by one step, and return False if there was nothing left to wait for.

        A virtual clock fires the next timer that is due by `until`, or advances to `until` and returns False if there
        is none. A real clock sleeps briefly, or returns False if `until` has passed.

        With `skip_idle`, one step also covers all heartbeats and routine work up to the next other timer.
        """

    def new_signal(self) -> Signal:
        return Signal(self.task_counter)

    def spawn(self, work: Coroutine[Any, Any, None], name: str, *, awaited: bool = False) -> asyncio.Task[None]:
        """Start a task that the clock tracks for idleness. Use this for every task that waits on the clock.

        An exception in the task is reported as a crash, unless `awaited` says that the caller handles it.
        """
        self.task_counter.increment()
        context = copy_context()
        context.run(_CURRENT_ACTIVITY.set, _TaskActivity(self))
        task = asyncio.get_running_loop().create_task(work, name=name, context=context)
        if not awaited:
            self.crashes.watch(task)  # First, so that whoever waits for idleness sees the crash.
        task.add_done_callback(lambda _: self.task_counter.decrement())
        return task

    @contextmanager
    def track_external_wait(self) -> Iterator[None]:
        """Mark the current task as waiting for an external program, which may call back into the API."""
        activity = _CURRENT_ACTIVITY.get()
        if activity is None:  # not started with `spawn`
            yield
            return
        activity.external_calls += 1
        if activity.external_calls == 1:
            self.task_counter.begin_external_wait()
        try:
            yield
        finally:
            activity.external_calls -= 1
            if activity.external_calls == 0:
                self.task_counter.end_external_wait()


class RealClock(Clock):
    """A clock that follows the system time."""

    mode = "Real"

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        self.task_counter.decrement()
        try:
            await asyncio.sleep(seconds)
        finally:
            self.task_counter.increment()

    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        delay = max(0.0, when - time.time())
        return asyncio.get_running_loop().call_later(delay, self.crashes.run_timer, callback).cancel

    def call_periodically(
        self, first: float, period: float, callback: Callback, work: SkippableWork | None = None, node: str = ""
    ) -> Callback:
        due = first
        cancel: Callback = do_nothing

        def fire() -> None:
            nonlocal due, cancel
            now = self.now()
            # Keep the phase, unless the process was suspended or the system clock was changed.
            due = due + period if abs(now - due) < period else now + period
            cancel = self.call_at(due, fire)
            callback()

        def cancel_next() -> None:
            cancel()

        cancel = self.call_at(due, fire)
        return cancel_next

    async def wait_until_idle(self) -> None:
        return

    async def settle(self) -> None:
        await self.task_counter.wait_until_settled()
        self.crashes.raise_if_crashed()

    async def advance(self, seconds: float, pauses: ClockPauses | None = None) -> float:
        raise ClockNotVirtualError

    async def step(self, until: float, *, skip_idle: bool = False) -> bool:
        self.crashes.raise_if_crashed()
        if self.now() >= until:
            return False
        await asyncio.sleep(min(IDLE_POLL_SECONDS, until - self.now()))
        return True


class VirtualClock(Clock):
    """A deterministic clock that moves only when it is advanced."""

    mode = "Virtual"
    speed = 0.0
    _burst_seconds = 0.0  # how far apart the timers of a burst may be

    def __init__(self, start: float = EPOCH) -> None:
        super().__init__()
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
        if not 0 <= seconds < math.inf:
            raise UsageValueError(
                f"cannot advance the clock by {seconds} seconds: the duration must be finite and non-negative"
            )
        async with self._take_control():
            until = round_to_micros(self._now + seconds)
            if until > MAX_TIME:
                raise UsageValueError(f"cannot advance the clock beyond {format_rfc3339(MAX_TIME)}")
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


def parse_optional_time(text: object) -> float | None:
    try:
        return parse_time(text) if isinstance(text, str) and text else None
    except ValueError:
        return None


def resolve_future(future: asyncio.Future[None]) -> None:
    """Complete a future, unless it is already complete or cancelled."""
    if not future.done():
        future.set_result(None)
