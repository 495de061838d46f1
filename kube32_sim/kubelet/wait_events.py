"""Repeat the Events of pods that cannot start yet, as a real kubelet does with each retry.

Otherwise, the only explanation of a pod in ContainerCreating would expire after an hour. The repetitions have their own
timer, because the retries themselves pause while nothing changes (`pods/admission_retry.py`).
"""

from math import floor, inf

from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.clock.timestamps import round_to_micros
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.interface import NodeContext, Platform
from kube32_sim.kubelet.node.status import COMPONENT
from kube32_sim.kubelet.state.kubelet import PodKey, RepeatedEvents
from kube32_sim.kubelet.state.pod import PodLifecycleEvent
from kube32_sim.kubelet.state.rejection import FAILED_MOUNT

SYNC_RETRY_SECONDS = 12.5  # Upstream retries a failed sync after 10 to 15 seconds.
MOUNT_RETRY_SECONDS = 122.0  # the longest back-off of upstream's volume operations


class WaitEvents:
    """Repeats the Events of one node's waiting pods. This is `RoutineWork`, so a virtual clock can skip it."""

    def __init__(self, platform: Platform, context: NodeContext, recorder: EventRecorder) -> None:
        self._platform = platform
        self._context = context
        self._recorder = recorder
        self._waits = context.state.repeated_events
        self._cancel_timer: Callback = do_nothing

    def update(self, key: PodKey) -> None:
        """Begin or cease to repeat a pod's Events, after a sync has recorded their first occurrence."""
        events = self._list_events(key)
        if events == (self._waits[key].events if key in self._waits else ()):
            return
        if events:
            period = MOUNT_RETRY_SECONDS if events[0].reason == FAILED_MOUNT else SYNC_RETRY_SECONDS
            self._waits[key] = RepeatedEvents(events, period, round_to_micros(self._context.clock.now() + period))
        else:
            del self._waits[key]
        self._schedule()

    def _schedule(self) -> None:
        """Set the timer for the next repetition, if any pod is waiting."""
        self.stop()
        if self._waits:
            due = min(wait.due for wait in self._waits.values())
            self._cancel_timer = self._context.clock.call_for_routine_work(due, self._record_due_events, self)

    def stop(self) -> None:
        self._cancel_timer()
        self._cancel_timer = do_nothing

    def get_busy_time(self) -> float:
        return inf

    def get_period(self) -> float:
        return max((wait.period for wait in self._waits.values()), default=0.0)

    def skip_until(self, time: float) -> None:
        for key, wait in self._waits.items():
            if wait.due <= time:
                skipped = floor((time - wait.due) / wait.period) + 1
                due = round_to_micros(wait.due + skipped * wait.period)
                self._waits[key] = wait._replace(due=due)
                for emit in self._build_emits(key):
                    self._recorder.repeat(emit, skipped, due - wait.period)

    def _record_due_events(self) -> None:
        now = self._context.clock.now()
        for key, wait in list(self._waits.items()):
            if key not in self._context.state.pods:
                del self._waits[key]
            elif wait.due <= now:
                self._waits[key] = wait._replace(due=round_to_micros(now + wait.period))
                for emit in self._build_emits(key):
                    self._recorder.record(emit)
        self._schedule()

    def _list_events(self, key: PodKey) -> tuple[PodLifecycleEvent, ...]:
        entry = self._context.state.pods.get(key)
        if entry is None or entry.state is None or not self._context.rules.reports_progress:
            return ()
        return self._platform.list_wait_events(entry.state)

    def _build_emits(self, key: PodKey) -> list[Emit]:
        """Return what a pod's retry records, which is nothing if its node cannot reach the API server."""
        state = self._context.state
        emits = []
        for event in () if state.fault.silences_node else self._list_events(key):
            reference = build_object_reference("v1", "Pod", state.pods[key].pod, event.field)
            emits.append(Emit(reference, event.type, event.reason, event.message, COMPONENT))
        return emits
