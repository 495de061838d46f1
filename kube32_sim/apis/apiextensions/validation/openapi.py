"""Validate the constraints on every openAPIV3Schema, including list types and the fields of CEL rules."""

import re
from typing import NamedTuple

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.schema import EMBEDDED, PRESERVE_UNKNOWN_FIELDS, RULES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.field_paths import normalize_field_path
from kube32_sim.apis.apiextensions.structural.pruning import META_FIELDS
from kube32_sim.apis.apiextensions.validation.nodes import (
    COMBINATORS,
    LIST_TYPE,
    MAP_KEYS,
    MAP_TYPE,
    MAX_DEPTH,
    is_trivial,
)
from kube32_sim.apis.validation import validate_optional_enum

_ATOMIC_MSG = "must be atomic as item of a list with x-kubernetes-list-type=set"
_MAP_KEY_MSG = "this property is in x-kubernetes-list-map-keys, so it"


def validate_map_type(schema: JsonObject, path: str) -> list[FieldError]:
    """Validate `x-kubernetes-map-type`."""
    value = schema.get(MAP_TYPE)
    if value is None:
        return []
    errors = _require_type(schema, path, "object", "x-kubernetes-map-type")
    errors += validate_optional_enum(value, ("atomic", "granular"), f"{path}.{MAP_TYPE}")
    return errors


def _require_type(schema: JsonObject, path: str, kind: str, key: str) -> list[FieldError]:
    """Require the type `kind` for a schema that uses the extension `key`."""
    actual = schema.get("type", "")
    reason = f"must be {kind} if {key} is specified"
    if not actual:
        return [required(f"{path}.type", reason)]
    return [] if actual == kind else [invalid_value(f"{path}.type", actual, reason)]


def validate_list_type(schema: JsonObject, path: str, *, atomic_sets: bool, map_keys: bool) -> list[FieldError]:
    """Validate `x-kubernetes-list-type` and its map keys. See `ValidationOptions` for the flags."""
    value = schema.get(LIST_TYPE)
    errors: list[FieldError] = []
    if value is not None:
        errors = _require_type(schema, path, "array", LIST_TYPE)
        if not errors and atomic_sets and is_non_atomic_set(schema):
            errors = _validate_atomic_items(schema["items"], f"{path}.items")
        errors += validate_optional_enum(value, ("atomic", "set", "map"), f"{path}.{LIST_TYPE}")
    keys = schema.get(MAP_KEYS)
    reason = "must be map if x-kubernetes-list-map-keys is non-empty"
    if keys and value is None:
        errors.append(required(f"{path}.{LIST_TYPE}", reason))
    elif keys and value != "map":
        errors.append(invalid_value(f"{path}.{LIST_TYPE}", value, reason))
    if value == "map":
        errors += _validate_map_list(schema, path, keys or [])
    return errors + (validate_list_keys(schema, path) if map_keys else [])


def is_non_atomic_set(schema: JsonObject) -> bool:
    """Return whether a schema is a set whose items are non-atomic lists or objects."""
    items = schema.get("items")
    if schema.get(LIST_TYPE) != "set" or not isinstance(items, dict):
        return False
    if items.get("type") == "array":
        return items.get(LIST_TYPE) not in (None, "atomic")
    return items.get("type") == "object" and items.get(MAP_TYPE) != "atomic"


def _validate_atomic_items(items: JsonObject, path: str) -> list[FieldError]:
    """Return the field error for a set whose items are not atomic.

    As in upstream, the reported value is the items' `x-kubernetes-list-type`, even if the error's path ends in
    `x-kubernetes-map-type`.
    """
    key = LIST_TYPE if items["type"] == "array" else MAP_TYPE
    return [invalid_value(f"{path}.{key}", items.get(LIST_TYPE, "null"), _ATOMIC_MSG)]


def _validate_map_list(schema: JsonObject, path: str, keys: list[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    items = schema.get("items")
    if not keys:
        errors.append(required(f"{path}.{MAP_KEYS}", "must not be empty if x-kubernetes-list-type is map"))
    if items is None:
        errors.append(required(f"{path}.items", "must have a schema if x-kubernetes-list-type is map"))
    elif isinstance(items, list):
        reason = "must only have a single schema if x-kubernetes-list-type is map"
        errors.append(invalid_value(f"{path}.items", items, reason))
    elif items.get("type") != "object":
        reason = "must be object if parent array's x-kubernetes-list-type is map"
        errors.append(invalid_value(f"{path}.items.type", items.get("type", ""), reason))
    else:
        errors += _validate_keys(items, path, keys)
    return errors


def _validate_keys(items: JsonObject, path: str, keys: list[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    properties = items.get("properties") or {}
    for index, key in enumerate(keys):
        field = properties.get(key)
        if field is None:
            errors.append(invalid_value(f"{path}.{MAP_KEYS}", keys, "entries must all be names of item properties"))
        elif field.get("type") in ("array", "object"):
            reason = "must be a scalar type if parent array's x-kubernetes-list-type is map"
            errors.append(invalid_value(f"{path}.items.properties[{key}].type", items["type"], reason))
        if key in keys[:index]:
            errors.append(invalid_value(f"{path}.{MAP_KEYS}", keys, "must not contain duplicate entries"))
    return errors


def validate_list_keys(schema: JsonObject, path: str) -> list[FieldError]:
    """Check that the items of a `set` or `map` list are not nullable.

    Each key field of a `map` list must also be non-nullable, and must be required or have a default.
    """
    items = schema.get("items")
    kind = schema.get(LIST_TYPE)
    if not isinstance(items, dict) or kind not in ("set", "map"):
        return []
    errors: list[FieldError] = []
    if items.get("nullable"):
        reason = f"cannot be nullable when x-kubernetes-list-type is {kind}"
        errors.append(forbidden_field(f"{path}.items.nullable", reason))
    properties = items.get("properties") or {}
    required_fields = items.get("required") or ()
    for key in (schema.get(MAP_KEYS) or ()) if kind == "map" else ():
        field = properties.get(key)
        if field is None:
            continue
        if key not in required_fields and field.get("default") is None:
            reason = f"{_MAP_KEY_MSG} must have a default or be a required property"
            errors.append(required(f"{path}.items.properties[{key}].default", reason))
        if field.get("nullable"):
            errors.append(
                forbidden_field(f"{path}.items.properties[{key}].nullable", f"{_MAP_KEY_MSG} cannot be nullable")
            )
    return errors


_REASONS = ("FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired")
_has_newline = re.compile("[\n\r]").search


def validate_rules(schema: JsonObject, path: str) -> list[FieldError]:
    """Validate the fields of a schema's x-kubernetes-validations, without compiling them."""
    errors: list[FieldError] = []
    for index, rule in enumerate(schema.get(RULES) or ()):
        rule_path = f"{path}.{RULES}[{index}]"
        errors += _validate_rule_strings(rule, rule_path)
        expression = rule.get("messageExpression", "")
        if expression and not expression.strip():
            detail = "messageExpression must be non-empty if specified"
            errors.append(required(f"{rule_path}.messageExpression", detail))
        errors += validate_optional_enum(rule.get("reason"), _REASONS, f"{rule_path}.reason")
        errors += _validate_field_path(schema, rule.get("fieldPath", ""), f"{rule_path}.fieldPath")
    return errors


def _validate_rule_strings(rule: JsonObject, path: str) -> list[FieldError]:
    text = rule.get("rule", "").strip()
    message = rule.get("message", "")
    stripped = message.strip()
    if not text:
        return [required(f"{path}.rule", "rule is not specified")]
    if message and not stripped:
        return [invalid_value(f"{path}.message", message, "must be non-empty if specified")]
    if _has_newline(stripped):
        return [invalid_value(f"{path}.message", message, "must not contain line breaks")]
    if _has_newline(text) and not stripped:
        return [required(f"{path}.message", "message must be specified if rule contains line breaks")]
    return []


def _validate_field_path(schema: JsonObject, text: str, path: str) -> list[FieldError]:
    if not text:
        return []
    reasons = []
    if not text.strip():
        reasons.append("must be non-empty if specified")
    if _has_newline(text):
        reasons.append("must not contain line breaks")
    if not _find_conversion_error(schema) and not normalize_field_path(text, schema):
        reasons.append("must be a valid path")
    return [invalid_value(path, text, reason) for reason in reasons]


TYPES = ("array", "boolean", "integer", "number", "object", "string")
_EXTENSIONS = frozenset((PRESERVE_UNKNOWN_FIELDS, RULES, LIST_TYPE, MAP_KEYS, MAP_TYPE))
_UNSUPPORTED = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_UNCONVERTIBLE = ("id", "$schema", "$ref", "patternProperties", "dependencies", "additionalItems", "definitions")
_UNCOMMON = frozenset((*_UNCONVERTIBLE, "items", PRESERVE_UNKNOWN_FIELDS))
_UNIQUE_MSG = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"


class ValidationOptions(NamedTuple):
    """Rules that an update skips if the old schema already violates them.

    Attributes:
        require_known_types: Every `type` must be a known type.
        require_atomic_sets: Set items must be atomic.
        require_valid_map_keys: Set and map items must not be nullable, and map keys must be required or have defaults.
    """

    require_known_types: bool = True
    require_atomic_sets: bool = True
    require_valid_map_keys: bool = True


class _SchemaPosition(NamedTuple):
    """The context of a subschema. `no_default` gives the reason if defaults are forbidden there."""

    no_default: str = ""
    in_meta: bool = False
    is_root: bool = False


ROOT = _SchemaPosition(is_root=True)


class OpenAPIValidator:
    """Single-use visitor that collects the field errors of a schema.

    Attributes:
        unconvertible: The error that upstream reports when converting to a structural schema, or "".
        too_deep: Path of the first subschema nested beyond `MAX_DEPTH`, or "".
    """

    def __init__(self, options: ValidationOptions) -> None:
        self._options = options
        self.errors: list[FieldError] = []
        self.unconvertible = ""
        self.has_defaults = False
        self.has_rules = False
        self.too_deep = ""

    def visit(self, schema: JsonObject, path: str, position: _SchemaPosition = ROOT, depth: int = 0) -> None:
        if depth > MAX_DEPTH:
            self.too_deep = self.too_deep or path
            return
        self._check_forbidden_fields(schema, path, position)
        self._visit_children(schema, path, position, depth + 1)
        if not schema.keys().isdisjoint(_EXTENSIONS):
            self._check_extensions(schema, path)

    def _check_forbidden_fields(self, schema: JsonObject, path: str, position: _SchemaPosition) -> None:
        kind = schema.get("type", "")
        errors = self.errors
        if kind and self._options.require_known_types and kind not in TYPES:
            errors.append(not_supported(f"{path}.type", kind, TYPES))
        if schema.get("default") is not None:
            self.has_defaults = True
            if position.no_default:
                errors.append(forbidden_field(f"{path}.default", f"must not be set {position.no_default}"))
        if not schema.keys().isdisjoint(_UNCOMMON):
            errors += [
                forbidden_field(f"{path}.{key}", f"{key} is not supported") for key in _UNSUPPORTED if key in schema
            ]
            self.unconvertible = self.unconvertible or _find_conversion_error(schema)
        if kind == "null":
            errors.append(forbidden_field(f"{path}.type", "type cannot be set to null, use nullable as an alternative"))
        if isinstance(schema.get("items"), list):
            errors.append(forbidden_field(f"{path}.items", "items must be a schema object and not an array"))
        if position.in_meta and schema.get(EMBEDDED):
            errors.append(forbidden_field(f"{path}.{EMBEDDED}", "must not be used inside of resource meta"))
        if schema.get("uniqueItems"):
            errors.append(forbidden_field(f"{path}.uniqueItems", _UNIQUE_MSG))

    def _visit_children(self, schema: JsonObject, path: str, position: _SchemaPosition, depth: int) -> None:
        inner = position._replace(is_root=False) if position.is_root else position
        self._visit_additional_properties(schema, path, inner, depth)
        if properties := schema.get("properties"):
            self._visit_properties(properties, schema, path, position, depth)
        if schema.get("not") is not None:
            self.visit(schema["not"], f"{path}.not", inner, depth)
        for key in COMBINATORS:
            for index, child in enumerate(schema.get(key) or ()):
                self.visit(child, f"{path}.{key}[{index}]", inner, depth)
        for name, child in sorted((schema.get("definitions") or {}).items()):
            self.visit(child, f"{path}.definitions[{name}]", inner, depth)
        items = schema.get("items")
        if isinstance(items, list):
            for index, child in enumerate(items):
                self.visit(child, f"{path}.items[{index}]", inner, depth)
        elif items is not None and not is_trivial(items):
            self.visit(items, f"{path}.items", inner, depth)
        for name, child in sorted((schema.get("dependencies") or {}).items()):
            if isinstance(child, dict):
                self.visit(child, f"{path}.dependencies[{name}]", inner, depth)

    def _visit_additional_properties(self, schema: JsonObject, path: str, inner: _SchemaPosition, depth: int) -> None:
        values = schema.get("additionalProperties")
        if values is None:
            return
        if schema.get("properties") and values is not True:
            reason = "additionalProperties and properties are mutual exclusive"
            self.errors.append(forbidden_field(f"{path}.additionalProperties", reason))
        if isinstance(values, dict):
            if inner.in_meta:
                inner = inner._replace(no_default="inside additionalProperties applying to object metadata")
            self.visit(values, f"{path}.additionalProperties", inner, depth)

    def _visit_properties(
        self, properties: JsonObject, schema: JsonObject, path: str, position: _SchemaPosition, depth: int
    ) -> None:
        has_meta = position.is_root or schema.get(EMBEDDED)
        inner = position._replace(is_root=False) if position.is_root else position
        for name, child in sorted(properties.items()):
            if is_trivial(child):
                continue
            child_position = inner
            if has_meta and name in META_FIELDS:
                forbidden = f"in top-level {name}" if position.is_root else inner.no_default
                child_position = _SchemaPosition(forbidden, in_meta=True)
            self.visit(child, f"{path}.properties[{name}]", child_position, depth)

    def _check_extensions(self, schema: JsonObject, path: str) -> None:
        errors = self.errors
        options = self._options
        if schema.get(PRESERVE_UNKNOWN_FIELDS) is False:
            errors.append(invalid_value(f"{path}.{PRESERVE_UNKNOWN_FIELDS}", False, "must be true or undefined"))
        errors += validate_map_type(schema, path)
        errors += validate_list_type(
            schema, path, atomic_sets=options.require_atomic_sets, map_keys=options.require_valid_map_keys
        )
        if schema.get(RULES):
            self.has_rules = True
            errors += validate_rules(schema, path)


def _find_conversion_error(schema: JsonObject) -> str:
    for key in _UNCONVERTIBLE:
        if schema.get(key) not in (None, "", {}) or (key == "additionalItems" and key in schema):
            return f"OpenAPIV3Schema '{key.removeprefix('$') if key == '$schema' else key}' is not supported"
    if isinstance(schema.get("items"), list):
        return "OpenAPIV3Schema 'items' must be a schema, but is an array"
    if schema.get(PRESERVE_UNKNOWN_FIELDS) is False:
        return f"internal error: '{PRESERVE_UNKNOWN_FIELDS}' must be true or undefined"
    return ""
