"""Drain nodes in a simulation, as `kubectl drain --ignore-daemonsets --delete-emptydir-data` does."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import BUDGETS
from kube32_sim.apimachinery.meta import get_labels, get_name
from kube32_sim.apimachinery.selectors import compile_label_selector, parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.client import NODES, PODS
from kube32_sim.features.preview.cluster_copy.running import UNSETTLED_MESSAGE, ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, list_reasons
from kube32_sim.features.preview.questions.survive import find_stranded_pods, list_movable_pods
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.scheduler.cache import get_pod_key

_NO_CONTROLLER = "the pod has no controller, so kubectl drain requires --force, which deletes it for good"


@dataclass(frozen=True, slots=True)
class BlockedPod:
    """A pod (`namespace/name`) that cannot be evicted. `budget` is the responsible PodDisruptionBudget, or ""."""

    pod: str
    node: str
    budget: str
    message: str


@dataclass(frozen=True, slots=True)
class DrainResult:
    """The outcome of a drain. `stranded` lists the evicted pods that nothing replaces."""

    nodes: Sequence[str]
    evicted: Sequence[str]
    blocked: Sequence[BlockedPod]
    stranded: Sequence[str]
    warnings: Sequence[str]

    @property
    def completes(self) -> bool:
        return not self.blocked


def select_nodes(cluster: ClusterCopy, text: str) -> list[str]:
    """Return the node named `text`, or the nodes that match it as a label selector. Raise PreviewError if none do."""
    name = text.removeprefix("node/")
    if cluster.store.get(NODES.group_resource, name) is not None:
        return [name]
    try:
        selector = parse_label_selector(text)
    except (ApiError, ValueError) as error:
        raise PreviewError(f'--drain: "{text}" is neither a node nor a valid label selector: {error}') from None
    nodes = cluster.store.list(NODES.group_resource)
    selected = [node.name for node in nodes if selector.matches(node.labels)]
    if not selected:
        known = format_names([node.name for node in nodes])
        raise PreviewError(f'--drain: no node has the name or labels "{text}" (nodes: {known})')
    return selected


async def drain_nodes(
    cluster: ClusterCopy, nodes: Sequence[str], progress: Callable[[int], object] = int
) -> DrainResult:
    """Cordon all nodes, and then evict the pods of each in turn. `progress` is called with 1 after each node."""
    experiment = cluster.start_experiment()
    for node in nodes:
        await cluster.client.patch(NODES, "", node, {"spec": {"unschedulable": True}})
    await cluster.settle()
    evicted: list[JsonObject] = []
    blocked: list[BlockedPod] = []
    for node in nodes:
        pods = list_movable_pods(cluster, [node])
        blocked += await _evict_all(cluster, node, pods)
        remaining = {item.pod for item in blocked}
        evicted += (pod for pod in pods if get_pod_key(pod) not in remaining)
        progress(1)
    warnings = experiment.list_warnings()
    if local := [get_pod_key(pod) for pod in evicted if _has_local_storage(pod)]:
        warnings.append(f"kubectl drain requires --delete-emptydir-data for {format_names(local)}")
    if not experiment.is_settled:
        warnings.append(UNSETTLED_MESSAGE)
    stranded = find_stranded_pods(cluster, evicted, nodes)
    if stranded:
        warnings += list_reasons(PlacementReporter(cluster, {}).list_placements())
    return DrainResult(nodes, list(map(get_pod_key, evicted)), blocked, stranded, warnings)


async def _evict_all(cluster: ClusterCopy, node: str, pods: Sequence[JsonObject]) -> list[BlockedPod]:
    """Evict pods, and retry the denied ones for as long as others succeed. Return those that remain."""
    blocked = [BlockedPod(get_pod_key(pod), node, "", _NO_CONTROLLER) for pod in pods if not get_controller_ref(pod)]
    managed = [pod for pod in pods if get_controller_ref(pod)]
    waiting = managed
    while True:
        denials = [(pod, denial) for pod in waiting if (denial := await _evict(cluster, node, pod))]
        if len(denials) == len(waiting):
            break
        waiting = [pod for pod, _ in denials]
        await cluster.settle()
    blocked += (denial for _, denial in denials)
    for pod in managed:
        stored = cluster.store.get_by_uid(pod["metadata"]["uid"])
        if stored is not None and stored.deleting:
            finalizers = stored.get_object()["metadata"].get("finalizers")
            reason = f"it has the finalizers {', '.join(finalizers)}" if finalizers else "its node is not Ready"
            blocked.append(BlockedPod(stored.key, node, "", f"the pod would remain Terminating, because {reason}"))
    return blocked


async def _evict(cluster: ClusterCopy, node: str, pod: JsonObject) -> BlockedPod | None:
    namespace = pod["metadata"]["namespace"]
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": get_name(pod), "namespace": namespace},
    }
    try:
        await cluster.client.create(PODS, namespace, eviction, subresource="eviction", name=get_name(pod))
    except ApiError as error:
        if error.code == 404:
            return None
        causes = [cause["message"] for cause in (error.details or {}).get("causes") or ()]
        message = "; ".join(causes) or error.message
        budgets = _find_budgets(cluster, pod) if error.code == 429 or "PodDisruptionBudget" in message else ""
        return BlockedPod(
            get_pod_key(pod), node, budgets, f"PodDisruptionBudget {budgets}: {message}" if budgets else message
        )
    return None


def _find_budgets(cluster: ClusterCopy, pod: JsonObject) -> str:
    return ", ".join(
        budget.key
        for budget in cluster.store.list(BUDGETS, pod["metadata"]["namespace"])
        if compile_label_selector(budget.get_object().get("spec", {}).get("selector")).matches(get_labels(pod))
    )


def _has_local_storage(pod: JsonObject) -> bool:
    return any("emptyDir" in volume for volume in pod["spec"].get("volumes") or ())
