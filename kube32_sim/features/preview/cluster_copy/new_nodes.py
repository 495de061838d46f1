"""Add nodes to the copy that are like existing ones, with everything that such a node brings along."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

import orjson
from kube32_controllers.common.scheduler import MAX_BACKOFF
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import (
    CSI_NODES,
    DAEMONSETS,
    NODES,
    PODS,
    RESOURCE_SLICES,
    STORAGE_CLASSES,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL, MEMORY_FREE_ANNOTATION
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.apis.core.taints import REMOVAL_TAINTS
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION, RUNS_AS
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.scheduling.boards import copy_nodes_without_pods
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm
from kube32_sim.storage.objects import StoredObject

_STORAGE_CAPACITIES = SCHEDULING_KINDS["CSIStorageCapacity"]
# Kestrel counts a board's charges only if it is simulated, so a new node must keep `RUNS_AS`.
_HARDWARE_ANNOTATIONS = (BOARD_DEFINITION, MEMORY_FREE_ANNOTATION, RUNS_AS)
_MAX_BATCHES = 8  # of pending pods for each new node, because each batch takes a pass of the scheduler
# These taints describe the health or the life cycle of one machine, not the kind of node.
_TRANSIENT_TAINTS = (
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "DeletionCandidateOfClusterAutoscaler",
    *REMOVAL_TAINTS,
)


@dataclass(frozen=True, slots=True)
class NodeTemplate:
    """An empty, healthy node.

    Attributes:
        pods: The pods that every such node runs, but that no simulated controller creates, such as static pods.
        slices: The node's ResourceSlices.
    """

    node: JsonObject
    pods: Sequence[JsonObject] = ()
    slices: Sequence[JsonObject] = ()

    @property
    def name(self) -> str:
        return get_name(self.node)

    @property
    def zone(self) -> str | None:
        return get_labels(self.node).get(ZONE_LABEL) or None

    @property
    def size(self) -> tuple[int, ...]:
        """A key that sorts small nodes first, and control planes, which are rarely what a user adds, last."""
        allocatable = self.node["status"].get("allocatable") or {}
        amounts = (quantity.parse(allocatable.get(name, "0")).nanos for name in ("memory", "esp32.io/psram", "cpu"))
        return CONTROL_PLANE_LABEL in get_labels(self.node), *amounts, len(allocatable), len(self.slices)


def list_node_templates(cluster: ClusterCopy, movable: Iterable[StoredObject] = ()) -> list[NodeTemplate]:
    """Return one template for each kind of node that pending or `movable` pods could tell apart, smallest first."""
    store = cluster.store
    pending = (store.get(PODS, key) for key in cluster.scheduler.cache.waiting)
    selecting = (*pending, *movable, *store.list(DAEMONSETS), *store.list(VOLUMES), *store.list(STORAGE_CLASSES))
    affinities = [pod["spec"]["affinity"] for pod in cluster.state.pods if "affinity" in pod["spec"]]
    config = cluster.state.scheduler_config
    # Nodes that differ only in labels that nothing selects are of the same kind. To find the labels that may be
    # selected, search for their keys in the JSON of everything that can select nodes.
    selectors = b"".join(stored.raw for stored in selecting if stored) + orjson.dumps(affinities)
    selectors += f"{ZONE_LABEL} {config.json if config else ''}".encode()
    templates: dict[bytes, NodeTemplate] = {}
    for template in _iter_templates(cluster):
        node = template.node
        labels = {key: value for key, value in get_labels(node).items() if key.encode() in selectors}
        identity = [
            _rename_labels(labels, template.name, ""),
            node["spec"]["taints"],
            node["status"].get("allocatable"),
            [(item["spec"]["driver"], len(item["spec"].get("devices") or ())) for item in template.slices],
            [container.get("resources") for pod in template.pods for container in pod["spec"]["containers"]],
            template.size[0],
        ]
        key = orjson.dumps(identity, option=orjson.OPT_SORT_KEYS)
        templates.setdefault(key, template)
    return sorted(templates.values(), key=lambda template: template.size)


def _iter_templates(cluster: ClusterCopy) -> Iterator[NodeTemplate]:
    store = cluster.store
    slices: dict[str, list[JsonObject]] = {}
    for stored in store.list(RESOURCE_SLICES):
        slices.setdefault(stored.get_object()["spec"].get("nodeName", ""), []).append(stored.get_object())
    for stored in store.list(NODES):
        pods = [pod.get_object() for pod in store.list_by_field(PODS, "spec.nodeName", stored.name)]
        unmanaged = [pod for pod in filter(is_active, pods) if is_mirror_pod(pod) or cluster.has_absent_controller(pod)]
        yield NodeTemplate(
            _reset_node(copy_nodes_without_pods([stored.get_object()], pods, strict=cluster.is_strict)[0]),
            list(filter(is_tied_to_node, unmanaged)),
            slices.get(stored.name, ()),
        )


def _reset_node(node: JsonObject) -> JsonObject:
    """Return a node without its identity, its health problems and its cordon."""
    spec = node.get("spec") or {}
    status = node.get("status") or {}
    annotations = {key: value for key, value in get_annotations(node).items() if key in _HARDWARE_ANNOTATIONS}
    taints = [taint for taint in spec.get("taints") or () if not taint["key"].startswith(_TRANSIENT_TAINTS)]
    # A real node would get another range of the same size, and only the size matters to a preview.
    cidrs = {field: spec[field] for field in ("podCIDR", "podCIDRs") if field in spec}
    return {
        "metadata": {"name": get_name(node), "labels": get_labels(node), "annotations": annotations},
        "spec": {"taints": taints, "providerID": spec.get("providerID", ""), **cidrs},
        "status": {
            **{field: status[field] for field in ("capacity", "allocatable", "nodeInfo") if field in status},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def _rename_labels(labels: Mapping[str, str], old: str, new: str) -> dict[str, str]:
    """Return labels for the node `new`. Some CSI drivers have their own label for the name of a node."""
    named = [
        key for key, value in labels.items() if value == old and key.lower().endswith(("hostname", "node", "nodename"))
    ]
    return {**labels, **dict.fromkeys((*named, HOSTNAME_LABEL), new)}


class ArrivalOrder(Enum):
    """Which pods get to a new node first. In a cluster, that is a race.

    The DaemonSet controller races with the scheduler. kube-scheduler also fills each node as soon as it is Ready,
    starting with whichever pending pod it happens to retry next.
    """

    DAEMONS_FIRST = auto()
    PENDING_FIRST = auto()
    # Small pods can leave gaps that no large one fits. Large pods can leave too few nodes for small ones that spread.
    SMALL_PENDING_FIRST = auto()
    LARGE_PENDING_FIRST = auto()

    @property
    def is_by_size(self) -> bool:
        return self in (ArrivalOrder.SMALL_PENDING_FIRST, ArrivalOrder.LARGE_PENDING_FIRST)


def list_arrival_orders(cluster: ClusterCopy) -> list[ArrivalOrder]:
    """Return the orders that can have different results if nodes are added now."""
    requests = [pod.requirements.spec.request.amounts for pod in cluster.scheduler.cache.waiting.values()]
    if _fills_nodes_one_by_one(cluster) and len(set(requests)) > 1:
        return list(ArrivalOrder)
    if has_daemon_race(cluster) or (_fills_nodes_one_by_one(cluster) and len(requests) > 1):
        return [ArrivalOrder.DAEMONS_FIRST, ArrivalOrder.PENDING_FIRST]
    return [ArrivalOrder.DAEMONS_FIRST]


def has_pending_rivals(cluster: ClusterCopy, workload: Workload) -> bool:
    """Return whether a workload's pending pods race with those of another for any new room."""
    pending = filter(None, (cluster.store.get(PODS, key) for key in cluster.scheduler.cache.waiting))
    workloads = {find_workload(cluster.store, pod.get_object()) for pod in pending}
    return _fills_nodes_one_by_one(cluster) and workloads > {workload}


def _fills_nodes_one_by_one(cluster: ClusterCopy) -> bool:
    """Return whether the scheduler reacts to each new node. Other than kube-scheduler, they wait for a next pass."""
    return cluster.profile.scheduler == KubernetesAlgorithm.name


def has_daemon_race(cluster: ClusterCopy) -> bool:
    """Return whether pending pods could get to a new node before its DaemonSet pods."""
    pending = filter(None, (cluster.store.get(PODS, key) for key in cluster.scheduler.cache.waiting))
    has_rivals = cluster.store.count(DAEMONSETS) > 0 and not all(is_tied_to_node(pod.get_object()) for pod in pending)
    # Kubernetes' controller binds its pods before a node is Ready, if it does not leave that to the scheduler.
    is_decided = cluster.is_upstream and cluster.binds_daemon_pods
    return has_rivals and not is_decided


async def add_nodes(
    cluster: ClusterCopy,
    templates: Mapping[str, NodeTemplate],
    order: ArrivalOrder = ArrivalOrder.DAEMONS_FIRST,
    *,
    last: Workload | None = None,
) -> None:
    """Add a node for each name, and settle. See `schedule_by_size` for `last`."""
    if order is ArrivalOrder.DAEMONS_FIRST:
        cluster.scheduler.hold_back(lambda pod: not is_daemon_pod(pod) or cluster.has_given_up_preempting(pod))
        await _create_nodes(cluster, templates, order)
        cluster.scheduler.hold_back(cluster.has_given_up_preempting)
    else:
        paused = {("daemonset", item.namespace, item.name) for item in cluster.store.list(DAEMONSETS)}
        paused -= cluster.loaded.paused_workloads
        cluster.loaded.paused_workloads |= paused
        await _create_nodes(cluster, templates, order, last=last)
        cluster.loaded.paused_workloads -= paused
        for stored in cluster.store.list(DAEMONSETS):  # A write makes the controller look at it again.
            await cluster.put(DAEMONSETS, stored.key, stored.copy())
    await cluster.settle()


async def _create_nodes(
    cluster: ClusterCopy, templates: Mapping[str, NodeTemplate], order: ArrivalOrder, *, last: Workload | None = None
) -> None:
    # A trial leaves the controllers stopped. Start them first, or they would take the new nodes for existing ones.
    await cluster.catch_up()
    for name, template in templates.items():
        await _add_drivers(cluster, template, name)
        node = template.node
        labels = _rename_labels(get_labels(node), template.name, name)
        await cluster.create_unchecked(
            NODES, {**node, "metadata": {**node["metadata"], "name": name, "labels": labels}}
        )
        for pod in template.pods:
            await _add_running_pod(cluster, pod, f"{get_name(pod).removesuffix(f'-{template.name}')}-{name}", name)
            cluster.warnings.add(Kind.NEW_NODE_RUNS_PODS, get_name(pod))
        if order.is_by_size:
            await schedule_by_size(cluster, order, last=last)
        elif order is ArrivalOrder.PENDING_FIRST and _fills_nodes_one_by_one(cluster):
            await cluster.catch_up()
    await cluster.settle()


async def schedule_by_size(cluster: ClusterCopy, order: ArrivalOrder, *, last: Workload | None = None) -> None:
    """Release the pending pods to the scheduler in a few batches, by their requests. Those of `last` follow.

    Priorities do not count, because an urgent pod may be in its backoff. It then preempts those that came first.
    """
    specs = {key: pod.requirements.spec for key, pod in cluster.scheduler.cache.waiting.items()}
    queue = sorted(specs, key=lambda key: specs[key].request.amounts, reverse=order is ArrivalOrder.LARGE_PENDING_FIRST)
    held = set(queue)
    cluster.scheduler.hold_back(lambda pod: get_namespaced_name(pod) in held or cluster.has_given_up_preempting(pod))
    pods = filter(None, (cluster.store.get(PODS, key) for key in queue if last))
    late = {pod.key for pod in pods if find_workload(cluster.store, pod.get_object()) == last}
    early = [key for key in queue if key not in late]
    batch_size = len(early) // _MAX_BATCHES + 1
    batches = [set(early[start : start + batch_size]) for start in range(0, len(early), batch_size)]
    for batch in filter(None, (*batches, late)):
        held.difference_update(batch)
        await cluster.clock.advance(MAX_BACKOFF)
    cluster.scheduler.hold_back(cluster.has_given_up_preempting)


async def _add_running_pod(cluster: ClusterCopy, original: JsonObject, name: str, node: str) -> None:
    uid = cluster.registry.ids.generate_uid()
    cluster.loaded.frozen_pods[uid] = node
    pod = build_twin(original)
    pod["metadata"]["name"] = name
    pod["spec"]["nodeName"] = node
    pod["status"] = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    await cluster.create_unchecked(PODS, pod, uid)


async def _add_drivers(cluster: ClusterCopy, template: NodeTemplate, node: str) -> None:
    """Create the objects that the template's storage and device drivers would publish for a new node."""
    if csi_node := cluster.store.get(CSI_NODES, template.name):
        await cluster.create_unchecked(CSI_NODES, {**csi_node.copy(), "metadata": {"name": node}})
    for stored in cluster.store.list(_STORAGE_CAPACITIES):
        capacity = stored.get_object()
        topology = get_nested(capacity, "nodeTopology.matchLabels") or {}
        if template.name in topology.values():
            metadata = {"name": f"{node}-{stored.name}", "namespace": stored.namespace}
            selector = {"matchLabels": _rename_labels(topology, template.name, node)}
            await cluster.create_unchecked(
                _STORAGE_CAPACITIES, {**capacity, "metadata": metadata, "nodeTopology": selector}
            )
    for item in template.slices:
        pool = {**item["spec"]["pool"], "name": f"{node}-{item['spec']['pool']['name']}"}
        spec = {**item["spec"], "nodeName": node, "pool": pool}
        await cluster.create_unchecked(
            RESOURCE_SLICES, {"metadata": {"name": f"{node}-{get_name(item)}"}, "spec": spec}
        )
