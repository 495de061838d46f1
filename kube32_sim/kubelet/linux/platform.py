"""The `Platform` of Linux nodes. The rules themselves are in the other modules of this package."""

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.kubelet.interface import NodeContext, Platform
from kube32_sim.kubelet.linux import admission, disruptions, pod_lifecycle, resize, volume_manager
from kube32_sim.kubelet.linux.node import LinuxNodeBuilder
from kube32_sim.kubelet.linux.restore import restore_pod_state
from kube32_sim.kubelet.linux.start_checks.pod import check_start
from kube32_sim.kubelet.linux.start_checks.volumes import list_attachable_volumes
from kube32_sim.kubelet.linux.status import generate_pod_status
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pods.ledger import ResourceLedger
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.allocated_resources import build_allocated_pod
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures, RuntimeView
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.node import Reset
from kube32_sim.kubelet.state.pod import AdvanceResult, PodState, is_waiting_for_hook
from kube32_sim.options import KubeletRules


class LinuxPlatform(Platform):
    """A node that follows the upstream kubelet. `rules` says which of its behaviors the profile enables."""

    runtime_features = RuntimeFeatures()
    reports_unstarted_pods = True
    stops_finished_pods = True
    handles_deletions_first = False

    on_fault_change = staticmethod(disruptions.on_fault_change)
    needs_start_check = staticmethod(admission.needs_another_check)
    list_wait_events = staticmethod(admission.list_wait_events)
    check_start = staticmethod(check_start)
    admit = staticmethod(admission.admit)
    advance = staticmethod(pod_lifecycle.advance)
    enforce_limits = staticmethod(disruptions.enforce_storage_limits)
    generate_status = staticmethod(generate_pod_status)
    restore_state = staticmethod(restore_pod_state)

    def __init__(self, node_type: NodeType, rules: KubeletRules) -> None:
        self.node_builder = LinuxNodeBuilder(node_type)
        self.deletion_latency = rules.pod_stop_latency
        self._node_type = node_type
        self._rules = rules

    def create_ledger(self) -> ResourceLedger:
        if not self._rules.checks_placement:
            return ResourceLedger(self._node_type)
        # The predicates import the `kubernetes` scheduler's model, which would slow the start of other profiles.
        from kube32_sim.kubelet.linux.predicates import PredicateLedger

        return PredicateLedger(self._node_type)

    def on_power_loss(self, context: NodeContext) -> None:
        """Do nothing, because a Linux node has no firmware update that a reset could interrupt."""

    async def before_pods(self, context: NodeContext) -> None:
        if self._rules.waits_for_volumes:
            volume_manager.requeue_attached_pods(context)

    async def after_pods(self, context: NodeContext) -> None:
        await disruptions.disrupt_pods(context)
        if self._rules.waits_for_volumes:
            await volume_manager.report_volumes_in_use(context)

    def get_poll_delay(self, pod: JsonObject) -> float:
        # The upstream kubelet watches its pods. It spends the latencies on creating and removing their sandboxes.
        return 0.0

    def get_effective_pod(self, pod: JsonObject) -> JsonObject:
        return pod

    def on_pod_update(self, worker: PodWorker, old: JsonObject) -> None:
        entry = worker.entry
        if old["spec"] != worker.pod["spec"]:
            entry.needs_resize = True
        # As upstream, a change of the status alone causes no sync.
        fields = ("generation", "labels", "annotations", "deletionTimestamp")
        if any(old["metadata"].get(field) != worker.pod["metadata"].get(field) for field in fields):
            worker.runtime.volumes.sync(worker.runtime.clock.now())
        if entry.state is not None and not entry.needs_resume and get_annotations(old) != get_annotations(worker.pod):
            worker.runtime.notices.warn_about_memory_limits()

    async def prepare_pod(self, worker: PodWorker, context: NodeContext) -> None:
        if self._rules.waits_for_volumes and worker.entry.volumes is None:
            worker.entry.volumes = await list_attachable_volumes(context.client, worker.pod)

    def evict(self, worker: PodWorker, context: NodeContext, now: float) -> None:
        disruptions.evict_for_fault(worker, context.status.node or {}, now)

    def resize(self, worker: PodWorker, state: PodState, context: NodeContext, now: float) -> AdvanceResult | None:
        if not worker.entry.needs_resize or worker.entry.grant is None:
            return None
        return resize.resize_pod(worker, state, context, now)

    def holds_resources(self, state: PodState) -> bool:
        return not state.is_terminal

    def recover_from_reset(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, reset: Reset, now: float
    ) -> AdvanceResult:
        return pod_lifecycle.restart_after_reset(pod, state, runtime, reset.at, now, reset.message)

    def recover_from_power_loss(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, stopped_at: float, now: float
    ) -> AdvanceResult:
        if self._rules.survives_power_loss:
            return pod_lifecycle.restart_after_reset(pod, state, runtime, stopped_at, now)
        if is_finished(pod):
            return AdvanceResult(state)
        return pod_lifecycle.fail_after_power_loss(state, stopped_at, now)

    def should_write_status(self, entry: PodEntry, state: PodState, *, is_deleting: bool) -> bool:
        return not is_waiting_for_hook(state.all_containers)

    def restore_allocations(
        self, worker: PodWorker, state: PodState, context: NodeContext, node: JsonObject | None
    ) -> None:
        pod = worker.pod
        # A pod without an IP address in its status gets one later, at admission. Assigning it now could take the
        # address of a pod that has not been restored yet.
        if state.blocked is None and (state.admit_at is None or "podIP" in pod["status"]):
            admission.assign_address(worker, context)
        worker.entry.needs_resize = resize.is_resize_requested(pod)
        allocated = build_allocated_pod(pod) if worker.entry.needs_resize else pod
        context.pods.set_grant(worker, context.pods.ledger.restore(allocated))
