"""Decide whether the copy follows what would happen to a pod, from the state of the pod and of its node."""

from enum import Enum
from math import inf

from kube32_sim.apimachinery.group_resources import CLAIMS, NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.taints import NO_EXECUTE, REMOVAL_TAINTS, compute_tolerated_seconds
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.storage.objects import StoredObject


class Omission(Enum):
    """A reason why the copy does not follow a pod: the kind of warning, and the words for such pods in its text."""

    NODE_DOWN = Kind.PODS_WITHOUT_NODE, "pods on nodes that are not Ready"
    NODE_MISSING = Kind.PODS_WITHOUT_NODE, "pods whose node was not found"
    NODE_CORDONED = Kind.NO_ROOM, "the pods of nodes that are already cordoned"
    NODE_LEAVING = Kind.NO_ROOM, "the pods of nodes that are being removed"
    NODE_PRESSURE = Kind.NO_ROOM, "pods that a node under pressure may evict"
    GATED = Kind.NO_ROOM, "pods that wait for a scheduling gate"
    OTHER_SCHEDULER = Kind.NO_ROOM, "pods that wait for another scheduler"
    UNBOUND_CLAIM = Kind.NO_ROOM, "pods that wait for a volume"
    WAITING_REPLICA = Kind.NO_ROOM, "the replicas that still wait for their turn in a StatefulSet"
    CRON_JOB = Kind.NO_ROOM, "the next run of a CronJob"
    SUSPENDED_JOB = Kind.NO_ROOM, "the pods of a suspended Job"
    STOPPING = Kind.LONG_GRACE_PERIOD, ""
    OVERDUE = Kind.POD_KEEPS_ROOM, "pods that are stuck in Terminating"
    TASK = Kind.POD_KEEPS_ROOM, "running tasks"
    STARTING = Kind.POD_STARTING, ""
    FLAPPING = Kind.POD_FLAPPING, ""
    TOLERATION_EXPIRES = Kind.TOLERATION_EXPIRES, ""

    def __init__(self, kind: Kind, pods: str) -> None:
        self.kind = kind
        self.pods = pods


# These pods may ask for a node later, which matters if the change takes that room.
NEEDS_ROOM = {omission for omission in Omission if omission.kind in (Kind.NO_ROOM, Kind.PODS_WITHOUT_NODE)}
# These pods may not be as ready as the copy shows, which matters to the rollout and the budget of their workload.
COUNTS_AS_READY = {Omission.STARTING, Omission.FLAPPING, Omission.NODE_DOWN, Omission.NODE_MISSING}

_PRESSURE_TAINTS = ("node.kubernetes.io/memory-pressure", "node.kubernetes.io/disk-pressure")


def find_omission(cluster: ClusterCopy, stored: StoredObject) -> Omission | None:
    """Return why the real cluster may treat a pod differently than the copy does, or else None."""
    # This runs for every unusual pod, so it decodes a pod only after the cheap tests have found a reason to.
    loaded = cluster.loaded
    node = stored.get_field_value("spec.nodeName")
    if stored.deleting and node in loaded.down_nodes:
        # A deleted pod on a node that is down stays Terminating until the node returns or is deleted. A ReplicaSet
        # usually replaces it at once, but other controllers may create their replacement only then.
        pod = stored.get_object()
        kind = (get_controller_of(pod) or {}).get("kind")
        is_replaced = kind is None or (kind == "ReplicaSet" and not cluster.traits.workloads.counts_terminating_pods)
        return None if is_replaced or is_tied_to_node(pod) else Omission.NODE_DOWN
    if stored.deleting:
        return Omission.OVERDUE if stored.uid in loaded.stuck_pods else None
    if stored.get_field_value("status.phase") in ("Succeeded", "Failed"):
        return None
    if not node:
        if stored.key in cluster.scheduler.cache.waiting:
            return Omission.UNBOUND_CLAIM if list_unbound_volumes(cluster, stored.get_object()) else None
        return Omission.GATED if stored.get_object()["spec"].get("schedulingGates") else Omission.OTHER_SCHEDULER
    if (omission := _find_node_omission(cluster, node, stored)) and not is_tied_to_node(stored.get_object()):
        return omission
    if stored.uid in loaded.starting_pods:
        return Omission.STARTING
    if stored.uid in loaded.flapping_pods:
        return Omission.FLAPPING
    if stored.uid in loaded.running_tasks:
        return Omission.TASK
    is_cordoned = node in loaded.cordoned_nodes and bool(stored.owners)
    return Omission.NODE_CORDONED if is_cordoned and not is_tied_to_node(stored.get_object()) else None


def list_unbound_volumes(cluster: ClusterCopy, pod: JsonObject) -> list[JsonObject]:
    """Return the entries of a pod's `volumes` whose claim is missing or has no volume yet."""
    unbound = []
    for volume in pod["spec"].get("volumes") or ():
        if name := get_nested(volume, "persistentVolumeClaim.claimName"):
            claim = cluster.registry.lookup.get(CLAIMS, pod["metadata"]["namespace"], name)
            if not get_nested(claim, "spec.volumeName"):
                unbound.append(volume)
    return unbound


def _find_node_omission(cluster: ClusterCopy, name: str, pod: StoredObject) -> Omission | None:
    node = cluster.store.get(NODES, name)
    if node is None:
        return Omission.NODE_MISSING
    if name in cluster.loaded.down_nodes:
        return Omission.NODE_DOWN
    # The pods of a failed node are not left out, because `--survive` waits until they are evicted.
    if name in cluster.scope.failed_nodes or not _may_lose_pods(node):
        return None
    taints = node.get_object()["spec"].get("taints") or ()
    for taint in taints if cluster.traits.evicts_for_any_taint else ():
        seconds = compute_tolerated_seconds(pod.get_object(), taint["key"], taint.get("value", ""))
        if taint.get("effect") == NO_EXECUTE and seconds < inf:
            return Omission.TOLERATION_EXPIRES
    if node.deleting or any(taint["key"].startswith(REMOVAL_TAINTS) for taint in taints):
        return Omission.NODE_LEAVING
    return Omission.NODE_PRESSURE if any(taint["key"] in _PRESSURE_TAINTS for taint in taints) else None


def _may_lose_pods(node: StoredObject) -> bool:
    """Return whether a node is being deleted or has taints, without the cost of decoding it."""
    return node.deleting or b'"taints"' in node.raw


def list_omitted_pods(cluster: ClusterCopy) -> list[tuple[StoredObject, Omission]]:
    """Return each pod for which `find_omission` has a reason.

    To keep the cost independent of the cluster's size, this looks only at the pods and nodes that were in an unusual
    state when they were loaded, or that have changed since.
    """
    store = cluster.store
    loaded = cluster.loaded
    pods = {pod.uid: pod for key in loaded.unusual_pods if (pod := store.get(PODS, key))}
    restricted = (name for name in loaded.active[NODES] if (node := store.get(NODES, name)) and _may_lose_pods(node))
    for name in sorted({*restricted, *loaded.down_nodes, *loaded.cordoned_nodes}):
        pods |= {pod.uid: pod for pod in store.list_by_field(PODS, "spec.nodeName", name)}
    omitted = ((pod, find_omission(cluster, pod)) for pod in pods.values())
    return [(pod, omission) for pod, omission in omitted if omission]
