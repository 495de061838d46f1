"""Real and virtual clocks. No other module reads the system time or sleeps.

`RealClock` follows the machine.  `VirtualClock` stands still until `advance` moves it: it then wakes what is due in
order of due time (and of registration, among equals), each wake-up run to rest before the next.

To know when things are at rest a clock counts the work under way (`ActiveTaskCounter`): a task started with `spawn` is
busy unless it is parked in `sleep`, or in something built on `park` (work queues, in-process watches).
"""

from __future__ import annotations

import asyncio
import heapq
import math
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from datetime import UTC, datetime
from functools import lru_cache, partial
from typing import Any

SWEEP_THRESHOLD = 256
"""Entries that were cancelled and may lie about before somebody looks whether they are most of all."""

Callback = Callable[[], None]
Entry = list[Callback]
"""One callback; empty where it was cancelled, or has been taken."""


class TimerQueue:
    """Callbacks in order of their moments (seconds), and of registration at the same one."""

    def __init__(self) -> None:
        self._deadlines: list[float] = []
        """A heap, each moment once."""
        self._due: dict[float, deque[tuple[float, Entry]]] = {}
        """At each of them what is due, and the exact time."""
        self._lying, self._cancelled = 0, 0
        """How many entries there are, and how many of them are cancelled."""

    def __len__(self) -> int:
        """How many entries there are, cancelled ones among them: they go when their time comes, or are most of all."""
        return self._lying

    def add(self, moment: float, when: float, callback: Callback) -> Callback:
        """Note what is due at a moment, which stands for an exact time close to it; answers how to cancel."""
        due = self._due.get(moment)
        if due is None:
            due = self._due[moment] = deque()
            heapq.heappush(self._deadlines, moment)
        entry = [callback]
        due.append((when, entry))
        self._lying += 1
        return partial(self._cancel, entry)

    def take(self, until: float) -> tuple[float, Callback] | None:
        """The next that is due by a moment, taken off, and at what time it is; None: nothing is."""
        while self._deadlines and self._deadlines[0] <= until:
            moment = self._deadlines[0]
            due = self._due[moment]
            while due:
                when, entry = due.popleft()
                self._lying -= 1
                if entry:
                    return max(moment, when), entry.pop()
                self._cancelled -= 1
            heapq.heappop(self._deadlines)
            del self._due[moment]
        return None

    def _cancel(self, entry: Entry) -> None:
        if not entry:
            return
        entry.clear()
        self._cancelled += 1
        if self._cancelled > max(SWEEP_THRESHOLD, self._lying // 2):
            self._sweep()

    def _sweep(self) -> None:
        """Take away what was cancelled: it may have been meant for a moment that is far off."""
        left = {moment: deque(each for each in due if each[1]) for moment, due in self._due.items()}
        self._due = {moment: due for moment, due in left.items() if due}
        self._deadlines = sorted(self._due)  # which is a heap
        self._lying, self._cancelled = sum(map(len, self._due.values())), 0


EPOCH = 1_767_225_600.0
"""Where a virtual clock starts: 2026-01-01T00:00:00Z."""
MAX_TIME = 253_402_300_799.0
"""The last moment that RFC 3339 can write: 9999-12-31T23:59:59Z."""
WAKEUPS_PER_YIELD = 64
"""Wake-ups on a virtual clock after which others get their turn though nothing is under way."""
IDLE_POLL_SECONDS = 0.02
"""Seconds between two looks at a condition on a real clock."""


def rfc3339(seconds: float) -> str:
    """`2026-01-01T00:00:00Z`: whole seconds, as metav1.Time has them."""
    return _format_seconds(int(seconds))


@lru_cache(maxsize=64)
def _format_seconds(seconds: int) -> str:
    return f"{_format_minute(seconds // 60)}{seconds % 60:02d}Z"


@lru_cache(maxsize=64)
def _format_minute(minutes: int) -> str:
    return datetime.fromtimestamp(minutes * 60, UTC).strftime("%Y-%m-%dT%H:%M:")


@lru_cache(maxsize=16)
def rfc3339_micro(seconds: float) -> str:
    """`2026-01-01T00:00:00.000000Z`, as metav1.MicroTime has it."""
    micros = int(seconds * 1e6 + 0.5)
    whole = micros // 1_000_000
    return f"{_format_seconds(whole)[:-1]}.{micros - whole * 1_000_000:06d}Z"


def parse_time(text: str) -> float:
    """Seconds since 1970 of an RFC 3339 time; ValueError where it is none."""
    return datetime.fromisoformat(text).timestamp()


def round_to_micros(seconds: float) -> float:
    """To the microsecond, so that a hundred steps of 0.1 s come to 10 s, and what is due then is due by then."""
    return int(seconds * 1e6 + 0.5) / 1e6


class ClockNotVirtualError(Exception):
    """Somebody wanted to move a clock that follows the machine's."""

    def __init__(self) -> None:
        super().__init__("the clock is real: time moves by itself; only a virtual clock can be advanced")


async def yield_to_loop() -> None:
    """Let everything else that is ready run once; the caller stays busy."""
    await asyncio.sleep(0)


class ActiveTaskCounter:
    """Counts tasks that have something to do; `at_rest` waits until none has.

    Some of them may be waiting for programs outside (`away`): they are not at rest, but nobody in here has to wait for
    them, least of all those programs.
    """

    def __init__(self) -> None:
        self._busy = 0
        self._external = 0
        self._waiters: list[asyncio.Future[None]] = []
        self._patient: list[asyncio.Future[None]] = []
        """Those who wait for who is away too."""

    def increment(self) -> None:
        self._busy += 1

    def decrement(self) -> None:
        self._busy -= 1
        self._wake()

    def begin_external(self) -> None:
        self._external += 1
        self._wake()

    def end_external(self) -> None:
        self._external -= 1

    def _wake(self) -> None:
        if self._busy <= self._external:
            _wake_waiters(self._waiters)
        if self._busy == 0:
            _wake_waiters(self._patient)

    @property
    def busy(self) -> bool:
        return self._busy > 0

    async def at_rest(self) -> None:
        while self._busy > 0:
            await _wait_in(self._patient)

    async def wait_until_idle(self) -> None:
        """Wait until nothing has been busy in here once; by now something may be again."""
        if self._busy > self._external:
            await _wait_in(self._waiters)


def _wake_waiters(waiters: list[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)
    waiters.clear()


async def _wait_in(waiters: list[asyncio.Future[None]]) -> None:
    waiter = asyncio.get_running_loop().create_future()
    waiters.append(waiter)
    await waiter


class _TaskActivity:
    """What a task that counts is doing, and all that it has started for that.  away: how much of it waits outside."""

    __slots__ = ("away",)

    def __init__(self) -> None:
        self.away = 0


_CURRENT_ACTIVITY: ContextVar[_TaskActivity | None] = ContextVar("work", default=None)


class Signal:
    """One waiter's wake-up: `set` makes the parked task busy at once, before it runs."""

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
        """Wait for `set` (at most one waiter), and clear it."""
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


class Clock(ABC):
    """What all clocks have.  Times are seconds since 1970 (float), durations seconds."""

    mode: str

    def __init__(self) -> None:
        self.task_counter = ActiveTaskCounter()

    @abstractmethod
    def now(self) -> float:
        """Seconds since 1970."""

    def timestamp(self) -> str:
        return rfc3339(self.now())

    def monotonic(self) -> float:
        """Seconds since some moment: for how long something has lasted, whoever sets the machine's clock meanwhile."""
        return self.now()

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Wait; only in tasks that `spawn` started."""

    @abstractmethod
    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        """Call back at a time (at once in the next turn when past); answers how to cancel."""

    @abstractmethod
    async def wait_until_idle(self) -> None:
        """Where time is virtual: let what is under way end, so that what comes next finds the same state every time."""

    @abstractmethod
    async def settle(self) -> None:
        """Run until nothing more is due now."""

    @abstractmethod
    async def advance(self, seconds: float) -> float:
        """Move time on, waking everything due by then; answers the time when all of it has run.

        Raises ClockNotVirtualError where time moves by itself, ValueError for what is no duration.
        """

    @abstractmethod
    async def step(self, until: float) -> bool:
        """Let the next thing happen that is due by `until` (seconds since 1970); False where nothing more is.

        On a real clock: let some time pass.
        """

    def signal(self) -> Signal:
        return Signal(self.task_counter)

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Start a task whose activity counts: use for everything that lives on this clock."""
        self.task_counter.increment()
        context = copy_context()
        context.run(_CURRENT_ACTIVITY.set, _TaskActivity())
        task = asyncio.get_running_loop().create_task(work, name=name, context=context)
        task.add_done_callback(lambda _: self.task_counter.decrement())
        return task

    @contextmanager
    def external_wait(self) -> Iterator[None]:
        """While it lasts, a program outside is waited for, which may ask for something in here meanwhile."""
        work = _CURRENT_ACTIVITY.get()
        if work is None:  # nobody counts this task
            yield
            return
        work.away += 1
        if work.away == 1:
            self.task_counter.begin_external()
        try:
            yield
        finally:
            work.away -= 1
            if work.away == 0:
                self.task_counter.end_external()


class RealClock(Clock):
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
        return asyncio.get_running_loop().call_later(max(0.0, when - time.time()), callback).cancel

    async def wait_until_idle(self) -> None:
        return

    async def settle(self) -> None:
        await self.task_counter.at_rest()

    async def advance(self, seconds: float) -> float:
        raise ClockNotVirtualError

    async def step(self, until: float) -> bool:
        if self.now() >= until:
            return False
        await asyncio.sleep(min(IDLE_POLL_SECONDS, until - self.now()))
        return True


def _noop() -> None: ...


class VirtualClock(Clock):
    mode = "Virtual"

    def __init__(self, start: float = EPOCH) -> None:
        super().__init__()
        self._now = start
        self._due = TimerQueue()
        self._turn = asyncio.Lock()
        self._woken = 0

    def now(self) -> float:
        return self._now

    def jump_forward(self, now: float) -> None:
        """It is later from now on, as for a machine that slept: what was due meanwhile is late, at the next advance."""
        self._now = max(self._now, round_to_micros(now))

    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        if when > MAX_TIME:
            return _noop  # that moment never comes
        return self._due.add(max(round_to_micros(when), self._now), when, callback)

    async def sleep(self, seconds: float) -> None:
        signal = self.signal()
        cancel = self.call_at(self._now + max(0.0, seconds), signal.set)
        try:
            await signal.wait()
        finally:
            cancel()

    def resume(self, now: float) -> None:
        """Go on from a time that an earlier run had reached; before anything is waited for."""
        self._now = max(self._now, round_to_micros(now))

    async def wait_until_idle(self) -> None:
        await self.task_counter.wait_until_idle()

    async def settle(self) -> None:
        await self.advance(0.0)

    async def advance(self, seconds: float) -> float:
        if not 0 <= seconds < math.inf:
            raise ValueError(f"a clock advances by 0 or more seconds, not by {seconds}")
        async with self._turn:
            until = round_to_micros(self._now + seconds)
            if until > MAX_TIME:
                raise ValueError(f"a clock goes no further than {rfc3339(MAX_TIME)}")
            await self.task_counter.at_rest()
            while self._wake_next(until):
                if self.task_counter.busy or self._woken % WAKEUPS_PER_YIELD == 0:
                    await self._drain()
            self._now = max(self._now, until)
            return self._now

    async def step(self, until: float) -> bool:
        until = round_to_micros(min(until, MAX_TIME))
        async with self._turn:
            await self.task_counter.at_rest()
            if self._wake_next(until):
                await self._drain()
                return True
            self._now = max(self._now, until)
            return False

    def _wake_next(self, until: float) -> bool:
        found = self._due.take(until)
        if found is None:
            return False
        when, callback = found
        self._now = max(self._now, when)  # nobody is woken before his time: he would ask again
        self._woken += 1
        callback()
        return True

    async def _drain(self) -> None:
        """Until all that a wake-up brought about has run; others get their turn where that was nothing."""
        if self.task_counter.busy:
            await self.task_counter.at_rest()
        else:
            await yield_to_loop()


def parse_optional_time(text: object) -> float | None:
    try:
        return parse_time(text) if isinstance(text, str) and text else None
    except ValueError:
        return None
