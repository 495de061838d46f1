"""Add nodes to the copy that are like existing ones, with everything that such a node brings along."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from itertools import islice

from kube32_controllers.common.scheduler import MAX_BACKOFF
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import (
    CSI_NODES,
    DAEMONSETS,
    NODES,
    PODS,
    RESOURCE_SLICES,
)
from kube32_sim.apimachinery.meta import get_labels, get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate, rename_labels
from kube32_sim.features.preview.cluster_copy.pod_templates import build_template_pod
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.features.preview.warnings import Kind

_STORAGE_CAPACITIES = SCHEDULING_KINDS["CSIStorageCapacity"]
_MAX_BATCHES = 8  # of pending pods for each new node, because each batch takes a pass of the scheduler
_MAX_EXTENDED_FITS = 256  # for each size of pod, because the mixes of many sizes are countless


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
    # A mix of sizes can fill a node so well that nothing is left for its DaemonSet pods.
    TIGHTEST_PENDING_FIRST = auto()

    @property
    def is_by_size(self) -> bool:
        return self in (ArrivalOrder.SMALL_PENDING_FIRST, ArrivalOrder.LARGE_PENDING_FIRST)


def fills_nodes_one_by_one(cluster: ClusterCopy) -> bool:
    """Return whether the scheduler reacts to each new node. One that binds on creation waits for its next pass."""
    return not cluster.scheduler.algorithm.binds_on_creation


async def add_nodes(
    cluster: ClusterCopy,
    templates: Mapping[str, NodeTemplate],
    order: ArrivalOrder = ArrivalOrder.DAEMONS_FIRST,
    *,
    last: Workload | None = None,
) -> None:
    """Add a node for each name, and settle. See `schedule_by_size` for `last`."""
    if not templates:
        return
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
        labels = rename_labels(get_labels(node), template.name, name)
        await cluster.create_unchecked(
            NODES, {**node, "metadata": {**node["metadata"], "name": name, "labels": labels}}
        )
        for pod in template.pods:
            await _add_running_pod(cluster, pod, f"{get_name(pod).removesuffix(f'-{template.name}')}-{name}", name)
            cluster.warnings.add(Kind.NEW_NODE_RUNS_PODS, get_name(pod))
        if order.is_by_size:
            await schedule_by_size(cluster, order, last=last)
        elif order is ArrivalOrder.TIGHTEST_PENDING_FIRST:
            await _release_in_turn(cluster, [_find_tightest_fit(cluster, name), list(cluster.scheduler.cache.waiting)])
        elif order is ArrivalOrder.PENDING_FIRST and fills_nodes_one_by_one(cluster):
            await cluster.catch_up()
    await cluster.settle()


async def schedule_by_size(cluster: ClusterCopy, order: ArrivalOrder, *, last: Workload | None = None) -> None:
    """Release the pending pods to the scheduler in a few batches, by their requests. Those of `last` follow.

    Priorities do not count, because an urgent pod may be in its backoff. It then preempts those that came first.
    """
    specs = {key: pod.requirements.spec for key, pod in cluster.scheduler.cache.waiting.items()}
    queue = sorted(specs, key=lambda key: specs[key].request.amounts, reverse=order is ArrivalOrder.LARGE_PENDING_FIRST)
    pods = filter(None, (cluster.store.get(PODS, key) for key in queue if last))
    late = {pod.key for pod in pods if find_workload(cluster.store, pod.get_object()) == last}
    early = [key for key in queue if key not in late]
    batch_size = len(early) // _MAX_BATCHES + 1
    batches = [set(early[start : start + batch_size]) for start in range(0, len(early), batch_size)]
    await _release_in_turn(cluster, [*batches, late])


def _find_tightest_fit(cluster: ClusterCopy, name: str) -> Sequence[str]:
    """Return the keys of the pending pods that leave the least of what the DaemonSets request on a node."""
    cache = cluster.scheduler.cache
    node = cache.table.nodes[name]
    by_size = defaultdict(list)
    for key, pod in cache.waiting.items():
        if not cluster.scheduler.algorithm.run_filters(pod.requirements.spec, [node]):
            by_size[pod.requirements.spec.request.amounts].append(key)
    fits = {node.free: list[str]()}  # by the room that they leave
    for size, keys in by_size.items():
        for left, chosen in list(islice(fits.items(), _MAX_EXTENDED_FITS)):
            for count in range(1, len(keys) + 1):
                rest = tuple(free - count * amount for free, amount in zip(left, size, strict=True))
                if min(rest) < 0 or rest in fits:
                    break
                fits[rest] = chosen + keys[:count]
    daemons = (
        build_template_pod(cluster, stored.key, stored.get_object()["spec"]["template"])
        for stored in cluster.store.list(DAEMONSETS)
    )
    requests = (cache.model.read_pod(daemon, None).spec.request.amounts for daemon in daemons)
    needed = [(index, total) for index, total in enumerate(map(sum, zip(*requests, strict=True))) if total]
    return fits[min(fits, key=lambda rest: min((rest[index] / total for index, total in needed), default=0))]


async def _release_in_turn(cluster: ClusterCopy, batches: Sequence[Collection[str]]) -> None:
    """Hold back the pending pods with these keys, and then give the scheduler a pass for each batch."""
    held = set[str]().union(*batches)
    cluster.scheduler.hold_back(lambda pod: get_namespaced_name(pod) in held or cluster.has_given_up_preempting(pod))
    for batch in filter(None, batches):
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
            selector = {"matchLabels": rename_labels(topology, template.name, node)}
            await cluster.create_unchecked(
                _STORAGE_CAPACITIES, {**capacity, "metadata": metadata, "nodeTopology": selector}
            )
    for item in template.slices:
        pool = {**item["spec"]["pool"], "name": f"{node}-{item['spec']['pool']['name']}"}
        spec = {**item["spec"], "nodeName": node, "pool": pool}
        await cluster.create_unchecked(
            RESOURCE_SLICES, {"metadata": {"name": f"{node}-{get_name(item)}"}, "spec": spec}
        )
