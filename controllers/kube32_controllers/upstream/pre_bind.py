"""The steps between choosing a pod's node and binding the pod: kube-scheduler's Reserve and PreBind.

Follows `pkg/scheduler/framework/plugins/volumebinding` of Kubernetes 1.36.

A bound pod cannot move, so it is bound only after its volumes are. Until then, the scheduler cache assumes that the
pod is on its node. The messages are those of the VolumeBinding plugin.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_controllers.common.scheduler import COMPONENT
from kube32_controllers.upstream.claim_reservation import plan_reservation
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, Placement, build_cause_ref
from kube32_sim.client import CLAIMS, NODES, VOLUMES
from kube32_sim.client.runtime.controller import Action, Lister, Patch, build_object_reference
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.interface import BOUND_BY_CONTROLLER, SELECTED_NODE, Decision
from kube32_sim.scheduler.kubernetes.volume_matching import is_accessible, is_fully_bound

BIND_TIMEOUT = 600.0  # seconds that a pod waits for its volumes before it is scheduled again


class PreBindError(Exception):
    """A pod cannot be bound to the node that was chosen for it, and must be scheduled again."""

    def __init__(self, problem: str) -> None:
        super().__init__(f'running PreBind plugin "VolumeBinding": binding volumes: {problem}')


class Reservation(NamedTuple):
    """The decision for an assumed pod, and the Unix time at which the pod stops waiting for its volumes."""

    decision: Decision
    placement: Placement
    deadline: float


def plan_pre_bind(pod: JsonObject, decision: Decision, cache: SchedulerCache) -> Iterator[Action]:
    """Yield the writes that must precede a pod's binding.

    A volume that was chosen for a claim is reserved for it. Any other unbound claim is annotated with the node, so
    that a volume is provisioned there. ResourceClaims are allocated, and reserved for the pod.
    """
    namespace = pod["metadata"]["namespace"]
    for name, volume in decision.volumes:
        message = f"the pod that uses the claim {name} is to run on {decision.node}"
        cause = Cause(COMPONENT, "VolumeBinding", message, build_cause_ref("Pod", pod))
        if volume:
            claim = cache.get_objects("PersistentVolumeClaim", namespace)[name]
            spec = {"claimRef": build_object_reference("v1", "PersistentVolumeClaim", claim)}
            reserved = cache.get_objects("PersistentVolume")[volume]["spec"].get("claimRef")
            metadata = {} if reserved else {"annotations": {BOUND_BY_CONTROLLER: "yes"}}
            yield Patch(VOLUMES, "", volume, {"metadata": metadata, "spec": spec}, cause=cause)
        else:
            patch = {"metadata": {"annotations": {SELECTED_NODE: decision.node}}}
            yield Patch(CLAIMS, namespace, name, patch, cause=cause)
    for name, allocation in decision.resource_claims:
        message = f"the pod that uses the claim {name} is to run on {decision.node}"
        cause = Cause(COMPONENT, "DynamicResources", message, build_cause_ref("Pod", pod))
        yield from plan_reservation(cache.get_objects("ResourceClaim", namespace)[name], allocation, pod, cause)


def check_volumes_bound(namespace: str, reservation: Reservation, lister: Lister, now: float) -> bool:
    """Return whether all claims of an assumed pod are bound.

    Raises:
        PreBindError: The claims will not be bound to volumes that the node can use, or the deadline has passed.
    """
    decision = reservation.decision
    node = lister.get(NODES, "", decision.node or "")
    if node is None:
        raise PreBindError(f'failed to get node "{decision.node}": node "{decision.node}" not found')
    bound = [_check_claim(namespace, claim, volume, node, lister) for claim, volume in decision.volumes]
    if not all(bound) and now >= reservation.deadline:
        raise PreBindError("context deadline exceeded")
    return all(bound)


def _check_claim(namespace: str, name: str, reserved: str, node: JsonObject, lister: Lister) -> bool:
    """Return whether a claim is bound. `reserved` is the volume that was chosen for it, or "" to provision one."""
    node_name = node["metadata"]["name"]
    claim = lister.get(CLAIMS, namespace, name)
    if claim is None:
        step = "binding" if reserved else "provisioning pvc"
        raise PreBindError(f'failed to check {step}: could not find v1.PersistentVolumeClaim "{namespace}/{name}"')
    if not reserved and get_annotations(claim).get(SELECTED_NODE) != node_name:
        # A provisioner removes the annotation to ask for another node.
        raise PreBindError(f'provisioning failed for PVC "{name}"')
    volume_name = reserved or claim["spec"].get("volumeName", "")
    volume = lister.get(VOLUMES, "", volume_name)
    if volume is None:
        if reserved:
            raise PreBindError(f'failed to check binding: could not find v1.PersistentVolume "{reserved}"')
        return False
    if not is_accessible(volume, node):
        mismatch = f'pv "{volume_name}" node affinity doesn\'t match node "{node_name}"'
        raise PreBindError(f"{mismatch}: no matching NodeSelectorTerms")
    if reserved and not volume["spec"].get("claimRef", {}).get("uid"):
        raise PreBindError(f'ClaimRef got reset for pv "{reserved}"')
    return is_fully_bound(claim)
