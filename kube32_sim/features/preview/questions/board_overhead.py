"""Apply `--strict` and `--firmware` to a state, or warn about the pods that fit only without the Wasm runtime."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy
from dataclasses import replace

from kube32_sim.apimachinery.meta import get_annotations, get_name, get_namespace_and_name, get_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    MEMORY_FREE_ANNOTATION,
    get_simulated_node_type,
    list_constant_resources,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS
from kube32_sim.apis.kube32.memory import RUNTIME_OVERHEAD
from kube32_sim.apiserver.admission.plugins.wasm_overhead import set_overhead
from kube32_sim.features.preview.scheduling.boards import find_node_type, is_running
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kubelet.board.ledger import BoardLedger
from kube32_sim.kubelet.board.platform import BoardPlatform
from kube32_sim.kubelet.node.objects import STORAGE_ANNOTATIONS
from kube32_sim.kubelet.node_types import KIB
from kube32_sim.options import Firmware, KubeletRules


def apply_board_rules(state: ClusterState, *, strict: bool, firmware: Firmware) -> ClusterState:
    """Return the state as a server with this firmware would have it, and with `--strict` if either has that.

    Simulated boards report again, and a simulator's pods get the firmware's overhead. Real boards keep their reports.
    """
    options = {**state.server_options, "firmware": firmware.name, "strict": strict or state.is_strict}
    changed = replace(state, server_options=options)
    if state.server_profile and firmware is not state.firmware:
        changed = replace(changed, pods=[_with_overhead(pod, firmware) for pod in state.pods])
    if firmware is not state.firmware or changed.is_strict != state.is_strict or _lacks_reports(changed):
        changed = replace(changed, nodes=_report_again(changed))
    if firmware.has_constant_memory:
        changed = replace(changed, nodes=list(map(_mark_as_constant, changed.nodes)))
    return changed


def _lacks_reports(state: ClusterState) -> bool:
    """Return whether a simulated board does not list its peripherals although it should, as in a file of 4.0.0."""
    boards = filter(reports_free_resources, filter(get_simulated_node_type, state.nodes))
    expects_list = state.firmware.board.reports_hardware
    return expects_list and any(FREE_PERIPHERALS not in get_annotations(node) for node in boards)


def _with_overhead(pod: JsonObject, firmware: Firmware) -> JsonObject:
    pod = {**pod, "spec": {name: value for name, value in pod["spec"].items() if name != "overhead"}}
    if firmware.sets_overhead:
        set_overhead(pod, firmware)
    return pod


def _report_again(state: ClusterState) -> list[JsonObject]:
    """Return the nodes with the reports that the simulated boards would send under the state's settings."""
    running = defaultdict(list)
    for pod in filter(is_running, state.pods):
        running[pod["spec"].get("nodeName")].append(pod)
    # The scheduler takes a board's report to cover only the pods with an older revision.
    revision = str(max(map(get_revision, (*state.nodes, *state.pods)), default=0))
    rules = KubeletRules(loads_modules=state.is_strict, firmware=state.firmware)
    nodes = deepcopy(list(state.nodes))
    for node in filter(get_simulated_node_type, nodes):
        if (node_type := find_node_type(node)) and node_type.reports_free_resources:
            board = BoardPlatform(node_type, rules)
            ledger = board.create_ledger()
            free = ledger.compute_free(ledger.restore_all(running[get_name(node)], node))
            builder = board.node_builder
            annotations = node["metadata"].setdefault("annotations", {})
            for key in (MEMORY_FREE_ANNOTATION, FREE_PERIPHERALS):
                annotations.pop(key, None)
            annotations |= builder.build_usage_annotations(free)
            annotations |= {
                key: text for key, text in builder.build_annotations({}).items() if key in STORAGE_ANNOTATIONS
            }
            node.setdefault("status", {})["capacity"] = builder.format_resources(builder.node_type.compute_capacity())
            node["status"]["allocatable"] = builder.format_resources(builder.get_reported_amounts(free, node))
            node["metadata"]["resourceVersion"] = revision
    return nodes


def _mark_as_constant(node: JsonObject) -> JsonObject:
    """Return a board with the annotation that keeps the copy from adding its pods back to its allocatable memory."""
    if list_constant_resources(node) or not reports_free_resources(node):
        return node
    annotations = {**get_annotations(node), MEMORY_FREE_ANNOTATION: ""}
    return {**node, "metadata": {**node["metadata"], "annotations": annotations}}


def check_board_overhead(
    placed: Iterable[tuple[str, JsonObject]],
    get_node: Callable[[str], JsonObject | None],
    pods_on: Callable[[str], Iterable[JsonObject]],
    warnings: Warnings,
) -> None:
    """Warn if the pods, which are paired with their nodes, fit only without the runtime's overhead."""
    by_node: dict[str, list[JsonObject]] = {}
    for node, pod in placed:
        by_node.setdefault(node, []).append(pod)
    full = [name for name, pods in by_node.items() if _lacks_room(get_node(name), pods, pods_on)]
    warnings.add(Kind.BOARD_OVERHEAD, full, kibibytes=RUNTIME_OVERHEAD // KIB)


def _lacks_room(
    node: JsonObject | None, placed: Sequence[JsonObject], pods_on: Callable[[str], Iterable[JsonObject]]
) -> bool:
    """Return whether a node is a board whose memory is exceeded once each pod's overhead is counted."""
    if node is None or (node_type := find_node_type(node)) is None or not node_type.reports_free_resources:
        return False
    placed_keys = set(map(get_namespace_and_name, placed))
    others = (pod for pod in pods_on(node["metadata"]["name"]) if get_namespace_and_name(pod) not in placed_keys)
    running = [pod for pod in others if is_running(pod) and not is_terminating(pod)]
    ledger = BoardLedger(node_type, strict=True)
    needed = sum(ledger.restore(pod).amounts["memory"] for pod in (*running, *placed))
    return needed > node_type.compute_allocatable()["memory"]
