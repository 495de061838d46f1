"""Find the webhooks of a snapshot that lead out of the cluster, so that they are never called.

The original cluster's webhook would take the copy's requests for real ones, and would see the objects in them.
"""

from collections.abc import Sequence

import orjson

from kube32_sim.apimachinery.group_resources import CRDS, ENDPOINTS, SERVICES
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP
from kube32_sim.apis.apiextensions.blocked_webhooks import get_webhook_address, is_webhook_blocked
from kube32_sim.apis.sim.annotations import BLOCKED_WEBHOOK
from kube32_sim.features.snapshot.importer.validation import ValidatedObject

_Index = dict[tuple[GroupResource, str], bytes]


def find_external_webhooks(objects: Sequence[ValidatedObject]) -> dict[int, str]:
    """Return the line of each admission configuration with such a webhook, and the reason to leave it out."""
    index = _index_services(objects)
    reasons = {}
    for obj in objects:
        if obj.resource_type.group != ADMISSION_GROUP:
            continue
        for webhook in orjson.loads(obj.raw).get("webhooks") or ():
            if target := _describe_external_target(webhook, index):
                reasons[obj.line] = (
                    f"it has a webhook with {target}, which would receive this cluster's requests; "
                    "if you want that, apply the configuration yourself"
                )
    return reasons


def block_external_conversions(objects: list[ValidatedObject], cluster: ObjectReader) -> list[str]:
    """Replace each CRD that has such a webhook with one that blocks it, and return a note about each.

    The CRD cannot be left out, nor lose its webhook: the server would then serve unconverted data in other versions.
    """
    index = _index_services(objects)
    notes = []
    for position, obj in enumerate(objects):
        if obj.resource_type.group_resource != CRDS:
            continue
        crd = orjson.loads(obj.raw)
        target = _describe_external_target(get_nested(crd, "spec.conversion.webhook") or {}, index)
        address = get_webhook_address(crd)
        existing = cluster.get(CRDS, "", obj.key)
        is_already_called = existing and get_webhook_address(existing) == address and not is_webhook_blocked(existing)
        if target is None or is_already_called:
            continue
        crd["metadata"]["annotations"] = {**get_annotations(crd), BLOCKED_WEBHOOK: address}
        _store_in_saved_version(crd, objects)
        objects[position] = obj._replace(raw=orjson.dumps(crd), encoded=None)
        notes.append(
            f"{obj.display_name}: its conversion webhook has {target}, and will not be called, so its objects are "
            "available only in the version in which they were saved; "
            f"to call it, remove the annotation {BLOCKED_WEBHOOK}"
        )
    return notes


def _store_in_saved_version(crd: JsonObject, objects: Sequence[ValidatedObject]) -> None:
    """Make the version of a CRD's objects its storage version, so that writing them needs no conversion.

    The two differ if the storage version is not served, or if `kubectl get` has exported the preferred version.
    """
    resource = (crd["spec"]["group"], crd["spec"]["names"]["plural"])
    saved = {obj.resource_type.version for obj in objects if obj.resource_type.group_resource == resource}
    if len(saved) == 1:
        for version in crd["spec"]["versions"]:
            version["storage"] = version["name"] in saved
        crd["status"] = {**(crd.get("status") or {}), "storedVersions": list(saved)}


def _index_services(objects: Sequence[ValidatedObject]) -> _Index:
    return {
        (obj.resource_type.group_resource, obj.key): obj.raw
        for obj in objects
        if obj.resource_type.group_resource in (SERVICES, ENDPOINTS)
    }


def _describe_external_target(webhook: JsonObject, index: _Index) -> str | None:
    if get_nested(webhook, "clientConfig.url"):
        return "a url"
    reference = get_nested(webhook, "clientConfig.service") or {}
    key = f"{reference.get('namespace')}/{reference.get('name')}"
    spec = orjson.loads(index.get((SERVICES, key), b"{}")).get("spec")
    if spec is None:
        return None
    if spec.get("type") == "ExternalName":
        return "an ExternalName Service"
    if not spec.get("selector") and (ENDPOINTS, key) in index:
        return "a Service that has handwritten Endpoints"
    return None
