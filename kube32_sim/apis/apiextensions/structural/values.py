"""Compare and format JSON values as Go does, and test enum membership."""

from __future__ import annotations

import json
from functools import cached_property
from typing import Any

from kube32_sim.apimachinery.managedfields.gotext import format_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.formats import get_format_checker

MAX_INT64, MIN_INT64 = (1 << 63) - 1, -(1 << 63)
_MAX_SAFE_INTEGER = (1 << 53) - 1
"""The largest float that go-openapi takes for an integer."""

_NUMERIC_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}


def deep_copy(value: Any) -> Any:
    """A value that shares nothing which could change."""
    kind = type(value)
    if kind is dict:
        return {name: deep_copy(item) for name, item in value.items()}
    return [deep_copy(item) for item in value] if kind is list else value


def copy_normalized(value: Any) -> Any:
    """A copy of what no schema speaks of, as it is when it is read again."""
    kind = type(value)
    if kind is dict:
        return {name: copy_normalized(item) for name, item in value.items()}
    if kind is list:
        return [copy_normalized(item) for item in value]
    return normalize_float(value, None) if kind is float else value


def normalize_float(value: float, schema: JsonObject | None) -> float:
    """A float as it is when it is read again: an integer where it has no fraction, for Go writes none then.

    Go's clients could not read `1.0` into an integer.  Where the schema wants something else it stays what it is.
    """
    types = allowed_types(schema or {})
    return int(value) if is_integral(value) and (not types or not _NUMERIC_FORMATS.keys().isdisjoint(types)) else value


def deep_equal(left: Any, right: Any) -> bool:
    """Go's DeepEqual."""
    kind = type(left)
    if kind is not type(right):
        return False
    if kind is dict:
        return left.keys() == right.keys() and all(map(deep_equal, left.values(), map(right.__getitem__, left)))
    if kind is list:
        return len(left) == len(right) and all(map(deep_equal, left, right))
    return bool(left == right)


def to_go_json(value: Any) -> Any:
    """A value as Go's JSON has it: maps sorted, floats without a fraction where there is none."""
    if isinstance(value, dict):
        return {name: to_go_json(value[name]) for name in sorted(value)}
    if isinstance(value, float) and abs(value) < 1e21 and value == int(value):
        return int(value)
    return [to_go_json(item) for item in value] if isinstance(value, list) else value


def is_integral(value: float) -> bool:
    """Whether a float counts as an integer."""
    return -_MAX_SAFE_INTEGER <= value <= _MAX_SAFE_INTEGER and value == int(value)


def json_type(value: Any) -> tuple[str, str]:
    """The type and the format that a value has by itself; an integer that Go cannot hold is a float."""
    kind = type(value)
    if kind is int:
        return ("integer", "int64") if MIN_INT64 <= value <= MAX_INT64 else ("number", "float64")
    if kind is float:
        return "number", "float64"
    return {str: "string", bool: "boolean", list: "array", dict: "object"}[kind], ""


def allowed_types(schema: JsonObject) -> tuple[str, ...]:
    """The types a schema allows; none: any."""
    if schema.get("x-kubernetes-int-or-string"):
        return ("integer", "string")
    return (schema["type"],) if schema.get("type") else ()


def known_format(schema: JsonObject) -> str:
    """The format of a schema, where upstream knows it for that type."""
    name = schema.get("format") or ""
    types = allowed_types(schema)
    if not name or (len(types) == 1 and types[0] in _NUMERIC_FORMATS):
        return name if name and name in _NUMERIC_FORMATS[types[0]] else ""
    if len(types) == 1 and types[0] != "string":
        return ""
    return name if get_format_checker(name) is not None else ""


def additional_properties(schema: JsonObject) -> JsonObject | None:
    """The schema of properties that have no name of their own."""
    found = schema.get("additionalProperties")
    return found if isinstance(found, dict) else None


def items_schema(schema: JsonObject) -> JsonObject | None:
    found = schema.get("items")
    return found if isinstance(found, dict) else None


def child_schema(schema: JsonObject, name: str) -> JsonObject | None:
    """The schema of what is under a name in an object."""
    properties = schema.get("properties")
    if properties and name in properties:
        found: JsonObject = properties[name]
        return found
    return additional_properties(schema)


def should_drop_null(schema: JsonObject | None) -> bool:
    """Whether a null is dropped: the schema allows none, and no default comes in its place."""
    return schema is not None and not schema.get("nullable") and schema.get("default") is None


# Enums of schemas: one lookup tells whether a value is in one, however long it is. `fast_validation` and `validation`
# ask; both may ask for each of many values.

_CACHE_SIZE = 256
_cache: dict[int, EnumValues] = {}


class EnumValues:
    """values: of a schema's enum; never changed."""

    def __init__(self, values: list[Any]) -> None:
        self.values = values
        self.texts = frozenset(value for value in values if isinstance(value, str))
        self._floats = frozenset(value for value in values if isinstance(value, float))
        self._integers = frozenset(value for value in values if type(value) is int)
        self._others = frozenset(_key(value) for value in values if isinstance(value, bool | dict | list))

    def __contains__(self, value: Any) -> bool:
        """A number is converted to the enum's kind of number first; null is never in it."""
        if isinstance(value, str):
            return value in self.texts
        if type(value) is int:
            return value in self._integers or (bool(self._floats) and float(value) in self._floats)
        if isinstance(value, float):
            return value in self._floats or (abs(value) < 1 << 63 and int(value) in self._integers)
        return value is not None and bool(self._others) and _key(value) in self._others

    @cached_property
    def shown(self) -> str:
        """As Go's `%v` has the list."""
        return format_value(self.values)


def _key(value: Any) -> str:
    """The same for what Go's DeepEqual takes for the same: 1, 1.0 and true differ."""
    return json.dumps(value, sort_keys=True)


def get_enum(values: list[Any]) -> EnumValues:
    """The last ones asked for are kept: a list of wrong values asks for each of them."""
    found = _cache.get(id(values))
    if found is None or found.values is not values:
        if len(_cache) >= _CACHE_SIZE:
            _cache.clear()
        found = _cache[id(values)] = EnumValues(values)
    return found
