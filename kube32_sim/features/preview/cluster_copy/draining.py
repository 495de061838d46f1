"""Drain nodes of the copy with the requests of `kubectl drain --ignore-daemonsets --delete-emptydir-data`."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import NODES, PODS
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod, list_budgets
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import PreviewError

_NO_CONTROLLER = "the pod has no controller, so kubectl drain requires --force, which deletes it for good"


@dataclass(frozen=True, slots=True)
class BlockedPod:
    """A pod (`namespace/name`) that cannot be evicted. `budget` is the responsible PodDisruptionBudget, or ""."""

    pod: str
    node: str
    budget: str
    message: str


async def drain(
    cluster: ClusterCopy, nodes: Sequence[str], progress: Callable[[int], object]
) -> tuple[list[JsonObject], list[BlockedPod]]:
    """Cordon all nodes, and then drain each in turn. Return the evicted pods, and those that remain.

    Raises PreviewError if admission rejects a cordon, at which kubectl stops too.
    """
    for node in nodes:
        try:
            await cluster.client.patch(NODES, "", node, {"spec": {"unschedulable": True}})
        except ApiError as error:
            raise PreviewError(f"--drain: node {node} could not be cordoned: {error.message}") from None
    await cluster.settle()
    evicted: list[JsonObject] = []
    blocked: list[BlockedPod] = []
    for node in nodes:
        pods = [pod.get_object() for pod in cluster.store.list_by_field(PODS.group_resource, "spec.nodeName", node)]
        pods = list(filter(_is_selected, pods))
        if refused := [pod for pod in pods if not get_controller_of(pod) and not is_finished(pod)]:
            # If a node has a pod without a controller, kubectl evicts nothing from it. Evict the other pods in a trial,
            # which is undone, to show what else would block the drain.
            async with cluster.trial(keep_warnings=True):
                others = await _evict_all(cluster, node, [pod for pod in pods if pod not in refused])
            blocked += [*(_describe_refusal(cluster, node, pod) for pod in refused), *others]
        else:
            blocked += await _evict_all(cluster, node, pods)
            remaining = {item.pod for item in blocked}
            evicted += (pod for pod in pods if get_namespaced_name(pod) not in remaining)
        progress(1)
    return evicted, blocked


def _is_selected(pod: JsonObject) -> bool:
    """Return whether kubectl waits for a pod to leave. That includes finished and terminating pods."""
    owner = get_controller_of(pod) or {}
    is_daemon_pod = (owner.get("apiVersion"), owner.get("kind")) == ("apps/v1", "DaemonSet")
    return not is_mirror_pod(pod) and (is_finished(pod) or not is_daemon_pod)


async def _evict_all(cluster: ClusterCopy, node: str, pods: Sequence[JsonObject]) -> list[BlockedPod]:
    """Evict pods, and retry the denied evictions for as long as others succeed. Return the pods that remain.

    kubectl itself retries only after a 429. After another error, such as that of a webhook, its user runs it again.
    """
    denials: dict[str, tuple[JsonObject, ApiError]] = {}
    # kubectl evicts all pods at once. The worst order is that in which the pods of webhooks stop first.
    serving = {pod.key for backend in cluster.backends for pod in cluster.backends.iter_ready_pods(backend)}
    waiting = sorted(
        (pod for pod in pods if not is_terminating(pod)), key=lambda pod: get_namespaced_name(pod) not in serving
    )
    while waiting:
        has_progressed = False
        for pod in waiting:
            if error := await _evict(cluster, pod):
                denials[get_namespaced_name(pod)] = pod, error
            else:
                denials.pop(get_namespaced_name(pod), None)
                has_progressed = True
        if not has_progressed:
            break
        await cluster.settle()
        waiting = [pod for pod, _ in denials.values()]
    blocked = [_describe_denial(cluster, node, pod, error) for pod, error in denials.values()]
    for pod in pods:
        stored = cluster.store.get_by_uid(pod["metadata"]["uid"])
        if stored is not None and stored.deleting:
            blocked.append(BlockedPod(stored.key, node, "", _explain_terminating(cluster, stored.get_object())))
    return blocked


async def _evict(cluster: ClusterCopy, pod: JsonObject) -> ApiError | None:
    namespace = pod["metadata"]["namespace"]
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": get_name(pod), "namespace": namespace},
    }
    try:
        await cluster.client.create(PODS, namespace, eviction, subresource="eviction", name=get_name(pod))
    except ApiError as error:
        return None if error.code == 404 else error
    return None


def _describe_refusal(cluster: ClusterCopy, node: str, pod: JsonObject) -> BlockedPod:
    message = f"{_explain_terminating(cluster, pod)}; {_NO_CONTROLLER}" if is_terminating(pod) else _NO_CONTROLLER
    return BlockedPod(get_namespaced_name(pod), node, "", message)


def _describe_denial(cluster: ClusterCopy, node: str, pod: JsonObject, error: ApiError) -> BlockedPod:
    message = "; ".join(cause["message"] for cause in (error.details or {}).get("causes") or ()) or error.message
    budgets = list_budgets(cluster.store, pod)
    # The Eviction API answers 429 if a pod's only budget forbids the eviction, and 500 if the pod has several budgets.
    if not (budgets and error.code == 429) and not (len(budgets) > 1 and error.code == 500):
        return BlockedPod(get_namespaced_name(pod), node, "", message)
    names = ", ".join(budget.key for budget in budgets)
    for budget in budgets:
        # Some operators relax their budget when they see a cordoned node, for example after a database switchover.
        if owner := get_controller_of(budget.get_object()):
            message += f"; its controller {owner['kind']}/{owner['name']} is not simulated, and may unblock the drain"
    return BlockedPod(get_namespaced_name(pod), node, names, f"PodDisruptionBudget {names}: {message}")


def _explain_terminating(cluster: ClusterCopy, pod: JsonObject) -> str:
    if not cluster.scope.has_kubelet(pod["spec"]["nodeName"]):
        return "the pod would remain Terminating, because its node is not Ready"
    if finalizers := pod["metadata"].get("finalizers"):
        return f"the pod would remain Terminating until a controller removes the finalizers {', '.join(finalizers)}"
    return f"the pod would remain Terminating; it should have stopped by {pod['metadata']['deletionTimestamp']}"
