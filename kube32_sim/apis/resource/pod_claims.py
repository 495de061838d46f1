"""Relate pods to their ResourceClaims, for the scheduler and the resourceclaim controller."""

from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject

FINALIZER = "resource.kubernetes.io/delete-protection"
"""Marks a claim that the scheduler has allocated, and that the controller releases when no pod uses it."""
MAX_CONSUMERS = 256
MAX_DEVICES_PER_CLAIM = 32


class ClaimReference(NamedTuple):
    """An entry of a pod's `spec.resourceClaims`.

    Attributes:
        claim: The name of the ResourceClaim, or "" while it has not been created from `template`.
        template: The name of the ResourceClaimTemplate, or "" if the entry names a claim.
    """

    name: str
    claim: str
    template: str


def list_claim_references(pod: JsonObject) -> list[ClaimReference]:
    """Return a pod's references, except those for which its status says that no claim is needed."""
    statuses = (pod.get("status") or {}).get("resourceClaimStatuses") or ()
    generated = {status.get("name"): status.get("resourceClaimName") for status in statuses}
    references = []
    for entry in pod["spec"].get("resourceClaims") or ():
        name = entry.get("name", "")
        claim = entry.get("resourceClaimName") or generated.get(name, "")
        if claim is not None:
            references.append(ClaimReference(name, claim, entry.get("resourceClaimTemplateName") or ""))
    return references


def get_allocation(claim: JsonObject) -> JsonObject | None:
    return (claim.get("status") or {}).get("allocation")


def get_consumers(claim: JsonObject) -> list[JsonObject]:
    """Return `status.reservedFor`."""
    return (claim.get("status") or {}).get("reservedFor") or []


def is_reserved_for(claim: JsonObject, pod_uid: str) -> bool:
    return any(consumer["uid"] == pod_uid for consumer in get_consumers(claim))


def build_consumer(pod: JsonObject) -> JsonObject:
    """Build a pod's entry in `status.reservedFor`."""
    return {"resource": "pods", "name": pod["metadata"]["name"], "uid": pod["metadata"]["uid"]}


def list_alternatives(request: JsonObject) -> list[JsonObject]:
    """Return the ways to satisfy a device request, best first. Each has the name that an allocation result uses."""
    if "exactly" in request:
        return [{**request["exactly"], "name": request["name"]}]
    return [{**entry, "name": f"{request['name']}/{entry['name']}"} for entry in request.get("firstAvailable") or ()]
