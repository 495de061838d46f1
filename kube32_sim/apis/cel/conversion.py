"""Convert the JSON values of custom resources to CEL values according to their schema.

JSON has no timestamps, durations, bytes or sets and does not distinguish 1 from 1.0, and some property names must be
escaped. Subtrees that need no conversion are not traversed.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.cel.cost_sizes import escape_property_name
from kube32_sim.apis.cel.functions.times import from_datetime
from kube32_sim.apis.cel.values import (
    NANOS_PER_SECOND,
    Duration,
    SchemaObject,
    Timestamp,
    UnorderedList,
)

Converter = Callable[[Any], Any]

_DURATION_PART = re.compile(r"([0-9]*\.?[0-9]+)\s*([a-zA-Zµμ]+)")
_SECONDS_PER_UNIT = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, "w": 604800.0}
_UNIT_ALIASES = {"µs": "us", "μs": "us", "hr": "h"}


def build_converter(schema: JsonObject) -> Converter | None:
    """Return a function that converts values of this schema, or None if they need no conversion."""
    if schema.get("x-kubernetes-int-or-string"):
        return None
    match schema.get("type"):
        case "number":
            return _convert_number
        case "string":
            return _FORMAT_CONVERTERS.get(schema.get("format", ""))
        case "array":
            return _build_list_converter(schema)
        case "object":
            return _build_object_converter(schema)
    return None


def _build_list_converter(schema: JsonObject) -> Converter | None:
    inner = build_converter(schema.get("items") or {})
    if schema.get("x-kubernetes-list-type") in ("set", "map"):
        key_fields = [escape_property_name(name) or name for name in schema.get("x-kubernetes-list-map-keys") or ()]
        return partial(_convert_unordered_list, inner, key_fields)
    return None if inner is None else partial(_convert_list, inner)


def _build_object_converter(schema: JsonObject) -> Converter | None:
    values = schema.get("additionalProperties")
    if isinstance(values, dict):
        inner = build_converter(values)
        return None if inner is None else partial(_convert_map, inner)
    fields = {}
    for name, property_schema in (schema.get("properties") or {}).items():
        identifier = escape_property_name(name)
        inner = build_converter(property_schema)
        if inner is not None or identifier not in (None, name) or property_schema.get("nullable"):
            fields[name] = (identifier or name, inner)
    return partial(_convert_object, fields) if fields else None


def _convert_object(fields: dict[str, tuple[str, Converter | None]], value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    converted = SchemaObject()
    for name, item in value.items():
        identifier, inner = fields.get(name, (name, None))
        converted[identifier] = item if inner is None else inner(item)
    return converted


def _convert_map(inner: Converter, value: Any) -> Any:
    return {key: inner(item) for key, item in value.items()} if isinstance(value, dict) else value


def _convert_list(inner: Converter, value: Any) -> Any:
    return [inner(item) for item in value] if isinstance(value, list) else value


def _convert_unordered_list(inner: Converter | None, key_fields: list[str], value: Any) -> Any:
    if not isinstance(value, list):
        return value
    return UnorderedList(value if inner is None else map(inner, value), key_fields)


def _convert_number(value: Any) -> Any:
    return float(value) if isinstance(value, int) and not isinstance(value, bool) else value


def _build_string_converter(parse: Callable[[str], Any]) -> Converter:
    """Wrap a parser so that invalid strings pass through unchanged. Schema validation reports them."""

    def convert(value: Any) -> Any:
        try:
            return parse(value) if isinstance(value, str) else value
        except (ValueError, OverflowError):
            return value

    return convert


def _parse_date_time(text: str) -> Timestamp:
    parsed = datetime.fromisoformat(re.sub(r"(\.[0-9]{6})[0-9]+", r"\1", text.upper()))
    return from_datetime(parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC))


def _parse_date(text: str) -> Timestamp:
    return from_datetime(datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC))


def _parse_duration(text: str) -> Duration:
    """Parse a duration in Go syntax (`1h30m`) or with spelled-out units (`3 days`)."""
    nanos = 0
    for amount, word in _DURATION_PART.findall(text):
        nanos += round(float(amount) * _SECONDS_PER_UNIT[_parse_unit(word)] * NANOS_PER_SECOND)
    return Duration(-nanos if text.startswith("-") else nanos)


def _parse_unit(word: str) -> str:
    word = _UNIT_ALIASES.get(word, word.lower())
    if word in _SECONDS_PER_UNIT:
        return word
    for start, unit in (("milli", "ms"), ("micro", "us"), ("nano", "ns")):
        if word.startswith(start):
            return unit
    return word[0] if word[0] in _SECONDS_PER_UNIT else "s"


_FORMAT_CONVERTERS: dict[str, Converter] = {
    "date-time": _build_string_converter(_parse_date_time),
    "date": _build_string_converter(_parse_date),
    "duration": _build_string_converter(_parse_duration),
    "byte": _build_string_converter(partial(base64.b64decode, validate=True)),
}
