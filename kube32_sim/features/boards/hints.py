"""Explain that a pod is too large for a cluster of microcontrollers, and what its size consists of."""

from collections.abc import Iterable, Iterator, Sequence

from kube32_controllers.common.util.daemons import get_pinned_node

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type, list_constant_resources, reports_free_resources
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.apis.kube32.memory import WASM_PAGE, read_linear_memory, read_overhead
from kube32_sim.kubelet.node.objects import format_amount
from kube32_sim.kubelet.node_types import detect_node_type
from kube32_sim.kubelet.state.rejection import INSUFFICIENT_MEMORY
from kube32_sim.options import BASELINE, Firmware, Traits
from kube32_sim.scheduler.cache import ResourceModel, get_scheduled_condition
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name, read_node
from kube32_sim.storage.interface import Store


def get_linux_option(scheduler: str | None) -> str:
    """Return the option to recommend for Linux nodes. The `kubernetes` profile would also replace Kestrel."""
    return "--nodes linux=3" if scheduler == "kestrel" else "--profile kubernetes"


def explain_oversized_pod(
    nodes: Store | Sequence[JsonObject],
    spec: JsonObject,
    firmware: Firmware = BASELINE,
    *,
    traits: Traits,
    scheduler: str | None,
) -> str:
    """Return a hint if a pod needs more of a resource than any board has when it is empty, and otherwise "".

    There is no hint unless the cluster has nodes and all of them are boards. `nodes` are the cluster's nodes, or
    the store that holds them.
    """
    requests = index_amounts_by_name(compute_pod_request(spec, firmware=firmware).amounts)
    # The scheduler ignores a limit next to a request, but the board then allocates the whole limit.
    overhead = read_overhead(spec)
    limit = sum(parse_amount(resources.get("memory", 0)) for resources in _list_resources(spec, "limits")) + overhead
    needed = requests | {"memory": max(requests["memory"], limit)}
    largest = {name: 0 for name, amount in needed.items() if amount > 0}
    has_boards = False
    for amounts in _iter_empty_boards(nodes):
        has_boards = True
        if amounts is None:
            return ""
        largest = {name: max(most, amounts[name]) for name, most in largest.items() if amounts[name] < needed[name]}
        if not largest:  # Most pods fit on the first node.
            return ""
    if not has_boards:
        return ""

    name, most = next(iter(largest.items()))
    field = "request" if requests[name] > most else "limit"
    amount = requests[name] if field == "request" else limit
    size = format_amount(name, amount)
    if name == "memory" and overhead:
        size = f"{format_amount(name, amount - overhead)} plus {format_amount(name, overhead)} of overhead"
    remedy = f"for Linux nodes, start the simulator with {get_linux_option(scheduler)}"
    if not traits.has_firmware or overhead or uses_hardware(spec) or get_pinned_node({"spec": spec}):
        remedy = f"ask for less, or {_describe_larger_board(spec)}"
    return (
        f"the nodes are ESP32 microcontrollers, and the {name} {field} of {size} "
        f"is more than any board has (largest: {format_amount(name, most)}); {remedy}"
    )


def _describe_larger_board(spec: JsonObject) -> str:
    """Say how to get a larger board that a pod could use."""
    if pinned := get_pinned_node({"spec": spec}):
        return f"make its node {pinned} a larger board with --nodes or --board-file"
    remedy = "add a larger board with --nodes or --board-file"
    if get_nested(spec, "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution"):
        return f"{remedy}, and let the pod's node affinity allow it"
    return f"{remedy}, and let the pod's nodeSelector allow it" if spec.get("nodeSelector") else remedy


def collect_hints(
    nodes: Store | Sequence[JsonObject],
    pods: Iterable[JsonObject],
    firmware: Firmware = BASELINE,
    *,
    traits: Traits,
    scheduler: str | None,
) -> list[str]:
    """Return the distinct hints of `explain_oversized_pod` for those pods that are neither ready nor complete."""
    stuck = (pod for pod in pods if not is_ready(pod) and pod.get("status", {}).get("phase") != "Succeeded")
    # Replicas have equal resources, and each hint costs a pass over the nodes.
    specs = {
        repr(
            [pod["spec"].get("overhead"), *(container.get("resources") for container in pod["spec"]["containers"])]
        ): pod["spec"]
        for pod in stuck
    }
    hints = (
        explain_oversized_pod(nodes, spec, firmware, traits=traits, scheduler=scheduler) for spec in specs.values()
    )
    return list(dict.fromkeys(filter(None, hints)))


def describe_memory_needs(pods: Iterable[JsonObject], firmware: Firmware) -> list[str]:
    """Explain the sizes of the pods that lack memory, if the firmware adds overhead to them."""
    specs = [pod["spec"] for pod in pods if firmware.sets_overhead and _lacks_memory(pod)]
    return list(dict.fromkeys(_describe_memory_need(spec, firmware) for spec in specs))


def explain_full_board(pods: Sequence[JsonObject], model: ResourceModel | None) -> Iterator[str]:
    """Yield a hint if a pod's board lacks the memory for it. `model` is the scheduler's, if any."""
    specs = [pod["spec"] for pod in pods if _lacks_memory(pod)]
    stuck = next((pod for pod in pods if _waits_for_memory(pod) and not is_terminating(pod)), None)
    assumed = model.policy.defaults.get("memory", 0) if model else 0
    if assumed != WASM_PAGE and any(spec.get("nodeName") and _has_default_size(spec) for spec in specs):
        clause = f", so the {model.policy.name} scheduler assumes {format_amount('memory', assumed)}" if model else ""
        needed = format_amount("memory", WASM_PAGE)
        yield (
            f"the pod requests no memory{clause}, but the kubelet needs its own "
            f"default of {needed}; the pod stays on its node even if another has room, so set "
            "resources.requests.memory and create it again"
        )
    elif stuck is not None:
        yield (
            f"the pod stays on node {stuck['spec'].get('nodeName')} even if another has room, and starts once enough "
            "memory is free there; delete or scale down other pods of that node, or create the pod again for another "
            "node or with a smaller memory request and limit"
        )


def _has_default_size(spec: JsonObject) -> bool:
    declared = _list_resources(spec, "requests") + _list_resources(spec, "limits")
    _, psram = read_linear_memory(spec["containers"])
    return not psram and not any(parse_amount(resources.get("memory")) for resources in declared)


def _lacks_memory(pod: JsonObject) -> bool:
    """Return whether the scheduler or a kubelet has refused a pod for lack of memory."""
    is_refused = _waits_for_memory(pod) or get_nested(pod, "status.reason") == "OutOfmemory"
    return is_refused or "Insufficient memory" in get_scheduled_condition(pod).get("message", "")


def _waits_for_memory(pod: JsonObject) -> bool:
    statuses = get_nested(pod, "status.containerStatuses") or ()
    return any(get_nested(status, "state.waiting.reason") == INSUFFICIENT_MEMORY for status in statuses)


def _describe_memory_need(spec: JsonObject, firmware: Firmware) -> str:
    overhead = read_overhead(spec)
    request = index_amounts_by_name(compute_pod_request(spec, firmware=firmware).amounts)["memory"] - overhead
    # A board gives a pod its whole limit or its PSRAM request, which the scheduler does not count as memory.
    memory, psram = read_linear_memory(spec["containers"])
    size = max(memory, psram) if spec.get("nodeName") else request
    declared = _list_resources(spec, "requests") + _list_resources(spec, "limits")
    source = "a request" if any("memory" in resources for resources in declared) else "the default request"
    if size != request:
        source = "a PSRAM request" if size == psram else "a limit"
    total, own, extra = (format_amount("memory", amount) for amount in (size + overhead, size, overhead))
    return f"the pod needs {total} of memory: {source} of {own} plus {extra} of overhead for the Wasm runtime"


def _iter_empty_boards(nodes: Store | Sequence[JsonObject]) -> Iterator[dict[str, int] | None]:
    if isinstance(nodes, Sequence):
        return map(_read_empty_board, nodes)
    return (stored.summarize(_read_empty_board) for stored in nodes.list_unordered(NODES))


def _read_empty_board(node: JsonObject) -> dict[str, int] | None:
    """Return the resources that a board offers when it has no pods, or None if the node is not a board."""
    if not reports_free_resources(node):
        return None
    report = read_node(node)
    amounts = index_amounts_by_name(report.capacity)
    node_type = detect_node_type(node) if get_simulated_node_type(node) else None
    allocatable = node_type.compute_allocatable() if node_type else {}
    constant = list_constant_resources(node)
    allocatable |= {name: amount for name, amount in index_amounts_by_name(report.free).items() if name in constant}
    return {name: allocatable.get(name, amount) for name, amount in amounts.items()}


def _list_resources(spec: JsonObject, field: str) -> list[JsonObject]:
    return [(container.get("resources") or {}).get(field) or {} for container in spec.get("containers") or ()]


def uses_hardware(spec: JsonObject) -> bool:
    """Return whether a pod asks for a resource that only boards have."""
    declared = _list_resources(spec, "requests") + _list_resources(spec, "limits")
    return any(name.startswith(BOARD_DOMAINS) for resources in declared for name in resources)
