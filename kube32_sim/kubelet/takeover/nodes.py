"""Find the stored nodes that a simulated kubelet must take over, and their types."""

from __future__ import annotations

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.takeover.imported_nodes import (
    format_runs_as_annotation,
    get_annotated_node_type,
    parse_runs_as_annotation,
)
from kube32_sim.options import ServeOptions
from kube32_sim.storage.interface import Store


def list_simulated_types(options: ServeOptions, store: Store) -> list[str]:
    """Return the type name of each node that a server simulates: its own, and then the imported ones."""
    types = dict(options.boards)
    for stored in store.list(NODES):
        if stored.name not in types and (node_type := get_annotated_node_type(stored.get_object())):
            types[stored.name] = node_type.name
    return list(types.values())


def resolve_node_type(store: Store, node: JsonObject, *, strict: bool = False) -> NodeType | None:
    """Return the type with which a kubelet can take over a stored node, or None if its annotation is invalid."""
    annotations = node["metadata"].get("annotations") or {}
    pods = (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node["metadata"]["name"]))
    own_type = detect_node_type(node) if get_simulated_node_type(node) else None
    return own_type or parse_runs_as_annotation(
        annotations.get(RUNS_AS) or format_runs_as_annotation(node, pods, strict=strict), node
    )
