"""Evaluate the JSONPath expressions used in CRDs, such as `.status.conditions[?(@.type=="Ready")].status`.

The dialect is that of client-go's `util/jsonpath`, without `range` and literal template text.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from operator import eq, ge, gt, le, lt, ne
from typing import Any

from kube32_sim.apimachinery.util.integers import parse_clamped

Step = Callable[[Any], Iterator[Any]]

_FIELD = re.compile(r"\.((?:\\.|[^.\[\]\\ ])+)")
_QUOTED = re.compile(r"\['((?:\\'|[^'])*)'\]|\[\"((?:\\\"|[^\"])*)\"\]")
_SLICE = re.compile(r"\[(-?\d*)(?::(-?\d*))?(?::(-?\d*))?\]")
_UNION = re.compile(r"\[([^\[\]?,]+(?:,[^\[\]?,]+)+)\]")
_FILTER = re.compile(r"\[\?\((.*?)\)\]")
_COMPARISON = re.compile(r"(@?[^\s=!<>]*(?:\[[^\]]*\])?)\s*(==|!=|<=|>=|<|>)\s*(.+)")
_LITERAL = re.compile(r"""'([^']*)'|"([^"]*)"|(true|false)|(-?\d+(?:\.\d+)?)""")


class JSONPathError(ValueError):
    """A JSONPath expression is malformed."""


class JSONPath:
    """A compiled JSONPath. Braces and the leading `$` are optional. Invalid syntax raises `JSONPathError`."""

    __slots__ = ("_steps", "text")

    def __init__(self, text: str) -> None:
        self.text = text
        inner = text.strip()
        if inner.startswith("{") and inner.endswith("}"):
            inner = inner[1:-1]
        self._steps = tuple(_parse_steps(inner.removeprefix("$")))

    def find(self, value: Any) -> list[Any]:
        """Return all values that match the path, in order."""
        matches = [value]
        for step in self._steps:
            matches = [inner for node in matches for inner in step(node)]
            if not matches:
                break
        return matches


def _parse_steps(text: str) -> Iterator[Step]:
    position = 0
    while position < len(text):
        if text.startswith("..", position):
            position += 1
            yield _iter_descendants
            continue
        for pattern, parse in _STEP_PARSERS:
            match = pattern.match(text, position)
            if match is not None:
                yield parse(match)
                position = match.end()
                break
        else:
            raise JSONPathError(f"unrecognized character in action: {text[position]!r} of {text!r}")


def _parse_field(match: re.Match[str]) -> Step:
    name = re.sub(r"\\(.)", r"\1", match.group(1))
    return _iter_children if name == "*" else _build_field_step(name)


def _parse_quoted_field(match: re.Match[str]) -> Step:
    text = match.group(1) if match.group(1) is not None else match.group(2)
    return _build_field_step(re.sub(r"\\(.)", r"\1", text))


def _build_field_step(name: str) -> Step:
    def step(value: Any) -> Iterator[Any]:
        if isinstance(value, dict) and name in value:
            yield value[name]

    return step


def _iter_children(value: Any) -> Iterator[Any]:
    if isinstance(value, dict):
        yield from value.values()
    elif isinstance(value, list):
        yield from value


def _iter_descendants(value: Any) -> Iterator[Any]:
    yield value
    for inner in _iter_children(value):
        yield from _iter_descendants(inner)


def _parse_slice(match: re.Match[str]) -> Step:
    first, second, third = match.groups()
    if second is None and third is None:
        return _build_index_step(parse_clamped(first or "0"))  # `[]` is the first item, as in client-go
    part = slice(*(parse_clamped(text) if text else None for text in (first, second, third)))
    if part.step == 0:
        raise JSONPathError("step must be > 0")

    def step(value: Any) -> Iterator[Any]:
        if isinstance(value, list):
            yield from value[part]

    return step


def _build_index_step(index: int) -> Step:
    def step(value: Any) -> Iterator[Any]:
        if isinstance(value, list) and -len(value) <= index < len(value):
            yield value[index]

    return step


def _parse_filter(match: re.Match[str]) -> Step:
    predicate = _parse_condition(match.group(1).strip())

    def step(value: Any) -> Iterator[Any]:
        if isinstance(value, list):
            yield from (item for item in value if predicate(item))

    return step


def _parse_union(match: re.Match[str]) -> Step:
    """Compile a union such as `[0,2]` or `['a','b']`."""
    parts = [JSONPath(f"[{part.strip()}]") for part in match.group(1).split(",")]

    def step(value: Any) -> Iterator[Any]:
        for part in parts:
            yield from part.find(value)

    return step


def _parse_condition(text: str) -> Callable[[Any], bool]:
    match = _COMPARISON.fullmatch(text)
    if match is None:
        exists = _parse_operand(text)
        return lambda item: bool(exists(item))
    left = _parse_operand(match[1])
    operator = match[2]
    right = _parse_operand(match[3].strip())
    compare = _build_comparator(_COMPARATORS[operator])
    return lambda item: compare(left(item), right(item))


def _parse_operand(text: str) -> Callable[[Any], Sequence[Any]]:
    if text.startswith("@"):
        return JSONPath(text[1:]).find
    match = _LITERAL.fullmatch(text)
    if match is None:
        raise JSONPathError(f"unrecognized operand {text!r} in a JSONPath filter")
    single, double, boolean, number = match.groups()
    if boolean is not None:
        literal: Any = boolean == "true"
    elif number is not None:
        literal = float(number) if "." in number else parse_clamped(number)
    else:
        literal = single if single is not None else double
    return lambda item: (literal,)


def _build_comparator(compare: Callable[[Any, Any], bool]) -> Callable[[Sequence[Any], Sequence[Any]], bool]:
    """Return a predicate that applies `compare` to the results of two filter operands.

    The predicate is false unless each operand has exactly one result and both are strings, numbers or booleans of the
    same JSON type.
    """

    def predicate(left: Sequence[Any], right: Sequence[Any]) -> bool:
        if len(left) != 1 or len(right) != 1:
            return False
        value = left[0]
        other = right[0]
        same_type = isinstance(value, str) == isinstance(other, str) and isinstance(value, bool) == isinstance(
            other, bool
        )
        scalar = isinstance(value, str | int | float) and isinstance(other, str | int | float)
        return same_type and scalar and compare(value, other)

    return predicate


_COMPARATORS = {"==": eq, "!=": ne, "<": lt, ">": gt, "<=": le, ">=": ge}

_STEP_PARSERS: Sequence[tuple[re.Pattern[str], Callable[[re.Match[str]], Step]]] = (
    (_FILTER, _parse_filter),
    (_QUOTED, _parse_quoted_field),
    (re.compile(r"\[\*\]"), lambda _: _iter_children),
    (_SLICE, _parse_slice),
    (_UNION, _parse_union),
    (_FIELD, _parse_field),
)


def parse_simple_path(text: str) -> tuple[str, ...]:
    """Split a dotted path such as `.spec.replicas` into field names."""
    if not text:
        return ()
    return tuple(text.removeprefix(".").split("."))
