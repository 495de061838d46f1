"""Two versions of the same objects: what is stored, seen through another row, and back.

Stored are core/v1 Events and autoscaling/v2 HorizontalPodAutoscalers (the first rows with their storage);
events.k8s.io/v1 and autoscaling/v1 are views; of custom types every version but the stored one is.  Functions take and
answer objects in their JSON form and never change what they are given; parts may be shared between the two.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling.conversion import hpa_v1_to_v2, hpa_v2_to_v1

Conversion = Callable[[JsonObject], JsonObject]

_EVENT_NAMES = {
    "involvedObject": "regarding",
    "message": "note",
    "reportingComponent": "reportingController",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
"""Fields of core/v1 -> fields of events.k8s.io/v1; all others are the same."""

_OLD_EVENT_NAMES = {new: old for old, new in _EVENT_NAMES.items()}


def _rename_keys(obj: JsonObject, names: Mapping[str, str]) -> JsonObject:
    return {names.get(key, key): value for key, value in obj.items()}


def _event_from_core(event: JsonObject) -> JsonObject:
    new = _rename_keys(event, _EVENT_NAMES)
    for field in ("reportingController", "reportingInstance"):
        if not new.get(field):
            new.pop(field, None)
    new.setdefault("deprecatedSource", {})
    return new


def _event_to_core(event: JsonObject) -> JsonObject:
    old = _rename_keys(event, _OLD_EVENT_NAMES)
    return {"involvedObject": {}, "source": {}, "reportingComponent": "", "reportingInstance": "", **old}


_CONVERSIONS: dict[tuple[str, str, str], tuple[Conversion, Conversion]] = {
    ("events.k8s.io", "v1", "Event"): (_event_from_core, _event_to_core),
    ("autoscaling", "v1", "HorizontalPodAutoscaler"): (hpa_v2_to_v1, hpa_v1_to_v2),
}


def from_storage_version(resource_type: ResourceType, stored: JsonObject) -> JsonObject:
    """A stored object as the row shows it; the object itself where that is how it is stored."""
    if resource_type.custom is not None:
        return resource_type.custom.from_storage(stored)
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[0](stored) if conversions else stored


def to_storage_version(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
    """What to store for an object in the row's form; the object itself where it is stored like that."""
    if resource_type.custom is not None:
        return resource_type.custom.to_storage(obj)
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[1](obj) if conversions else obj
