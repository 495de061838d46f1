"""Decide when the copy retries the pods that have had no room on their nodes."""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from enum import Enum, auto
from functools import partial

from kube32_sim.apimachinery.group_resources import DAEMONSETS, PODS
from kube32_sim.features.preview.cluster_copy.change_log import list_workload_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_waiting_pods
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS
from kube32_sim.storage.objects import Event, StoredObject


class RetryTiming(Enum):
    """When the pods that wait on a board are retried during a rollout. In a cluster, that happens periodically."""

    EARLY = auto()  # as soon as the first pod has left the board
    LATE = auto()  # after the rollout


def list_pods_waiting_for_rollout(cluster: ClusterCopy, workloads: Iterable[Workload]) -> list[StoredObject]:
    """Return the waiting pods on the boards where a rolling update of the workloads would delete pods."""
    store = cluster.store
    rolling = (workload for workload in workloads if workload.kind in ("Deployment", "DaemonSet"))
    owners = filter(None, (store.get(SCHEDULING_KINDS[item.kind], f"{item.namespace}/{item.name}") for item in rolling))
    boards = {pod.get_field_value("spec.nodeName") for owner in owners for pod in list_workload_pods(store, owner)}
    waiting = list_waiting_pods(cluster) if boards else ()
    return [pod for pod in waiting if pod.get_field_value("spec.nodeName") in boards]


@asynccontextmanager
async def postpone_retries(
    cluster: ClusterCopy, workloads: Iterable[Workload], timing: RetryTiming | None
) -> AsyncIterator[None]:
    """Decide when the waiting pods on their boards are retried, while the block updates the workloads and settles."""
    frozen = cluster.loaded.frozen_pods
    competitors = list_pods_waiting_for_rollout(cluster, workloads) if timing else ()
    held = {pod.uid: pod.get_field_value("spec.nodeName") for pod in competitors if pod.uid not in frozen}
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
    deleted = cluster.experiment.log.deleted.values() if cluster.traits.has_upstream_workloads else ()
    nodes = sorted({pod["spec"].get("nodeName", "") for pod in deleted} - {""})
    pods = (pod for node in nodes for pod in store.list_by_field(PODS, "spec.nodeName", node))
    failed = (pod for pod in pods if pod.get_field_value("status.phase") == "Failed")
    owners = filter(None, (store.get_by_uid(uid) for pod in failed for uid in pod.owners))
    daemon_sets = {owner.key: owner for owner in owners if owner.group_resource == DAEMONSETS}
    for key, stored in daemon_sets.items():
        await cluster.put(DAEMONSETS, key, stored.copy())
    if daemon_sets:
        await cluster.settle()
