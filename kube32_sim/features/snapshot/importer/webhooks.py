"""Find the admission webhooks of a snapshot that lead out of the cluster.

The original cluster's webhook would take the copy's requests for real ones, and would see the objects in them.
"""

from collections.abc import Sequence

import orjson

from kube32_sim.apimachinery.group_resources import ENDPOINTS, SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP
from kube32_sim.features.snapshot.importer.validation import ValidatedObject

_Index = dict[tuple[GroupResource, str], bytes]


def find_external_webhooks(objects: Sequence[ValidatedObject]) -> dict[int, str]:
    """Return the line of each configuration with such a webhook, and the reason to leave it out."""
    index: _Index = {
        (obj.resource_type.group_resource, obj.key): obj.raw
        for obj in objects
        if obj.resource_type.group_resource in (SERVICES, ENDPOINTS)
    }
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
