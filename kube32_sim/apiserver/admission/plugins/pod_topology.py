"""PodTopologyLabels admission: copy a node's zone and region labels to the pods bound to it."""

from __future__ import annotations

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig

_NODES = ("", "nodes")
_TOPOLOGY_LABELS = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


def get_topology_labels(node_name: str, context: WriteContext) -> dict[str, str]:
    """Return the node's zone and region labels."""
    node = context.cluster.get(_NODES, "", node_name)
    labels = ((node or {}).get("metadata") or {}).get("labels") or {}
    return {key: labels[key] for key in _TOPOLOGY_LABELS if key in labels}


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    if verb == "create":
        add_topology_labels(obj, context)


def add_topology_labels(pod: JsonObject, context: WriteContext) -> None:
    """Copy the node's topology labels to a bound pod without overwriting existing labels."""
    name = (pod.get("spec") or {}).get("nodeName")
    if name and (labels := get_topology_labels(name, context)):
        metadata = pod["metadata"]
        metadata["labels"] = labels | (metadata.get("labels") or {})
