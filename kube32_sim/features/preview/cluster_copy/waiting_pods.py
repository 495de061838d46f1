"""Find the pods that have had no room, with or without a node."""

from collections import defaultdict

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_waiting_for_room
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.storage.objects import StoredObject


def list_pending_pods(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that wait for the scheduler to find them a node."""
    return list(filter(None, (cluster.store.get(PODS, key) for key in sorted(cluster.scheduler.cache.waiting))))


def list_waiting_pods(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that are bound to a board, and wait for room there."""
    unstarted = (pod for pod in cluster.store.list(PODS) if pod.get_field_value("status.phase") == "Pending")
    return [pod for pod in unstarted if is_waiting_for_room(pod.get_object())]


def list_stuck_pods(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that wait for room on their boards, or that have failed for lack of it and get no other node.

    kube32 never replaces the failed pod of a Deployment or a DaemonSet, which therefore keeps the place of a replica.
    Kubernetes does, but a daemon's replacement goes to the same node.
    """
    store = cluster.store
    kinds = ("DaemonSet",) if cluster.traits.has_upstream_workloads else ("Deployment", "DaemonSet")
    failed = (pod for pod in store.list(PODS) if pod.get_field_value("status.phase") == "Failed" and not pod.deleting)
    rejected = (pod for pod in failed if pod.get_object()["status"].get("reason", "").startswith("OutOf"))
    replicas = (pod for pod in rejected if find_workload(store, pod.get_object()).kind in kinds)
    return [*list_waiting_pods(cluster), *replicas]


def list_contested_boards(cluster: ClusterCopy) -> set[str]:
    """Return the boards on which several workloads would race for freed room.

    A kubelet retries its waiting pods periodically, and the scheduler may bind a pending pod before or after that.
    """
    store = cluster.store
    everywhere = {find_workload(store, pod.get_object()) for pod in list_pending_pods(cluster)}
    competitors: dict[str, set[Workload]] = defaultdict(everywhere.copy)
    for pod in list_waiting_pods(cluster):
        competitors[pod.get_field_value("spec.nodeName")].add(find_workload(store, pod.get_object()))
    return {board for board, workloads in competitors.items() if len(workloads) > 1}
