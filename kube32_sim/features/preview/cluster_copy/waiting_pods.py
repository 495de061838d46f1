"""Find, delay and move the pods that are bound to a node that has had no room for them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from enum import Enum, auto
from functools import partial

from kube32_sim.apimachinery.group_resources import DAEMONSETS, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, list_workload_pods
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    is_driver_pod,
    is_refused_by_kubelet,
    is_tied_to_node,
    is_waiting_for_room,
)
from kube32_sim.features.preview.cluster_copy.running import MAX_JOB_BACKOFF, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.storage.objects import Event, StoredObject


def list_waiting_pods(cluster: ClusterCopy) -> list[StoredObject]:
    unstarted = (pod for pod in cluster.store.list(PODS) if pod.get_field_value("status.phase") == "Pending")
    return [pod for pod in unstarted if is_waiting_for_room(pod.get_object())]


class RetryTiming(Enum):
    """When the pods that wait on a board are retried during a rollout. In a cluster, that happens periodically."""

    EARLY = auto()  # as soon as the first pod has left the board
    LATE = auto()  # after the rollout


def list_rollout_rivals(cluster: ClusterCopy, workloads: Iterable[Workload]) -> list[StoredObject]:
    """Return the waiting pods on the boards where a rolling update of the workloads would delete pods."""
    store = cluster.store
    rolling = (workload for workload in workloads if workload.kind in ("Deployment", "DaemonSet"))
    owners = filter(None, (store.get(SCHEDULING_KINDS[item.kind], f"{item.namespace}/{item.name}") for item in rolling))
    boards = {pod.get_field_value("spec.nodeName") for owner in owners for pod in list_workload_pods(store, owner)}
    waiting = list_waiting_pods(cluster) if boards else ()
    return [pod for pod in waiting if pod.get_field_value("spec.nodeName") in boards]


@asynccontextmanager
async def time_retries(
    cluster: ClusterCopy, workloads: Iterable[Workload], timing: RetryTiming | None
) -> AsyncIterator[None]:
    """Decide when the `list_rollout_rivals` are retried, while the block updates the workloads and settles."""
    frozen = cluster.loaded.frozen_pods
    rivals = list_rollout_rivals(cluster, workloads) if timing else ()
    held = {pod.uid: pod.get_field_value("spec.nodeName") for pod in rivals if pod.uid not in frozen}
    if not held:
        yield
        return

    async def release(board: str | None = None) -> None:
        for uid in [uid for uid, node in held.items() if board in (None, node)]:
            del held[uid], frozen[uid]
            if pod := cluster.store.get_by_uid(uid):  # A write makes the kubelet look at it again.
                await cluster.put(PODS, pod.key, pod.copy())

    def observe(event: Event) -> None:
        if timing is RetryTiming.EARLY and event.type == "DELETED":
            board = event.stored.get_field_value("spec.nodeName")
            cluster.defer("retry", board, partial(release, board))

    frozen.update(held)
    unsubscribe = cluster.store.subscribe(observe, [PODS])
    try:
        yield
    finally:
        unsubscribe()
        await release()
    await cluster.settle()


async def retry_failed_daemons(cluster: ClusterCopy) -> None:
    """Have DaemonSets replace their failed pods on the nodes where the experiment has freed room, and settle.

    Kubernetes' controller keeps doing so after a backoff, but in the copy it is at rest until its DaemonSet changes.
    """
    store = cluster.store
    deleted = cluster.experiment.log.deleted.values() if cluster.is_upstream else ()
    nodes = sorted({pod["spec"].get("nodeName", "") for pod in deleted} - {""})
    pods = (pod for node in nodes for pod in store.list_by_field(PODS, "spec.nodeName", node))
    failed = (pod for pod in pods if pod.get_field_value("status.phase") == "Failed")
    owners = filter(None, (store.get_by_uid(uid) for pod in failed for uid in pod.owners))
    daemon_sets = {owner.key: owner for owner in owners if owner.group_resource == DAEMONSETS}
    for key, stored in daemon_sets.items():
        await cluster.put(DAEMONSETS, key, stored.copy())
    if daemon_sets:
        await cluster.settle()


def list_stuck_pods(cluster: ClusterCopy) -> list[StoredObject]:
    """Return the pods that wait for room on their boards, or that have failed for lack of it and get no other node.

    kube32 never replaces the failed pod of a Deployment or a DaemonSet, which therefore keeps the place of a replica.
    Kubernetes does, but a daemon's replacement goes to the same node.
    """
    store = cluster.store
    kinds = ("DaemonSet",) if cluster.is_upstream else ("Deployment", "DaemonSet")
    failed = (pod for pod in store.list(PODS) if pod.get_field_value("status.phase") == "Failed" and not pod.deleting)
    rejected = (pod for pod in failed if pod.get_object()["status"].get("reason", "").startswith("OutOf"))
    replicas = (pod for pod in rejected if find_workload(store, pod.get_object()).kind in kinds)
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
