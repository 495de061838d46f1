"""Fail nodes of the copy.

A failed node stops sending heartbeats. The controllers notice, taint it, evict its pods and replace them, and the node
remains in the cluster throughout. DaemonSet pods and static pods are lost with their node.
"""

from collections.abc import Collection, Iterable, Sequence

from kube32_controllers.common.util.unbinding import is_tied_pod
from kube32_controllers.upstream.node_lifecycle import TAINT_INTERVAL
from kube32_controllers.upstream.node_zones import ZoneRateLimiter

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.apis.core.taints import compute_tolerated_seconds
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import RETRY_PERIOD, ClusterCopy
from kube32_sim.features.preview.warnings import Kind

# A silent node is tainted within this many seconds, even at the slowest eviction rate.
DETECTION_PERIOD = 120.0
# A pod that tolerates a failed node for more than this many seconds counts as stranded.
MAX_TOLERATION = 3600


async def fail_nodes(cluster: ClusterCopy, nodes: Collection[str]) -> list[str]:
    """Fail nodes, and let the controllers replace their pods. Return the keys of those that may never be evicted."""
    pods = list_movable_pods(cluster, nodes)
    await cluster.silence_kubelets(nodes)
    await _wait_for_recovery(cluster, nodes, pods)
    if cluster.traits.keeps_tied_pods:
        cluster.warnings.add(Kind.POD_STAYS, map(get_namespaced_name, filter(is_tied_pod, pods)))
    unevicted = _list_unevicted_pods(cluster, pods) if cluster.traits.limits_zone_evictions and len(nodes) > 1 else []
    cluster.warnings.add(Kind.EVICTIONS_STOPPED, unevicted)
    return unevicted


def _list_unevicted_pods(cluster: ClusterCopy, pods: Iterable[JsonObject]) -> list[str]:
    """Return the keys of the pods in whose zone so many nodes have failed that Kubernetes stops its evictions.

    It still empties the first nodes that it misses, also in the copy. But in a cluster, those can be any.
    """
    zones = ZoneRateLimiter(TAINT_INTERVAL)
    for stored in cluster.store.list(NODES):
        zones.observe(stored.name, stored.get_object(), ready=is_node_ready(stored.get_object()))
    return [get_namespaced_name(pod) for pod in pods if not zones.would_taint(pod["spec"]["nodeName"])]


def list_movable_pods(cluster: ClusterCopy, nodes: Iterable[str]) -> list[JsonObject]:
    pods = (pod.get_object() for node in nodes for pod in cluster.store.list_by_field(PODS, "spec.nodeName", node))
    return [pod for pod in pods if is_active(pod) and not is_tied_to_node(pod)]


async def _wait_for_recovery(cluster: ClusterCopy, nodes: Collection[str], pods: Sequence[JsonObject]) -> None:
    """Let the controllers evict and replace the `pods` of the failed `nodes`."""
    tolerated = (item.get("tolerationSeconds") or 0 for pod in pods for item in pod["spec"].get("tolerations") or ())
    longest = min(max(tolerated, default=0), MAX_TOLERATION)
    await cluster.settle(DETECTION_PERIOD + longest, until=lambda: not list_movable_pods(cluster, nodes))
    for pod in list_movable_pods(cluster, nodes) if not cluster.traits.unbinds_lost_pods else ():
        if compute_tolerated_seconds(pod, "node.kubernetes.io/unreachable", "") > MAX_TOLERATION:
            cluster.warnings.add(Kind.FAILURE_TOLERATED, get_namespaced_name(pod))
        else:
            cluster.warnings.add(Kind.EVICTIONS_STOPPED, get_namespaced_name(pod))
    # An evicted pod on a failed node stays Terminating, because no kubelet confirms that it has stopped. A ReplicaSet
    # replaces it anyway. For the controllers that wait, delete it, as an administrator would. kube32 deletes such a pod
    # itself, unless it keeps it on purpose.
    for pod in pods if not cluster.traits.keeps_tied_pods else ():
        stored = cluster.store.get_by_uid(pod["metadata"]["uid"])
        if stored is not None and stored.deleting and _waits_for_deletion(cluster, pod):
            await cluster.store.delete(PODS, stored.key, lambda current: None)
            if (get_controller_of(pod) or {}).get("kind") != "ReplicaSet":
                cluster.warnings.add(Kind.FENCING_ASSUMED, stored.key)
    if denied := cluster.experiment.log.denied_by_quota:
        # A quota stops charging for a terminating pod when its grace period ends.
        grace_periods = (pod["spec"].get("terminationGracePeriodSeconds", 30) for pod in pods)
        await cluster.settle(min(max(grace_periods), MAX_TOLERATION) + RETRY_PERIOD)
        if cluster.traits.retries_slowly:
            cluster.warnings.add(Kind.QUOTA_DELAY, sorted(workload.display_name for workload in denied))
    await cluster.settle()


def _waits_for_deletion(cluster: ClusterCopy, pod: JsonObject) -> bool:
    """Return whether a pod's controller replaces it only after it is gone."""
    reference = get_controller_of(pod)
    if reference is None:
        return False
    owner = cluster.store.get_by_uid(reference["uid"])
    return (
        owner is None
        or cluster.has_absent_controller(pod)
        or reference["kind"] == "StatefulSet"
        or owner.get_object()["spec"].get("podReplacementPolicy") == "Failed"
    )
