"""The timer queues of a virtual clock."""

from __future__ import annotations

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


class RoutineWork(Protocol):
    """Work that a virtual clock may skip in idle time, because doing it once at the end has the same result."""

    def get_busy_time(self) -> float:
        """Return the Unix time of the first work that cannot be skipped, or infinity if there is none."""

    def get_period(self) -> float:
        """Return the seconds within which all of the routine work happens at least once."""

    def skip_until(self, time: float) -> None:
        """Account for the work that was due by `time`, which the clock has just reached."""


def _to_micros(seconds: float) -> int:
    return int(seconds * MICROS + 0.5)


@dataclass(slots=True)
class _PeriodicTimer:
    """`period` is in microseconds. `callback` is None once the timer is cancelled."""

    period: int
    callback: Callback | None
    can_skip: Callable[[], bool]


_Occurrence = tuple[int, int, _PeriodicTimer]  # time in microseconds, order of registration, timer


class PeriodicTimerQueue:
    """Periodic callbacks, ordered by their next time and then by registration.

    Times are kept in whole microseconds, and a timer keeps its place among simultaneous ones. Skipping occurrences
    therefore leaves the queue exactly as firing them would.
    """

    def __init__(self) -> None:
        self._heap: list[_Occurrence] = []
        self._registered = 0
        self._cancelled = 0

    def add(self, first: float, period: float, callback: Callback, can_skip: Callable[[], bool]) -> Callback:
        """Add a timer as `Clock.call_periodically` describes, and return a function that cancels it."""
        timer = _PeriodicTimer(max(1, _to_micros(period)), callback, can_skip)
        self._registered += 1
        heapq.heappush(self._heap, (_to_micros(first), self._registered, timer))
        return partial(self._cancel, timer)

    def get_next_deadline(self) -> float:
        """Return the time of the next occurrence, or infinity if there is none."""
        heap = self._heap
        while heap and heap[0][2].callback is None:
            heapq.heappop(heap)
            self._cancelled -= 1
        return heap[0][0] / MICROS if heap else inf

    def get_busy_time(self) -> float:
        """Return the time of the next occurrence that cannot be skipped, or infinity if there is none."""
        times = (due for due, _, timer in self._heap if timer.callback is not None and not timer.can_skip())
        return min(times, default=inf) / MICROS

    def pop(self, now: float) -> Callback:
        """Return the callback that `get_next_deadline` referred to, and schedule its next occurrence after `now`."""
        due, order, timer = self._heap[0]
        following = max(due, _to_micros(now)) + timer.period
        heapq.heapreplace(self._heap, (following, order, timer))
        return timer.callback or do_nothing

    def skip_idle_occurrences(self, now: float, horizon: float) -> int:
        """Move each timer to its last occurrence by `horizon`, or before the first one that cannot be skipped.

        Return the number of skippable occurrences that are now at the front of the queue.
        """
        heap = self._heap
        end = _to_micros(horizon)
        # An overdue timer changes its phase when it fires, so its later occurrences are not known yet.
        if not heap or heap[0][0] + heap[0][2].period > end or heap[0][0] < _to_micros(now):
            return 0
        idle: list[_Occurrence] = []
        while self.get_next_deadline() <= horizon:
            due, _, timer = heap[0]
            if not timer.can_skip():
                end = due - 1
                break
            idle.append(heapq.heappop(heap))
        for due, order, timer in idle:
            skipped = max(0, (end - due) // timer.period)
            heapq.heappush(heap, (due + skipped * timer.period, order, timer))
        return len(idle)

    def _cancel(self, timer: _PeriodicTimer) -> None:
        if timer.callback is None:
            return
        timer.callback = None
        timer.can_skip = bool  # Release the owner.
        self._cancelled += 1
        if self._cancelled > max(SWEEP_THRESHOLD, len(self._heap) // 2):
            self._heap = sorted(entry for entry in self._heap if entry[2].callback is not None)
            self._cancelled = 0
