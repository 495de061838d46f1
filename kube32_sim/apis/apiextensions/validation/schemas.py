"""Run all checks of an openAPIV3Schema in upstream's order, and warn about unknown string formats."""

import orjson

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value
from kube32_sim.apimachinery.leniency import is_lenient
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import ContentCache
from kube32_sim.apis.apiextensions.structural.default_validation import validate_defaults
from kube32_sim.apis.apiextensions.validation.formatting import GO_NAMES, format_schema
from kube32_sim.apis.apiextensions.validation.nodes import MAX_DEPTH, iter_schemas, walk_schema
from kube32_sim.apis.apiextensions.validation.openapi import OpenAPIValidator, ValidationOptions
from kube32_sim.apis.apiextensions.validation.structural import validate_structural
from kube32_sim.apis.string_formats import get_format_checker

_ROOT_FIELD_NAMES = (
    "Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern"
    " MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields"
    " XValidations"
)
_ALLOWED_AT_ROOT = frozenset(_ROOT_FIELD_NAMES.split())
_ONLY_OBJECT_MSG = 'only "object" is allowed as the type at the root of the schema if the status subresource is enabled'
_ONLY_FIELDS_MSG = (
    f"only [{_ROOT_FIELD_NAMES}] fields are allowed at the root of the schema if the status subresource is enabled"
)
_VALID_SCHEMAS = ContentCache(max_bytes=1 << 20)
_TOO_DEEP_MSG = f"must not be nested deeper than {MAX_DEPTH} levels"


def validate_schema(
    schema: JsonObject, path: str, *, status: bool, options: ValidationOptions, old: JsonObject | None
) -> list[FieldError]:
    """Return the field errors of a CRD version's openAPIV3Schema.

    `status` is true if the status subresource is enabled. `old` is the previous schema, if there is one.
    Valid schemas are remembered, because the checks are slow and every test of a suite creates the same CRDs.
    """
    try:
        content = orjson.dumps([schema, old, status, *options, is_lenient()])
    except orjson.JSONEncodeError:  # The schema is nested too deeply, which the checks report.
        return _check_schema(schema, path, status=status, options=options, old=old)
    if _VALID_SCHEMAS.get(content) is not None:
        return []
    errors = _check_schema(schema, path, status=status, options=options, old=old)
    if not errors:
        _VALID_SCHEMAS.add(content, b"")
    return errors


def _check_schema(
    schema: JsonObject, path: str, *, status: bool, options: ValidationOptions, old: JsonObject | None
) -> list[FieldError]:
    validator = OpenAPIValidator(options)
    validator.visit(schema, path)
    if validator.too_deep:
        return [forbidden_field(validator.too_deep, _TOO_DEEP_MSG)]
    errors = _validate_root(schema, path) if status else []
    if schema.get("nullable"):
        errors.append(forbidden_field(f"{path}.nullable", "nullable cannot be true at the root"))
    defaults: list[FieldError] = []
    if not validator.unconvertible:
        structural = validate_structural(schema, path)
        if not structural and validator.has_defaults:
            defaults = validate_defaults(schema, path)
        errors += structural + defaults
    errors += validator.errors
    if validator.unconvertible and not errors:
        errors.append(invalid_value(path, "", validator.unconvertible))
    if validator.has_rules and len(errors) == len(defaults):
        # The CEL runtime is slow to load, so only a schema with rules imports it.
        from kube32_sim.apis.apiextensions.validation.expressions import check_schema_rules

        errors += check_schema_rules(schema, path, old)
    return errors


def _validate_root(schema: JsonObject, path: str) -> list[FieldError]:
    """Reject root-level constraints that could not be enforced on the status subresource alone."""
    for go_name, name in GO_NAMES:
        if schema.get(name) is None:
            continue
        if name == "type":
            if schema["type"] != "object":
                return [invalid_value(f"{path}.type", schema["type"], _ONLY_OBJECT_MSG)]
        elif go_name not in _ALLOWED_AT_ROOT:
            return [invalid_value(path, format_schema(schema), _ONLY_FIELDS_MSG)]
    return []


def get_unknown_format_warnings(spec: JsonObject, old: JsonObject | None) -> list[str]:
    """Return a warning for each unknown string format that the old spec did not already use."""
    if spec == old:
        return []
    old_formats = _find_unknown_formats(old) if old else {}
    return [f'unrecognized format "{name}"' for name in _find_unknown_formats(spec) if name not in old_formats]


def _find_unknown_formats(spec: JsonObject) -> dict[str, None]:
    return {
        node["format"]: None
        for schema in iter_schemas(spec)
        for node in walk_schema(schema)
        if node.get("format") and node.get("type") == "string" and get_format_checker(node["format"]) is None
    }
