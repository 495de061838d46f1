"""Count the memory of the Wasm runtime for `--strict`, or warn about the pods that fit only without it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy
from dataclasses import replace

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.features.preview.scheduling.boards import find_node_type, get_revision, is_running
from kube32_sim.features.preview.source.state import ClusterState, get_object_key
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kubelet.board.admission import RUNTIME_OVERHEAD, BoardLedger
from kube32_sim.kubelet.node.objects import format_amounts
from kube32_sim.kubelet.node_types import KIB


def make_strict(state: ClusterState) -> ClusterState:
    """Return the state as a strict server would have it, whose boards subtract the runtime of each running pod.

    Real boards already do that, so only simulated ones change.
    """
    if state.is_strict:
        return state
    running = defaultdict(list)
    for pod in filter(is_running, state.pods):
        running[pod["spec"].get("nodeName")].append(pod)
    # The scheduler takes a board's report to cover only the pods with an older revision.
    revision = str(max(map(get_revision, (*state.nodes, *state.pods)), default=0))
    nodes = deepcopy(state.nodes)
    for node in filter(get_simulated_node_type, nodes):
        node_type = find_node_type(node)
        if node_type and node_type.reports_free_resources and (pods := running[get_name(node)]):
            ledger = BoardLedger(node_type, RUNTIME_OVERHEAD)
            node["status"]["allocatable"] = format_amounts(ledger.compute_allocatable(map(ledger.restore, pods)))
            node["metadata"]["resourceVersion"] = revision
    return replace(state, nodes=nodes, server_options={**state.server_options, "strict": True})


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
    placed_keys = set(map(get_object_key, placed))
    others = (pod for pod in pods_on(node["metadata"]["name"]) if get_object_key(pod) not in placed_keys)
    running = [pod for pod in others if is_running(pod) and not is_terminating(pod)]
    ledger = BoardLedger(node_type, RUNTIME_OVERHEAD)
    needed = sum(ledger.restore(pod).amounts["memory"] for pod in (*running, *placed))
    return needed > node_type.compute_allocatable()["memory"]
