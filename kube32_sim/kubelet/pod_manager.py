"""Track a node's pods, apply `admission` and `pod_lifecycle` to them, and publish status and events."""

from __future__ import annotations

from dataclasses import dataclass, field

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import annotations_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.sim.annotations import validate_sim_annotations
from kube32_sim.client import PODS, Client, WatchEvent
from kube32_sim.client.runtime.controller import Emit, object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet import addresses
from kube32_sim.kubelet.admission import admit, compute_allocatable, pod_requests
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pod_lifecycle import (
    AdvanceResult,
    PodLifecycleEvent,
    PodState,
    advance,
    fail_after_power_loss,
    killing_events,
    reject_pod,
    restart_after_reset,
    start_pod,
)
from kube32_sim.kubelet.pod_status import generate_pod_status, restore_pod_state, status_patch

COMPONENT = "kubelet"
PodKey = tuple[str, str]


INITIAL_RETRY_DELAY = 0.5
MAX_RETRY_DELAY = 10.0


@dataclass(slots=True)
class PodEntry:
    """A pod tracked by the kubelet.

    Attributes:
        due: Time of the next sync, or None to wait for a change.
        warnings: Annotation problems that were already reported.
        backoff: Seconds to wait before retrying a failed sync.
    """

    pod: JsonObject
    requests: Amounts
    due: float | None = 0.0
    state: PodState | None = None
    ip: str = ""
    pending_events: list[PodLifecycleEvent] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    deleted: bool = False
    backoff: float = INITIAL_RETRY_DELAY

    @property
    def holds_resources(self) -> bool:
        """Whether the pod was admitted and has not terminated."""
        return self.state is not None and not self.state.is_terminal

    @property
    def reported(self) -> bool:
        """Whether the node report counts this pod: its stored phase is Running and no container is in backoff.

        The scheduler subtracts all other pods itself.
        """
        if self.state is None or self.state.is_terminal:
            return False
        running = (self.pod.get("status") or {}).get("phase") == "Running"
        return running and not any(container.waiting_until for container in self.state.containers)

    def requeue(self, at: float | None) -> None:
        """Schedule a sync at `at`, unless an earlier one is already scheduled."""
        if at is not None and (self.due is None or at < self.due):
            self.due = at


class PodManager:
    """Manager of the pods bound to one node. Only `sync` calls the API server."""

    def __init__(self, client: Client, clock: Clock, recorder: EventRecorder, name: str, node_type: NodeType) -> None:
        self._client = client
        self._clock = clock
        self._recorder = recorder
        self._node_type = node_type
        self._cidr_index = addresses.node_cidr_index(name)
        self._host_ip = node_type.host_ip or addresses.node_ip(self._cidr_index)
        self._entries: dict[PodKey, PodEntry] = {}
        self._addresses: set[str] = set()

    def allocatable(self) -> Amounts:
        """Return the allocatable resources to report for the node."""
        return compute_allocatable(
            self._node_type, (entry.requests for entry in self._entries.values() if entry.reported)
        )

    def next_due(self) -> float | None:
        return min((entry.due for entry in self._entries.values() if entry.due is not None), default=None)

    def due(self) -> list[PodEntry]:
        """Return the pods that are due for a sync, in arrival order."""
        now = self._clock.now()
        return [entry for entry in self._entries.values() if entry.due is not None and entry.due <= now]

    def replace_all(self, pods: list[JsonObject]) -> None:
        """Replace the tracked pods with the result of a list request."""
        for key in self._entries.keys() - {_key(pod) for pod in pods}:
            self._forget(key)
        for pod in pods:
            self._observe(pod)

    def resume_all(self) -> None:
        """Restore the state of pods that a previous kubelet started."""
        for entry in self._entries.values():
            if entry.state is None and restore_pod_state(entry.pod, self._clock.now()) is not None:
                self._admit(entry)

    def requeue_all(self) -> None:
        for entry in self._entries.values():
            entry.due = 0.0

    def power_cycle(self, stopped_at: float) -> None:
        """Fail all unfinished pods and discard unsent events after a power loss at `stopped_at`.

        Pods that were bound while the node was off are unaffected.
        """
        for entry in self._entries.values():
            if entry.state is None:
                continue
            entry.pending_events.clear()
            if (entry.pod.get("status") or {}).get("phase") not in ("Succeeded", "Failed"):
                entry.state, event = fail_after_power_loss(entry.state, stopped_at, self._clock.now())
                entry.pending_events.append(event)

    def halt(self) -> None:
        """Advance all pods to the time of a chip reset, and discard their unsent events."""
        for entry in self._entries.values():
            if entry.state is not None:
                self._advance(entry, entry.state)
                entry.pending_events.clear()

    def reset(self, reset_at: float) -> None:
        """Restart containers according to their policies after booting from a reset at `reset_at`."""
        now = self._clock.now()
        for entry in self._entries.values():
            if entry.state is not None:
                entry.state, events = restart_after_reset(entry.pod, entry.state, reset_at, now)
                entry.pending_events.extend(events)

    def on_event(self, event: WatchEvent) -> None:
        pod = event.object
        entry = self._entries.get(_key(pod))
        if event.type == "DELETED":
            if entry is not None and _uid(entry.pod) == _uid(pod):
                self._forget(_key(pod))
        elif entry is None or _revision(entry.pod) != _revision(pod):  # Skip the kubelet's own writes.
            self._observe(pod)

    def _observe(self, pod: JsonObject) -> None:
        entry = self._entries.get(_key(pod))
        if entry is not None and _uid(entry.pod) != _uid(pod):
            self._forget(_key(pod))
            entry = None
        if entry is None:
            entry = self._entries[_key(pod)] = PodEntry(pod, pod_requests(pod))
        elif entry.pod["metadata"].get("generation") != pod["metadata"].get("generation"):
            entry.requests = pod_requests(pod)  # The pod may have been resized.
        if entry.state is not None and annotations_of(entry.pod) != annotations_of(pod):
            self._advance(entry, entry.state)  # The old annotations apply up to now.
        entry.pod, entry.due = pod, 0.0

    def _advance(self, entry: PodEntry, state: PodState) -> AdvanceResult:
        step = advance(entry.pod, state, self._clock.now())
        entry.state = step.state
        entry.pending_events.extend(step.events)
        return step

    def _forget(self, key: PodKey) -> None:
        self._addresses.discard(self._entries.pop(key).ip)

    async def sync(self, entry: PodEntry, *, silent: bool = False) -> None:
        """Advance a pod and publish its status. If `silent`, defer all API writes."""
        if self._entries.get(_key(entry.pod)) is not entry:
            return  # The pod was deleted after it became due.
        entry.due = None
        if entry.state is None:
            self._admit(entry)
        if entry.state is None:
            if not silent:
                await self._remove(entry)
            return
        _warn_invalid_annotations(entry)
        step = self._advance(entry, entry.state)
        entry.requeue(step.requeue_at)
        if not silent:
            await self._publish(entry, step.state, step.can_delete)

    def _admit(self, entry: PodEntry) -> None:
        """Restore, start or reject a newly seen pod. A terminating pod that never started gets no state."""
        pod, now = entry.pod, self._clock.now()
        entry.ip = self._allocate_ip(pod)
        entry.state = restore_pod_state(pod, now)
        if entry.state is not None:
            entry.warnings = validate_sim_annotations("Pod", pod["metadata"])  # Reported by the previous kubelet.
            entry.pending_events.extend(
                killing_events(pod, entry.state) if entry.state.stopping_since is not None else ()
            )
        if entry.state is not None or pod["metadata"].get("deletionTimestamp"):
            return
        running = [other.requests for other in self._entries.values() if other is not entry and other.holds_resources]
        rejection = admit(pod, self._node_type, running)
        entry.state, events = start_pod(pod, now) if rejection is None else reject_pod(pod, now, rejection)
        entry.pending_events.extend(events)

    def _allocate_ip(self, pod: JsonObject) -> str:
        if pod["spec"].get("hostNetwork"):
            return self._host_ip
        ip = (pod.get("status") or {}).get("podIP") or addresses.allocate_pod_ip(self._cidr_index, self._addresses)
        self._addresses.add(ip)
        return str(ip)

    async def _publish(self, entry: PodEntry, state: PodState, can_delete: bool) -> None:
        """Write any status changes, record pending events, and delete the pod if it has stopped."""
        if entry.deleted:
            return
        try:
            await self._write_status(entry, state)
            for event in entry.pending_events:
                reference = object_reference("v1", "Pod", entry.pod, event.field)
                self._recorder.record(Emit(reference, event.type, event.reason, event.message, COMPONENT))
            entry.pending_events.clear()
            if can_delete:
                await self._remove(entry)
        except ApiError as error:
            if error.code != 404:
                raise  # Conflicts are retried once the watch has delivered the newer pod.

    async def _write_status(self, entry: PodEntry, state: PodState) -> None:
        pod, meta = entry.pod, entry.pod["metadata"]
        old = pod.get("status") or {}
        changes = status_patch(old, generate_pod_status(pod, state, self._host_ip, entry.ip))
        if not changes:
            return
        patch = {"metadata": {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}, "status": changes}
        written = await self._client.patch(PODS, meta["namespace"], meta["name"], patch, subresource="status")
        if entry.pod is pod:
            entry.pod = written

    async def _remove(self, entry: PodEntry) -> None:
        """Delete a stopped pod without a grace period. Finalizers may still retain it."""
        meta = entry.pod["metadata"]
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}}
        try:
            await self._client.delete(PODS, meta["namespace"], meta["name"], options=options)
        except ApiError as error:
            if error.code != 404:
                raise
        entry.deleted = True


def _warn_invalid_annotations(entry: PodEntry) -> None:
    """Queue a warning event for each new annotation problem."""
    problems = validate_sim_annotations("Pod", entry.pod["metadata"])
    new = (problem for problem in problems if problem not in entry.warnings)
    entry.pending_events.extend(PodLifecycleEvent("Warning", "InvalidAnnotation", problem) for problem in new)
    entry.warnings = problems


def _key(pod: JsonObject) -> PodKey:
    return pod["metadata"]["namespace"], pod["metadata"]["name"]


def _uid(pod: JsonObject) -> str:
    return str(pod["metadata"]["uid"])


def _revision(pod: JsonObject) -> str:
    return str(pod["metadata"]["resourceVersion"])
