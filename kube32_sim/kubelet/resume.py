"""Which nodes of a cluster are run by boards at a moment, whoever runs them, and as what they go on in its fork."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.imported_nodes import format_runs_as, parse_runs_as
from kube32_sim.kubelet.node_object import LEASE_NAMESPACE, node_type_name
from kube32_sim.kubelet.node_status import get_node_fault
from kube32_sim.kubelet.node_types import NodeType, builtin_node_types
from kube32_sim.storage.interface import Store

NODES, PODS, LEASES = ("", "nodes"), ("", "pods"), ("coordination.k8s.io", "leases")


def running_nodes(store: Store, now: float) -> Iterator[tuple[str, NodeType]]:
    """(name, profile) of each, in the order of their names.

    A node is run where its lease is good, where it is in a snapshot that the simulator plays, and where its board has
    a fault by its annotation.  One that nobody has renewed stays as it is: it was lost before.
    """
    for stored in store.list(NODES):
        node = stored.object()
        played = RUNS_AS in (node["metadata"].get("annotations") or {})
        if played or get_node_fault(node).kind or _has_valid_lease(store, stored.name, now):
            node_type = _resolve_node_type(store, node)
            if node_type is not None:
                yield stored.name, node_type


def _resolve_node_type(store: Store, node: JsonObject) -> NodeType | None:
    annotations = node["metadata"].get("annotations") or {}
    pods = (stored.object() for stored in store.by_field(PODS, "spec.nodeName", node["metadata"]["name"]))
    return builtin_node_types().get(node_type_name(node)) or parse_runs_as(
        annotations.get(RUNS_AS) or format_runs_as(node, pods), node
    )


def _has_valid_lease(store: Store, name: str, now: float) -> bool:
    stored = store.get(LEASES, f"{LEASE_NAMESPACE}/{name}")
    spec = stored.object().get("spec") or {} if stored is not None else {}
    try:
        return bool(now < parse_time(spec["renewTime"]) + spec["leaseDurationSeconds"])
    except (KeyError, TypeError, ValueError):
        return False
