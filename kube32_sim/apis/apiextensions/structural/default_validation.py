"""Validate the default values in a CRD schema, like upstream's ValidateDefaults without the CEL rules."""

from typing import Any

from kube32_sim.apimachinery.errors import FieldError, format_aggregate, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.embedded import (
    MalformedMetadataError,
    coerce_metadata,
    is_embedded,
    validate_embedded_resource,
)
from kube32_sim.apis.apiextensions.structural.pruning import META_FIELDS, Pruner
from kube32_sim.apis.apiextensions.structural.validation import validate_value
from kube32_sim.apis.apiextensions.structural.values import deep_copy, get_items_schema, to_go_json
from kube32_sim.apis.apiextensions.structural.visitor import build_visitor

Steps = tuple[str | int, ...]  # a value's path within its resource

_AS_RESOURCE = {"x-kubernetes-embedded-resource": True}


def validate_defaults(schema: JsonObject, path: str) -> list[FieldError]:
    """Validate every default in a root schema. `path` is the schema's location in the CRD."""
    root = {**schema, **_AS_RESOURCE}
    return _validate_subschema_defaults(root, path, root, (), inside_meta=False)


def _validate_subschema_defaults(
    schema: JsonObject, path: str, root: JsonObject, steps: Steps, *, inside_meta: bool
) -> list[FieldError]:
    """Validate defaults recursively. `steps` is the path from `root`, the innermost enclosing resource."""
    if is_embedded(schema):
        root = schema
        steps = ()
        inside_meta = False
    errors: list[FieldError] = []
    if schema.get("default") is not None:
        default = schema["default"]
        meta_errors = _validate_metadata_default(root, steps, default, f"{path}.default") if inside_meta else None
        errors += _validate_value(schema, default, f"{path}.default") if meta_errors is None else meta_errors
        if meta_errors == []:
            errors += _validate_against_schema(schema, default, f"{path}.default")
    items = get_items_schema(schema)
    if items is not None:
        errors += _validate_subschema_defaults(items, f"{path}.items", root, (*steps, 0), inside_meta=inside_meta)
    for name, child in (schema.get("properties") or {}).items():
        inside = inside_meta or (is_embedded(schema) and name in META_FIELDS)
        errors += _validate_subschema_defaults(
            child, f"{path}.properties[{name}]", root, (*steps, name), inside_meta=inside
        )
    return errors


def _validate_value(schema: JsonObject, default: Any, path: str) -> list[FieldError]:
    """Validate a default outside of metadata."""
    errors: list[FieldError] = []
    unknown: list[str] = []
    if isinstance(default, dict | list):
        Pruner(schema).prune(default, unknown, (None, "default"))
    if unknown:
        errors.append(invalid_value(path, to_go_json(default), "must not have unknown fields"))
    try:
        resource_errors = _validate_resource(schema, deep_copy(default), path)
    except MalformedMetadataError as error:
        return [*errors, error.field_error]
    return [*errors, *(resource_errors or _validate_against_schema(schema, default, path))]


def _validate_against_schema(schema: JsonObject, default: Any, path: str) -> list[FieldError]:
    return [violation.to_field_error(path) for violation in validate_value(schema, default).violations.values()]


def _validate_resource(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """Decode embedded metadata in place and validate it. May raise `MalformedMetadataError`."""
    visitor = build_visitor(schema, is_embedded)
    errors: list[FieldError] = []
    dropped: list[str] = []
    if visitor is not None:
        visitor.visit(value, path, lambda _, item, item_path: dropped.extend(coerce_metadata(item, item_path)))
        visitor.visit(
            value, path, lambda _, item, item_path: errors.extend(validate_embedded_resource(item, item_path))
        )
    return errors


def _validate_metadata_default(root: JsonObject, steps: Steps, default: Any, path: str) -> list[FieldError]:
    """Validate a default inside metadata by building a minimal resource around it."""
    value = deep_copy(default)
    for step in reversed(steps):
        value = {step: value} if isinstance(step, str) else [value]
    value |= {"kind": "Validation", "apiVersion": "validation/v1"}
    try:
        errors = [str(field_error) for field_error in _validate_resource({**root, **_AS_RESOURCE}, value, "")]
    except MalformedMetadataError as error:
        errors = [str(error)]
    if not errors:
        return []
    return [invalid_value(path, to_go_json(default), f"must result in valid metadata: {format_aggregate(errors)}")]
