"""Convert the JSON values of custom resources to CEL values according to their schema.

JSON has no timestamps, durations, bytes or sets, and does not distinguish 1 from 1.0.
"""

import base64
import re
from collections.abc import Callable
from functools import partial
from typing import Any

from kube32_sim.apimachinery.managedfields.gotext import get_type_name
from kube32_sim.apimachinery.mock_defenses.unmocked import UTC, datetime
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.cel.functions.times import from_datetime
from kube32_sim.apis.cel.types import escape_property_name
from kube32_sim.apis.cel.values import (
    Duration,
    SchemaMap,
    SchemaObject,
    Timestamp,
    UnorderedList,
)
from kube32_sim.apis.string_formats import parse_duration_format

_JSON_TYPES: dict[str, tuple[tuple[type, ...], str]] = {
    "object": ((dict,), "expected a map for the provided schema with type=object"),
    "array": ((list,), "expected an array for the provided schema with type=array"),
    "string": ((str,), "expected string, got {}"),
    "number": ((int, float), "expected float, got {}"),
    "integer": ((int,), "expected int, got {}"),
    "boolean": ((bool,), "expected bool, got {}"),
    "int-or-string": ((int, str), "expected XIntOrString value to be either a string or integer"),
}
"""The Python types that each schema type allows, and upstream's message for any other."""


def to_cel_value(schema: JsonObject, value: Any) -> Any:
    """Convert a JSON value. The entries of an object or map are converted when they are read.

    Raises:
        ValueError: The value does not match the schema, as can happen to one that was stored under an earlier schema.
    """
    kind = "int-or-string" if schema.get("x-kubernetes-int-or-string") else schema.get("type", "")
    if value is None or kind not in _JSON_TYPES:
        return value
    allowed, problem = _JSON_TYPES[kind]
    if type(value) not in allowed:
        raise ValueError(f"invalid data, {problem.format(get_type_name(value))}")
    match kind:
        case "object":
            return _convert_object(schema, value)
        case "array":
            return _convert_list(schema, value)
        case "string":
            return _convert_string(schema.get("format", ""), value)
        case "number":
            return float(value)
    return value


def _convert_object(schema: JsonObject, value: JsonObject) -> JsonObject:
    if isinstance(values := schema.get("additionalProperties"), dict):
        return SchemaMap(value, lambda _, item: to_cel_value(values, item))
    properties = schema.get("properties") or {}
    return SchemaObject(value, lambda name, item: to_cel_value(properties.get(name, {}), item))


def _convert_list(schema: JsonObject, value: list[Any]) -> list[Any]:
    items = [to_cel_value(schema.get("items") or {}, item) for item in value]
    if schema.get("x-kubernetes-list-type") in ("set", "map"):
        # Upstream looks for a key field under its escaped name, and so never finds one such as `namespace`. Items
        # that differ only in that field then collide, and the list is not even equal to itself.
        key_fields = [escape_property_name(name) or name for name in schema.get("x-kubernetes-list-map-keys") or ()]
        return UnorderedList(items, key_fields)
    return items


def _convert_string(format_name: str, text: str) -> Any:
    parse = _PARSERS.get(format_name)
    try:
        return text if parse is None else parse(text)
    except (ValueError, OverflowError) as error:
        raise ValueError(f"Invalid {format_name} formatted string {text}: {error}") from None


def _parse_date_time(text: str) -> Timestamp:
    parsed = datetime.fromisoformat(re.sub(r"(\.[0-9]{6})[0-9]+", r"\1", text.upper()))
    return from_datetime(parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC))


def _parse_date(text: str) -> Timestamp:
    return from_datetime(datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC))


_PARSERS: dict[str, Callable[[str], Any]] = {
    "date-time": _parse_date_time,
    "date": _parse_date,
    "duration": lambda text: Duration(parse_duration_format(text)),
    "byte": partial(base64.b64decode, validate=True),
}
