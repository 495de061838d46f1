"""Find how many copies of the existing nodes let all pending pods run, by adding them to a simulation."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count, islice
from typing import NamedTuple

import orjson
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import CSI_NODES, DAEMONSETS, NODES, PODS, RESOURCE_SLICES
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.running import UNSETTLED_MESSAGE, ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, list_reasons
from kube32_sim.features.preview.questions.apply.prediction import predict
from kube32_sim.features.preview.results import Placement, Prediction
from kube32_sim.features.preview.scheduling.boards import copy_nodes_without_pods
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL

MAX_NODES = 2048  # of one type


@dataclass(frozen=True, slots=True)
class NodeAddition:
    """`count` new nodes that are like the node `like`, and the total number of DaemonSet pods on them."""

    like: str
    count: int
    daemon_pods: int


@dataclass(frozen=True, slots=True)
class NodesNeeded:
    """The nodes to add. `unplaced` lists the pods that would have no node even then."""

    additions: Sequence[NodeAddition]
    unplaced: Sequence[str]
    warnings: Sequence[str]


class _Gain(NamedTuple):
    """What new nodes achieve. A larger value is better."""

    all_fit: bool
    scheduled: int


async def count_needed_nodes(
    cluster: ClusterCopy, manifests: Sequence[Manifest], prediction: Prediction, progress: Callable[[int], object] = int
) -> NodesNeeded:
    """Add nodes until all pods fit, after `manifests` have been applied. `progress` gets 1 for each trial."""
    counts: Counter[str] = Counter()
    daemon_pods: Counter[str] = Counter()
    warnings: list[str] = []
    # Without `ignored_failures`, this includes the pods that existing workloads cannot create.
    denied = [item for item in PlacementReporter(cluster, {}).list_placements() if _is_absent(cluster, item)]
    for _ in range(len(manifests) + 1):
        # No node helps a pod that is not even created.
        hopeless = [key for key in prediction.list_failing_pods() if key not in cluster.scheduler.cache.waiting]
        additions = await _add_nodes(cluster, warnings, progress)
        for addition in additions:
            counts[addition.like] += addition.count
            daemon_pods[addition.like] += addition.daemon_pods
        if not additions or not prediction.is_interrupted:
            break
        # A hook was waiting for a node, so the rest of the release is still to come.
        prediction = await predict(cluster, manifests)
        warnings += [*prediction.rejections, *prediction.warnings]
    unplaced = [*_list_pending(cluster, daemon_pods=True), *hopeless, *(item.pod.key for item in denied)]
    warnings += list_reasons(item for item in (*prediction.placements, *denied) if item.pod.key in unplaced)
    return NodesNeeded(
        additions=[NodeAddition(like, number, daemon_pods[like]) for like, number in counts.items()],
        unplaced=list(dict.fromkeys(unplaced)),
        warnings=[*prediction.failures, *warnings],
    )


async def _add_nodes(
    cluster: ClusterCopy, warnings: list[str], progress: Callable[[int], object]
) -> list[NodeAddition]:
    """Add the type of node that helps most, until all pods fit or no type helps. Add to `warnings`."""
    additions = []
    templates = list(_iter_node_types(cluster))
    while templates and _list_pending(cluster, daemon_pods=False):
        options = [(await _search(cluster, template, progress), template) for template in templates]
        (gain, number), template = max(options, key=lambda option: (option[0][0], -option[0][1]))
        if not gain.scheduled:
            break
        templates.remove(template)
        experiment = cluster.start_experiment()
        names = await _add_copies(cluster, template, number)
        pods = (pod for name in names for pod in cluster.store.list_by_field(PODS, "spec.nodeName", name))
        additions.append(NodeAddition(get_name(template), number, sum(is_daemon_pod(pod.get_object()) for pod in pods)))
        warnings += experiment.list_warnings()
        if not experiment.is_settled:
            warnings.append(UNSETTLED_MESSAGE)
    return additions


def _is_absent(cluster: ClusterCopy, placement: Placement) -> bool:
    return not placement.node and cluster.store.get(PODS, placement.pod.key) is None


def _list_pending(cluster: ClusterCopy, *, daemon_pods: bool) -> list[str]:
    pods = (cluster.store.get(PODS, key) for key in sorted(cluster.scheduler.cache.waiting))
    return [pod.key for pod in pods if pod is not None and (daemon_pods or not is_daemon_pod(pod.get_object()))]


async def _search(cluster: ClusterCopy, template: JsonObject, progress: Callable[[int], object]) -> tuple[_Gain, int]:
    """Return the most that copies of a node achieve, and the smallest number of copies that achieves it."""

    async def try_adding(number: int) -> _Gain:
        async with cluster.trial() as experiment:
            await _add_copies(cluster, template, number)
            pods = (cluster.store.get_by_uid(uid) for uid in experiment.log.decisions)
            scheduled = sum(pod is not None and not is_daemon_pod(pod.get_object()) for pod in pods)
            gain = _Gain(not _list_pending(cluster, daemon_pods=False), scheduled)
        progress(1)
        return gain

    too_few = 0
    enough = 1
    best = await try_adding(enough)
    while best.scheduled and not best.all_fit and enough < MAX_NODES:
        gain = await try_adding(2 * enough)
        if gain <= best:
            break
        best = gain
        too_few = enough
        enough *= 2
    while enough - too_few > 1:
        middle = (too_few + enough) // 2
        gain = await try_adding(middle)
        if gain.all_fit or gain >= best:
            enough = middle
        else:
            too_few = middle
    return best, enough


def _iter_node_types(cluster: ClusterCopy) -> Iterator[JsonObject]:
    """Yield an empty, healthy version of one node of each kind that the pending pods could tell apart."""
    store = cluster.store
    pending = (store.get(PODS, key) for key in cluster.scheduler.cache.waiting)
    text = b"".join(
        orjson.dumps(stored.get_object()["spec"]) for stored in (*pending, *store.list(DAEMONSETS)) if stored
    )
    if b"persistentVolumeClaim" in text:
        text += ZONE_LABEL.encode()  # A volume may be tied to a zone.
    devices: dict[str, Counter[str]] = defaultdict(Counter)  # the number of devices by node and driver
    for stored in store.list(RESOURCE_SLICES) if b"resourceClaims" in text else ():
        spec = stored.get_object()["spec"]
        devices[spec.get("nodeName", "")][spec["driver"]] += len(spec.get("devices") or ())
    seen = set()
    for stored in store.list(NODES):
        pods = [pod.get_object() for pod in store.list_by_field(PODS, "spec.nodeName", stored.name)]
        node = _reset_node(copy_nodes_without_pods([stored.get_object()], pods)[0])
        labels = {key: value for key, value in stored.labels.items() if key.encode() in text and key != HOSTNAME_LABEL}
        identity = orjson.dumps(
            [labels, node["spec"]["taints"], node["status"].get("allocatable"), devices[stored.name]],
            option=orjson.OPT_SORT_KEYS,
        )
        if identity not in seen:
            seen.add(identity)
            yield node


def _reset_node(node: JsonObject) -> JsonObject:
    """Return a node without its identity, its health problems and its cordon."""
    spec = node.get("spec") or {}
    status = node.get("status") or {}
    annotations = {key: value for key, value in get_annotations(node).items() if key == BOARD_DEFINITION}
    taints = [taint for taint in spec.get("taints") or () if not taint["key"].startswith("node.kubernetes.io/")]
    return {
        "metadata": {"name": get_name(node), "labels": get_labels(node), "annotations": annotations},
        "spec": {"taints": taints, "providerID": spec.get("providerID", "")},
        "status": {
            **{field: status[field] for field in ("capacity", "allocatable", "nodeInfo") if field in status},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


async def _add_copies(cluster: ClusterCopy, template: JsonObject, number: int) -> list[str]:
    original = get_name(template)
    candidates = (f"{original}-new-{index}" for index in count(1))
    names = list(islice((name for name in candidates if cluster.store.get(NODES, name) is None), number))
    csi_node = cluster.store.get(CSI_NODES, original)
    slices = _list_slices(cluster, original)
    nodes = []
    for name in names:
        labels = {key: name if value == original else value for key, value in get_labels(template).items()}
        metadata = {**template["metadata"], "name": name, "labels": {**labels, HOSTNAME_LABEL: name}}
        nodes.append({**template, "metadata": metadata})
        if csi_node is not None:
            await cluster.create_unchecked(CSI_NODES, {**csi_node.copy(), "metadata": {"name": name}})
        for resource_slice in slices:
            await cluster.create_unchecked(RESOURCE_SLICES, _copy_slice(resource_slice, name))
    await cluster.add_nodes(nodes)
    return names


def _list_slices(cluster: ClusterCopy, node: str) -> list[JsonObject]:
    slices = (stored.get_object() for stored in cluster.store.list(RESOURCE_SLICES))
    return [item for item in slices if item["spec"].get("nodeName") == node]


def _copy_slice(resource_slice: JsonObject, node: str) -> JsonObject:
    """Return the ResourceSlice that the same driver would publish for a new node."""
    spec = resource_slice["spec"]
    pool = {**spec["pool"], "name": f"{node}-{spec['pool']['name']}"}
    return {
        "metadata": {"name": f"{node}-{get_name(resource_slice)}"},
        "spec": {**spec, "nodeName": node, "pool": pool},
    }
