"""Convert objects between their storage version and other served versions.

Events are stored as core/v1 and HorizontalPodAutoscalers as autoscaling/v2. Conversions never modify their input, but
the result may share nested values with it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling.conversion import hpa_v1_to_v2, hpa_v2_to_v1

Conversion = Callable[[JsonObject], JsonObject]

_EVENT_FIELDS_FROM_CORE = {
    "involvedObject": "regarding",
    "message": "note",
    "reportingComponent": "reportingController",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
"""Event fields that were renamed from core/v1 to events.k8s.io/v1."""

_EVENT_FIELDS_TO_CORE = {new: old for old, new in _EVENT_FIELDS_FROM_CORE.items()}


def _rename_keys(obj: JsonObject, names: Mapping[str, str]) -> JsonObject:
    return {names.get(key, key): value for key, value in obj.items()}


def _event_from_core(event: JsonObject) -> JsonObject:
    new = _rename_keys(event, _EVENT_FIELDS_FROM_CORE)
    for field in ("reportingController", "reportingInstance"):
        if not new.get(field):
            new.pop(field, None)
    new.setdefault("deprecatedSource", {})
    return new


def _event_to_core(event: JsonObject) -> JsonObject:
    old = _rename_keys(event, _EVENT_FIELDS_TO_CORE)
    return {"involvedObject": {}, "source": {}, "reportingComponent": "", "reportingInstance": "", **old}


_CONVERSIONS: dict[tuple[str, str, str], tuple[Conversion, Conversion]] = {
    ("events.k8s.io", "v1", "Event"): (_event_from_core, _event_to_core),
    ("autoscaling", "v1", "HorizontalPodAutoscaler"): (hpa_v2_to_v1, hpa_v1_to_v2),
}


def from_storage_version(resource_type: ResourceType, stored: JsonObject) -> JsonObject:
    """Convert a stored object to the version of `resource_type`. May return the same object."""
    if resource_type.custom is not None:
        return resource_type.custom.from_storage(stored)
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[0](stored) if conversions else stored


def to_storage_version(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
    """Convert an object from the version of `resource_type` to its storage version. May return the same object."""
    if resource_type.custom is not None:
        return resource_type.custom.to_storage(obj)
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[1](obj) if conversions else obj
