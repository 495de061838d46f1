"""Track a node's pods, apply `admission` and `pod_lifecycle` to them, and have the results published."""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.core.pod.state import (
    is_finished,
    is_terminating,
    list_all_container_statuses,
    list_running_containers,
)
from kube32_sim.apis.sim.annotations import (
    FAULT,
    NO_FAULT,
    get_node_fault,
    parse_pod_fault,
    validate_sim_annotations,
)
from kube32_sim.client import Client, WatchEvent
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.kubelet.board import lifecycle as board_lifecycle
from kube32_sim.kubelet.board.admission import RUNTIME_OVERHEAD, get_grant_restore_sort_key
from kube32_sim.kubelet.board.modules import LOADED, LoadResult, load_module
from kube32_sim.kubelet.linux import disruptions, eviction, pod_lifecycle, resize
from kube32_sim.kubelet.linux.start_checks.devices import check_resource_claims
from kube32_sim.kubelet.linux.start_checks.volumes import (
    check_attached,
    check_mounts,
    check_volumes,
    list_attachable_volumes,
    list_used_volumes,
)
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node.types import NodeType
from kube32_sim.kubelet.platforms import create_ledger
from kube32_sim.kubelet.pods.admission import ResourceLedger
from kube32_sim.kubelet.pods.admission_retry import AdmissionRetries
from kube32_sim.kubelet.pods.environment import check_environment
from kube32_sim.kubelet.pods.reporter import PodReporter
from kube32_sim.kubelet.restore.pods import restore_pod_state
from kube32_sim.kubelet.restore.unreported_starts import recover_unreported_starts
from kube32_sim.kubelet.runtime.allocated_resources import build_allocated_pod
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.pod_runtime import NodeHandle, PodRuntime
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, PodState, create_pod_state
from kube32_sim.kubelet.state.rejection import FAILED_SANDBOX, Rejection
from kube32_sim.options import KubeletRules

PodKey = tuple[str, str]
MAX_CHECKPOINTS = 100  # per pod; older ones are dropped


class PodManager:
    """Manager of the pods bound to one node. Only `sync` calls the API server.

    `wake` is called when a pod becomes due for a reason other than a watch event, such as the exit of a script.
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        recorder: EventRecorder,
        name: str,
        node_type: NodeType,
        rules: KubeletRules,
        runtime: ContainerRuntime,
        wake: Callable[[], None],
    ) -> None:
        self._client = client
        self._clock = clock
        self._reporter = PodReporter(client, recorder)
        self._ledger = _create_ledger(node_type, rules)
        self._on_board = node_type.reports_free_resources
        self._name = name
        self._chip = node_type.chip
        self._rules = rules
        self._wake = wake
        self._retries = AdmissionRetries(runtime, wake)
        self._cidr_index = addresses.compute_node_cidr_index(name, linux=not self._on_board)
        self._host_ip = node_type.host_ip or addresses.format_node_ip(addresses.compute_node_cidr_index(name))
        self._node_handle = NodeHandle(runtime, client, self._host_ip, self._on_board, self._wake_pod)
        self._entries: dict[PodKey, PodEntry] = {}
        self._address_owners: dict[str, PodEntry] = {}
        self._deferred_resizes: set[PodKey] = set()
        self._mounts_volumes = rules.waits_for_volumes and not self._on_board
        self._volume_users: dict[PodKey, PodEntry] = {}  # the entries that have `volumes`

    def compute_allocatable(self) -> Amounts:
        """Return the allocatable resources to report in the node's status.

        A board subtracts only pods whose stored phase is Running, because the scheduler accounts for the other pods.
        """
        return self._ledger.compute_allocatable(
            entry.grant for entry in self._entries.values() if entry.grant is not None and entry.cached.running
        )

    def requeue_attached_pods(self, node: JsonObject | None) -> None:
        """Make the pods due that were waiting for volumes which the Node now lists as attached."""
        for entry in self._volume_users.values():
            state = entry.state
            if state is None or state.blocked is None or not state.blocked.awaits_attachment:
                continue
            if state.admit_at is not None and check_attached(entry.volumes or (), node) is None:
                entry.state = state._replace(admit_at=self._clock.now())
                entry.due = 0.0

    def find_new_volumes_in_use(self, node: JsonObject) -> list[str] | None:
        """Return the new value of the Node's `status.volumesInUse`, or None if it must not be written."""
        reported = (node.get("status") or {}).get("volumesInUse") or []
        if not self._mounts_volumes or not (reported or self._volume_users):
            return None
        users = (entry for entry in self._volume_users.values() if entry.state is None or not entry.state.is_terminal)
        in_use = sorted({name for entry in users for name in entry.volumes or ()})
        # After a restart, omitting the volumes of a pod that is not synced yet would let them be detached.
        if in_use == sorted(reported) or any(entry.volumes is None for entry in self._entries.values()):
            return None
        return in_use

    def get_next_due_time(self) -> float | None:
        return min((entry.due for entry in self._entries.values() if entry.due is not None), default=None)

    def list_due_pods(self) -> list[PodEntry]:
        """Return the pods that are due for a sync, in arrival order."""
        now = self._clock.now()
        return [entry for entry in self._entries.values() if entry.due is not None and entry.due <= now]

    def list_active_pods(self) -> list[PodEntry]:
        """Return the admitted pods that have not ended."""
        return [entry for entry in self._entries.values() if entry.state is not None and not entry.state.is_terminal]

    def find_state(self, pod: JsonObject) -> PodState | None:
        entry = self._entries.get(_get_pod_key(pod))
        return None if entry is None else entry.state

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
                self._restore(entry, inherited=entry.runtime.record.stopping_state)

    def requeue_all(self) -> None:
        for entry in self._entries.values():
            entry.due = 0.0
            entry.published = None

    def close(self) -> None:
        """End the containers' scripts, because the kubelet is stopping."""
        for entry in self._entries.values():
            entry.runtime.remove()

    def power_off(self) -> None:
        """End the containers' scripts. Their states stay as they are until the node has booted."""
        for entry in self._entries.values():
            entry.runtime.stop_all_except()

    def power_cycle(self, stopped_at: float) -> None:
        """Handle a power loss at `stopped_at`: restart or fail the unfinished pods.

        Unsent events are discarded. Pods that were bound while the node was off are unaffected.
        """
        for entry in self._entries.values():
            if entry.state is None:
                continue
            entry.pending_events.clear()
            if self._on_board or self._rules.survives_power_loss:
                self._restart_after_reset(entry, entry.state, stopped_at, message="")
            elif not is_finished(entry.pod):
                self._apply(entry, pod_lifecycle.fail_after_power_loss(entry.state, stopped_at, self._clock.now()))

    def halt(self) -> None:
        """Prepare for a reboot by advancing all pods to the current time and discarding their unsent events."""
        for entry in self._entries.values():
            if entry.state is not None:
                self._advance(entry, entry.state, self._clock.now())
                entry.pending_events.clear()
        self.power_off()

    def reset(self, reset_at: float) -> None:
        """Update the pods after the node has booted from a reset that happened at `reset_at`.

        On a board, unfinished pods must be admitted again. On other nodes, containers restart as their policies allow.
        """
        for entry in self._entries.values():
            if entry.state is not None:
                self._restart_after_reset(entry, entry.state, reset_at, pod_lifecycle.BROWNOUT_MESSAGE)

    def _restart_after_reset(self, entry: PodEntry, state: PodState, reset_at: float, message: str) -> None:
        now = self._clock.now()
        self._apply(entry, pod_lifecycle.restart_after_reset(entry.pod, state, entry.runtime, reset_at, now, message))

    def on_event(self, event: WatchEvent) -> bool:
        """Update the tracked pods from a watch event. Return False if the event's revision was already cached."""
        pod = event.object
        entry = self._entries.get(_get_pod_key(pod))
        version = pod["metadata"]["resourceVersion"]
        if event.type == "DELETED":
            if entry is not None and entry.runtime.uid == _get_uid(pod):
                self._forget(_get_pod_key(pod))
        elif entry is not None and entry.cached.resource_version == version:
            entry.cached.compact(event.reload)  # The kubelet's own write needs no sync.
            entry.unseen_writes = ()
            return False
        elif entry is not None and version in entry.unseen_writes:  # The kubelet has written again since.
            return False
        else:
            self._observe(CachedPod(pod, event.reload))
        return True

    def _observe(self, cached: CachedPod) -> None:
        pod = cached.get_object()
        entry = self._entries.get(_get_pod_key(pod))
        if entry is not None and entry.runtime.uid != _get_uid(pod):
            self._forget(_get_pod_key(pod))
            entry = None
        if entry is None:
            entry = self._entries[_get_pod_key(pod)] = PodEntry(PodRuntime(self._node_handle, cached))
        elif is_finished(pod) and entry.state is not None and not entry.state.is_terminal:
            # Another client finished the pod. If it also ended the containers, the next sync adopts its status.
            kept_states = list_all_container_statuses(pod) == list_all_container_statuses(entry.pod)
            entry.owes_final_status = not self._on_board and (kept_states or bool(list_running_containers(pod)))
            entry.state = entry.state if entry.owes_final_status else None
            self._set_grant(entry, None)
        elif not self._on_board and entry.pod["spec"] != pod["spec"]:
            entry.resize_due = True
        if entry.state is not None and not entry.resume_due and get_annotations(entry.pod) != get_annotations(pod):
            self._advance(entry, entry.state, self._clock.now())  # The old annotations apply up to now.
            entry.runtime.cached = cached
            if not self._on_board:
                entry.runtime.warn_about_memory_limits()
        entry.runtime.cached = cached
        entry.unseen_writes = ()
        entry.due = 0.0

    def _wake_pod(self, runtime: PodRuntime) -> None:
        entry = self._entries.get(runtime.key)
        if entry is not None and entry.runtime is runtime:
            entry.due = 0.0
            self._wake()

    def _get_effective_pod(self, entry: PodEntry) -> JsonObject:
        return board_lifecycle.trim_pod_for_board(entry.pod) if self._on_board else entry.pod

    def _set_grant(self, entry: PodEntry, grant: ResourceGrant | None) -> None:
        if entry.grant is not None:
            self._ledger.remove(entry.grant)
            self._retry_deferred_resizes()
        if grant is not None:
            self._ledger.add(grant)
        entry.grant = grant

    def _retry_deferred_resizes(self) -> None:
        for key in self._deferred_resizes:
            if (entry := self._entries.get(key)) is not None:
                entry.resize_due = True
                self._wake_pod(entry.runtime)
        self._deferred_resizes.clear()

    def _advance(self, entry: PodEntry, state: PodState, now: float) -> AdvanceResult:
        pod = self._get_effective_pod(entry)
        due = entry.due
        result = pod_lifecycle.advance(pod, state, entry.runtime, now)
        # Following a script that ends at once saves writing a status that would be out of date immediately.
        while self._apply(entry, result):
            entry.due = due
            result = pod_lifecycle.advance(pod, result.state, entry.runtime, self._clock.now())
        return result

    def _apply(self, entry: PodEntry, result: AdvanceResult) -> bool:
        """Adopt a pod's new state and carry out its effects. Return whether a script ended as soon as it started."""
        entry.state = result.state
        if self._rules.reports_progress:
            entry.pending_events.extend(result.events)
            entry.checkpoints = (entry.checkpoints + result.checkpoints)[-MAX_CHECKPOINTS:]
        else:
            entry.pending_events.extend(event for event in result.events if event.type == "Warning")
        if not _holds_resources(result.state):
            self._set_grant(entry, None)
        running = {container.name for container in result.state.all_containers if container.running is not None}
        entry.runtime.stop_all_except(running)
        script_ended = bool(result.starts) and entry.runtime.start(result.starts, running)
        entry.collect_notices()
        entry.runtime.record.stopping_state = None
        for container in result.state.all_containers:
            if container.stop is not None:
                entry.runtime.record.stopping_state = result.state
            if container.in_post_start:
                entry.runtime.run_hook(container.name, "postStart")
            if container.stop is not None and container.stop.in_pre_stop:
                entry.runtime.run_hook(container.name, "preStop")
            if container.stop is not None and not container.stop.held:
                entry.runtime.send_sigterm(container.name, container.stop.signal_at)
        for request in result.probe_requests:
            entry.runtime.run_probe(request)
        if result.state.is_terminal:
            entry.runtime.release()
        return script_ended

    def _forget(self, key: PodKey) -> None:
        entry = self._entries.pop(key)
        self._volume_users.pop(key, None)
        self._set_grant(entry, None)
        self._release_ip(entry)
        entry.runtime.remove()

    def _is_tracked(self, entry: PodEntry) -> bool:
        return self._entries.get(entry.runtime.key) is entry

    async def sync(self, entry: PodEntry, node: JsonObject | None, *, defer_writes: bool = False) -> None:
        """Admit a pod if necessary, advance its lifecycle, publish its status and events, and delete it once stopped.

        If `defer_writes` is set, all API writes are deferred to a later sync.
        """
        if not self._is_tracked(entry):
            return  # The pod was deleted after it became due.
        entry.due = None
        if self._node_handle.runtime.is_frozen(entry.pod):
            return
        if not is_finished(entry.pod):
            await entry.runtime.prepare()
            if not self._is_tracked(entry):
                return
        if entry.state is None:
            self._restore(entry)
        if entry.resume_due and not self._on_board:
            recovered = await recover_unreported_starts(entry.runtime)
            if not self._is_tracked(entry):
                return
            if recovered is not None and not is_finished(entry.pod):
                self._set_grant(entry, None)
                self._release_ip(entry)
                self._restore(entry, recovered)
        if entry.resume_due and entry.state is not None:
            self._resume(entry, entry.state)
        if self._mounts_volumes and entry.volumes is None:
            await self._look_up_volumes(entry)
            if not self._is_tracked(entry):
                return
        admit_at = 0.0 if entry.state is None or _may_start_again(entry, entry.state) else entry.state.admit_at
        is_ending = is_terminating(entry.pod) or is_finished(entry.pod)
        if admit_at is not None and admit_at <= self._clock.now() and not is_ending:
            mount_error, config_errors = await self._check_references(entry, node)
            module = LOADED
            if self._rules.loads_modules and self._chip is not None:
                module = await load_module(self._client, entry.pod, self._name, self._chip)
            if not self._is_tracked(entry) or is_finished(entry.pod):
                return  # The pod changed during the requests.
            now = self._clock.now()
            self._apply(entry, self._admit(entry, node, mount_error, config_errors, module, now))
            if not defer_writes:  # Otherwise, another pod can free its resources without a write.
                self._retries.pause_if_futile(entry, now)
        else:
            now = self._clock.now()
        if entry.state is None:  # The pod was deleted before it started.
            if self._on_board:
                if not defer_writes:
                    await self._reporter.force_delete(entry)
                return
            entry.state = create_pod_state(entry.pod, now)
        entry.warn_about_annotations()
        if (fault := parse_pod_fault(get_annotations(entry.pod).get(FAULT, ""))) and not defer_writes:
            await self._reporter.remove_fault(entry)  # This comes first, so that the fault cannot happen twice.
            if not self._is_tracked(entry) or entry.state is None:
                return
            now = self._clock.now()
            disruptions.carry_out_pod_fault(entry, self._advance(entry, entry.state, now).state, fault, node or {}, now)
        if entry.resize_due and entry.grant is not None:
            self._apply(entry, self._resize(entry, entry.state, node or {}, now))
        result = self._advance(entry, entry.state, now)
        entry.requeue(result.requeue_at)
        disruptions.enforce_storage_limits(entry, result.state, now)
        if defer_writes:
            entry.checkpoints = ()  # As upstream, only the latest status is kept.
        else:
            await self._publish(entry, result)

    async def _publish(self, entry: PodEntry, result: AdvanceResult) -> None:
        delete_at = result.state.finished_at + self._rules.pod_stop_latency
        is_cleaning_up = result.can_delete and not self._on_board and self._clock.now() < delete_at
        if is_cleaning_up:
            entry.requeue(delete_at)
        await self._reporter.publish(entry, result.state, result.can_delete and not is_cleaning_up)
        if result.state.is_terminal:  # Only now is it safe for another pod to report the same address.
            self._release_ip(entry)

    def _restore(self, entry: PodEntry, recovered: JsonObject | None = None, inherited: PodState | None = None) -> None:
        """Restore a pod's state, IP address and resources from its status, if a kubelet has already reported one."""
        pod = recovered or self._get_effective_pod(entry)
        state = inherited or restore_pod_state(pod, self._clock.now(), on_board=self._on_board)
        if state is None:
            return
        entry.state = state
        entry.warnings = validate_sim_annotations("Pod", pod["metadata"])  # Reported by the previous kubelet.
        if state.is_terminal:
            return
        entry.resume_due = True
        entry.owes_final_status = is_finished(pod)
        # A pod that has not reported an address gets one when it is admitted again, after the others have theirs.
        if state.blocked is None and (self._on_board or state.admit_at is None or "podIP" in pod["status"]):
            self._allocate_ip(entry)
        if _holds_resources(state):
            entry.resize_due = not self._on_board and resize.is_resize_requested(pod)
            allocated = build_allocated_pod(entry.pod) if entry.resize_due else entry.pod
            self._set_grant(entry, self._ledger.restore(allocated))

    def _resume(self, entry: PodEntry, state: PodState) -> None:
        """Give the containers of a restored pod to the runtime. This waits for a sync, when the node has power."""
        entry.resume_due = False
        attempts = [container.running for container in state.all_containers if container.running is not None]
        ended = [each.name for each in state.all_containers if each.terminated or each.last_terminated]
        entry.runtime.resume(attempts, ended)

    async def _look_up_volumes(self, entry: PodEntry) -> None:
        entry.volumes = await list_attachable_volumes(self._client, entry.pod)
        if entry.volumes and self._is_tracked(entry):
            self._volume_users[entry.runtime.key] = entry

    async def _check_references(
        self, entry: PodEntry, node: JsonObject | None
    ) -> tuple[Rejection | None, tuple[Rejection, ...]]:
        """Return the problem with a pod's volumes or devices, if any, or else the errors in its environment."""
        pod = self._get_effective_pod(entry)
        is_mounted = entry.state is not None and entry.state.blocked is None
        if self._rules.waits_for_volumes and not is_mounted:
            if list_used_volumes(pod["spec"]) and (error := await self._check_volumes(entry, pod, node)):
                return error, ()
            needs_devices = "resourceClaims" in pod["spec"] and not self._on_board
            if needs_devices and (error := await check_resource_claims(self._client, pod)):
                return error, ()
        return None, await check_environment(entry.runtime, pod)

    async def _check_volumes(self, entry: PodEntry, pod: JsonObject, node: JsonObject | None) -> Rejection | None:
        error = await check_volumes(self._client, pod)
        if error is not None or not self._mounts_volumes:
            return error
        await self._look_up_volumes(entry)  # A claim may have been bound since the last look.
        return check_attached(entry.volumes or (), node) or await check_mounts(self._client, pod, node)

    def _admit(
        self,
        entry: PodEntry,
        node: JsonObject | None,
        mount_error: Rejection | None,
        config_errors: tuple[Rejection, ...],
        module: LoadResult,
        now: float,
    ) -> AdvanceResult:
        """Admit or reject a pod. Resources are checked first, then its volumes and environment, then the image."""
        pod = self._get_effective_pod(entry)
        state = entry.state or create_pod_state(pod, now, on_board=self._on_board)
        fault = NO_FAULT if node is None or self._on_board else get_node_fault(node)
        if entry.state is None and (refusal := eviction.check_node_condition(pod, fault)):
            return pod_lifecycle.reject_pod(state, refusal, now)
        grant = entry.grant or self._ledger.check(entry.pod, node)
        if isinstance(grant, Rejection):
            return pod_lifecycle.reject_pod(state, grant, now)
        if entry.grant is None:
            self._set_grant(entry, grant)
        if self._on_board:
            return self._admit_on_board(entry, state, next(iter(config_errors), None), module, now)
        if entry.state is None:
            entry.runtime.warn_about_memory_limits()
        if mount_error is not None:
            return pod_lifecycle.reject_pod(state, mount_error, now)
        if not self._allocate_ip(entry):
            exhausted = Rejection(FAILED_SANDBOX, addresses.format_exhaustion_message(self._cidr_index))
            return pod_lifecycle.reject_pod(state, exhausted, now)
        if entry.state is None or state.blocked is not None:
            return pod_lifecycle.create_sandbox(state, config_errors, self._rules.pod_start_latency, now)
        return AdvanceResult(pod_lifecycle.admit_pod(state, config_errors, now))

    def _admit_on_board(
        self, entry: PodEntry, state: PodState, config_error: Rejection | None, module: LoadResult, now: float
    ) -> AdvanceResult:
        pod = self._get_effective_pod(entry)
        rejection = config_error or module.pull_error
        pull = entry.runtime.get_image_pull(state.containers[0].name)
        if rejection is None and (waiting := board_lifecycle.wait_for_image(state, pull, now)) is not None:
            return AdvanceResult(waiting)
        if rejection := rejection or board_lifecycle.check_image_pull(pod, pull):
            return pod_lifecycle.reject_pod(state, rejection, now)
        self._allocate_ip(entry)
        if module.start_error:
            return board_lifecycle.fail_to_start(pod, state, entry.runtime, module.start_error, now)
        return board_lifecycle.start_on_board(pod, state, entry.runtime, now)

    def _resize(self, entry: PodEntry, state: PodState, node: JsonObject, now: float) -> AdvanceResult:
        """Give a pod's containers the resources in its spec if they fit, and otherwise record why they do not."""
        entry.resize_due = False
        pod = entry.pod
        pending = None
        if resize.is_resize_requested(pod):
            others = (other for other in self._entries.values() if other is not entry and other.grant is not None)
            pending = resize.check_resize(pod, map(PodEntry.get_allocated_pod, others), node)
            if pending is None or pending != state.pending_resize:
                entry.pending_events.append(resize.build_resize_event(pod, pending))
        state = state._replace(pending_resize=pending)
        if pending is not None:
            if pending.reason == resize.DEFERRED:
                self._deferred_resizes.add(entry.runtime.key)
            return AdvanceResult(state)
        self._deferred_resizes.discard(entry.runtime.key)
        self._set_grant(entry, self._ledger.restore(pod))
        return pod_lifecycle.restart_containers(pod, state, entry.runtime, resize.list_containers_to_restart(pod), now)

    def _allocate_ip(self, entry: PodEntry) -> bool:
        """Give a pod an address unless it has one. Return False if the node's subnet is exhausted."""
        runtime = entry.runtime
        if self._on_board or entry.pod["spec"].get("hostNetwork"):
            runtime.pod_ip = self._host_ip
        elif not runtime.pod_ip:
            reported = (entry.pod.get("status") or {}).get("podIP")
            runtime.pod_ip = reported or addresses.allocate_pod_ip(self._cidr_index, self._address_owners)
            if runtime.pod_ip:
                self._address_owners[runtime.pod_ip] = entry
        return bool(runtime.pod_ip)

    def _release_ip(self, entry: PodEntry) -> None:
        """Let other pods use a pod's address. As upstream, the status of a finished pod still shows it."""
        if self._address_owners.get(entry.runtime.pod_ip) is entry:
            del self._address_owners[entry.runtime.pod_ip]


def _create_ledger(node_type: NodeType, rules: KubeletRules) -> ResourceLedger:
    if node_type.reports_free_resources or not rules.checks_placement:
        return create_ledger(node_type, RUNTIME_OVERHEAD if rules.loads_modules else 0)
    from kube32_sim.kubelet.linux.admission import PredicateLedger  # Only the `kubernetes` profile needs it.

    return PredicateLedger(node_type)


def _may_start_again(entry: PodEntry, state: PodState) -> bool:
    """Return whether a new spec or a pending restart requires another check of an admitted pod's environment."""
    if state.on_board or state.is_terminal or state.blocked is not None or state.stopping_since is not None:
        return False
    return entry.resize_due or (state.admit_at is None and any(container.waiting for container in state.all_containers))


def _holds_resources(state: PodState) -> bool:
    """Return whether a pod holds node resources.

    On a board, a pod holds them only while its container runs. On other nodes, it holds them until it finishes.
    """
    return not state.is_terminal and not (state.on_board and state.admit_at is not None)


def _get_pod_key(pod: JsonObject) -> PodKey:
    return pod["metadata"]["namespace"], pod["metadata"]["name"]


def _get_uid(pod: JsonObject) -> str:
    return str(pod["metadata"]["uid"])
