"""Replace pods that have had no room on their boards, so that they can be scheduled to others."""

from collections import Counter
from collections.abc import Iterable

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_driver_pod, is_refused_by_kubelet, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import MAX_JOB_BACKOFF, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import Workload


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
