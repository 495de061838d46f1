"""PodTopologyLabels admission: copy a node's zone and region labels to the pods bound to it."""

from collections.abc import Mapping

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig

_TOPOLOGY_LABELS = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    name = (obj.get("spec") or {}).get("nodeName")
    if verb == "create" and name and (node := context.cluster.get(NODES, "", name)):
        add_topology_labels(obj, (node.get("metadata") or {}).get("labels") or {})


def select_topology_labels(node_labels: Mapping[str, str]) -> dict[str, str]:
    """Return the zone and region labels among a node's labels."""
    return {key: node_labels[key] for key in _TOPOLOGY_LABELS if key in node_labels}


def add_topology_labels(pod: JsonObject, node_labels: Mapping[str, str]) -> None:
    """Copy a node's topology labels to a pod without overwriting existing labels."""
    if labels := select_topology_labels(node_labels):
        metadata = pod["metadata"]
        metadata["labels"] = labels | (metadata.get("labels") or {})
