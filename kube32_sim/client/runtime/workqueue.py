"""Hold the keys that a controller has yet to reconcile, and tell when the earliest of them arose."""

from collections.abc import Callable, Container, Iterator
from functools import partial
from heapq import heapify, heappop, heappush
from math import inf

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.client.runtime.controller import (
    Trigger,
)

CLOCK_JUMP_THRESHOLD = 0.5  # seconds; a larger backward jump invalidates all due times


class DelayingQueue:
    """A queue of keys ordered by due time. Setting a key again replaces its due time."""

    def __init__(self) -> None:
        self.due_times: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []

    def set(self, key: str, when: float) -> None:
        self.due_times[key] = when
        heappush(self._heap, (when, key))
        if len(self._heap) > 2 * len(self.due_times) + 64:
            self._heap = [(when, key) for key, when in self.due_times.items()]
            heapify(self._heap)

    def discard(self, key: str) -> None:
        self.due_times.pop(key, None)

    def get_next_due_time(self) -> float | None:
        heap = self._heap
        while heap and self.due_times.get(heap[0][1]) != heap[0][0]:
            heappop(heap)
        return heap[0][0] if heap else None

    def get_next_due_time_except(self, keys: Container[str]) -> float:
        return min((when for key, when in self.due_times.items() if key not in keys), default=inf)

    def expedite_all(self, now: float) -> None:
        """Make all keys due immediately."""
        for key, when in tuple(self.due_times.items()):
            if when > now:
                self.set(key, now)

    def pop_due(self, now: float) -> Iterator[str]:
        """Remove and yield the keys that are due, earliest first."""
        while (when := self.get_next_due_time()) is not None and when <= now:
            key = heappop(self._heap)[1]
            del self.due_times[key]
            yield key


class WorkQueue:
    """The keys whose objects have changed, and those that are due at a later time.

    Attributes:
        dirty: The changed keys, in the order of their first change.
        dirty_since: The time of the first change after the last pass began, or None if there has been none.
        signal: Wakes the runner when there is new work.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last_time = clock.now()
        self._cancel_triggers: dict[str, Callable[[], None]] = {}
        self.dirty: dict[str, None] = {}
        self.dirty_since: float | None = None
        self.delayed = DelayingQueue()
        self.signal = clock.new_signal()

    def add(self, *keys: str) -> None:
        """Mark keys as changed, and request a pass, even if there are none."""
        self.dirty.update(dict.fromkeys(keys))
        if self.dirty_since is None:
            self.dirty_since = self._clock.now()
            self.signal.set()

    def set_trigger(self, key: str, trigger: Trigger | None) -> None:
        """Replace what adds a key apart from the controller's watches. See `ReconcileResult.requeue_on`."""
        if cancel := self._cancel_triggers.pop(key, None):
            cancel()
        if trigger is not None:
            self._cancel_triggers[key] = trigger(partial(self.add, key))

    def has_trigger(self, key: str) -> bool:
        return key in self._cancel_triggers

    def cancel_triggers(self) -> None:
        while self._cancel_triggers:
            self._cancel_triggers.popitem()[1]()

    def follow_clock(self) -> float:
        """Return the current time. If the clock has been set back, make all keys due."""
        now = self._clock.now()
        if now < self._last_time - CLOCK_JUMP_THRESHOLD:
            self.delayed.expedite_all(now)
            if self.dirty_since is not None:
                self.dirty_since = now
        self._last_time = now
        return now
