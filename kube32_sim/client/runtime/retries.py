"""Track the retries that are bound to fail again, so that a virtual clock can skip them.

An attempt to schedule or create a pod depends only on stored objects. While none of them changes, every retry would
fail in the same way, and would do nothing but repeat the attempt's Events.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from math import floor, inf

from kube32_sim.apimachinery.clock.timers import Callback
from kube32_sim.apimachinery.group_resources import EVENTS
from kube32_sim.client.runtime.apply import EventSink
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage.objects import Event


@dataclass(slots=True)
class FailedAttempt:
    """A reconciliation that is retried every `period` seconds.

    Attributes:
        time: The Unix time of the attempt, or of the last retry that was skipped.
        deadline: The Unix time at which the controller acts differently although no object has changed.
    """

    time: float
    period: float
    events: list[Emit]
    deadline: float = inf


class FutileRetries:
    """The keys of one controller whose last attempt failed, if no object other than an Event has changed since.

    The runner applies each attempt's actions with this object as their `EventSink`.
    """

    def __init__(self, informer: StoreLister, recorder: EventSink) -> None:
        self.attempts: dict[str, FailedAttempt] = {}
        self._informer = informer
        self._recorder = recorder
        self._events: list[Emit] = []
        self._is_unchanged = False  # since the current attempt began
        self._unsubscribe: Callback | None = None

    def begin_attempt(self, key: str) -> None:
        self.attempts.pop(key, None)
        self._is_unchanged = self._unsubscribe is not None

    def end_attempt(self) -> None:
        self._events = []

    def record(self, emit: Emit) -> None:
        self._events.append(emit)
        self._recorder.record(emit)

    def repeat(self, emit: Emit, times: int, last_seen: float) -> None:
        self._recorder.repeat(emit, times, last_seen)

    def mark_attempt_futile(self, key: str, time: float, period: float, deadline: float = inf) -> None:
        """Note that retries will repeat the current attempt, unless an object may have changed while it ran."""
        if self._is_unchanged:
            self.attempts[key] = FailedAttempt(time, period, self._events, deadline)
        if self._unsubscribe is None:  # A controller that never fails does not pay for a listener.
            self._unsubscribe = self._informer.subscribe_to_all(self._on_write)

    def skip_until(self, time: float) -> Iterator[tuple[str, float]]:
        """Count the Events of the retries that are due by `time`. Yield each key and the time of its next retry."""
        for key, attempt in self.attempts.items():
            if skipped := floor((time - attempt.time) / attempt.period):
                attempt.time += skipped * attempt.period
                for emit in attempt.events:
                    self.repeat(emit, skipped, attempt.time)
                yield key, attempt.time + attempt.period

    def stop(self) -> None:
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None

    def _on_write(self, event: Event) -> None:
        if event.stored.group_resource != EVENTS:
            self._is_unchanged = False
            self.attempts.clear()
