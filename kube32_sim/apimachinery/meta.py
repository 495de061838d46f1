"""Small helpers on objects: identity, values of selectable fields."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject


def object_key(resource_type: ResourceType, namespace: str, name: str) -> str:
    """Where an object is kept: `namespace/name`, or the name alone for cluster-scoped types."""
    return f"{namespace}/{name}" if resource_type.namespaced else name


def parse_revision(resource_version: str) -> int | None:
    """Return an object's resourceVersion as a uint64: 0 if it is empty, None if it is not such a number."""
    digits = resource_version.lstrip("0") or "0"
    if len(digits) <= 20 and digits.isascii() and digits.isdigit() and (revision := int(digits)) < 1 << 64:
        return revision
    return None


def get_nested(obj: Any, path: str) -> Any:
    """The value at a dotted path of field names, None where there is none."""
    for part in path.split("."):
        if not isinstance(obj, dict):
            return None
        obj = obj.get(part)
    return obj


_ZERO_VALUES = {
    "spec.hostNetwork": "false",
    "spec.unschedulable": "false",
    "status.replicas": "0",
    "status.successful": "0",
}
"""Selectable fields that are no strings in Go show their zero value where they are absent."""

_FIELD_ALIASES = {"status.successful": "status.succeeded"}
"""Selectable fields whose label is not their path."""


def format_field_value(value: Any) -> str:
    """A value as field selectors compare it; lists and objects have none."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value) if isinstance(value, int) else ""


def field_reader(resource_type: ResourceType) -> Callable[[JsonObject], tuple[str, ...]]:
    """How to read the values of a row's selectable fields, in their order, off an object in the stored form.

    The kind's strategy has the first word (`Strategy.fields`); otherwise a value is at its path.
    """
    if not resource_type.fields:
        return lambda _: ()
    own = resource_type.strategy.fields
    paths = [(_FIELD_ALIASES.get(path, path).split("."), _ZERO_VALUES.get(path, "")) for path in resource_type.fields]
    readers = [(parts[0], parts[1:], zero) for parts, zero in paths]
    source = (
        resource_type.fields.index("source")
        if resource_type.kind == "Event" and "source" in resource_type.fields
        else None
    )

    def read(obj: JsonObject) -> tuple[str, ...]:
        special = own(obj)
        if special is not None:
            return tuple(special.get(path, "") for path in resource_type.fields)
        values = []
        for first, inner, zero in readers:
            value = obj.get(first)
            for part in inner:
                value = value.get(part) if isinstance(value, dict) else None
            values.append(value if value.__class__ is str else zero if value is None else format_field_value(value))
        if source is not None:
            values[source] = _event_source(obj)
        return tuple(values)

    return read


def _event_source(event: JsonObject) -> str:
    return format_field_value(get_nested(event, "source.component")) or format_field_value(
        event.get("reportingComponent")
    )


def conditions_of(obj: JsonObject) -> list[JsonObject]:
    return (obj.get("status") or {}).get("conditions") or []


def name_of(obj: JsonObject) -> str:
    name: str = obj["metadata"].get("name", "")
    return name


def annotations_of(obj: JsonObject) -> JsonObject:
    return obj["metadata"].get("annotations") or {}


def managed_fields_of(obj: JsonObject | None) -> Any:
    return ((obj or {}).get("metadata") or {}).get("managedFields")
