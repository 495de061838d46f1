"""Decide where a pod that mounts a claim may run, for kube32's scheduler and for Kestrel.

Follows `src/controller/local_volume.cpp` of kube32 0.2.0, except that a claim's size always fits.
"""

from dataclasses import replace
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import CLAIMS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apis.kube32.local_claims import CARD, CARD_CLASS, VOLUME_MEDIUM
from kube32_sim.kestrel.models import NodeRule, PodSpec
from kube32_sim.scheduler.cache import PodInfo, SchedulerCache
from kube32_sim.scheduler.interface import SELECTED_NODE
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term

CLAIM_KIND = "PersistentVolumeClaim"
CLAIM_KINDS = {CLAIMS: CLAIM_KIND}
REASON_CONFLICT = "node(s) had volume node affinity conflict"


class ClaimPlacement(NamedTuple):
    """The limits that a claim sets on the node of a pod.

    Attributes:
        problem: Why no node can take the pod, or None.
        node: The node that has the claim's data, or None if no pod has used the claim yet.
        medium: The kind of storage that the node must have, or None if any will do.
    """

    problem: str | None = None
    node: str | None = None
    medium: str | None = None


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
        return ClaimPlacement(medium=CARD if get_nested(claim, "spec.storageClassName") == CARD_CLASS else None)
    is_exclusive = "ReadWriteOncePod" in (get_nested(claim, "spec.accessModes") or ())
    if is_exclusive and _list_users(cache, node, namespace, name) - {pod_key}:
        return ClaimPlacement(f"{subject} is already used by a Pod with ReadWriteOncePod access")
    return ClaimPlacement(node=node, medium=annotations.get(VOLUME_MEDIUM))


def _list_users(cache: SchedulerCache, node: str, namespace: str, name: str) -> set[str]:
    """Return the keys of the pods on a node that mount a claim."""
    keys = cache.bindings.get_pods_on_node(node) if node in cache.table.nodes else ()
    pods = filter(None, map(cache.pods.get, keys))  # A search's hypothetical pods have no record.
    return {pod.key for pod in pods if pod.claim == name and pod.key.startswith(f"{namespace}/")}


def restrict_to_claim(cache: SchedulerCache, pod: PodInfo) -> PodSpec:
    """Return a pod's spec with a rule that makes Kestrel keep it with its claim. Kestrel knows no kinds of storage."""
    spec = pod.requirements.spec
    if pod.claim is None:
        return spec
    namespace, _, _ = pod.key.partition("/")
    claim = find_claim_placement(cache, namespace, pod.claim, pod_key=pod.key)
    if claim.problem:
        rule = NodeRule((), claim.problem)
    elif claim.node:
        term = parse_node_term({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [claim.node]}]})
        rule = NodeRule((term,), REASON_CONFLICT)
    else:
        return spec
    return replace(spec, request=spec.request._replace(node_rules=(*spec.request.node_rules, rule)))
