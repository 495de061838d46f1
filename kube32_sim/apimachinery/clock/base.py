"""The interface that all clocks share."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar, copy_context
from typing import Any, Protocol

from kube32_sim.apimachinery.clock.activity import ActiveTaskCounter, Signal
from kube32_sim.apimachinery.clock.deferred_writes import DeferredWrites
from kube32_sim.apimachinery.clock.timers import (
    Callback,
    PeriodicTimer,
    RoutineWork,
    SkippableWork,
)
from kube32_sim.apimachinery.clock.timestamps import (
    format_rfc3339,
)
from kube32_sim.apimachinery.util.crashes import CrashMonitor
from kube32_sim.apimachinery.util.usage_errors import UsageValueError


class ClockNotVirtualError(UsageValueError):
    """An attempt was made to advance a real clock."""

    def __init__(self) -> None:
        super().__init__("the real clock cannot be advanced; only a ticking or virtual clock can, and not with etcd")


class _TaskActivity:
    """State shared by a spawned task and its children: their clock and the number of external calls in progress."""

    __slots__ = ("clock", "external_calls")

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.external_calls = 0


_CURRENT_ACTIVITY: ContextVar[_TaskActivity | None] = ContextVar("current_activity", default=None)


def get_tracking_clock() -> Clock | None:
    """Return the clock whose `spawn` started the current task or one of its ancestors, if there is one."""
    activity = _CURRENT_ACTIVITY.get()
    return None if activity is None else activity.clock


def is_tracked_in_lockstep() -> bool:
    """Return whether the current task belongs to a clock that waits for it, and on which its work takes no time."""
    clock = get_tracking_clock()
    return clock is not None and clock.is_lockstep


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
        advance_end: The Unix time at which the latest advance ends or has ended. For a wait, it is an estimate.
        advance_watchers: They are called once if the clock stops short of `advance_end`.
        is_lockstep: Timers and requests wait for the running work, which therefore seems to take no time.
        is_observed: If set, returns whether someone would notice if the clock skipped a periodic timer.
    """

    mode: str
    advance_end = 0.0
    is_lockstep = False
    speed = 1.0  # simulated seconds per real second

    def __init__(self) -> None:
        self.task_counter = ActiveTaskCounter()
        self.advance_watchers: dict[Callback, None] = {}
        self.crashes = CrashMonitor()
        self.deferred_writes = DeferredWrites()
        self.is_observed: Callable[[PeriodicTimer], bool] | None = None

    def start(self) -> None:  # noqa: B027
        """Let a ticking clock begin to move. Other clocks need not be started or stopped."""

    async def stop(self) -> None:  # noqa: B027
        """Stop a ticking clock."""

    def end_advance_early(self) -> None:
        """Wake the work that sleeps until `advance_end`, because the clock is no longer being moved there."""
        self.advance_end = 0.0
        while self.advance_watchers:
            self.advance_watchers.popitem()[0]()

    @abstractmethod
    def now(self) -> float:
        """Return the current Unix time in seconds."""

    @property
    def is_moving(self) -> bool:
        """Whether time passes by itself or is being advanced."""
        return True

    def now_rfc3339(self) -> str:
        return format_rfc3339(self.now())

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

    def track_caller_wait(self) -> AbstractContextManager[None]:
        """Return a context for a wait that Python code has asked for. A shared clock skips time in it."""
        return nullcontext()

    def new_signal(self) -> Signal:
        return Signal(self.task_counter)

    def spawn[T](self, work: Coroutine[Any, Any, T], name: str, *, awaited: bool = False) -> asyncio.Task[T]:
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
