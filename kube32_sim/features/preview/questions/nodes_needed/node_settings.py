"""Find the labels that a user must give to a new node, because pods or volumes choose their nodes by them."""

from collections.abc import Collection, Iterator
from typing import Any

from kube32_sim.apimachinery.group_resources import DAEMONSETS, PODS, STORAGE_CLASSES, VOLUMES
from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate, rename_labels
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.scheduling.boards import find_node_type
from kube32_sim.scheduler.cache import ZONE_LABEL

# Every kubelet sets these, or the answer has a column for them.
_IMPLIED_LABELS = ("kubernetes.io/os", "kubernetes.io/arch", "node.kubernetes.io/instance-type", ZONE_LABEL)
_SELECTING_FIELDS = (b'"nodeSelector', b'"topologyKey"', b'"matchLabelExpressions"', b'"nodeAffinity"')


def list_selected_labels(cluster: ClusterCopy) -> set[str]:
    """Return the keys of the node labels that any pod, DaemonSet, volume or StorageClass of the copy refers to."""
    objects = (
        item for resource in (PODS, DAEMONSETS, VOLUMES, STORAGE_CLASSES) for item in cluster.store.list(resource)
    )
    # Search the JSON first, to avoid decoding every pod.
    selecting = (item.get_object() for item in objects if any(field in item.raw for field in _SELECTING_FIELDS))
    return {key for obj in selecting for key in _iter_keys(obj.get("spec") or obj.get("allowedTopologies"))}


def _iter_keys(value: Any, *, is_about_nodes: bool = False) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from _iter_keys(item, is_about_nodes=is_about_nodes)
    elif isinstance(value, dict):
        for name, item in value.items():
            if name == "nodeSelector":
                yield from item or ()
            elif name == "topologyKey" or (name == "key" and is_about_nodes):
                yield item
            else:
                is_within = is_about_nodes or name in ("nodeAffinity", "matchLabelExpressions")
                yield from _iter_keys(item, is_about_nodes=is_within)


def find_needed_labels(template: NodeTemplate, selected: Collection[str]) -> dict[str, str]:
    """Return the `selected` labels of a template that a new node of its type would not have by itself."""
    labels = get_labels(template.node)
    node_type = find_node_type(template.node)
    built_in = node_type.compute_labels() if node_type else {}
    unnamed = rename_labels(labels, template.name, "")  # The labels that hold a node's name lose their values.
    return {
        key: value
        for key, value in sorted(labels.items())
        if key in selected and key not in _IMPLIED_LABELS and built_in.get(key) != value and unnamed[key] == value
    }
