"""Find the stored nodes that a simulated kubelet must take over, and their types."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.group_resources import LEASES, NODES, PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.core.node_state import get_node_type_name, get_simulated_node_type, is_node_ready
from kube32_sim.apis.sim.annotations import RUNS_AS, get_node_fault
from kube32_sim.kubelet.node.objects import LEASE_NAMESPACE
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.takeover.imported_nodes import format_runs_as_annotation, parse_runs_as_annotation
from kube32_sim.options import BOARDS, NODE_PREFIX, ServeOptions
from kube32_sim.storage.interface import Store


def list_local_nodes(options: ServeOptions, store: Store) -> list[tuple[str, str]]:
    """Return the name and type name of each node that `serve --nodes` runs.

    Older versions named nodes `esp32-0` instead of `esp32-node-01`. If the store has such a node, its name is reused
    so that its pods keep running. Its type is reused too, unless the options specify a type.
    """
    nodes = list(options.boards)
    for index, (name, kind) in enumerate(nodes):
        stored = store.get(NODES, f"esp32-{index}")
        if stored is None or not name.startswith(NODE_PREFIX) or store.get(NODES, name) is not None:
            continue
        node = stored.get_object()
        if get_simulated_node_type(node) and RUNS_AS not in (node["metadata"].get("annotations") or {}):
            chosen = options.board or (index and options.worker_board) or get_node_type_name(node) not in BOARDS
            nodes[index] = stored.name, kind if chosen else get_node_type_name(node)
    return nodes


def iter_running_nodes(store: Store, now: float, *, include_ready: bool = False) -> Iterator[tuple[str, NodeType]]:
    """Yield the name and type of each stored node that needs a simulated kubelet, in name order.

    These are the nodes with an unexpired Lease, a runs-as annotation or an injected fault, and with `include_ready`
    all Ready nodes. A node is skipped if its type cannot be determined.
    """
    for stored in store.list(NODES):
        node = stored.get_object()
        imported = RUNS_AS in (node["metadata"].get("annotations") or {})
        is_alive = (include_ready and is_node_ready(node)) or _has_valid_lease(store, stored.name, now)
        if imported or get_node_fault(node).kind or is_alive:
            node_type = resolve_node_type(store, node)
            if node_type is not None:
                yield stored.name, node_type


def resolve_node_type(store: Store, node: JsonObject) -> NodeType | None:
    """Return the type with which a kubelet can take over a stored node, or None if its annotation is invalid."""
    annotations = node["metadata"].get("annotations") or {}
    pods = (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node["metadata"]["name"]))
    own_type = detect_node_type(node) if get_simulated_node_type(node) else None
    return own_type or parse_runs_as_annotation(annotations.get(RUNS_AS) or format_runs_as_annotation(node, pods), node)


def _has_valid_lease(store: Store, name: str, now: float) -> bool:
    stored = store.get(LEASES, f"{LEASE_NAMESPACE}/{name}")
    spec = stored.get_object().get("spec") or {} if stored is not None else {}
    try:
        return bool(now < parse_time(spec["renewTime"]) + spec["leaseDurationSeconds"])
    except (KeyError, TypeError, ValueError):
        return False
