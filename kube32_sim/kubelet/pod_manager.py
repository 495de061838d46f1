"""Track a node's pods, apply `admission` and `pod_lifecycle` to them, and publish status and events."""

from __future__ import annotations

from dataclasses import dataclass, field

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.sim.annotations import validate_sim_annotations
from kube32_sim.client import PODS, Client, WatchEvent
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet import addresses
from kube32_sim.kubelet.admission import (
    Rejection,
    ResourceGrant,
    ResourceLedger,
    check_image,
    create_ledger,
    get_grant_restore_sort_key,
)
from kube32_sim.kubelet.cached_pod import CachedPod
from kube32_sim.kubelet.environment import check_environment, check_volumes
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pod_lifecycle import (
    AdvanceResult,
    PodLifecycleEvent,
    PodState,
    advance,
    build_killing_events,
    compute_state_after_board_reboot,
    fail_after_power_loss,
    reject_pod,
    restart_after_reset,
    start_on_board,
    start_pod,
    trim_pod_for_board,
)
from kube32_sim.kubelet.pod_status import (
    build_status_change_key,
    build_status_patch,
    generate_pod_status,
    restore_pod_state,
)
from kube32_sim.options import KubeletRules

COMPONENT = "kubelet"
PodKey = tuple[str, str]


MAX_EVENTS_PER_SYNC = 300  # per pod; older ones are dropped
INITIAL_RETRY_DELAY = 0.5
MAX_RETRY_DELAY = 10.0


@dataclass(slots=True)
class PodEntry:
    """A pod tracked by the kubelet.

    Attributes:
        grant: The resources that the pod holds.
        published: On a board, the result of `build_status_change_key` at the last status write.
        due: Time of the next sync, or None to wait for a change.
        warnings: Annotation problems that were already reported.
        backoff: Seconds to wait before retrying a failed sync.
    """

    cached: CachedPod
    grant: ResourceGrant | None = None
    published: object = None
    due: float | None = 0.0
    state: PodState | None = None
    ip: str = ""
    pending_events: list[PodLifecycleEvent] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    deleted: bool = False
    backoff: float = INITIAL_RETRY_DELAY

    @property
    def pod(self) -> JsonObject:
        """The latest known revision of the pod."""
        return self.cached.get_object()

    def requeue(self, at: float | None) -> None:
        """Schedule a sync for the time `at`, unless `at` is None or an earlier sync is already scheduled."""
        if at is not None and (self.due is None or at < self.due):
            self.due = at


class PodManager:
    """Manager of the pods bound to one node. Only `sync` calls the API server."""

    def __init__(
        self, client: Client, clock: Clock, recorder: EventRecorder, name: str, node_type: NodeType, rules: KubeletRules
    ) -> None:
        self._client = client
        self._clock = clock
        self._recorder = recorder
        self._ledger = _create_ledger(node_type, rules)
        self._on_board = node_type.reports_free_resources
        self._rules = rules
        self._wasm_only = rules.wasm_only and self._on_board
        self._cidr_index = addresses.compute_node_cidr_index(name, linux=not self._on_board)
        self._host_ip = node_type.host_ip or addresses.format_node_ip(addresses.compute_node_cidr_index(name))
        self._entries: dict[PodKey, PodEntry] = {}
        self._addresses: set[str] = set()

    def compute_allocatable(self) -> Amounts:
        """Return the allocatable resources to report in the node's status.

        A board subtracts only pods whose stored phase is Running, because the scheduler accounts for the other pods.
        """
        return self._ledger.compute_allocatable(
            entry.grant for entry in self._entries.values() if entry.grant is not None and entry.cached.running
        )

    def get_next_due_time(self) -> float | None:
        return min((entry.due for entry in self._entries.values() if entry.due is not None), default=None)

    def list_due_pods(self) -> list[PodEntry]:
        """Return the pods that are due for a sync, in arrival order."""
        now = self._clock.now()
        return [entry for entry in self._entries.values() if entry.due is not None and entry.due <= now]

    def replace_all(self, pods: list[JsonObject]) -> None:
        """Replace the tracked pods with the result of a list request."""
        for key in self._entries.keys() - {_get_pod_key(pod) for pod in pods}:
            self._forget(key)
        for pod in pods:
            self._observe(CachedPod(pod))
            self._entries[_get_pod_key(pod)].published = None

    def resume_all(self) -> None:
        """Restore the state of pods that a previous kubelet started."""
        for entry in sorted(self._entries.values(), key=lambda entry: get_grant_restore_sort_key(entry.pod)):
            if entry.state is None:
                self._restore(entry)

    def requeue_all(self) -> None:
        for entry in self._entries.values():
            entry.due, entry.published = 0.0, None

    def power_cycle(self, stopped_at: float) -> None:
        """Handle a power loss at `stopped_at`: restart or fail the unfinished pods.

        Unsent events are discarded. Pods that were bound while the node was off are unaffected.
        """
        for entry in self._entries.values():
            if entry.state is None:
                continue
            entry.pending_events.clear()
            if self._on_board:
                entry.state = compute_state_after_board_reboot(entry.state, stopped_at, self._clock.now())
                self._set_grant(entry, None)
            elif self._rules.survives_power_loss:
                entry.state, events = restart_after_reset(entry.pod, entry.state, stopped_at, self._clock.now(), "")
                entry.pending_events.extend(events)
            elif not is_finished(entry.pod):
                entry.state, event = fail_after_power_loss(entry.state, stopped_at, self._clock.now())
                entry.pending_events.append(event)

    def halt(self) -> None:
        """Prepare for a reboot by advancing all pods to the current time and discarding their unsent events."""
        for entry in self._entries.values():
            if entry.state is not None:
                self._advance(entry, entry.state)
                entry.pending_events.clear()

    def reset(self, reset_at: float) -> None:
        """Update the pods after the node has booted from a reset that happened at `reset_at`.

        On a board, unfinished pods must be admitted again. On other nodes, containers restart as their policies allow.
        """
        now = self._clock.now()
        for entry in self._entries.values():
            if entry.state is not None:
                entry.state, events = restart_after_reset(entry.pod, entry.state, reset_at, now)
                if self._on_board:
                    self._set_grant(entry, None)
                entry.pending_events.extend(events)

    def on_event(self, event: WatchEvent) -> bool:
        """Update the tracked pods from a watch event. Return False if the event's revision was already cached."""
        pod = event.object
        entry = self._entries.get(_get_pod_key(pod))
        if event.type == "DELETED":
            if entry is not None and _get_uid(entry.pod) == _get_uid(pod):
                self._forget(_get_pod_key(pod))
        elif entry is not None and entry.cached.resource_version == pod["metadata"]["resourceVersion"]:
            entry.cached.encoded = event.stored_json or entry.cached.encoded  # The kubelet's own write needs no sync.
            return False
        else:
            self._observe(CachedPod(pod, event.stored_json))
        return True

    def _observe(self, cached: CachedPod) -> None:
        pod = cached.get_object()
        entry = self._entries.get(_get_pod_key(pod))
        if entry is not None and _get_uid(entry.pod) != _get_uid(pod):
            self._forget(_get_pod_key(pod))
            entry = None
        if entry is None:
            entry = self._entries[_get_pod_key(pod)] = PodEntry(cached)
        elif is_finished(pod) and entry.state is not None and not entry.state.is_terminal:
            entry.state = None  # Another client finished the pod. The next sync adopts its status.
            self._set_grant(entry, None)
        elif entry.grant is not None and not self._on_board and entry.pod["spec"] != pod["spec"]:
            self._set_grant(entry, self._ledger.restore(pod))  # The pod may have been resized.
        if entry.state is not None and get_annotations(entry.pod) != get_annotations(pod):
            self._advance(entry, entry.state)  # The old annotations apply up to now.
        entry.cached, entry.due = cached, 0.0

    def _get_effective_pod(self, entry: PodEntry) -> JsonObject:
        return trim_pod_for_board(entry.pod) if self._on_board else entry.pod

    def _set_grant(self, entry: PodEntry, grant: ResourceGrant | None) -> None:
        if entry.grant is not None:
            self._ledger.remove(entry.grant)
        if grant is not None:
            self._ledger.add(grant)
        entry.grant = grant

    def _advance(self, entry: PodEntry, state: PodState) -> AdvanceResult:
        step = advance(self._get_effective_pod(entry), state, self._clock.now())
        entry.state = step.state
        entry.pending_events.extend(step.events)
        if not _holds_resources(step.state):
            self._set_grant(entry, None)
        return step

    def _forget(self, key: PodKey) -> None:
        entry = self._entries.pop(key)
        self._set_grant(entry, None)
        self._addresses.discard(entry.ip)

    async def sync(self, entry: PodEntry, node: JsonObject | None, *, defer_writes: bool = False) -> None:
        """Admit a pod if necessary, advance its lifecycle, publish its status and events, and delete it once stopped.

        If `defer_writes` is set, all API writes are deferred to a later sync.
        """
        if self._entries.get(_get_pod_key(entry.pod)) is not entry:
            return  # The pod was deleted after it became due.
        entry.due = None
        if entry.state is None:
            self._restore(entry)
        admit_at = 0.0 if entry.state is None else entry.state.admit_at
        if admit_at is not None and admit_at <= self._clock.now() and not is_terminating(entry.pod):
            pod = self._get_effective_pod(entry)
            config_error = await check_volumes(self._client, pod) if self._rules.waits_for_volumes else None
            config_error = config_error or await check_environment(self._client, pod)
            if self._entries.get(_get_pod_key(entry.pod)) is not entry or is_finished(entry.pod):
                return  # The pod changed during the requests.
            self._admit(entry, node, config_error)
        if entry.state is None:  # The pod was deleted before it started.
            if not defer_writes:
                await self._force_delete_pod(entry)
            return
        _warn_invalid_annotations(entry)
        step = self._advance(entry, entry.state)
        entry.requeue(step.requeue_at)
        if not defer_writes:
            await self._publish(entry, step.state, step.can_delete)

    def _restore(self, entry: PodEntry) -> None:
        """Restore a pod's state, IP address and resources from its status, if a kubelet has already reported one."""
        pod = self._get_effective_pod(entry)
        state = entry.state = restore_pod_state(pod, self._clock.now(), on_board=self._on_board)
        if state is None:
            return
        entry.warnings = validate_sim_annotations("Pod", pod["metadata"])  # Reported by the previous kubelet.
        if state.blocked is None:
            entry.ip = entry.ip or self._allocate_ip(pod)
        if _holds_resources(state):
            self._set_grant(entry, self._ledger.restore(entry.pod))
        if state.stopping_since is not None:
            entry.pending_events.extend(build_killing_events(pod, state))

    def _admit(self, entry: PodEntry, node: JsonObject | None, config_error: Rejection | None) -> None:
        """Start or reject a pod. Resources are checked first, then the environment, then the image."""
        pod, now = self._get_effective_pod(entry), self._clock.now()
        entry.ip = entry.ip or self._allocate_ip(pod)
        result = entry.grant or self._ledger.check(entry.pod, node)
        if isinstance(result, ResourceGrant):
            self._set_grant(entry, result)
            rejection = config_error or (check_image(pod) if self._wasm_only else None)
        else:
            rejection = result
        if rejection is not None:
            entry.state, events = reject_pod(pod, now, rejection, entry.state, on_board=self._on_board)
        else:
            entry.state, events = start_on_board(pod, now, entry.state) if self._on_board else start_pod(pod, now)
        entry.pending_events.extend(events)

    def _allocate_ip(self, pod: JsonObject) -> str:
        if self._on_board or pod["spec"].get("hostNetwork"):
            return self._host_ip
        ip = (pod.get("status") or {}).get("podIP") or addresses.allocate_pod_ip(self._cidr_index, self._addresses)
        self._addresses.add(ip)
        return str(ip)

    async def _publish(self, entry: PodEntry, state: PodState, can_delete: bool) -> None:
        """Write a pod's status changes, record its pending events, and delete the pod if `can_delete` is set."""
        if entry.deleted:
            return
        try:
            if not self._on_board:
                await self._write_status(entry, state)
            elif not can_delete or entry.pod["metadata"].get("finalizers"):
                inputs = build_status_change_key(entry.pod, state)
                if inputs != entry.published:  # A board reports transitions, and leaves other clients' edits alone.
                    await self._write_status(entry, state)
                    entry.published = inputs
            for event in entry.pending_events[-MAX_EVENTS_PER_SYNC:]:
                reference = build_object_reference("v1", "Pod", entry.pod, event.field)
                self._recorder.record(Emit(reference, event.type, event.reason, event.message, COMPONENT))
            entry.pending_events.clear()
            if can_delete:
                await self._force_delete_pod(entry)
        except ApiError as error:
            if error.code == 413:
                reference, message = (
                    build_object_reference("v1", "Pod", entry.pod),
                    f"Cannot update status: {error.message}",
                )
                self._recorder.record(Emit(reference, "Warning", "FailedStatusUpdate", message, COMPONENT))
                if can_delete:  # The final status may never fit, so it must not block the deletion.
                    await self._force_delete_pod(entry)
                    return
            if error.code != 404:
                raise  # Conflicts are retried once the watch has delivered the newer pod.

    async def _write_status(self, entry: PodEntry, state: PodState) -> None:
        pod, meta = entry.pod, entry.pod["metadata"]
        if is_finished(pod):
            return
        old = pod.get("status") or {}
        changes = build_status_patch(
            old, generate_pod_status(self._get_effective_pod(entry), state, self._host_ip, entry.ip)
        )
        if not changes:
            return
        patch = {"metadata": {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}, "status": changes}
        written = await self._client.patch(PODS, meta["namespace"], meta["name"], patch, subresource="status")
        if entry.pod is pod:
            entry.cached = CachedPod(written)

    async def _force_delete_pod(self, entry: PodEntry) -> None:
        """Delete a stopped pod without a grace period. Finalizers may still retain it."""
        meta = entry.pod["metadata"]
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}}
        try:
            await self._client.delete(PODS, meta["namespace"], meta["name"], options=options)
        except ApiError as error:
            if error.code != 404:
                raise
        entry.deleted = True


def _create_ledger(node_type: NodeType, rules: KubeletRules) -> ResourceLedger:
    if node_type.reports_free_resources or not rules.checks_placement:
        return create_ledger(node_type)
    from kube32_sim.kubelet.predicates import PredicateLedger  # Only the `kubernetes` profile needs it.

    return PredicateLedger(node_type)


def _holds_resources(state: PodState) -> bool:
    """Return whether a pod holds node resources.

    On a board, a pod holds them only while its container runs. On other nodes, it holds them until it finishes.
    """
    return not state.is_terminal and not (state.on_board and state.admit_at is not None)


def _warn_invalid_annotations(entry: PodEntry) -> None:
    """Queue a warning event for each new annotation problem."""
    problems = validate_sim_annotations("Pod", entry.pod["metadata"])
    new = (problem for problem in problems if problem not in entry.warnings)
    entry.pending_events.extend(PodLifecycleEvent("Warning", "InvalidAnnotation", problem) for problem in new)
    entry.warnings = problems


def _get_pod_key(pod: JsonObject) -> PodKey:
    return pod["metadata"]["namespace"], pod["metadata"]["name"]


def _get_uid(pod: JsonObject) -> str:
    return str(pod["metadata"]["uid"])
