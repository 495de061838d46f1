"""Admit a pod to a board, as kube32's kubelet does. `ledger.py` has the rules for memory and hardware."""

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import NANO, parse_amount, parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import get_container_requests_or_limits
from kube32_sim.apis.kube32.memory import estimate_module_overhead
from kube32_sim.kubelet.board.lifecycle import (
    check_image_pull,
    fail_to_start,
    start_on_board,
    trim_pod_for_board,
    wait_for_image,
)
from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.node_types import KIB
from kube32_sim.kubelet.pods.ledger import build_out_of_resource_rejection
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, create_pod_state
from kube32_sim.kubelet.state.rejection import (
    Rejection,
)


def admit(worker: PodWorker, problems: StartProblems, context: NodeContext, now: float) -> AdvanceResult:
    """Start a pod's container or reject the pod. A board admits a pod again before each restart.

    The first of these that fails decides: the pod limit, the CPU, the board's other resources, the container's
    environment, and its module.
    """
    firmware = context.rules.firmware
    pod = trim_pod_for_board(worker.pod, runs_probes=firmware.board.runs_probes)
    runtime = worker.runtime
    state = worker.entry.state or create_pod_state(pod, now)
    if worker.entry.state is None and firmware.max_pods and (rejection := _check_pod_limit(context)):
        return reject_pod(state, rejection, now)
    if worker.entry.state is None and firmware.board.manages_cpu and (rejection := _check_cpu(worker.pod, context)):
        return reject_pod(state, rejection, now)
    if worker.entry.grant is None:
        grant = context.pods.ledger.check(
            with_card_overhead(worker.pod, problems.card_module_size), context.status.node
        )
        if isinstance(grant, Rejection):
            return reject_pod(state, grant, now)
        context.pods.set_grant(worker, grant)
    if error := next(iter(problems.config_errors), problems.pod_error):
        return reject_pod(state, error, now)
    pull = runtime.get_image_pull(state.containers[0].name)
    if (waiting := wait_for_image(state, pull, now)) is not None:
        return AdvanceResult(waiting)
    if error := check_image_pull(pod, pull):
        return reject_pod(state, error, now)
    runtime.record.pod_ip = runtime.host_ip
    if problems.start_error:
        return fail_to_start(pod, state, runtime, problems.start_error, now)
    return start_on_board(pod, state, runtime, now)


def with_card_overhead(pod: JsonObject, module_size: int) -> JsonObject:
    """Return a pod with the overhead of its module on the card, which the API server could not see, for the ledger."""
    if not module_size:
        return pod
    overhead = estimate_module_overhead(module_size, pod["spec"]["containers"][0], get_annotations(pod))
    return {**pod, "spec": {**pod["spec"], "overhead": {"memory": f"{-(-overhead // KIB)}Ki"}}}


def _check_pod_limit(context: NodeContext) -> Rejection | None:
    """Return a rejection if the board has as many unfinished pods as it reports room for, counting those that wait."""
    # Read the limit from the Node, because an imported board may have another one, or none.
    limit = parse_amount(get_nested(context.status.node, "status.allocatable.pods"))
    count = len(_list_admitted_pods(context))
    return build_out_of_resource_rejection("pods", 1, count, limit) if 0 < limit <= count else None


def _check_cpu(pod: JsonObject, context: NodeContext) -> Rejection | None:
    """Return a rejection if a pod requests more CPU than the unfinished pods leave, counting those that wait."""
    requested = _read_cpu_request(pod)
    capacity = _parse_millicores(get_nested(context.status.node, "status.allocatable.cpu") or "0")
    if not requested or not capacity:
        return None
    used = sum(_read_cpu_request(entry.cached.peek_object()) for entry in _list_admitted_pods(context))
    if used + requested <= capacity:
        return None
    return build_out_of_resource_rejection("cpu", *map(_format_millicores, (requested, used, capacity)))


def _list_admitted_pods(context: NodeContext) -> list[PodEntry]:
    active = (entry for entry in context.state.live_pods.values() if entry.is_active)
    # A board handles deletions first. A deleted pod that holds no resources has nothing to stop, so it does not count.
    return [entry for entry in active if entry.grant is not None or not entry.cached.terminating]


def _read_cpu_request(pod: JsonObject) -> int:
    amounts = map(get_container_requests_or_limits, pod["spec"]["containers"])
    return sum(_parse_millicores(each["cpu"]) for each in amounts if "cpu" in each)


def _parse_millicores(text: str) -> int:
    return parse_nanos(text) * 1000 // NANO


def _format_millicores(amount: int) -> str:
    return f"{amount}m" if amount % 1000 else str(amount // 1000)
