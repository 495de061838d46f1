"""Find the stored nodes that a simulated kubelet must take over, and their types."""

from __future__ import annotations

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, get_simulated_node_type
from kube32_sim.apis.sim.annotations import RUNS_AS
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


def resolve_node_type(store: Store, node: JsonObject) -> NodeType | None:
    """Return the type with which a kubelet can take over a stored node, or None if its annotation is invalid."""
    annotations = node["metadata"].get("annotations") or {}
    pods = (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node["metadata"]["name"]))
    own_type = detect_node_type(node) if get_simulated_node_type(node) else None
    return own_type or parse_runs_as_annotation(annotations.get(RUNS_AS) or format_runs_as_annotation(node, pods), node)
