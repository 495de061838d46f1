"""Move the pods that are bound to a board, but wait there for room. Only a deletion gets them another node."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    is_driver_pod,
    is_refused_by_kubelet,
    is_tied_to_node,
    is_waiting_for_room,
)
from kube32_sim.features.preview.cluster_copy.running import MAX_JOB_BACKOFF, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import Workload
from kube32_sim.storage.objects import StoredObject


def list_waiting_pods(cluster: ClusterCopy) -> list[StoredObject]:
    unstarted = (pod for pod in cluster.store.list(PODS) if pod.get_field_value("status.phase") == "Pending")
    return [pod for pod in unstarted if is_waiting_for_room(pod.get_object())]


def list_stuck_pods(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that wait for room on their boards, or that have failed for lack of it and are not replaced.

    kube32 never replaces the failed pod of a Deployment or a DaemonSet, which therefore keeps the place of a replica.
    """
    store = cluster.store
    pods = () if cluster.is_upstream else store.list(PODS)
    failed = (pod for pod in pods if pod.get_field_value("status.phase") == "Failed" and not pod.deleting)
    rejected = (pod for pod in failed if pod.get_object()["status"].get("reason", "").startswith("OutOf"))
    replicas = (pod for pod in rejected if find_workload(store, pod.get_object()).kind in ("Deployment", "DaemonSet"))
    return [*list_waiting_pods(cluster), *replicas]


def list_contested_boards(cluster: ClusterCopy) -> set[str]:
    """Return the boards on which several workloads would race for freed room.

    A kubelet retries its waiting pods periodically, and the scheduler may bind a pending pod before or after that.
    """
    store = cluster.store
    pending = filter(None, (store.get(PODS, key) for key in cluster.scheduler.cache.waiting))
    everywhere = {find_workload(store, pod.get_object()) for pod in pending}
    rivals: dict[str, set[Workload]] = defaultdict(everywhere.copy)
    for pod in list_waiting_pods(cluster):
        rivals[pod.get_field_value("spec.nodeName")].add(find_workload(store, pod.get_object()))
    return {board for board, workloads in rivals.items() if len(workloads) > 1}


def needs_moving(pod: JsonObject) -> bool:
    """Return whether a pod has got no room on its board, and its replacement could run on another."""
    return is_refused_by_kubelet(pod) and not is_tied_to_node(pod) and not is_driver_pod(pod)


async def move_pods(cluster: ClusterCopy, keys: Iterable[str]) -> list[str]:
    """Delete pods, create those without a controller again, and settle.

    Return the keys of the pods that are not replaced, as when the deletion makes a Job fail.
    """
    store = cluster.store
    pods = [stored.get_object() for key in keys if (stored := store.get(PODS, key))]
    if not pods:
        return []
    workloads = {get_namespaced_name(pod): find_workload(store, pod) for pod in pods}
    log = cluster.experiment.log
    earlier = set(log.created)

    def count_unreplaced() -> Counter[Workload]:
        created = Counter(record.workload for uid, record in log.created.items() if uid not in earlier)
        return Counter(workloads.values()) - created

    for pod in pods:
        await cluster.client.delete(POD_RESOURCE, pod["metadata"]["namespace"], get_name(pod))
    await cluster.settle()
    for pod in pods:
        if get_controller_of(pod) is None and store.get(PODS, get_namespaced_name(pod)) is None:
            await cluster.create_unchecked(PODS, build_twin(pod))
    await cluster.settle(MAX_JOB_BACKOFF, until=lambda: not count_unreplaced())
    await cluster.settle()
    unreplaced = count_unreplaced()
    return [key for key, workload in workloads.items() if workload in unreplaced]
