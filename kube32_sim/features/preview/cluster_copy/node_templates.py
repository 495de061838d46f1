"""Describe the kinds of node that a cluster has, as models for new ones."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import (
    DAEMONSETS,
    NODES,
    PODS,
    RESOURCE_SLICES,
    STORAGE_CLASSES,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    CONTROL_PLANE_LABEL,
    MEMORY_FREE_ANNOTATION,
    get_node_type_name,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.apis.core.taints import REMOVAL_TAINTS
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS
from kube32_sim.apis.kube32.local_claims import STORAGE_CAPACITY, STORAGE_FREE, STORAGE_MEDIUM
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION, RUNS_AS
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_pending_pods
from kube32_sim.features.preview.scheduling.boards import copy_nodes_without_pods
from kube32_sim.features.preview.source.described_nodes import complete_node, index_node_types
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL

_BOARD_REPORTS = (STORAGE_MEDIUM, STORAGE_CAPACITY, FREE_PERIPHERALS)
# Kestrel counts a board's charges only if it is simulated, so a new node must keep `RUNS_AS`.
_HARDWARE_ANNOTATIONS = (BOARD_DEFINITION, MEMORY_FREE_ANNOTATION, RUNS_AS, *_BOARD_REPORTS)
# These taints describe the health or the life cycle of one machine, not the kind of node.
_TRANSIENT_TAINTS = (
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "DeletionCandidateOfClusterAutoscaler",
    *REMOVAL_TAINTS,
)


@dataclass(frozen=True, slots=True, eq=False)
class NodeTemplate:
    """An empty, healthy node that is like the existing node of its name.

    Attributes:
        pods: The pods that every such node runs, but that no simulated controller creates, such as static pods.
        slices: The node's ResourceSlices.
        is_moved: It is in another zone than the existing node.
    """

    node: JsonObject
    pods: Sequence[JsonObject] = ()
    slices: Sequence[JsonObject] = ()
    is_moved: bool = False

    @property
    def name(self) -> str:
        return get_name(self.node)

    @property
    def zone(self) -> str | None:
        return get_labels(self.node).get(ZONE_LABEL) or None

    @property
    def taints(self) -> list[JsonObject]:
        return [
            {name: value for name, value in item.items() if name != "timeAdded"} for item in self.node["spec"]["taints"]
        ]

    @property
    def type_name(self) -> str | None:
        """The type of board or machine to order, if the node tells it."""
        return get_node_type_name(self.node) or get_labels(self.node).get("node.kubernetes.io/instance-type")

    @property
    def location(self) -> dict[str, str]:
        """The labels that go with the zone. Clouds and storage drivers add their own to the well-known ones."""
        labels = get_labels(self.node) if self.zone else {}
        return {key: value for key, value in labels.items() if "zone" in key or "region" in key}

    @property
    def size(self) -> tuple[int, ...]:
        """A key that sorts small nodes first, and control planes, which are rarely what a user adds, last."""
        allocatable = self.node["status"].get("allocatable") or {}
        amounts = (quantity.parse(allocatable.get(name, "0")).nanos for name in ("memory", "esp32.io/psram", "cpu"))
        return CONTROL_PLANE_LABEL in get_labels(self.node), *amounts, len(allocatable), len(self.slices)


def list_node_templates(
    cluster: ClusterCopy, selecting: Iterable[bytes], *, in_every_zone: bool = False
) -> list[NodeTemplate]:
    """Return one template for each kind of node that pods could tell apart, smallest first.

    `selecting` has the JSON of the pods that may need a node, beyond the pending ones. If anything depends on zones, or
    with `in_every_zone`, each kind gets a template in each zone of the cluster.
    """
    store = cluster.store
    stored = (*list_pending_pods(cluster), *store.list(DAEMONSETS), *store.list(VOLUMES), *store.list(STORAGE_CLASSES))
    affinities = [pod["spec"]["affinity"] for pod in cluster.state.pods if "affinity" in pod["spec"]]
    config = cluster.state.scheduler_config
    # Nodes that differ only in labels that nothing selects are of the same kind. To find the labels that may be
    # selected, search for their keys in the JSON of everything that can select nodes.
    selectors = b"".join((*selecting, *(item.raw for item in stored), orjson.dumps(affinities)))
    selectors += config.json.encode() if config else b""
    kinds: dict[bytes, dict[str | None, NodeTemplate]] = {}
    locations: dict[str | None, dict[str, str]] = {}
    for template in _iter_templates(cluster):
        node = template.node
        location = locations[template.zone] = template.location
        labels = {
            key: value for key, value in get_labels(node).items() if key not in location and key.encode() in selectors
        }
        identity = [
            rename_labels(labels, template.name, ""),
            node["spec"]["taints"],
            node["status"].get("allocatable"),
            node["status"].get("images"),
            [get_annotations(node).get(key) for key in _BOARD_REPORTS],
            [(item["spec"]["driver"], len(item["spec"].get("devices") or ())) for item in template.slices],
            [container.get("resources") for pod in template.pods for container in pod["spec"]["containers"]],
            template.size[0],
        ]
        kinds.setdefault(orjson.dumps(identity, option=orjson.OPT_SORT_KEYS), {}).setdefault(template.zone, template)
    in_every_zone |= any(key.encode() in selectors for location in locations.values() for key in location)
    templates: list[NodeTemplate] = []
    for by_zone in kinds.values():
        first = next(iter(by_zone.values()))
        moved = {zone: _move(first, location) for zone, location in locations.items() if zone}
        templates += (moved | by_zone).values() if in_every_zone else [first]
    return sorted(templates, key=lambda template: template.size)


def _move(template: NodeTemplate, location: Mapping[str, str]) -> NodeTemplate:
    node = template.node
    labels = {key: value for key, value in get_labels(node).items() if key not in template.location}
    metadata = {**node["metadata"], "labels": {**labels, **location}}
    return replace(template, node={**node, "metadata": metadata}, is_moved=True)


def _iter_templates(cluster: ClusterCopy) -> Iterator[NodeTemplate]:
    store = cluster.store
    slices: dict[str, list[JsonObject]] = {}
    for stored in store.list(RESOURCE_SLICES):
        slices.setdefault(stored.get_object()["spec"].get("nodeName", ""), []).append(stored.get_object())
    # Workers come first, so that a template is named after one if it can be.
    for stored in sorted(store.list(NODES), key=lambda node: CONTROL_PLANE_LABEL in node.labels):
        pods = [pod.get_object() for pod in store.list_by_field(PODS, "spec.nodeName", stored.name)]
        unmanaged = [pod for pod in filter(is_active, pods) if is_mirror_pod(pod) or cluster.has_absent_controller(pod)]
        node = _reset_node(copy_nodes_without_pods([stored.get_object()], pods, strict=cluster.is_strict)[0])
        # A control plane that takes ordinary pods is a model for workers. As a worker, a board has more memory free.
        if CONTROL_PLANE_LABEL in stored.labels and not node["spec"]["taints"]:
            node["metadata"]["labels"] = {
                key: value for key, value in stored.labels.items() if key != CONTROL_PLANE_LABEL
            }
            node = _reset_node(complete_node(node, index_node_types(cluster.state), cluster.state.firmware))
        yield NodeTemplate(
            node,
            list(filter(is_tied_to_node, unmanaged)),
            slices.get(stored.name, ()),
        )


def _reset_node(node: JsonObject) -> JsonObject:
    """Return a node without its identity, its health problems and its cordon."""
    spec = node.get("spec") or {}
    status = node.get("status") or {}
    annotations = {key: value for key, value in get_annotations(node).items() if key in _HARDWARE_ANNOTATIONS}
    if STORAGE_CAPACITY in annotations:
        annotations[STORAGE_FREE] = annotations[STORAGE_CAPACITY]
    taints = [taint for taint in spec.get("taints") or () if not taint["key"].startswith(_TRANSIENT_TAINTS)]
    # A real node would get another range of the same size, and only the size matters to a preview.
    cidrs = {field: spec[field] for field in ("podCIDR", "podCIDRs") if field in spec}
    # A board's images are the modules in its firmware, whereas a new machine has pulled none.
    kept = ("capacity", "allocatable", "nodeInfo", *(["images"] if reports_free_resources(node) else []))
    return {
        "metadata": {"name": get_name(node), "labels": get_labels(node), "annotations": annotations},
        "spec": {"taints": taints, "providerID": spec.get("providerID", ""), **cidrs},
        "status": {
            **{field: status[field] for field in kept if field in status},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def rename_labels(labels: Mapping[str, str], old: str, new: str) -> dict[str, str]:
    """Return labels for the node `new`. Some CSI drivers have their own label for the name of a node."""
    named = [
        key for key, value in labels.items() if value == old and key.lower().endswith(("hostname", "node", "nodename"))
    ]
    return {**labels, **dict.fromkeys((*named, HOSTNAME_LABEL), new)}
