"""Run all checks of an openAPIV3Schema in upstream's order, and warn about unknown string formats."""

from __future__ import annotations

from functools import lru_cache

import orjson

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.defaults import validate_defaults
from kube32_sim.apis.apiextensions.validation.formatting import GO_NAMES, format_schema
from kube32_sim.apis.apiextensions.validation.nodes import MAX_DEPTH, iter_schemas, walk_schema
from kube32_sim.apis.apiextensions.validation.openapi import OpenApiValidator, ValidationOptions
from kube32_sim.apis.apiextensions.validation.structural import validate_structural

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
_MAX_CACHED_SIZE = 32768
"""Bytes of a schema whose rules are not remembered."""
_TOO_DEEP_MSG = f"must not be nested deeper than {MAX_DEPTH} levels"


def validate_schema(
    schema: JsonObject, path: str, *, status: bool, options: ValidationOptions, old: JsonObject | None
) -> list[FieldError]:
    """status: the status subresource is there.  old: the schema that this version had before."""
    walk = OpenApiValidator(options)
    walk.visit(schema, path)
    if walk.too_deep:
        return [forbidden_field(walk.too_deep, _TOO_DEEP_MSG)]
    found = _validate_root(schema, path) if status else []
    if schema.get("nullable"):
        found.append(forbidden_field(f"{path}.nullable", "nullable cannot be true at the root"))
    defaults: list[FieldError] = []
    if not walk.unconvertible:
        structural = validate_structural(schema, path)
        if not structural and walk.has_defaults:
            defaults = validate_defaults(schema, path)
        found += structural + defaults
    found += walk.errors
    if walk.unconvertible and not found:
        found.append(invalid_value(path, "", walk.unconvertible))
    if walk.has_rules and len(found) == len(defaults):
        found += _validate_rules(schema, path, old)
    return found


def _validate_root(schema: JsonObject, path: str) -> list[FieldError]:
    """Where status is apart, a schema says nothing about the whole that would be lost for the status alone."""
    for go, name in GO_NAMES:
        if schema.get(name) in (None, "", False, [], {}):
            continue
        if name == "type":
            if schema["type"] != "object":
                return [invalid_value(f"{path}.type", schema["type"], _ONLY_OBJECT_MSG)]
        elif go not in _ALLOWED_AT_ROOT:
            return [invalid_value(path, format_schema(schema), _ONLY_FIELDS_MSG)]
    return []


def _validate_rules(schema: JsonObject, path: str, old: JsonObject | None) -> list[FieldError]:
    """What is wrong with the rules.  It takes long to find out, and tests store the same definition again and again."""
    before = None if old is None else orjson.dumps(old)
    given = orjson.dumps(schema)
    checked = _check_encoded_rules if len(given) < _MAX_CACHED_SIZE else _check_encoded_rules.__wrapped__
    return list(checked(given, path, before))


@lru_cache(maxsize=64)
def _check_encoded_rules(schema: bytes, path: str, old: bytes | None) -> tuple[FieldError, ...]:
    """Of schemas in JSON.  Imported late: most definitions have no rules, and CEL takes its time to load."""
    from kube32_sim.apis.apiextensions.validation.expressions import check_schema_rules

    return tuple(check_schema_rules(orjson.loads(schema), path, None if old is None else orjson.loads(old)))


_NAMES = (
    "bsonobjectid uri email hostname ipv4 ipv6 cidr mac uuid uuid3 uuid4 uuid5 isbn isbn10 isbn13 creditcard ssn"
    " hexcolor rgbcolor byte password date duration datetime quantity k8sshortname k8slongname"
)
_KNOWN = frozenset(_NAMES.split())
"""Without dashes, as they are compared."""


def format_warnings(spec: JsonObject, old: JsonObject | None) -> list[str]:
    """One for each format that is unknown and was not there before."""
    before = _find_unknown_formats(old) if old else {}
    return [f'unrecognized format "{each}"' for each in _find_unknown_formats(spec) if each not in before]


def _find_unknown_formats(spec: JsonObject) -> dict[str, None]:
    return {
        node["format"]: None
        for schema in iter_schemas(spec)
        for node in walk_schema(schema)
        if node.get("format") and node.get("type") == "string" and node["format"].replace("-", "") not in _KNOWN
    }
