"""The `Platform` of boards. The rules themselves are in the other modules of this package."""

from functools import partial

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.modules import find_module_source
from kube32_sim.apis.sim.annotations import NodeFault
from kube32_sim.kubelet.board import admission, lifecycle, sparse_status
from kube32_sim.kubelet.board.firmware import FirmwareUpdater
from kube32_sim.kubelet.board.ledger import BoardLedger
from kube32_sim.kubelet.board.modules import judge_real_module, lists_own_module, load_module
from kube32_sim.kubelet.board.node import BoardNodeBuilder
from kube32_sim.kubelet.board.restore import restore_board_state
from kube32_sim.kubelet.board.status import generate_board_status, has_transitioned
from kube32_sim.kubelet.chip import Chip
from kube32_sim.kubelet.interface import NodeContext, Platform, StartProblems
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pods.environment import check_environment
from kube32_sim.kubelet.pods.ledger import ResourceLedger
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.restore.pods import has_kubelet_status
from kube32_sim.kubelet.retry import try_call
from kube32_sim.kubelet.runtime.container_ids import WASM_ID_PREFIX
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures, RuntimeView
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.node import Reset
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, PodState
from kube32_sim.options import KubeletRules


class BoardPlatform(Platform):
    """A node that follows kube32's kubelet. An imported board may have no chip, and then has no firmware or modules."""

    stops_finished_pods = False
    handles_deletions_first = True
    deletion_latency = 0.0

    admit = staticmethod(admission.admit)
    advance = staticmethod(lifecycle.advance_on_board)
    restore_state = staticmethod(restore_board_state)

    def __init__(self, node_type: NodeType, rules: KubeletRules) -> None:
        self._node_type = node_type.with_firmware(rules.firmware)
        self.reports_unstarted_pods = rules.firmware.board.details_pod_status
        self.node_builder = BoardNodeBuilder(self._node_type, is_sparse=rules.writes_sparse_status)
        self.runtime_features = RuntimeFeatures(
            WASM_ID_PREFIX,
            runs_all_containers=False,
            runs_probes=rules.firmware.board.runs_probes,
            runs_hooks=False,
            reports_assumptions=False,
            delays_volume_updates=False,
            balances_requests=False,
        )
        self._rules = rules

    def create_ledger(self) -> ResourceLedger:
        return BoardLedger(self._node_type, strict=self._rules.loads_modules)

    def on_fault_change(self, before: NodeFault, context: NodeContext) -> None:
        """Do nothing, because a board has neither an eviction manager nor a graceful shutdown."""

    def on_power_loss(self, context: NodeContext) -> None:
        FirmwareUpdater(context).on_reset()

    async def before_pods(self, context: NodeContext) -> None:
        if context.state.is_running and self._node_type.chip is not None:
            await try_call(context.clock, FirmwareUpdater(context).sync, f"updating the firmware of {context.name}")
            if self._rules.loads_modules and self._rules.firmware.sets_overhead:
                restore = partial(_charge_card_modules, context, self._node_type.chip)
                await try_call(context.clock, restore, f"reading the card of {context.name}")

    async def after_pods(self, context: NodeContext) -> None:
        """Do nothing, because a board neither disrupts pods nor attaches volumes."""

    def get_poll_delay(self, pod: JsonObject) -> float:
        if is_terminating(pod):
            return self._rules.pod_stop_latency
        # After a restart of the server, the board has long known the pods on which it has reported.
        return 0.0 if has_kubelet_status(pod) else self._rules.pod_start_latency

    def get_effective_pod(self, pod: JsonObject) -> JsonObject:
        return lifecycle.trim_pod_for_board(pod, runs_probes=self.runtime_features.runs_probes)

    def on_pod_update(self, worker: PodWorker, old: JsonObject) -> None:
        """Do nothing, because a board reads a pod's spec only when it starts the container."""

    async def prepare_pod(self, worker: PodWorker, context: NodeContext) -> None:
        """Load the module of a restored pod again, because its probes depend on it. A board attaches no volumes."""
        is_unknown = worker.entry.state is not None and worker.runtime.record.lacks_handler is None
        if self._rules.loads_modules and self.runtime_features.runs_probes and is_unknown:
            await self._load_module(worker, context)

    def needs_start_check(self, worker: PodWorker, state: PodState) -> bool:
        # A board admits a pod again before every restart, so `admit_at` already covers all the checks that are needed.
        return False

    def list_wait_events(self, state: PodState) -> tuple[PodLifecycleEvent, ...]:
        return ()

    async def check_start(self, worker: PodWorker, context: NodeContext) -> StartProblems:
        config_errors = await check_environment(worker.runtime, self.get_effective_pod(worker.pod))
        if not self._rules.loads_modules and self._rules.running_images is None:
            return StartProblems(config_errors=config_errors)
        problems = await self._load_module(worker, context)
        return problems._replace(config_errors=config_errors)

    async def _load_module(self, worker: PodWorker, context: NodeContext) -> StartProblems:
        chip = self._node_type.chip
        if chip is None:
            return StartProblems()
        node = context.status.node
        problems = None
        if self._rules.running_images is not None and node is not None and not has_simulated_kubelet(node):
            problems = judge_real_module(worker.pod, node, chip, self._rules)
        if problems is None and self._rules.loads_modules:
            problems = await load_module(context.client, worker.pod, context.name, chip, self._rules.firmware)
            has_failed = problems.pod_error or problems.start_error
            if has_failed and node is not None and lists_own_module(worker.pod, node, self._rules.firmware):
                problems = judge_real_module(worker.pod, node, chip, self._rules)
        if problems is None:
            return StartProblems()
        worker.runtime.record.lacks_handler = problems.lacks_handler
        return problems

    def evict(self, worker: PodWorker, context: NodeContext, now: float) -> None:
        """Do nothing, because a board does not evict pods."""

    def resize(self, worker: PodWorker, state: PodState, context: NodeContext, now: float) -> AdvanceResult | None:
        return None

    def enforce_limits(self, worker: PodWorker, state: PodState, now: float) -> None:
        """Do nothing, because a board does not limit storage."""

    def holds_resources(self, state: PodState) -> bool:
        # While `admit_at` is set, the pod waits for a start or a restart, and other pods can take its memory and pins.
        return not state.is_terminal and state.admit_at is None

    def recover_from_reset(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, reset: Reset, now: float
    ) -> AdvanceResult:
        return AdvanceResult(lifecycle.reboot_board(state, reset.at, now, reset.message))

    def recover_from_power_loss(
        self, pod: JsonObject, state: PodState, runtime: RuntimeView, stopped_at: float, now: float
    ) -> AdvanceResult:
        return AdvanceResult(lifecycle.reboot_board(state, stopped_at, now, message=""))

    def generate_status(self, pod: JsonObject, state: PodState, host_ip: str, pod_ip: str) -> JsonObject:
        board = self._rules.firmware.board
        status = generate_board_status(pod, state, host_ip, pod_ip, self._rules.firmware)
        return sparse_status.make_sparse(pod, state, status, board) if self._rules.writes_sparse_status else status

    def build_pod_annotations(self, pod: JsonObject, state: PodState, status: JsonObject) -> dict[str, str | None]:
        return sparse_status.build_id_annotation(pod, state, status) if self._rules.writes_sparse_status else {}

    def should_write_status(self, entry: PodEntry, state: PodState, *, is_deleting: bool) -> bool:
        if is_deleting and not entry.pod["metadata"].get("finalizers"):
            return False
        return has_transitioned(entry.outbox.published, state)

    def restore_allocations(
        self, worker: PodWorker, state: PodState, context: NodeContext, node: JsonObject | None
    ) -> None:
        if state.blocked is None:
            worker.runtime.record.pod_ip = worker.runtime.host_ip
        if self.holds_resources(state):
            context.pods.set_grant(worker, context.pods.ledger.restore(worker.pod, node))


async def _charge_card_modules(context: NodeContext, chip: Chip) -> None:
    """Reserve memory for the modules that restored pods have loaded from the board's SD card.

    After a restart, each pod's grant is computed from its spec, which does not tell the size of such a module.
    """
    restored = [worker for worker in context.pods if worker.entry.needs_resume]
    for worker in restored:
        if find_module_source(worker.pod, context.rules.firmware.modules).kind != "card":
            continue
        loaded = await load_module(context.client, worker.pod, context.name, chip, context.rules.firmware)
        has_ended_meanwhile = worker not in context.pods or worker.entry.grant is None
        if not has_ended_meanwhile:
            context.pods.set_grant(worker, None)  # Release the old grant first, because the new one has the same pins.
            pod = admission.with_card_overhead(worker.pod, loaded.card_module_size)
            context.pods.set_grant(worker, context.pods.ledger.restore(pod, context.status.node))
