"""Whether the defaults of a schema are good ones: known to it, valid, and proper metadata where they are metadata.

What upstream's ValidateDefaults finds when a CustomResourceDefinition is stored, but for CEL rules.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.errors import FieldError, aggregate, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.embedded import (
    MalformedMetadataError,
    coerce_metadata,
    is_embedded,
    validate_embedded,
)
from kube32_sim.apis.apiextensions.structural.pruning import META_FIELDS, Pruner
from kube32_sim.apis.apiextensions.structural.validation import validate_value
from kube32_sim.apis.apiextensions.structural.values import deep_copy, items_schema, to_go_json
from kube32_sim.apis.apiextensions.structural.visitor import build_visitor

Steps = tuple[str | int, ...]
"""Where a value is within its resource."""

_AS_RESOURCE = {"x-kubernetes-embedded-resource": True}


def validate_defaults(schema: JsonObject, path: str) -> list[FieldError]:
    """Failures of all defaults.  schema: of a whole object.  path: of the schema within what is validated."""
    root = {**schema, **_AS_RESOURCE}
    return _validate_node(root, path, root, (), inside_meta=False)


def _validate_node(
    schema: JsonObject, path: str, root: JsonObject, steps: Steps, *, inside_meta: bool
) -> list[FieldError]:
    """root, steps: the resource that the value is in, the innermost one, and where."""
    if is_embedded(schema):
        root, steps, inside_meta = schema, (), False
    found: list[FieldError] = []
    if schema.get("default") is not None:
        default = schema["default"]
        check = _validate_meta(root, steps, default, f"{path}.default") if inside_meta else None
        found += _validate_value(schema, default, f"{path}.default") if check is None else check
        if check == []:
            found += _validate_against_schema(schema, default, f"{path}.default")
    items = items_schema(schema)
    if items is not None:
        found += _validate_node(items, f"{path}.items", root, (*steps, 0), inside_meta=inside_meta)
    for name, each in (schema.get("properties") or {}).items():
        inside = inside_meta or (is_embedded(schema) and name in META_FIELDS)
        found += _validate_node(each, f"{path}.properties[{name}]", root, (*steps, name), inside_meta=inside)
    return found


def _validate_value(schema: JsonObject, default: Any, path: str) -> list[FieldError]:
    """Of a default outside of metadata."""
    found: list[FieldError] = []
    unknown: list[str] = []
    if isinstance(default, dict | list):
        Pruner(schema).prune(default, unknown, (None, "default"))
    if unknown:
        found.append(invalid_value(path, to_go_json(default), "must not have unknown fields"))
    try:
        wrong = _validate_resource(schema, deep_copy(default), path)
    except MalformedMetadataError as error:
        return [*found, error.field_error]
    return [*found, *(wrong or _validate_against_schema(schema, default, path))]


def _validate_against_schema(schema: JsonObject, default: Any, path: str) -> list[FieldError]:
    return [fault.error(path) for fault in validate_value(schema, default).violations.values()]


def _validate_resource(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """Of the embedded resources in a value, whose metadata is typed in place; raises Malformed."""
    visitor = build_visitor(schema, is_embedded)
    found: list[FieldError] = []
    dropped: list[str] = []
    if visitor is not None:
        visitor.visit(value, path, lambda _, item, at: dropped.extend(coerce_metadata(item, at)))
        visitor.visit(value, path, lambda _, item, at: found.extend(validate_embedded(item, at)))
    return found


def _validate_meta(root: JsonObject, steps: Steps, default: Any, path: str) -> list[FieldError]:
    """Of a default that is a part of metadata: the resource around it must be a proper one."""
    value = deep_copy(default)
    for step in reversed(steps):
        value = {step: value} if isinstance(step, str) else [value]
    value |= {"kind": "Validation", "apiVersion": "validation/v1"}
    try:
        found = [str(fault) for fault in _validate_resource({**root, **_AS_RESOURCE}, value, "")]
    except MalformedMetadataError as error:
        found = [str(error)]
    if not found:
        return []
    return [invalid_value(path, to_go_json(default), f"must result in valid metadata: {aggregate(found)}")]
