"""Parse label selectors and match them against labels.

The grammar and error messages follow apimachinery's `pkg/labels`.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import starmap
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, bad_request, format_aggregate, format_go_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped, parse_int64
from kube32_sim.apimachinery.validation.names import validate_label_value, validate_qualified_name

Labels = Mapping[str, str]

_BINARY_OPERATORS = "in, notin, =, ==, !=, gt, lt"
_TOKEN = re.compile(r"[ \t\r\n]*(==|!=|[=!(),<>]|[^ \t\r\n=!(),<>]+|$)")
_SPECIAL = frozenset(("==", "!=", "=", "!", "(", ")", ",", "<", ">", ""))


class Requirement(NamedTuple):
    """One term of a label selector. `operator` is =, ==, !=, in, notin, exists, !, > or <."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.operator == "exists":
            return self.key
        if self.operator == "!":
            return f"!{self.key}"
        if self.operator in ("in", "notin"):
            return f"{self.key} {self.operator} ({','.join(self.values)})"
        return f"{self.key}{self.operator}{self.values[0]}"


def _build_comparison_predicate(key: str, operator: str, threshold: int) -> Callable[[Labels], bool]:
    def matches(labels: Labels) -> bool:
        text = labels.get(key)
        value = None if text is None else parse_int64(text)
        return value is not None and (value > threshold if operator == ">" else value < threshold)

    return matches


def _build_membership_predicate(key: str, allowed: frozenset[str]) -> Callable[[Labels], bool]:
    return lambda labels: labels.get(key) in allowed


def _build_predicates(requirements: Iterable[Requirement]) -> list[Callable[[Labels], bool]]:
    """Merge requirements into predicates whose cost depends on the number of labels, not of requirements.

    A label satisfies at most three predicates for its key, and matching stops at the first predicate that fails.
    Negative requirements also hold for missing labels, so they are merged across keys.
    """
    allowed: dict[str, frozenset[str]] = {}
    thresholds: dict[tuple[str, str], int] = {}
    present: set[str] = set()
    absent: set[str] = set()
    excluded: set[tuple[str, str]] = set()
    for key, operator, values in requirements:
        if operator in ("=", "==", "in"):
            allowed[key] = allowed[key].intersection(values) if key in allowed else frozenset(values)
        elif operator in ("!=", "notin"):
            excluded.update((key, value) for value in values)
        elif operator in (">", "<"):
            threshold = parse_clamped(values[0])
            strictest = max if operator == ">" else min
            thresholds[key, operator] = strictest(threshold, thresholds.get((key, operator), threshold))
        else:
            (present if operator == "exists" else absent).add(key)
    predicates = [*starmap(_build_membership_predicate, allowed.items())]
    for (key, operator), threshold in thresholds.items():
        predicates.append(_build_comparison_predicate(key, operator, threshold))
    if present:
        predicates.append(lambda labels: labels.keys() >= present)
    if absent:
        predicates.append(absent.isdisjoint)
    if excluded:
        predicates.append(lambda labels: labels.items().isdisjoint(excluded))
    return predicates


def combine_predicates(predicates: Sequence[Callable[[Any], bool]]) -> Callable[[Any], bool]:
    if not predicates:
        return lambda _: True
    if len(predicates) == 1:
        return predicates[0]
    if len(predicates) == 2:
        first, second = predicates
        return lambda values: first(values) and second(values)
    return lambda values: all(predicate(values) for predicate in predicates)


class LabelSelector:
    """A compiled label selector. `matches(labels)` tests all requirements; `text` is the canonical form."""

    __slots__ = ("matches", "matches_all", "requirements", "text")

    matches: Callable[[Labels], bool]

    def __init__(self, requirements: Iterable[Requirement]) -> None:
        self.requirements = tuple(sorted(requirements, key=lambda requirement: requirement.key))
        self.matches_all = not self.requirements
        self.text = ",".join(str(requirement) for requirement in self.requirements)
        self.matches = combine_predicates(_build_predicates(self.requirements))

    def list_required_labels(self) -> list[tuple[str, str]]:
        """Return the labels that all matching objects have, as pairs of a key and a value."""
        return [
            (key, values[0])
            for key, operator, values in self.requirements
            if operator in ("=", "==", "in") and len(values) == 1
        ]

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.text == other.text

    def __hash__(self) -> int:
        return hash(self.text)

    def __repr__(self) -> str:
        return f"LabelSelector({self.text!r})"


EVERYTHING = LabelSelector(())


class _MatchNothingSelector(LabelSelector):
    __slots__ = ()

    def __init__(self) -> None:
        super().__init__(())
        self.matches_all = False
        self.matches = lambda _: False


NOTHING: LabelSelector = _MatchNothingSelector()  # the meaning of an absent LabelSelector


class _ParseError(Exception):
    """A requirement is malformed."""


def _validate_values(key: str, operator: str, values: Sequence[str], path: str = "values") -> list[FieldError]:
    errors = []
    if operator in (">", "<"):
        for index, value in enumerate(values):
            if parse_int64(value) is None:
                detail = "for 'Gt', 'Lt' operators, the value must be an integer"
                errors.append(FieldError("", f"{path}[{index}]", f"Invalid value: {format_go_value(value)}: {detail}"))
    for index, value in enumerate(values):
        problems = validate_label_value(value)
        if problems:
            text = f"Invalid value: {format_go_value(value)}: {'; '.join(problems)}"
            errors.append(FieldError("", f"{path}[{index}][{key}]", text))
    return errors


class _Parser:
    """Recursive descent parser for label selectors.

    The token "" marks the end of the input. The keywords `in` and `notin` are also valid label keys and values.
    """

    def __init__(self, text: str) -> None:
        self.tokens: list[str] = _TOKEN.findall(text)  # The last token is "", for the end of the text.
        self.position = 0

    def peek(self) -> str:
        return self.tokens[min(self.position, len(self.tokens) - 1)]

    def consume(self) -> str:
        token = self.peek()
        self.position += 1
        return token

    def parse(self) -> list[Requirement]:
        requirements: list[Requirement] = []
        while self.peek():
            if self.peek() in _SPECIAL and self.peek() != "!":
                raise bad_request(f"found '{self.peek()}', expected: !, identifier, or 'end of string'")
            try:
                requirements.append(self._parse_requirement())
            except _ParseError as error:
                raise bad_request(f"unable to parse requirement: {error}") from None
            self._parse_separator()
        return requirements

    def _parse_separator(self) -> None:
        token = self.consume()
        if token == ",":
            next_token = self.peek()
            if next_token in _SPECIAL and next_token != "!":
                raise bad_request(f"found '{next_token}', expected: identifier after ','")
        elif token:
            raise bad_request(f"found '{token}', expected: ',' or 'end of string'")

    def _parse_requirement(self) -> Requirement:
        key = self.consume()
        negated = key == "!"
        if negated:
            key = self.consume()
        if key in _SPECIAL:
            raise _ParseError(f"found '{key}', expected: identifier")
        problems = validate_qualified_name(key)
        if problems:
            raise _ParseError(f"<nil>: Invalid value: {format_go_value(key)}: {'; '.join(problems)}")
        if negated:  # the caller rejects any trailing tokens
            return Requirement(key, "!")
        if self.peek() in ("", ","):
            return Requirement(key, "exists")
        operator = self.consume()
        if operator not in ("in", "notin", "=", "==", "!=", ">", "<"):
            raise _ParseError(f"found '{operator}', expected: {_BINARY_OPERATORS}")
        values = self._parse_values() if operator in ("in", "notin") else self._parse_exact_value()
        errors = _validate_values(key, operator, values)
        if errors:
            raise _ParseError(format_aggregate(errors))
        return Requirement(key, operator, tuple(values))

    def _parse_exact_value(self) -> list[str]:
        if self.peek() in ("", ","):
            return [""]
        token = self.consume()
        if token in _SPECIAL:
            raise _ParseError(f"found '{token}', expected: identifier")
        return [token]

    def _parse_values(self) -> list[str]:
        token = self.consume()
        if token != "(":
            raise _ParseError(f"found '{token}' expected: '('")
        token = self.peek()
        if token == ")":
            self.consume()
            return [""]
        if token in _SPECIAL and token != ",":
            raise _ParseError(f"found '{token}', expected: ',', ')' or identifier")
        values = self._parse_identifiers()
        self.consume()
        return sorted(values)

    def _parse_identifiers(self) -> set[str]:
        """Parse values up to the closing parenthesis. Consecutive commas produce an empty value."""
        values: set[str] = set()
        while True:
            token = self.consume()
            if token == ",":
                if not values:
                    values.add("")
                if self.peek() == ")":
                    return values | {""}
                if self.peek() == ",":
                    self.consume()
                    values.add("")
            elif token in _SPECIAL:
                raise _ParseError(f"found '{token}', expected: ',', or identifier")
            else:
                values.add(token)
                if self.peek() == ")":
                    return values
                if self.peek() != ",":
                    raise _ParseError(f"found '{self.peek()}', expected: ',' or ')'")


@lru_cache(maxsize=1024)
def parse_label_selector(text: str) -> LabelSelector:
    """Parse a `labelSelector` query parameter, raising a 400 `ApiError` if it is malformed."""
    requirements = _Parser(text).parse()
    return LabelSelector(requirements) if requirements else EVERYTHING


_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!"}


def compile_label_selector(selector: JsonObject | None) -> LabelSelector:
    """Compile a validated LabelSelector object (matchLabels and matchExpressions).

    `{}` selects everything. None, or a selector with an unknown operator, selects nothing.
    """
    if selector is None:
        return NOTHING
    requirements = [Requirement(key, "=", (value,)) for key, value in (selector.get("matchLabels") or {}).items()]
    for expression in selector.get("matchExpressions") or ():
        operator = _OPERATORS.get(expression.get("operator", ""))
        if operator is None:
            return NOTHING
        values = tuple(sorted(set(expression.get("values") or ()))) if operator in ("in", "notin") else ()
        requirements.append(Requirement(expression.get("key", ""), operator, values))
    return LabelSelector(requirements) if requirements else EVERYTHING


def compile_map_selector(labels: Labels | None) -> LabelSelector:
    """Compile a map selector, such as a Service's. As in upstream, None or `{}` selects everything."""
    return LabelSelector(Requirement(key, "=", (value,)) for key, value in (labels or {}).items())
