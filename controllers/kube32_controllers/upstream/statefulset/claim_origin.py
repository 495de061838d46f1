"""Decide whether a StatefulSet may use an existing claim, under `WorkloadRules.checks_existing_claims`.

Follows `src/controller/statefulset_controller.cpp` of kube32 0.2.0.
"""

from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.local_claims import CARD_CLASS

ORIGIN = "kube32.io/stateful-claim"
"""The annotation that names a claim's StatefulSet and template. Unlike an owner reference, it outlives the set."""


def format_origin(owner: JsonObject, volume: str) -> str:
    return f"{get_name(owner)}/{volume}"


def was_created_by_controller(claim: JsonObject) -> bool:
    """Return whether a claim's managedFields show that it came from a template."""
    return any(
        entry.get("manager") == "kube-controller-manager" and get_nested(entry, "fieldsV1.f:spec.f:accessModes") == {}
        for entry in claim["metadata"].get("managedFields") or ()
    )


def describe_mismatch(claim: JsonObject, template: JsonObject, origin: str) -> str | None:
    """Return why a claim cannot stand for a template and what to do about it, or None if it can."""
    if get_annotations(claim).get(ORIGIN) != origin:
        return f"this StatefulSet has not created it; annotate it with {ORIGIN}={origin}, or delete it"
    remedy = "match the template to the claim, or delete the claim and its data"
    size, wanted_size = (get_nested(each, "spec.resources.requests.storage") or "0" for each in (claim, template))
    if parse_amount(size) < parse_amount(wanted_size):
        return f"it has {size}, but the template requests {wanted_size}; {remedy}"
    if _needs_card(claim) != _needs_card(template):
        return f"the template has another storage class; {remedy}"
    if _is_for_one_pod(claim) != _is_for_one_pod(template):
        return f"the template has another access mode; {remedy}"
    return None


def _needs_card(claim: JsonObject) -> bool:
    return bool(claim["spec"].get("storageClassName") == CARD_CLASS)


def _is_for_one_pod(claim: JsonObject) -> bool:
    return "ReadWriteOncePod" in claim["spec"].get("accessModes", ())
