"""Bound the size and cardinality of a schema's values, and enforce the cost budget of its CEL rules.

Where a schema has no maxLength, maxItems or maxProperties, a request of 3 MiB is the bound.  The figures and rules are
those of apiserver's `pkg/cel/limits.go` and `pkg/cel/common/schemas.go`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apis.cel.tree import Type

# From-to numbers that costs and sizes of CEL expressions are reckoned in: unsigned, 64 bits, and never overflowing. The
# arithmetic is that of cel-go's `SizeEstimate` and `CostEstimate`, rounding included: whether a rule is accepted
# depends on it.

MAX_UINT64 = (1 << 64) - 1


class Range(NamedTuple):
    """At least `min`, at most `max`: units of cost, or a size (characters, bytes, items, entries)."""

    min: int
    max: int

    def plus(self, other: Range) -> Range:
        return Range(min(self.min + other.min, MAX_UINT64), min(self.max + other.max, MAX_UINT64))

    def times(self, other: Range) -> Range:
        return Range(saturating_multiply(self.min, other.min), saturating_multiply(self.max, other.max))

    def scaled(self, factor: float) -> Range:
        """Each end multiplied and rounded up."""
        return Range(_scale(self.min, factor), _scale(self.max, factor))

    def union(self, other: Range) -> Range:
        return Range(min(self.min, other.min), max(self.max, other.max))


def saturating_multiply(one: int, other: int) -> int:
    return min(one * other, MAX_UINT64)


def _scale(number: int, factor: float) -> int:
    return min(ceil(float(number) * factor), MAX_UINT64)


def fixed_range(number: int) -> Range:
    return Range(number, number)


ZERO = Range(0, 0)
ONE = Range(1, 1)
UNKNOWN = Range(0, MAX_UINT64)
EMPTY_RANGE = Range(MAX_UINT64, 0)
"""What a union of ranges starts with."""


JsonObject = Mapping[str, Any]

MAX_REQUEST_SIZE = 3 * 1024 * 1024
"""Bytes; not what the server accepts, but what upstream estimates with."""
_MAX_STRING = MAX_REQUEST_SIZE - 2
_MIN_STRING = 2
_STRING_SCHEMA = {"type": "string"}


@dataclass(frozen=True, slots=True)
class SizedType:
    """The type of a schema, with sizes.

    kind: dyn, bool, int, double, string, bytes, timestamp, duration, list, map or object.
    max_size: the most characters, bytes, items or entries a value has; 0 for numbers, booleans and objects.
    min_bytes: the least that a value takes in JSON.
    key and element: of a map (and the element of a list).  fields: of an object, by CEL identifier.
    """

    kind: str
    max_size: int = 0
    min_bytes: int = 1
    key: SizedType | None = None
    element: SizedType | None = None
    fields: Mapping[str, SizedType] = field(default_factory=dict)

    def at(self, path: Sequence[str]) -> SizedType | None:
        """The type a path of an expression leads to: names of fields, `@items`, `@values` and `@keys`.

        The first part is the variable (`self`, `oldSelf`), which stands for this type whatever its name.
        """
        found: SizedType | None = self if path else None
        for part in path[1:]:
            if found is None:
                return None
            match part:
                case "@items" | "@values":
                    found = found.element
                case "@keys":
                    found = found.key
                case _:
                    found = found.fields.get(part)
        return found

    @property
    def type(self) -> Type:
        """As the checker would call it, but for the names of objects."""
        if self.kind == "object":
            return Type("message")
        return Type(self.kind, tuple(part.type for part in (self.key, self.element) if part))

    @property
    def size(self) -> Range:
        return Range(0, min(self.max_size, MAX_UINT64))

    @property
    def cardinality(self) -> int:
        """How often such a value fits into a request: how often a rule may run below lists and maps without bounds."""
        return MAX_REQUEST_SIZE // (self.min_bytes + 1)


_FORMATS = {
    "duration": SizedType("duration", 32, 3),
    "date": SizedType("timestamp", 12, 12),
    "date-time": SizedType("timestamp", 32, 21),
}
_NUMBERS = {
    "boolean": SizedType("bool", min_bytes=4),
    "number": SizedType("double"),
    "integer": SizedType("int"),
}


def sized_type(schema: JsonObject, *, resource_root: bool = False) -> SizedType | None:
    """The type of a structural schema in JSON; None where CEL has none for it (no type, lists of such).

    resource_root: of a whole custom resource, which has apiVersion, kind and the names of metadata without being told.
    """
    if schema.get("x-kubernetes-int-or-string"):
        return SizedType("dyn", _max_length(schema, 4))
    match schema.get("type"):
        case "array":
            return _list_type(schema)
        case "object":
            values = schema.get("additionalProperties")
            return _map_type(schema, values) if isinstance(values, Mapping) else _object_type(schema, resource_root)
        case "string":
            return _string_type(schema)
    return _NUMBERS.get(schema.get("type", ""))


def _list_type(schema: JsonObject) -> SizedType | None:
    items = schema.get("items")
    element = _nested_type(items) if isinstance(items, Mapping) else None
    if element is None:
        return None
    maximum = _limit(schema.get("maxItems"), (MAX_REQUEST_SIZE - 2) // (element.min_bytes + 1))
    return SizedType("list", maximum, 2, element=element)


def _map_type(schema: JsonObject, values: JsonObject) -> SizedType | None:
    element = _nested_type(values)
    if element is None:
        return None
    maximum = _limit(schema.get("maxProperties"), (MAX_REQUEST_SIZE - 2) // (element.min_bytes + 6))
    return SizedType("map", maximum, 2, key=_KEY, element=element)


_KEY = SizedType("string", 0, _MIN_STRING)
"""Upstream takes keys for free, too."""


def _object_type(schema: JsonObject, resource_root: bool) -> SizedType:
    fields: dict[str, SizedType] = {}
    required = set(schema.get("required") or ())
    minimum = 2  # {}
    properties: Mapping[str, JsonObject] = schema.get("properties") or {}
    for name, inner in (_with_object_meta(properties) if resource_root else properties).items():
        kind = _nested_type(inner)
        if kind is None:
            continue
        identifier = escape(name)
        if identifier is not None:
            fields[identifier] = kind
        if name in required and inner.get("default") is None:
            minimum += len(name.encode()) + kind.min_bytes + 4
    return SizedType("object", min_bytes=minimum, fields=fields)


def _with_object_meta(properties: Mapping[str, JsonObject]) -> Mapping[str, JsonObject]:
    """With what is always there: a schema that declares all of it is left alone, one that declares a part overruled."""
    metadata = properties.get("metadata", {})
    names = metadata.get("properties") or {}
    strings = (properties.get("kind"), properties.get("apiVersion"), names.get("name"), names.get("generateName"))
    if metadata.get("type") == "object" and all(one and one.get("type") == "string" for one in strings):
        return properties
    named = {"type": "object", "properties": {"name": _STRING_SCHEMA, "generateName": _STRING_SCHEMA}}
    return {**properties, "kind": _STRING_SCHEMA, "apiVersion": _STRING_SCHEMA, "metadata": named}


def _string_type(schema: JsonObject) -> SizedType:
    form = schema.get("format")
    if form == "byte":
        return SizedType("bytes", _max_length(schema, 1), _MIN_STRING)
    if form in _FORMATS:
        return _FORMATS[form]
    values = schema.get("enum")
    if values and schema.get("maxLength") is None:
        longest = max((len(value.encode()) for value in values if isinstance(value, str)), default=0)
        return SizedType("string", longest, _MIN_STRING)
    return SizedType("string", _max_length(schema, 4), _MIN_STRING)


def _nested_type(schema: JsonObject) -> SizedType | None:
    return sized_type(schema, resource_root=bool(schema.get("x-kubernetes-embedded-resource")))


def _max_length(schema: JsonObject, bytes_each: int) -> int:
    """maxLength counts code points, which take up to four bytes each in a request."""
    length = schema.get("maxLength")
    return _MAX_STRING if length is None else max(length, 0) * bytes_each


def _limit(declared: int | None, estimate: int) -> int:
    return estimate if declared is None else max(declared, 0)


_RESERVED = frozenset(
    (
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function"),
        *("if", "import", "let", "loop", "package", "namespace", "return", "var", "void", "while"),
    )
)
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile("__|[./-]")
_PROPERTY = re.compile(r"[A-Za-z_./-][A-Za-z0-9_./-]*")


def escape(name: str) -> str | None:
    """The CEL identifier of a property: `a-b` is `a__dash__b`, `if` is `__if__`; None for names that have none."""
    if name in _RESERVED:
        return f"__{name}__"
    return _ESCAPED.sub(lambda found: _ESCAPES[found[0]], name) if _PROPERTY.fullmatch(name) else None


# What the rules of a CustomResourceDefinition may cost: the limits, how often a rule runs, and what is said of excess.
# Upstream's apiextensions-apiserver does this in `validation/cel_validation.go` and `validation/validation.go`.
# `apis.apiextensions.validation.expressions` walks the schema with a `Cardinality`, and hands the estimates of `cost`
# to the `CostBudget` of the version.


STATIC_ESTIMATED_COST_LIMIT = 10_000_000
"""Of one rule or messageExpression."""
STATIC_ESTIMATED_CRD_COST_LIMIT = 100_000_000
"""Of all of one OpenAPI schema, which is one version's."""
_MAX_REPORTED_RULES = 4
_MIN_REPORTED_COST = STATIC_ESTIMATED_CRD_COST_LIMIT // 100

_CONTRIBUTED_MSG = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
_TOTAL_MSG = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"


class Cardinality(NamedTuple):
    """How often a place of a schema can occur in one object; None where a list or map above it has no bound."""

    maximum: int | None = 1

    def child(self, schema: Mapping[str, Any]) -> Cardinality:
        """That of the properties, items or additional properties of the schema at this place."""
        each = _max_elements(schema)
        return Cardinality(None if self.maximum is None or each is None else saturating_multiply(self.maximum, each))


def _max_elements(schema: Mapping[str, Any]) -> int | None:
    match schema.get("type"):
        case "object":
            bounded = schema.get("additionalProperties") is None
            maximum = 1 if bounded else schema.get("maxProperties")
        case "array":
            maximum = schema.get("maxItems")
        case _:
            maximum = 1
    return None if maximum is None else max(maximum, 0)


class _RuleCost(NamedTuple):
    field: str
    cost: int


class CostBudget:
    """The estimates of one version's rules: every one is checked when it comes, their sum at the end.

    per_expression: whether a single rule may be too expensive; upstream lets it be where an update leaves the schema
    of a version as it was.
    """

    def __init__(self, *, per_expression: bool = True) -> None:
        self._per_expression = per_expression
        self._most_expensive: list[_RuleCost] = []
        self.total = 0

    def rule(self, field: str, cost: int, place: SizedType, cardinality: Cardinality) -> list[FieldError]:
        """field: path of the `rule`.  cost: the most that one evaluation costs.  place: what it runs on."""
        times = place.cardinality if cardinality.maximum is None else cardinality.maximum
        return self._observe(field, "estimated rule cost", saturating_multiply(cost, times))

    def message_expression(self, field: str, cost: int) -> list[FieldError]:
        """field: path of the `messageExpression`; it runs once, however often its rule fails."""
        return self._observe(field, "estimated messageExpression cost", cost)

    def _observe(self, field: str, what: str, cost: int) -> list[FieldError]:
        self.total = min(self.total + cost, MAX_UINT64)
        if cost >= _MIN_REPORTED_COST:
            known = [*self._most_expensive, _RuleCost(field, cost)]
            self._most_expensive = sorted(known, key=lambda one: -one.cost)[:_MAX_REPORTED_RULES]
        if not self._per_expression or cost <= STATIC_ESTIMATED_COST_LIMIT:
            return []
        return [forbidden_field(field, _over_budget_message(what, cost, STATIC_ESTIMATED_COST_LIMIT))]

    def validate_total(self, field: str) -> list[FieldError]:
        """Once all has been observed.  field: path of the whole schema (`….openAPIV3Schema`)."""
        if self.total <= STATIC_ESTIMATED_CRD_COST_LIMIT:
            return []
        contributors = [forbidden_field(one.field, _CONTRIBUTED_MSG) for one in self._most_expensive]
        whole = forbidden_field(field, _over_budget_message(_TOTAL_MSG, self.total, STATIC_ESTIMATED_CRD_COST_LIMIT))
        return [*contributors, whole]


def _over_budget_message(what: str, cost: int, limit: int) -> str:
    return (
        f"{what} exceeds budget by factor of {_format_factor(cost / limit)} "
        "(try simplifying the rule, or adding maxItems, "
        "maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )


def _format_factor(times: float) -> str:
    if times > 100:
        return "more than 100x"
    return f"{times:f}x" if times < 1.5 else f"{times:.1f}x"
