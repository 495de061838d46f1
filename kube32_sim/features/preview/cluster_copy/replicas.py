"""Find a workload and its pods in the copy."""

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, list_workload_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import SCHEDULING_KINDS, WORKLOAD_KINDS
from kube32_sim.storage.objects import StoredObject


def get_owner(cluster: ClusterCopy, workload: Workload) -> StoredObject | None:
    """Return a workload that has a pod template and a simulated controller, or else None."""
    if workload.kind not in WORKLOAD_KINDS:
        return None
    return cluster.store.get(SCHEDULING_KINDS[workload.kind], f"{workload.namespace}/{workload.name}")


def list_replicas(cluster: ClusterCopy, workload: Workload) -> list[JsonObject]:
    """Return the pods of a workload that are not being deleted, even if the copy lacks the workload's own object."""
    store = cluster.store
    if workload.kind == "Pod":
        owner = store.get(PODS, f"{workload.namespace}/{workload.name}")
    else:
        owner = get_owner(cluster, workload)
    if owner:
        return [pod.get_object() for pod in list_workload_pods(store, owner) if not pod.deleting]
    # Search the JSON for the name first, to avoid decoding every pod of the namespace.
    named = (pod for pod in store.list(PODS, workload.namespace) if workload.name.encode() in pod.raw)
    return [
        pod.get_object() for pod in named if not pod.deleting and find_workload(store, pod.get_object()) == workload
    ]
