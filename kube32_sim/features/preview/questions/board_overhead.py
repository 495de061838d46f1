"""Warn about previewed pods that fit on a board only without the runtime's overhead."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.features.preview.scheduling.boards import find_node_type, is_running
from kube32_sim.features.preview.source.state import get_object_key
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.kubelet.board.admission import RUNTIME_OVERHEAD, BoardLedger
from kube32_sim.kubelet.node_types import KIB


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
    warnings.add("BoardOverhead", full, RUNTIME_OVERHEAD // KIB)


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
