"""The timer queues of a virtual clock."""

import heapq
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Protocol

MICROS = 1_000_000  # per second
SWEEP_THRESHOLD = 256  # cancelled timers to tolerate before compacting the queue

Callback = Callable[[], None]
Entry = list[Callback]  # holds one callback, or none once it has fired or been cancelled


def do_nothing() -> None:
    """Stand in for the function that cancels a timer, if there is no timer."""


class TimerQueue:
    """Callbacks ordered by deadline, then by registration."""

    def __init__(self) -> None:
        self._deadlines: list[float] = []  # heap of distinct deadlines
        self._due: dict[float, deque[tuple[float, Entry]]] = {}  # deadline -> (exact time, entry)
        self._size = 0
        self._cancelled = 0

    def __len__(self) -> int:
        """Return the number of entries, including cancelled ones that have not been removed yet."""
        return self._size

    def add(self, deadline: float, when: float, callback: Callback) -> Callback:
        """Schedule a callback for the time `when`, and return a function that cancels it.

        `deadline` is `when` after rounding. Callbacks with the same deadline fire in the order of registration.
        """
        due = self._due.get(deadline)
        if due is None:
            due = self._due[deadline] = deque()
            heapq.heappush(self._deadlines, deadline)
        entry = [callback]
        due.append((when, entry))
        self._size += 1
        return partial(self._cancel, entry)

    def get_next_deadline(self) -> float:
        """Return the deadline of the next callback, or infinity if there is none."""
        while self._deadlines:
            deadline = self._deadlines[0]
            due = self._due[deadline]
            while due:
                if due[0][1]:
                    return deadline
                due.popleft()
                self._size -= 1
                self._cancelled -= 1
            heapq.heappop(self._deadlines)
            del self._due[deadline]
        return inf

    def pop_due(self, until: float) -> tuple[float, Callback] | None:
        """Remove and return the next (time, callback) that is due by `until`, if any."""
        deadline = self.get_next_deadline()
        if deadline > until or deadline == inf:
            return None
        when, entry = self._due[deadline].popleft()
        self._size -= 1
        return max(deadline, when), entry.pop()

    def _cancel(self, entry: Entry) -> None:
        if not entry:
            return
        entry.clear()
        self._cancelled += 1
        if self._cancelled > max(SWEEP_THRESHOLD, self._size // 2):
            self._sweep()

    def _sweep(self) -> None:
        """Remove cancelled entries, whose deadlines may be far in the future."""
        remaining = {deadline: deque(timer for timer in due if timer[1]) for deadline, due in self._due.items()}
        self._due = {deadline: due for deadline, due in remaining.items() if due}
        self._deadlines = sorted(self._due)  # a sorted list is a valid heap
        self._size = sum(map(len, self._due.values()))
        self._cancelled = 0


class SkippableWork(Protocol):
    """Repeated work that a virtual clock may skip, because doing it once at the end has the same result."""

    def get_busy_time(self) -> float:
        """Return the Unix time from which the work cannot be skipped. It may be infinity, or in the past."""

    def skip_until(self, time: float) -> None:
        """Account for the work that was due by `time`, which the clock has reached or passed."""


class RoutineWork(SkippableWork, Protocol):
    """Skippable work that sets its own timers."""

    def get_period(self) -> float:
        """Return the seconds within which all of the routine work happens at least once."""


def _to_micros(seconds: float) -> int:
    return int(seconds * MICROS + 0.5)


@dataclass(slots=True, eq=False)
class PeriodicTimer:
    """A timer of `Clock.call_periodically`. Times and durations are in microseconds.

    Attributes:
        due: The first occurrence that has been neither fired nor accounted for.
        order: The place among simultaneous timers.
        entry: The timer's valid entry in the queue. For a parked timer, it is later than `due`, or None.
    """

    due: int
    order: int
    period: int
    callback: Callback
    work: SkippableWork | None
    node: str
    entry: tuple[int, int, PeriodicTimer] | None = None

    def get_busy_time(self) -> float:
        return -inf if self.work is None else self.work.get_busy_time()

    def skip_until(self, time: int) -> None:
        """Let the work account for the last occurrence by `time`, if there is one."""
        if self.work is not None and self.due <= time:
            last = time - (time - self.due) % self.period
            self.due = last + self.period
            self.work.skip_until(last / MICROS)


class PeriodicTimerQueue:
    """Periodic callbacks, ordered by their next time and then by registration.

    A *parked* timer leaves the queue until its work is busy or it is resumed, so it costs nothing meanwhile. Times are
    whole microseconds, and a timer keeps its place among simultaneous ones. Parking and resuming a timer therefore
    leaves the queue exactly as firing it would.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, PeriodicTimer]] = []
        self._registered = 0
        self._invalid = 0  # entries in the heap

    def add(self, first: float, period: float, callback: Callback, work: SkippableWork | None, node: str) -> Callback:
        """Add a timer as `Clock.call_periodically` describes, and return a function that cancels it."""
        self._registered += 1
        timer = PeriodicTimer(_to_micros(first), self._registered, max(1, _to_micros(period)), callback, work, node)
        self._schedule(timer, timer.due)
        return partial(self._cancel, timer)

    def get_next_deadline(self) -> float:
        """Return the time of the next occurrence, or infinity if there is none."""
        heap = self._heap
        while heap and heap[0][2].entry is not heap[0]:
            heapq.heappop(heap)
            self._invalid -= 1
        return heap[0][0] / MICROS if heap else inf

    def is_busy_by(self, time: float) -> bool:
        """Return whether an occurrence that cannot be skipped may be due by `time`."""
        return any(
            due / MICROS <= time and timer.entry and timer.get_busy_time() <= time for due, _, timer in self._heap
        )

    def pop(self, now: float) -> Callback:
        """Return the callback that `get_next_deadline` referred to, and schedule its next occurrence after `now`."""
        due, order, timer = self._heap[0]
        timer.skip_until(due - 1)
        timer.due = max(due, _to_micros(now)) + timer.period
        timer.entry = timer.due, order, timer
        heapq.heapreplace(self._heap, timer.entry)
        return timer.callback

    def park(
        self, now: float, until: float, is_observed: Callable[[PeriodicTimer], bool] | None = None
    ) -> PeriodicTimer | None:
        """Park and return the timer that `get_next_deadline` referred to, if it is idle and due again by `until`."""
        due, _, timer = self._heap[0]
        # An overdue timer changes its phase when it fires, so its later occurrences are not known yet.
        if due + timer.period > _to_micros(until) or due < _to_micros(now):
            return None
        busy_time = timer.get_busy_time()
        if busy_time <= (due + 1) / MICROS or (is_observed is not None and is_observed(timer)):
            return None
        first_busy = None
        if busy_time * MICROS < inf:
            first_busy = _to_micros(busy_time) + (due - _to_micros(busy_time)) % timer.period
        self._schedule(timer, first_busy)
        return timer

    def resume(self, timer: PeriodicTimer, now: float) -> None:
        """Account for the occurrences that a parked timer has missed, and return it to the queue."""
        if timer.work is not None:  # Otherwise, it has been cancelled.
            timer.skip_until(min(_to_micros(now), timer.entry[0] - 1) if timer.entry else _to_micros(now))
            self._schedule(timer, timer.due)

    def _schedule(self, timer: PeriodicTimer, time: int | None) -> None:
        """Move a timer to `time`, or remove it if that is None. Its old entry stays in the heap, but is invalid."""
        self._invalid += timer.entry is not None
        timer.entry = None if time is None else (time, timer.order, timer)
        if timer.entry is not None:
            heapq.heappush(self._heap, timer.entry)
        if self._invalid > max(SWEEP_THRESHOLD, len(self._heap) // 2):
            self._heap = sorted(entry for entry in self._heap if entry[2].entry is entry)
            self._invalid = 0

    def _cancel(self, timer: PeriodicTimer) -> None:
        timer.callback, timer.work = do_nothing, None  # Release the owner.
        self._schedule(timer, None)
