"""Create the claims of generic ephemeral volumes. The garbage collector deletes them with their pod."""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy

from kube32_controllers.util.ownership import controller_reference
from kube32_controllers.volume_protection import CLAIMS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import PODS, Resource
from kube32_sim.client.runtime.controller import Controller, Create, Emit, Lister, ReconcileResult, object_reference


class EphemeralVolumeController(Controller):
    """Reconciles the pods that have ephemeral volumes."""

    name = "ephemeral-volume"
    watches = (PODS, CLAIMS)
    event_driven = True

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == PODS:
            return [f"{metadata['namespace']}/{metadata['name']}"] if _list_ephemeral_volumes(obj) else []
        owners = metadata.get("ownerReferences", ())
        return [f"{metadata['namespace']}/{owner['name']}" for owner in owners if owner["kind"] == "Pod"]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        pod = lister.get(PODS, namespace, name)
        if pod is None or is_terminating(pod):
            return ReconcileResult()
        actions = []
        for volume in _list_ephemeral_volumes(pod):
            if lister.get(CLAIMS, namespace, claim_name := f"{name}-{volume['name']}") is None:
                claim = deepcopy(volume["ephemeral"]["volumeClaimTemplate"])
                owners = [controller_reference("v1", "Pod", pod)]
                claim.setdefault("metadata", {}).update(name=claim_name, ownerReferences=owners)
                message = f"ephemeral volume {volume['name']}: create PVC {claim_name}: {{error}}"
                failed = Emit(
                    object_reference("v1", "Pod", pod), "Warning", "FailedBinding", message, "ephemeral_volume"
                )
                actions.append(Create(CLAIMS, namespace, claim, failed=failed))
        return ReconcileResult(tuple(actions))


def _list_ephemeral_volumes(pod: JsonObject) -> list[JsonObject]:
    return [volume for volume in pod["spec"].get("volumes") or () if volume.get("ephemeral")]
