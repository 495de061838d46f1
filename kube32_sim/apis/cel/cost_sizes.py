"""Estimate the maximum size and cardinality of a schema's values, and enforce its CEL cost budget.

Without maxLength, maxItems or maxProperties, a value is limited only by the 3 MiB request size. The estimates follow
apiserver's `pkg/cel/limits.go` and `pkg/cel/common/schemas.go`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_UINT64
from kube32_sim.apis.cel.tree import CheckedType
from kube32_sim.apis.cel.types import escape_property_name


class Range(NamedTuple):
    """An inclusive range of costs or sizes, with saturating uint64 arithmetic.

    The arithmetic, including rounding, must match cel-go's `SizeEstimate` and `CostEstimate`.
    """

    min: int
    max: int

    def add(self, other: Range) -> Range:
        return Range(min(self.min + other.min, MAX_UINT64), min(self.max + other.max, MAX_UINT64))

    def multiply(self, other: Range) -> Range:
        return Range(multiply_saturating(self.min, other.min), multiply_saturating(self.max, other.max))

    def scale(self, factor: float) -> Range:
        return Range(_scale(self.min, factor), _scale(self.max, factor))

    def union(self, other: Range) -> Range:
        return Range(min(self.min, other.min), max(self.max, other.max))


def multiply_saturating(left: int, right: int) -> int:
    return min(left * right, MAX_UINT64)


def _scale(number: int, factor: float) -> int:
    return min(ceil(float(number) * factor), MAX_UINT64)


def build_fixed_range(number: int) -> Range:
    return Range(number, number)


ZERO = Range(0, 0)
ONE = Range(1, 1)
UNKNOWN = Range(0, MAX_UINT64)
EMPTY_RANGE = Range(MAX_UINT64, 0)  # the identity element of `Range.union`


MAX_REQUEST_SIZE = 3 * 1024 * 1024  # bytes, as assumed by upstream's cost estimates
_MAX_STRING = MAX_REQUEST_SIZE - 2
_MIN_STRING = 2
_STRING_SCHEMA = {"type": "string"}


@dataclass(frozen=True, slots=True)
class SizedType:
    """The CEL type of a schema, with size limits.

    Attributes:
        kind: dyn, bool, int, double, string, bytes, timestamp, duration, list, map or object.
        max_size: Maximum number of characters, bytes, items or entries. 0 for numbers, booleans and objects.
        min_bytes: Minimum size of a value in JSON.
        fields: The fields of an object, by CEL identifier.
    """

    kind: str
    max_size: int = 0
    min_bytes: int = 1
    key: SizedType | None = None
    element: SizedType | None = None
    fields: Mapping[str, SizedType] = field(default_factory=dict)

    def resolve_path(self, path: Sequence[str]) -> SizedType | None:
        """Return the type at a path of field names, `@items`, `@values` and `@keys`, or None.

        The first path element is the variable name (`self` or `oldSelf`) and always refers to this type.
        """
        current: SizedType | None = self if path else None
        for part in path[1:]:
            if current is None:
                return None
            match part:
                case "@items" | "@values":
                    current = current.element
                case "@keys":
                    current = current.key
                case _:
                    current = current.fields.get(part)
        return current

    @property
    def type(self) -> CheckedType:
        """The corresponding checker type. Object types are unnamed."""
        if self.kind == "object":
            return CheckedType("message")
        return CheckedType(self.kind, tuple(part.type for part in (self.key, self.element) if part))

    @property
    def size(self) -> Range:
        return Range(0, min(self.max_size, MAX_UINT64))

    @property
    def cardinality(self) -> int:
        """The maximum number of values of this type that fit in one API request."""
        return MAX_REQUEST_SIZE // (self.min_bytes + 1)


_FORMAT_TYPES = {
    "duration": SizedType("duration", 32, 3),
    "date": SizedType("timestamp", 12, 12),
    "date-time": SizedType("timestamp", 32, 21),
}
_SCALAR_TYPES = {
    "boolean": SizedType("bool", min_bytes=4),
    "number": SizedType("double"),
    "integer": SizedType("int"),
}


def build_sized_type(schema: JsonObject, *, resource_root: bool = False) -> SizedType | None:
    """Return the sized type of a structural schema, or None if it has no CEL type.

    If `resource_root` is true, apiVersion, kind, metadata.name and metadata.generateName are implied.
    """
    if schema.get("x-kubernetes-int-or-string"):
        return SizedType("dyn", _compute_max_length(schema, 4))
    match schema.get("type"):
        case "array":
            return _build_list_type(schema)
        case "object":
            values = schema.get("additionalProperties")
            return (
                _build_map_type(schema, values)
                if isinstance(values, dict)
                else _build_object_type(schema, resource_root)
            )
        case "string":
            return _build_string_type(schema)
    return _SCALAR_TYPES.get(schema.get("type", ""))


def _build_list_type(schema: JsonObject) -> SizedType | None:
    items = schema.get("items")
    element = _build_nested_type(items) if isinstance(items, dict) else None
    if element is None:
        return None
    maximum = _get_limit_or_estimate(schema.get("maxItems"), (MAX_REQUEST_SIZE - 2) // (element.min_bytes + 1))
    return SizedType("list", maximum, 2, element=element)


def _build_map_type(schema: JsonObject, values: JsonObject) -> SizedType | None:
    element = _build_nested_type(values)
    if element is None:
        return None
    maximum = _get_limit_or_estimate(schema.get("maxProperties"), (MAX_REQUEST_SIZE - 2) // (element.min_bytes + 6))
    return SizedType("map", maximum, 2, key=_MAP_KEY_TYPE, element=element)


_MAP_KEY_TYPE = SizedType("string", 0, _MIN_STRING)  # Upstream also gives map keys a size of 0.


def _build_object_type(schema: JsonObject, resource_root: bool) -> SizedType:
    fields: dict[str, SizedType] = {}
    required = set(schema.get("required") or ())
    minimum = 2  # {}
    properties: Mapping[str, JsonObject] = schema.get("properties") or {}
    for name, inner in (_with_object_meta(properties) if resource_root else properties).items():
        kind = _build_nested_type(inner)
        if kind is None:
            continue
        identifier = escape_property_name(name)
        if identifier is not None:
            fields[identifier] = kind
        if name in required and inner.get("default") is None:
            minimum += len(name.encode()) + kind.min_bytes + 4
    return SizedType("object", min_bytes=minimum, fields=fields)


def _with_object_meta(properties: Mapping[str, JsonObject]) -> Mapping[str, JsonObject]:
    """Return `properties` with the implicit apiVersion, kind and metadata schemas of a resource.

    The input is returned unchanged if it already declares apiVersion, kind, metadata.name and metadata.generateName as
    strings.
    """
    metadata = properties.get("metadata", {})
    names = metadata.get("properties") or {}
    strings = (properties.get("kind"), properties.get("apiVersion"), names.get("name"), names.get("generateName"))
    if metadata.get("type") == "object" and all(schema and schema.get("type") == "string" for schema in strings):
        return properties
    metadata_schema = {"type": "object", "properties": {"name": _STRING_SCHEMA, "generateName": _STRING_SCHEMA}}
    return {**properties, "kind": _STRING_SCHEMA, "apiVersion": _STRING_SCHEMA, "metadata": metadata_schema}


def _build_string_type(schema: JsonObject) -> SizedType:
    string_format = schema.get("format")
    if string_format == "byte":
        return SizedType("bytes", _compute_max_length(schema, 1), _MIN_STRING)
    if string_format in _FORMAT_TYPES:
        return _FORMAT_TYPES[string_format]
    values = schema.get("enum")
    if values and schema.get("maxLength") is None:
        longest = max((len(value.encode()) for value in values if isinstance(value, str)), default=0)
        return SizedType("string", longest, _MIN_STRING)
    return SizedType("string", _compute_max_length(schema, 4), _MIN_STRING)


def _build_nested_type(schema: JsonObject) -> SizedType | None:
    return build_sized_type(schema, resource_root=bool(schema.get("x-kubernetes-embedded-resource")))


def _compute_max_length(schema: JsonObject, bytes_per_char: int) -> int:
    """Return the maximum length of a string in bytes, given that `maxLength` counts code points."""
    length = schema.get("maxLength")
    return _MAX_STRING if length is None else max(length, 0) * bytes_per_char


def _get_limit_or_estimate(declared: int | None, estimate: int) -> int:
    return estimate if declared is None else max(declared, 0)


# The cost budget follows apiextensions-apiserver's `pkg/apis/apiextensions/validation`.


STATIC_ESTIMATED_COST_LIMIT = 10_000_000  # per rule or messageExpression
STATIC_ESTIMATED_CRD_COST_LIMIT = 100_000_000  # per schema of a CRD version
_MAX_REPORTED_RULES = 4
_MIN_REPORTED_COST = STATIC_ESTIMATED_CRD_COST_LIMIT // 100

_CONTRIBUTED_MSG = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
_TOTAL_MSG = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"


class Cardinality(NamedTuple):
    """The maximum number of occurrences of a schema node in one object, or None if it is unbounded."""

    maximum: int | None = 1

    def compute_child_cardinality(self, schema: Mapping[str, Any]) -> Cardinality:
        """Return the cardinality of the properties, items or additional properties of `schema`."""
        max_elements = _get_max_elements(schema)
        return Cardinality(
            None if self.maximum is None or max_elements is None else multiply_saturating(self.maximum, max_elements)
        )


def _get_max_elements(schema: Mapping[str, Any]) -> int | None:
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
    """Cost limits for the CEL rules of one CRD version, both individually and in total.

    `per_expression=False` disables the individual limit, as upstream does if an update leaves the schema unchanged.
    """

    def __init__(self, *, per_expression: bool = True) -> None:
        self._per_expression = per_expression
        self._most_expensive: list[_RuleCost] = []
        self.total = 0

    def add_rule(self, field: str, cost: int, self_type: SizedType, cardinality: Cardinality) -> list[FieldError]:
        """Add the cost of the rule at `field`, multiplied by how often the rule can run, to the total.

        Return a list of field errors, which is empty unless that product violates the per-expression limit.
        """
        times = self_type.cardinality if cardinality.maximum is None else cardinality.maximum
        return self._record_cost(field, "estimated rule cost", multiply_saturating(cost, times))

    def add_message_expression(self, field: str, cost: int) -> list[FieldError]:
        """Add the cost of the messageExpression at `field` to the total, without multiplying it by cardinality.

        Return a list of field errors, which is empty unless the cost violates the per-expression limit.
        """
        return self._record_cost(field, "estimated messageExpression cost", cost)

    def _record_cost(self, field: str, subject: str, cost: int) -> list[FieldError]:
        self.total = min(self.total + cost, MAX_UINT64)
        if cost >= _MIN_REPORTED_COST:
            candidates = [*self._most_expensive, _RuleCost(field, cost)]
            self._most_expensive = sorted(candidates, key=lambda rule: -rule.cost)[:_MAX_REPORTED_RULES]
        if not self._per_expression or cost <= STATIC_ESTIMATED_COST_LIMIT:
            return []
        return [forbidden_field(field, _format_over_budget_message(subject, cost, STATIC_ESTIMATED_COST_LIMIT))]

    def validate_total(self, field: str) -> list[FieldError]:
        """Validate the total cost after all rules have been added. `field` is the path of the schema."""
        if self.total <= STATIC_ESTIMATED_CRD_COST_LIMIT:
            return []
        contributors = [forbidden_field(rule.field, _CONTRIBUTED_MSG) for rule in self._most_expensive]
        total_error = forbidden_field(
            field, _format_over_budget_message(_TOTAL_MSG, self.total, STATIC_ESTIMATED_CRD_COST_LIMIT)
        )
        return [*contributors, total_error]


def _format_over_budget_message(subject: str, cost: int, limit: int) -> str:
    return (
        f"{subject} exceeds budget by factor of {_format_factor(cost / limit)} "
        "(try simplifying the rule, or adding maxItems, "
        "maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )


def _format_factor(factor: float) -> str:
    if factor > 100:
        return "more than 100x"
    return f"{factor:f}x" if factor < 1.5 else f"{factor:.1f}x"
