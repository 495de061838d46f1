"""Copy and compare JSON values as Go does, and read types, subschemas and enums from schemas."""

import json
from functools import cached_property
from typing import Any

from kube32_sim.apimachinery.managedfields.gotext import format_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apimachinery.util.integers import MAX_INT64, MIN_INT64
from kube32_sim.apis.string_formats import get_format_checker

_NUMERIC_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}


def deep_copy(value: Any) -> Any:
    """Recursively copy a JSON value."""
    kind = type(value)
    if kind is dict:
        return {name: deep_copy(item) for name, item in value.items()}
    return [deep_copy(item) for item in value] if kind is list else value


def to_go_json(value: Any) -> Any:
    """Return a copy of a value with sorted map keys, and with whole floats below 1e21 as integers, as Go prints it."""
    if isinstance(value, dict):
        return {name: to_go_json(value[name]) for name in sorted(value)}
    if isinstance(value, float) and abs(value) < 1e21 and value == int(value):
        return int(value)
    return [to_go_json(item) for item in value] if isinstance(value, list) else value


def get_json_type(value: Any) -> tuple[str, str]:
    """Return a value's OpenAPI (type, format). An integer outside of int64 counts as a float."""
    kind = type(value)
    if kind is int:
        return ("integer", "int64") if MIN_INT64 <= value <= MAX_INT64 else ("number", "float64")
    if kind is float:
        return "number", "float64"
    return {str: "string", bool: "boolean", list: "array", dict: "object"}[kind], ""


def get_allowed_types(schema: JsonObject) -> tuple[str, ...]:
    """Return the types that a schema allows. An empty tuple means any type."""
    if schema.get("x-kubernetes-int-or-string"):
        return ("integer", "string")
    return (schema["type"],) if schema.get("type") else ()


def get_known_format(schema: JsonObject) -> str:
    """Return a schema's format if upstream supports it for the schema's type, or "" otherwise."""
    name = schema.get("format") or ""
    types = get_allowed_types(schema)
    if not name or (len(types) == 1 and types[0] in _NUMERIC_FORMATS):
        return name if name and name in _NUMERIC_FORMATS[types[0]] else ""
    if len(types) == 1 and types[0] != "string":
        return ""
    return name if get_format_checker(name) is not None else ""


def get_additional_properties(schema: JsonObject) -> JsonObject | None:
    """Return `additionalProperties` if it is a schema rather than a boolean."""
    child = schema.get("additionalProperties")
    return child if isinstance(child, dict) else None


def get_items_schema(schema: JsonObject) -> JsonObject | None:
    child = schema.get("items")
    return child if isinstance(child, dict) else None


def get_child_schema(schema: JsonObject, name: str) -> JsonObject | None:
    """Return the schema of a property, falling back to `additionalProperties`."""
    properties = schema.get("properties")
    if properties and name in properties:
        child: JsonObject = properties[name]
        return child
    return get_additional_properties(schema)


def should_drop_null(schema: JsonObject | None) -> bool:
    """Return whether a null is dropped because the field is not nullable and has no default."""
    return schema is not None and not schema.get("nullable") and schema.get("default") is None


_CACHE_SIZE = 256
_cache: dict[int, EnumValues] = BoundedDict(_CACHE_SIZE)


class EnumValues:
    """The values of a schema's enum, indexed for constant-time membership tests."""

    def __init__(self, values: list[Any]) -> None:
        self.values = values
        self.texts = frozenset(value for value in values if isinstance(value, str))
        self._floats = frozenset(value for value in values if isinstance(value, float))
        self._integers = frozenset(value for value in values if type(value) is int)
        self._others = frozenset(_build_enum_key(value) for value in values if isinstance(value, bool | dict | list))

    def __contains__(self, value: Any) -> bool:
        """Test membership, converting a number to the enum's numeric type first. Null is never a member."""
        if isinstance(value, str):
            return value in self.texts
        if type(value) is int:
            return value in self._integers or (bool(self._floats) and float(value) in self._floats)
        if isinstance(value, float):
            return value in self._floats or (abs(value) < 1 << 63 and int(value) in self._integers)
        return value is not None and bool(self._others) and _build_enum_key(value) in self._others

    @cached_property
    def formatted_values(self) -> str:
        return format_value(self.values)


def _build_enum_key(value: Any) -> str:
    """Return a hashable key that distinguishes 1, 1.0 and true, as Go's DeepEqual does."""
    return json.dumps(value, sort_keys=True)


def get_enum(values: list[Any]) -> EnumValues:
    """Return a cached `EnumValues` lookup for a schema's list of enum values."""
    enum = _cache.get(id(values))
    if enum is None or enum.values is not values:
        enum = _cache[id(values)] = EnumValues(values)
    return enum
