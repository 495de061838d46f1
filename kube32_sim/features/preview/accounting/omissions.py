"""Decide whether the copy follows what would happen to a pod, from the state of the pod and of its node."""

from __future__ import annotations

from enum import Enum, auto
from math import inf
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import CLAIMS, NODES, PODS
from kube32_sim.apimachinery.meta import get_controller_of, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.taints import NO_EXECUTE, compute_tolerated_seconds
from kube32_sim.features.preview.cluster_copy.new_nodes import REMOVAL_TAINTS
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.storage.objects import StoredObject


class Risk(Enum):
    """When an omission can change the answer, and therefore gets a warning."""

    ALWAYS = auto()
    NEEDS_ROOM = auto()  # The pod may ask for a node later, which matters if the change takes that room.
    HOLDS_ROOM = auto()  # The pod may leave sooner than in the copy, which matters if something else does not fit.
    COUNTS_AS_READY = auto()  # The pod may not start, which matters to its workload's rollout and budget.


class Omission(NamedTuple):
    """A reason why the copy does not follow a pod. `text` starts a warning that ends with the names of the pods."""

    risk: Risk
    text: str


ON_DOWN_NODE = Omission(Risk.NEEDS_ROOM, "pods on nodes that are not Ready may soon need room on the others:")
ON_MISSING_NODE = Omission(Risk.NEEDS_ROOM, "pods whose node was not found may soon need room on the others:")
TOLERATING_FOR_A_WHILE = Omission(
    Risk.ALWAYS, "pods would be evicted later, when their toleration of their node's NoExecute taint ends:"
)
ON_LEAVING_NODE = Omission(Risk.NEEDS_ROOM, "no room would be left for the pods of nodes that are being removed:")
UNDER_PRESSURE = Omission(Risk.NEEDS_ROOM, "no room would be left for pods that a node under pressure may evict:")
GATED = Omission(Risk.NEEDS_ROOM, "no room would be left for pods that wait for a scheduling gate:")
OTHER_SCHEDULER = Omission(Risk.NEEDS_ROOM, "no room would be left for pods that wait for another scheduler:")
UNBOUND_CLAIM = Omission(Risk.NEEDS_ROOM, "no room would be left for pods that wait for a volume:")
ON_CORDONED_NODE = Omission(Risk.NEEDS_ROOM, "no room would be left for the pods of nodes that are already cordoned:")
OVERDUE = Omission(Risk.HOLDS_ROOM, "assuming that pods that are long overdue stay Terminating:")
RUNNING_TASK = Omission(Risk.HOLDS_ROOM, "assuming that running tasks keep their room, although they may finish:")
STARTING = Omission(Risk.COUNTS_AS_READY, "assuming that pods that have not started yet become ready:")
FLAPPING = Omission(Risk.COUNTS_AS_READY, "assuming that pods that keep restarting stay ready:")

_PRESSURE_TAINTS = ("node.kubernetes.io/memory-pressure", "node.kubernetes.io/disk-pressure")


def find_omission(cluster: ClusterCopy, stored: StoredObject) -> Omission | None:
    """Return why the real cluster may treat a pod differently than the copy does, or None if there is no reason."""
    # This runs for every unusual pod, so it decodes a pod only after the cheap tests have found a reason to.
    loaded = cluster.loaded
    node = stored.get_field_value("spec.nodeName")
    if stored.deleting and node in loaded.down_nodes:
        # A deleted pod on a node that is down stays Terminating until the node returns or is deleted. A ReplicaSet
        # replaces it at once, but other controllers may create their replacement only then.
        pod = stored.get_object()
        is_replaced = (get_controller_of(pod) or {}).get("kind") in (None, "ReplicaSet")
        return None if is_replaced or is_tied_to_node(pod) else ON_DOWN_NODE
    if stored.deleting:
        return OVERDUE if stored.uid in loaded.stuck_pods else None
    if stored.get_field_value("status.phase") in ("Succeeded", "Failed"):
        return None
    if not node:
        if stored.key in cluster.scheduler.cache.waiting:
            return UNBOUND_CLAIM if list_unbound_volumes(cluster, stored.get_object()) else None
        return GATED if stored.get_object()["spec"].get("schedulingGates") else OTHER_SCHEDULER
    if (omission := _find_node_omission(cluster, node, stored)) and not is_tied_to_node(stored.get_object()):
        return omission
    if stored.uid in loaded.starting_pods:
        return STARTING
    if stored.uid in loaded.flapping_pods:
        return FLAPPING
    if stored.uid in loaded.running_tasks:
        return RUNNING_TASK
    is_cordoned = node in loaded.cordoned_nodes and bool(stored.owners)
    return ON_CORDONED_NODE if is_cordoned and not is_tied_to_node(stored.get_object()) else None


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
        return ON_MISSING_NODE
    if name in cluster.loaded.down_nodes:
        return ON_DOWN_NODE
    # The pods of a failed node are not left out, because `--survive` waits until they are evicted.
    if name in cluster.scope.failed_nodes or not _may_lose_pods(node):
        return None
    taints = node.get_object()["spec"].get("taints") or ()
    for taint in taints if cluster.is_upstream else ():
        seconds = compute_tolerated_seconds(pod.get_object(), taint["key"], taint.get("value", ""))
        if taint.get("effect") == NO_EXECUTE and seconds < inf:
            return TOLERATING_FOR_A_WHILE
    if node.deleting or any(taint["key"].startswith(REMOVAL_TAINTS) for taint in taints):
        return ON_LEAVING_NODE
    return UNDER_PRESSURE if any(taint["key"] in _PRESSURE_TAINTS for taint in taints) else None


def _may_lose_pods(node: StoredObject) -> bool:
    """Return whether a node is being deleted or has taints, without the cost of decoding it."""
    return node.deleting or b'"taints"' in node.raw


def list_omitted_pods(cluster: ClusterCopy, risk: Risk | None = None) -> list[tuple[StoredObject, Omission]]:
    """Return each pod for which `find_omission` has a reason, optionally only those with one kind of `risk`.

    To keep the cost independent of the cluster's size, this looks only at the pods and nodes that were in an unusual
    state when they were loaded, or that have changed since.
    """
    store = cluster.store
    loaded = cluster.loaded
    # For NEEDS_ROOM, skip the pods of existing nodes here. Such a pod needs room elsewhere only if it may have to leave
    # its node, and the loop below adds all pods of those nodes.
    keys = (
        key for key, node in loaded.unusual_pods.items() if risk is not Risk.NEEDS_ROOM or not store.get(NODES, node)
    )
    pods = {pod.uid: pod for key in keys if (pod := store.get(PODS, key))}
    restricted = (name for name in loaded.active[NODES] if (node := store.get(NODES, name)) and _may_lose_pods(node))
    for name in sorted({*restricted, *loaded.down_nodes, *loaded.cordoned_nodes}):
        pods |= {pod.uid: pod for pod in store.list_by_field(PODS, "spec.nodeName", name)}
    omitted = ((pod, find_omission(cluster, pod)) for pod in pods.values())
    return [(pod, omission) for pod, omission in omitted if omission and risk in (None, omission.risk)]
