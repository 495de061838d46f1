"""Resolve the paths in `selectableFields` and in the `fieldPath` of CEL rules."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject

_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "'": "'", "\\": "\\"}
_escapes = re.compile(r"\\.")
_TOKEN = re.compile(
    r"'(?:[^']|(?<=\\)')*(?:(?<!\\)'|\Z)"  # a quoted string, which may be unterminated
    r"|[^.\[\]]+"  # a name
    r"|[.\[\]]"
)
_NO_FIELD_MSG = "does not refer to a valid field"
_UNEXPECTED_END_MSG = "unexpected end of JSON path"


class FieldPathError(ValueError):
    """An invalid field path. The message matches upstream."""


class FieldPath(NamedTuple):
    """A resolved path: its display text, its first segment, and its target schema (None if unconstrained)."""

    text: str
    root: str
    schema: JsonObject | None


def resolve_field_path(text: str, schema: JsonObject, *, brackets: bool = True) -> FieldPath:
    """Resolve a path against a schema, or raise `FieldPathError`. `['name']` is valid only if `brackets` is true."""
    tokens = iter(_TOKEN.findall(text))
    current: JsonObject | None = schema
    steps: list[tuple[str, bool]] = []
    for token in tokens:
        if token == "[":
            if not brackets:
                raise FieldPathError("array notation is not allowed")
            name = _parse_subscript(tokens)
        elif token == ".":
            name = _read_next_token(tokens)
        else:
            raise FieldPathError(f"expected [ or . but got: {token}")
        is_property, current = _resolve_step(current, name)
        steps.append((name, is_property))
        if token == "[" and (end := _read_next_token(tokens)) != "]":
            raise FieldPathError(f"expected ] but got {end}")
    formatted = "".join(f".{name}" if is_property else f"[{name}]" for name, is_property in steps).removeprefix(".")
    return FieldPath(formatted, steps[0][0] if steps else "", current)


def normalize_field_path(text: str, schema: JsonObject) -> str:
    """Return a rule's `fieldPath` as errors show it, such as `a.b[key]`, or "" if it is invalid."""
    try:
        return resolve_field_path(text, schema).text
    except FieldPathError:
        return ""


def _read_next_token(tokens: Iterator[str]) -> str:
    token = next(tokens, None)
    if token is None:
        raise FieldPathError(_UNEXPECTED_END_MSG)
    return token


def _parse_subscript(tokens: Iterator[str]) -> str:
    token = _read_next_token(tokens)
    if len(token) < 2 or token[0] != "'" or token[-1] != "'":
        raise FieldPathError(f"expected single quoted string but got {token}")
    return _escapes.sub(_unescape, token[1:-1])


def _unescape(match: re.Match[str]) -> str:
    try:
        return _ESCAPES[match[0][1]]
    except KeyError:
        raise FieldPathError(f"invalid string literal: invalid escape char {match[0]}") from None


def _resolve_step(schema: JsonObject | None, name: str) -> tuple[bool, JsonObject | None]:
    """Look up `name` in a schema and return `(is a declared property, schema of the value)`.

    The first element is false for a map key. Raise `FieldPathError` if the schema does not allow the name.
    """
    properties = (schema or {}).get("properties")
    if properties:
        if name not in properties:
            raise FieldPathError(_NO_FIELD_MSG)
        return True, properties[name]
    values = (schema or {}).get("additionalProperties")
    if values is None:
        raise FieldPathError(_NO_FIELD_MSG)
    return False, values if isinstance(values, dict) else None
