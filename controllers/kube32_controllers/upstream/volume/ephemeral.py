"""Create the PersistentVolumeClaims of generic ephemeral volumes. Each claim is garbage collected with its pod.

Follows `pkg/controller/volume/ephemeral` of Kubernetes 1.36.
"""

from collections.abc import Iterable
from copy import deepcopy

from kube32_controllers.common.util.ownership import build_controller_reference, is_controlled_by
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import CLAIMS, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Emit,
    Lister,
    ReconcileResult,
    build_object_reference,
)

CONFLICT_RETRY_PERIOD = 10.0  # seconds between checks of an unrelated claim that has the required name


class EphemeralVolumeController(Controller):
    """Creates a PersistentVolumeClaim for each generic ephemeral volume of a pod."""

    watches = (PODS, CLAIMS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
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
        actions: list[Action] = []
        retry_at = None
        for volume in _list_ephemeral_volumes(pod):
            claim_name = f"{name}-{volume['name']}"
            existing = lister.get(CLAIMS, namespace, claim_name)
            if existing is None:
                claim = deepcopy(volume["ephemeral"]["volumeClaimTemplate"])
                owners = [build_controller_reference("v1", "Pod", pod)]
                claim.setdefault("metadata", {}).update(name=claim_name, ownerReferences=owners)
                failed = _build_failure_event(pod, volume, f"create PVC {claim_name}: {{error}}")
                actions.append(Create(CLAIMS, namespace, claim, failure_event=failed))
            elif not is_controlled_by(existing, pod):
                error = f"PVC {namespace}/{claim_name} was not created for pod {key} (pod is not owner)"
                actions.append(_build_failure_event(pod, volume, error))
                retry_at = now + CONFLICT_RETRY_PERIOD
        return ReconcileResult(tuple(actions), retry_at)


def _build_failure_event(pod: JsonObject, volume: JsonObject, error: str) -> Emit:
    message = f"ephemeral volume {volume['name']}: {error}"
    return Emit(build_object_reference("v1", "Pod", pod), "Warning", "FailedBinding", message, "ephemeral_volume")


def _list_ephemeral_volumes(pod: JsonObject) -> list[JsonObject]:
    return [volume for volume in pod["spec"].get("volumes") or () if volume.get("ephemeral")]
