"""Bind a claim to the board of its first pod. No PersistentVolume is involved.

Follows `src/controller/local_volume.cpp` of kube32 0.2.0.
"""

from collections.abc import Iterator

from kube32_controllers.common.scheduler import COMPONENT
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.kube32 import local_claims
from kube32_sim.client import CLAIMS, PODS
from kube32_sim.client.runtime.controller import Action, Patch
from kube32_sim.scheduler.interface import SELECTED_NODE


def plan_claim_binding(pod: JsonObject, claim: JsonObject, node: JsonObject) -> Iterator[Action]:
    """Yield the writes that must precede the binding of a pod that mounts a claim.

    The claim gets its node first. So if a later write fails, the next attempt selects the same node and repeats it.
    """
    namespace = pod["metadata"]["namespace"]
    name = get_name(claim)
    uid = claim["metadata"]["uid"]
    spec = claim["spec"]
    size = get_nested(spec, "resources.requests.storage")
    medium = get_annotations(claim).get(local_claims.VOLUME_MEDIUM) or _select_medium(claim, node)
    if get_nested(claim, "status.phase") != "Bound" or not get_annotations(claim).get(SELECTED_NODE):
        message = f"the pod that uses the claim {name} is to run on {get_name(node)}"
        cause = Cause(COMPONENT, "VolumeBinding", message, build_cause_ref("Pod", pod))
        patch = {
            "metadata": {"annotations": {SELECTED_NODE: get_name(node), local_claims.VOLUME_MEDIUM: medium}},
            "spec": {"volumeName": spec.get("volumeName") or f"pvc-{uid}"},
        }
        yield Patch(CLAIMS, namespace, name, patch, cause=cause)
        status = {"phase": "Bound", "accessModes": spec["accessModes"], "capacity": {"storage": size}}
        yield Patch(CLAIMS, namespace, name, {"status": status}, "status")
    annotations = {
        local_claims.VOLUME_UID: uid,
        local_claims.VOLUME_MEDIUM: medium,
        local_claims.VOLUME_ACCESS: spec["accessModes"][0],
        local_claims.VOLUME_CAPACITY: str(parse_amount(size)),
    }
    yield Patch(PODS, namespace, get_name(pod), {"metadata": {"annotations": annotations}})


def _select_medium(claim: JsonObject, node: JsonObject) -> str:
    """Return the node's kind of storage. Kestrel can select a node that reports none, which gets the claim's."""
    wants_card = claim["spec"].get("storageClassName") == local_claims.CARD_CLASS
    default = local_claims.CARD if wants_card else local_claims.FLASH
    return get_annotations(node).get(local_claims.STORAGE_MEDIUM) or default
