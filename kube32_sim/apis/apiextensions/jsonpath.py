"""Evaluate the JSONPath expressions used in CRDs, such as `.status.conditions[?(@.type=="Ready")].status`.

The dialect is that of client-go's `util/jsonpath`, without `range` and literal template text.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from operator import eq, ge, gt, le, lt, ne
from typing import Any

from kube32_sim.apimachinery.serializer.jsontext import count_values
from kube32_sim.apimachinery.util.integers import parse_clamped

MAX_LENGTH = 4096  # characters
# Each `..` or union multiplies the matches, so a short path can have exponentially many.
BASE_VISITS, VISITS_PER_VALUE, MAX_VISITS = 1000, 20, 1_000_000

_FIELD = re.compile(r"\.((?:\\.|[^.\[\]\\ ])+)")
_QUOTED = re.compile(r"\['((?:\\'|[^'])*)'\]|\[\"((?:\\\"|[^\"])*)\"\]")
_SLICE = re.compile(r"\[(-?\d*)(?::(-?\d*))?(?::(-?\d*))?\]")
_UNION = re.compile(r"\[([^\[\]?,]+(?:,[^\[\]?,]+)+)\]")
_FILTER = re.compile(r"\[\?\((.*?)\)\]")
_COMPARISON = re.compile(r"(@?[^\s=!<>]*(?:\[[^\]]*\])?)\s*(==|!=|<=|>=|<|>)\s*(.+)")
_LITERAL = re.compile(r"""'([^']*)'|"([^"]*)"|(true|false)|(-?\d+(?:\.\d+)?)""")


class JSONPathError(ValueError):
    """A JSONPath expression is malformed."""


class JSONPathLimitError(JSONPathError):
    """A JSONPath expression is too long, or needs too much work for an object."""


class _Budget:
    """Counts the values that the evaluation of a path visits in `root`."""

    def __init__(self, root: Any) -> None:
        self._root = root
        self._visits = 0
        self._limit = BASE_VISITS

    def visit(self) -> None:
        self._visits += 1
        if self._visits == BASE_VISITS:  # Most paths end sooner, and need not pay for measuring the object.
            self._limit = min(BASE_VISITS + VISITS_PER_VALUE * count_values(self._root), MAX_VISITS)
        if self._visits > self._limit:
            raise JSONPathLimitError(
                f"the JSONPath exceeds the simulator's limit of {self._limit} steps for this object; "
                "use fewer recursive descents (..) and unions"
            )


Step = Callable[[Any, _Budget], Iterator[Any]]


class JSONPath:
    """A compiled JSONPath. Braces and the leading `$` are optional. Invalid syntax raises `JSONPathError`."""

    __slots__ = ("_steps", "text")

    def __init__(self, text: str) -> None:
        if len(text) > MAX_LENGTH:
            raise JSONPathLimitError(f"the JSONPath exceeds the simulator's limit of {MAX_LENGTH} characters")
        self.text = text
        inner = text.strip()
        if inner.startswith("{") and inner.endswith("}"):
            inner = inner[1:-1]
        self._steps = tuple(_parse_steps(inner.removeprefix("$")))

    def find(self, value: Any) -> list[Any]:
        """Return all values that match the path, in order. Raise `JSONPathLimitError` if that is too much work."""
        return self.find_within(value, _Budget(value))

    def find_within(self, value: Any, budget: _Budget) -> list[Any]:
        budget.visit()
        matches = [value]
        for step in self._steps:
            nodes, matches = matches, []
            for node in nodes:
                for inner in step(node, budget):
                    budget.visit()
                    matches.append(inner)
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
    def step(value: Any, budget: _Budget) -> Iterator[Any]:
        if isinstance(value, dict) and name in value:
            yield value[name]

    return step


def _iter_children(value: Any, budget: _Budget) -> Iterator[Any]:
    if isinstance(value, dict):
        yield from value.values()
    elif isinstance(value, list):
        yield from value


def _iter_descendants(value: Any, budget: _Budget) -> Iterator[Any]:
    pending = [value]
    while pending:
        node = pending.pop()
        yield node
        pending += reversed(list(_iter_children(node, budget)))


def _parse_slice(match: re.Match[str]) -> Step:
    first, second, third = match.groups()
    if second is None and third is None:
        return _build_index_step(parse_clamped(first or "0"))  # `[]` is the first item, as in client-go
    part = slice(*(parse_clamped(text) if text else None for text in (first, second, third)))
    if part.step == 0:
        raise JSONPathError("step must be > 0")

    def step(value: Any, budget: _Budget) -> Iterator[Any]:
        if isinstance(value, list):
            yield from value[part]

    return step


def _build_index_step(index: int) -> Step:
    def step(value: Any, budget: _Budget) -> Iterator[Any]:
        if isinstance(value, list) and -len(value) <= index < len(value):
            yield value[index]

    return step


def _parse_filter(match: re.Match[str]) -> Step:
    predicate = _parse_condition(match.group(1).strip())

    def step(value: Any, budget: _Budget) -> Iterator[Any]:
        if isinstance(value, list):
            for item in value:
                budget.visit()
                if predicate(item, budget):
                    yield item

    return step


def _parse_union(match: re.Match[str]) -> Step:
    """Compile a union such as `[0,2]` or `['a','b']`."""
    parts = [JSONPath(f"[{part.strip()}]") for part in match.group(1).split(",")]

    def step(value: Any, budget: _Budget) -> Iterator[Any]:
        for part in parts:
            yield from part.find_within(value, budget)

    return step


def _parse_condition(text: str) -> Callable[[Any, _Budget], bool]:
    match = _COMPARISON.fullmatch(text)
    if match is None:
        exists = _parse_operand(text)
        return lambda item, budget: bool(exists(item, budget))
    left = _parse_operand(match[1])
    operator = match[2]
    right = _parse_operand(match[3].strip())
    compare = _build_comparator(_COMPARATORS[operator])
    return lambda item, budget: compare(left(item, budget), right(item, budget))


def _parse_operand(text: str) -> Callable[[Any, _Budget], Sequence[Any]]:
    if text.startswith("@"):
        return JSONPath(text[1:]).find_within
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
    return lambda item, budget: (literal,)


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
