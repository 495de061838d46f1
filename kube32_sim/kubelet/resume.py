"""Which nodes of a cluster are run by boards at a moment, whoever runs them, and as what they go on in its fork."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.imported_nodes import described_by, description
from kube32_sim.kubelet.node_object import LEASE_NAMESPACE, kind_of
from kube32_sim.kubelet.node_status import fault_of
from kube32_sim.kubelet.node_types import NodeType, profiles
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
        if played or fault_of(node).kind or _is_renewed(store, stored.name, now):
            profile = _profile(store, node)
            if profile is not None:
                yield stored.name, profile


def _profile(store: Store, node: JsonObject) -> NodeType | None:
    annotations = node["metadata"].get("annotations") or {}
    pods = (stored.object() for stored in store.by_field(PODS, "spec.nodeName", node["metadata"]["name"]))
    return profiles().get(kind_of(node)) or described_by(annotations.get(RUNS_AS) or description(node, pods), node)


def _is_renewed(store: Store, name: str, now: float) -> bool:
    stored = store.get(LEASES, f"{LEASE_NAMESPACE}/{name}")
    spec = stored.object().get("spec") or {} if stored is not None else {}
    try:
        return bool(now < parse_time(spec["renewTime"]) + spec["leaseDurationSeconds"])
    except (KeyError, TypeError, ValueError):
        return False
