"""Decide where a pod that mounts a claim may run, for kube32's scheduler and for Kestrel.

Follows `src/controller/local_volume.cpp` of kube32 0.2.0.
"""

from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import CLAIMS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.local_claims import CARD, CARD_CLASS, VOLUME_MEDIUM
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.interface import SELECTED_NODE
from kube32_sim.scheduler.kube32.hardware import get_hardware

CLAIM_KIND = "PersistentVolumeClaim"
CLAIM_KINDS = {CLAIMS: CLAIM_KIND}
REASON_CONFLICT = "node(s) had volume node affinity conflict"
REASON_NO_ROOM = "Insufficient local storage"


class ClaimPlacement(NamedTuple):
    """The limits that a claim sets on the node of a pod.

    Attributes:
        problem: Why no node can take the pod, or None.
        node: The node that has the claim's data, or None if no pod has used the claim yet.
        medium: The kind of storage that the node must have, or None if any will do.
        size: The bytes for which the node must have room, or None if the claim already has its node.
    """

    problem: str | None = None
    node: str | None = None
    medium: str | None = None
    size: int | None = None


def find_claim_placement(cache: SchedulerCache, namespace: str, name: str, *, pod_key: str = "") -> ClaimPlacement:
    """Return where a pod that mounts a claim may run. The pod with `pod_key` does not count as using it already."""
    claim = cache.get_objects(CLAIM_KIND, namespace).get(name)
    subject = f'persistentvolumeclaim "{name}"'
    if claim is None:
        return ClaimPlacement(f"{subject} not found")
    if "deletionTimestamp" in claim["metadata"]:
        return ClaimPlacement(f"{subject} is being deleted")
    annotations = get_annotations(claim)
    node = annotations.get(SELECTED_NODE)
    if not node:
        medium = CARD if get_nested(claim, "spec.storageClassName") == CARD_CLASS else None
        return ClaimPlacement(medium=medium, size=_get_size(claim))
    is_exclusive = "ReadWriteOncePod" in (get_nested(claim, "spec.accessModes") or ())
    if is_exclusive and _list_users(cache, node, namespace, name) - {pod_key}:
        return ClaimPlacement(f"{subject} is already used by a Pod with ReadWriteOncePod access")
    return ClaimPlacement(node=node, medium=annotations.get(VOLUME_MEDIUM))


def _list_users(cache: SchedulerCache, node: str, namespace: str, name: str) -> set[str]:
    """Return the keys of the pods on a node that mount a claim."""
    keys = cache.bindings.get_pods_on_node(node) if node in cache.table.nodes else ()
    pods = filter(None, map(cache.pods.get, keys))  # A search's hypothetical pods have no record.
    return {pod.key for pod in pods if pod.claim == name and pod.key.startswith(f"{namespace}/")}


def _get_size(claim: JsonObject) -> int:
    return parse_amount(get_nested(claim, "spec.resources.requests.storage"))


def read_reserved_storage(obj: JsonObject) -> tuple[str, int] | None:
    """Return a bound claim's node and size, or None for another object. It keeps that room without a pod, too."""
    node = get_annotations(obj).get(SELECTED_NODE)
    return (node, _get_size(obj)) if node else None


def compute_storage_room(cache: SchedulerCache, node: str) -> int:
    """Return the size of the largest new claim that a node takes. It is negative if its claims exceed its storage."""
    hardware = get_hardware(cache, node)
    return min(hardware.free_storage, hardware.storage - sum(cache.get_claims_on_node(node).values()))


def check_storage(cache: SchedulerCache, node: str, medium: str | None, size: int | None) -> str | None:
    """Return why a node lacks the kind of storage that a pod needs, or the room for its new claim. Otherwise, None."""
    own_medium = get_hardware(cache, node).medium
    if medium not in (None, own_medium):
        return f"node(s) lack the required {medium} storage"
    if size is not None and (own_medium is None or size > compute_storage_room(cache, node)):
        return REASON_NO_ROOM
    return None
