"""Accessors for object metadata, storage keys and selectable fields."""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_int64

# The finalizers that ask the garbage collector to delete or to orphan dependents.
FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
# The finalizer that keeps a namespace until it is empty.
KUBERNETES_FINALIZER = "kubernetes"
# The fields that a deletion adds to an object's metadata.
DELETION_FIELDS = ("deletionTimestamp", "deletionGracePeriodSeconds")


def get_storage_key(resource_type: ResourceType, namespace: str, name: str) -> str:
    """Return an object's storage key: `namespace/name`, or `name` for a cluster-scoped type."""
    return f"{namespace}/{name}" if resource_type.namespaced else name


def parse_revision(resource_version: str) -> int | None:
    """Parse a resourceVersion as a uint64. Return 0 for an empty string, or None for an invalid one."""
    digits = resource_version.lstrip("0") or "0"
    if len(digits) <= 20 and digits.isascii() and digits.isdigit() and (revision := int(digits)) < 1 << 64:
        return revision
    return None


def get_revision(obj: JsonObject) -> int:
    """Return an object's resourceVersion as an integer, or 0 if it is missing or not numeric."""
    return parse_revision(str(obj["metadata"].get("resourceVersion") or "")) or 0


def omit_fields(obj: JsonObject, names: Collection[str]) -> JsonObject:
    """Return a shallow copy of an object without these fields."""
    return {name: value for name, value in obj.items() if name not in names}


def get_nested(obj: Any, path: str) -> Any:
    """Return the value at a dotted path, or None if it is missing."""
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
"""The Go zero values that selectors see when a non-string field is absent."""

_FIELD_ALIASES = {"status.successful": "status.succeeded"}  # selector label -> path in the object


def format_field_value(value: Any) -> str:
    """Format a string, boolean or integer for field selector matching. Return "" for other values."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value) if isinstance(value, int) else ""


def build_field_reader(resource_type: ResourceType) -> Callable[[JsonObject], tuple[str, ...]]:
    """Build a function that extracts the values of `resource_type.fields`, in order, from a stored object."""
    if not resource_type.fields:
        return lambda _: ()
    paths = [(_FIELD_ALIASES.get(path, path).split("."), _ZERO_VALUES.get(path, "")) for path in resource_type.fields]
    readers = [(parts[0], parts[1:], zero) for parts, zero in paths]
    has_source = resource_type.kind == "Event" and "source" in resource_type.fields
    source = resource_type.fields.index("source") if has_source else None

    def read(obj: JsonObject) -> tuple[str, ...]:
        values = []
        for first, inner, zero in readers:
            value = obj.get(first)
            for part in inner:
                value = value.get(part) if isinstance(value, dict) else None
            values.append(value if value.__class__ is str else zero if value is None else format_field_value(value))
        if source is not None:
            values[source] = _get_event_source(obj)
        return tuple(values)

    return read


def _get_event_source(event: JsonObject) -> str:
    return format_field_value(get_nested(event, "source.component")) or format_field_value(
        event.get("reportingComponent")
    )


def get_conditions(obj: JsonObject) -> list[JsonObject]:
    return (obj.get("status") or {}).get("conditions") or []


def find_condition(obj: JsonObject, kind: str) -> JsonObject:
    """Return the first status condition of a type, or {} if there is none."""
    for condition in get_conditions(obj):
        if condition.get("type") == kind:
            return condition
    return {}


def is_condition_true(obj: JsonObject, kind: str) -> bool:
    return find_condition(obj, kind).get("status") == "True"


def get_name(obj: JsonObject) -> str:
    name: str = obj["metadata"].get("name", "")
    return name


def get_namespace_and_name(obj: JsonObject) -> tuple[str, str]:
    """Return an object's namespace, which is "" if it has none, and its name."""
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]


def get_namespaced_name(obj: JsonObject) -> str:
    """Return `namespace/name`, which is also the key of a namespaced object."""
    return f"{obj['metadata'].get('namespace', '')}/{obj['metadata']['name']}"


def get_labels(obj: JsonObject) -> dict[str, str]:
    """Return `metadata.labels`, or {} if there are none."""
    return obj["metadata"].get("labels") or {}


def parse_int_annotation(obj: JsonObject, key: str) -> int | None:
    """Parse an annotation as a non-negative int64. Return None if it is missing or has any other value."""
    value = parse_int64(get_annotations(obj).get(key, ""))
    return value if value is not None and value >= 0 else None


def get_annotations(obj: JsonObject) -> JsonObject:
    return obj["metadata"].get("annotations") or {}


def get_controller_of(obj: JsonObject) -> JsonObject | None:
    """Return the object's controlling owner reference, if any."""
    owners: Sequence[JsonObject] = obj["metadata"].get("ownerReferences") or ()
    for owner in owners:
        if owner.get("controller"):
            return owner
    return None


def has_controller(obj: JsonObject, uid: str) -> bool:
    """Return whether the object with this UID is the controlling owner of `obj`."""
    return any(
        owner.get("controller") and owner.get("uid") == uid for owner in obj["metadata"].get("ownerReferences") or ()
    )


def strip_managed_fields(obj: JsonObject) -> JsonObject:
    """Return a shallow copy of an object, with a new metadata dict that has no managedFields."""
    metadata = obj["metadata"].copy()
    metadata.pop("managedFields", None)
    return {**obj, "metadata": metadata}


def get_managed_fields(obj: JsonObject | None) -> Any:
    return ((obj or {}).get("metadata") or {}).get("managedFields")


def set_condition(status: JsonObject, condition: JsonObject) -> None:
    """Add a condition to `status` in place, replacing any existing condition of the same type.

    The existing lastTransitionTime is preserved if the condition's `status` value has not changed.
    """
    conditions = status["conditions"] = list(status.get("conditions") or ())
    for index, old in enumerate(conditions):
        if old.get("type") == condition["type"]:
            if old.get("status") == condition["status"] and "lastTransitionTime" in old:
                condition = {**condition, "lastTransitionTime": old["lastTransitionTime"]}
            conditions[index] = condition
            return
    conditions.append(condition)


def get_phase(obj: JsonObject) -> str:
    return str(obj.get("status", {}).get("phase", ""))


def list_or_empty(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def get_event_time(event: JsonObject) -> str:
    """Return when a core/v1 Event last occurred, in whole seconds so that the times of both Event APIs sort alike."""
    paths = ("series.lastObservedTime", "lastTimestamp", "eventTime", "metadata.creationTimestamp")
    return next((f"{time[:19]}Z" for path in paths if (time := get_nested(event, path))), "")


def drop_null_fields(value: Any) -> Any:
    """Return a copy of a JSON value in which no object has a null field."""
    if isinstance(value, dict):
        return {name: drop_null_fields(item) for name, item in value.items() if item is not None}
    return list(map(drop_null_fields, value)) if isinstance(value, list) else value
