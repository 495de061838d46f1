"""Explain that a pod is too large for a cluster of microcontrollers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type, reports_free_resources
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.kubelet.node.objects import format_amount
from kube32_sim.kubelet.node_types import detect_node_type
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name, read_node
from kube32_sim.storage.interface import Store


def explain_oversized_pod(nodes: Store | Sequence[JsonObject], spec: JsonObject, profile: str | None) -> str:
    """Return a hint if a pod needs more of a resource than any board has when it is empty, and otherwise "".

    There is no hint unless the cluster has nodes and all of them are boards. `nodes` are the cluster's nodes, or
    the store that holds them. `profile` is the cluster's profile.
    """
    requests = index_amounts_by_name(compute_pod_request(spec).amounts)
    # The scheduler ignores a limit next to a request, but the board then allocates the whole limit.
    limit = sum(parse_amount(resources.get("memory", 0)) for resources in _list_resources(spec, "limits"))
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
    remedy = "for Linux nodes, start the simulator with --profile kubernetes"
    if profile == "kubernetes" or _uses_hardware(spec):
        remedy = "ask for less, or add a larger board with --nodes or --board-file"
    return (
        f"the nodes are ESP32 microcontrollers, and the {name} {field} of {format_amount(name, amount)} "
        f"is more than any board has (largest: {format_amount(name, most)}); {remedy}"
    )


def collect_hints(nodes: Store | Sequence[JsonObject], pods: Iterable[JsonObject], profile: str | None) -> list[str]:
    """Return the distinct hints of `explain_oversized_pod` for those pods that are neither ready nor complete."""
    stuck = (pod for pod in pods if not is_ready(pod) and pod.get("status", {}).get("phase") != "Succeeded")
    # Replicas have equal resources, and each hint costs a pass over the nodes.
    specs = {
        repr([container.get("resources") for container in pod["spec"]["containers"]]): pod["spec"] for pod in stuck
    }
    hints = (explain_oversized_pod(nodes, spec, profile) for spec in specs.values())
    return list(dict.fromkeys(filter(None, hints)))


def _iter_empty_boards(nodes: Store | Sequence[JsonObject]) -> Iterator[dict[str, int] | None]:
    if isinstance(nodes, Sequence):
        return map(_read_empty_board, nodes)
    return (stored.summarize(_read_empty_board) for stored in nodes.list_unordered(NODES))


def _read_empty_board(node: JsonObject) -> dict[str, int] | None:
    """Return the resources that a board offers when it has no pods, or None if the node is not a board."""
    if not reports_free_resources(node):
        return None
    amounts = index_amounts_by_name(read_node(node).capacity)
    node_type = detect_node_type(node) if get_simulated_node_type(node) else None
    if node_type is None:
        return amounts
    allocatable = node_type.compute_allocatable()
    return {name: allocatable.get(name, amount) for name, amount in amounts.items()}


def _list_resources(spec: JsonObject, field: str) -> list[JsonObject]:
    return [(container.get("resources") or {}).get(field) or {} for container in spec.get("containers") or ()]


def _uses_hardware(spec: JsonObject) -> bool:
    declared = _list_resources(spec, "requests") + _list_resources(spec, "limits")
    return any(name.startswith(BOARD_DOMAINS) for resources in declared for name in resources)
