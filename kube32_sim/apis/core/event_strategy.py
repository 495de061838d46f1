"""Write strategy for Events, with lenient validation for core/v1 and strict validation for events.k8s.io.

Objects are always in their core/v1 form here, regardless of the API group of the request.
"""

from typing import Any

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG, validate_generate_name
from kube32_sim.apimachinery.validation.names import (
    validate_dns1123_subdomain,
    validate_path_segment,
    validate_qualified_name,
)
from kube32_sim.apis.validation import validate_format, validate_optional_subdomain

_UNSET_MSG = "needs to be unset"
_MISMATCH_MSG = "does not match event.namespace"
# Immutable in events.k8s.io, in upstream's order. Upstream reports `reason` twice.
_IMMUTABLE_FIELDS = (
    "involvedObject reason message source firstTimestamp lastTimestamp count reason type eventTime action related "
    "reportingComponent reportingInstance"
)


class EventStrategy(Strategy):
    """Write strategy for Event objects."""

    allow_create_on_update = True
    propagates_deletion = False
    validate_name = staticmethod(validate_path_segment)

    def hides_metadata_errors(self, context: WriteContext) -> bool:
        return not context.resource_type.group

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_legacy_event(obj, context)
        return (
            errors + _validate_subdomain_name(obj["metadata"]) + _validate_strict_event(obj)
            if _is_strict(context)
            else errors
        )

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_legacy_event(obj, context)
        if not _is_strict(context):
            return errors
        if obj.get("series") != old.get("series"):
            errors += _validate_series(obj)
        for key in _IMMUTABLE_FIELDS.split():
            if obj.get(key) != old.get(key):
                path = "reportingController" if key == "reportingComponent" else key
                errors.append(invalid_value(path, _to_go_struct(key, obj.get(key)), IMMUTABLE_MSG))
        return errors


_REFERENCE_FIELDS = ("Kind", "Namespace", "Name", "UID", "APIVersion", "ResourceVersion", "FieldPath")
_GO_STRUCT_FIELDS = {"involvedObject": _REFERENCE_FIELDS, "related": _REFERENCE_FIELDS, "source": ("Component", "Host")}


def _to_go_struct(key: str, value: Any) -> Any:
    """Convert a field value to the Go representation that upstream prints in error messages."""
    fields = _GO_STRUCT_FIELDS.get(key)
    if fields is None and value is None and "Time" not in key:
        return 0 if key == "count" else ""
    if fields is None or (value is None and key == "related"):
        return value
    values = {name.lower(): item for name, item in (value or {}).items()}
    return {field: values.get(field.lower(), "") for field in fields}


def _is_strict(context: WriteContext) -> bool:
    return context.resource_type.group == "events.k8s.io"


def _validate_legacy_event(event: JsonObject, context: WriteContext) -> list[FieldError]:
    """Validate an Event with the rules that core/v1 and events.k8s.io share.

    An Event with an `eventTime` must also have a reporting controller, a reporting instance, an action and a reason.
    """
    namespace = event["metadata"].get("namespace", "")
    object_namespace = (event.get("involvedObject") or {}).get("namespace", "")
    if event.get("eventTime"):
        errors = _validate_involved_object_namespace(object_namespace, namespace, ("default", "kube-system"), False)
        return errors + _validate_reporting_fields(
            event, "reportingController" if _is_strict(context) else "reportingComponent"
        )
    return _validate_involved_object_namespace(object_namespace, namespace, ("", "default"), True)


def _validate_involved_object_namespace(
    object_namespace: str, namespace: str, default_namespaces: tuple[str, ...], must_match: bool
) -> list[FieldError]:
    """Validate an Event's `namespace` against the namespace of its involved object.

    If the object is cluster-scoped, the Event must be in one of `default_namespaces`. Otherwise, the two namespaces
    must be equal if `must_match` is true.
    """
    valid = (not must_match or object_namespace == namespace) if object_namespace else namespace in default_namespaces
    return [] if valid else [invalid_value("involvedObject.namespace", object_namespace, _MISMATCH_MSG)]


def _validate_reporting_fields(event: JsonObject, controller_path: str) -> list[FieldError]:
    """Validate the reporter, action, reason and message of an event that has an `eventTime`."""
    errors: list[FieldError] = []
    controller = event.get("reportingComponent", "")
    if not controller:
        errors.append(required(controller_path))
    errors += validate_format(controller, validate_qualified_name, controller_path)
    for key in ("reportingInstance", "action", "reason"):
        value = event.get(key, "")
        if not value:
            errors.append(required(key))
        errors += _validate_max_length(key, value, 128)
    return errors + _validate_max_length("message", event.get("message", ""), 1024)


def _validate_max_length(key: str, value: str, length: int) -> list[FieldError]:
    if len(value.encode("utf-8", "surrogatepass")) <= length:
        return []
    return [invalid_value(key, "", f"can have at most {length} characters")]


def _validate_subdomain_name(metadata: JsonObject) -> list[FieldError]:
    """Validate that the name is a DNS subdomain, which events.k8s.io requires but core/v1 does not."""
    errors = validate_generate_name(metadata, validate_dns1123_subdomain, "metadata")
    return errors + validate_optional_subdomain(metadata.get("name"), "metadata.name")


def _validate_strict_event(event: JsonObject) -> list[FieldError]:
    errors = _validate_series(event)
    if not event.get("eventTime"):
        errors.append(required("eventTime"))
    if event.get("type") not in ("Normal", "Warning"):
        errors.append(invalid_value("type", "", f"has invalid value: {event.get('type', '')}"))
    errors += [
        invalid_value(key, "", _UNSET_MSG) for key in ("firstTimestamp", "lastTimestamp", "count") if event.get(key)
    ]
    source = event.get("source") or {}
    if source.get("component") or source.get("host"):
        errors.append(invalid_value("source", "", _UNSET_MSG))
    return errors


def _validate_series(event: JsonObject) -> list[FieldError]:
    series = event.get("series")
    if series is None:
        return []
    errors: list[FieldError] = []
    if series.get("count", 0) < 2:
        errors.append(invalid_value("series.count", "", "should be at least 2"))
    if not series.get("lastObservedTime"):
        errors.append(required("series.lastObservedTime"))
    return errors
