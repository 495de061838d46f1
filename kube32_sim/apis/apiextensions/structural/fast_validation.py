"""Check quickly whether a value matches a schema, leaving error messages to the `validation` module.

A schema compiles to a dict that maps each Python type to a predicate, or to None if all values of that type are valid.
"""

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery import selectors
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import is_integral
from kube32_sim.apimachinery.util.integers import MAX_INT64, MIN_INT64
from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.structural.validation import (
    has_duplicates,
    has_number_constraints,
    has_string_constraints,
    validate_number,
)
from kube32_sim.apis.apiextensions.structural.values import (
    EnumValues,
    get_additional_properties,
    get_allowed_types,
    get_items_schema,
    get_known_format,
)
from kube32_sim.apis.string_formats import get_format_checker

Predicate = Callable[[Any], bool]
PredicatesByType = dict[type, Predicate | None]

_KINDS = {str: "string", int: "integer", float: "number", bool: "boolean", list: "array", dict: "object"}


def _reject_value(_: Any) -> bool:
    return False


def _fits_int64(value: int) -> bool:
    return MIN_INT64 <= value <= MAX_INT64


class FastValidator:
    """The lazily compiled predicates of one schema."""

    __slots__ = ("_predicates", "_schema")

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema
        self._predicates: PredicatesByType | None = None

    @property
    def predicates(self) -> PredicatesByType:
        predicates = self._predicates
        if predicates is None:
            predicates = self._predicates = get_predicates(self._schema)
        return predicates

    def is_valid(self, value: Any) -> bool:
        report_work(3)  # Combinators can apply many schemas to each value.
        test = self.predicates[type(value)]
        return test is None or test(value)


_NESTING_KEYWORDS = frozenset(("properties", "additionalProperties", "items", "anyOf", "oneOf", "allOf", "not"))
_IGNORED_KEYWORDS = frozenset(
    ("description", "title", "default", "example", "externalDocs", "x-kubernetes-validations")
)


def get_predicates(schema: JsonObject) -> PredicatesByType:
    """Compile a schema's predicates. Identical leaf schemas, which are common, share one result."""
    if not _NESTING_KEYWORDS.isdisjoint(schema):
        return _compile_predicates(schema)
    return _get_cached_predicates(json.dumps({key: schema[key] for key in sorted(schema.keys() - _IGNORED_KEYWORDS)}))


@lru_cache(maxsize=4096)
def _get_cached_predicates(schema: str) -> PredicatesByType:
    return _compile_predicates(json.loads(schema))


def _compile_predicates(schema: JsonObject) -> PredicatesByType:
    predicates: PredicatesByType = {kind: _compile_predicate(schema, kind) for kind in _KINDS}
    allows_null = (not get_allowed_types(schema) or schema.get("nullable")) and not schema.get("enum")
    predicates[type(None)] = None if allows_null else _reject_value
    return predicates


def _compile_predicate(schema: JsonObject, kind: type) -> Predicate | None:
    parts = [
        part for part in (_compile_type(schema, kind), _COMPILERS[kind](schema), _compile_enum(schema, kind)) if part
    ]
    if _reject_value in parts:
        return _reject_value
    parts += _compile_combinators(schema)
    return selectors.combine_predicates(parts) if parts else None


def _compile_type(schema: JsonObject, kind: type) -> Predicate | None:
    types = get_allowed_types(schema)
    format_name = get_known_format(schema)
    if not types and not format_name:
        return None
    if kind in (str, list) and format_name and not {"number", "integer"} & set(types):
        return None
    if kind is int and "number" not in types:
        return _fits_int64 if "integer" in types else _reject_value
    if kind is float and "number" not in types:
        return is_integral if "integer" in types else _reject_value
    if kind is int:
        return None
    return None if _KINDS[kind] in types else _reject_value


def _compile_string(schema: JsonObject) -> Predicate | None:
    if not has_string_constraints(schema):
        return None
    maximum = schema.get("maxLength")
    minimum = schema.get("minLength")
    pattern = schema.get("pattern")
    format_name = get_known_format(schema)
    check_format = get_format_checker(format_name) if format_name else None
    try:
        matches = compile_matcher(pattern) if pattern else None
    except PatternError:
        return _reject_value

    def test(value: str) -> bool:
        return (
            (maximum is None or len(value) <= maximum)
            and (minimum is None or len(value) >= minimum)
            and (matches is None or bool(matches(value)))
            and (check_format is None or check_format(value))
        )

    return test


def _compile_number(schema: JsonObject) -> Predicate | None:
    if not has_number_constraints(schema) and "integer" not in get_allowed_types(schema):
        return None
    return lambda value: not validate_number(schema, value, "")


def _compile_integer(schema: JsonObject) -> Predicate | None:
    if not has_number_constraints(schema):
        return None
    minimum = schema.get("minimum")
    maximum = schema.get("maximum")
    bounds = [bound for bound in (minimum, maximum) if bound is not None]
    plain = not any(schema.get(key) for key in ("multipleOf", "exclusiveMinimum", "exclusiveMaximum"))
    if not plain or get_allowed_types(schema) != ("integer",):
        return _compile_number(schema)
    low, high = (-(1 << 31), (1 << 31) - 1) if get_known_format(schema) == "int32" else (MIN_INT64, MAX_INT64)
    if not all(bound == int(bound) and low <= bound <= high for bound in bounds):
        return _compile_number(schema)
    low = low if minimum is None else max(low, int(minimum))
    high = high if maximum is None else min(high, int(maximum))
    return lambda value: low <= value <= high


def _compile_list(schema: JsonObject) -> Predicate | None:
    minimum = schema.get("minItems")
    maximum = schema.get("maxItems")
    unique = bool(schema.get("uniqueItems"))
    item_schema = get_items_schema(schema)
    if minimum is None and maximum is None and not unique and item_schema is None:
        return None
    items = None if item_schema is None else FastValidator(item_schema)

    def test(value: list[Any]) -> bool:
        if (minimum is not None and len(value) < minimum) or (maximum is not None and len(value) > maximum):
            return False
        if items is not None and value:
            predicates = items.predicates
            for item in value:
                predicate = predicates[type(item)]
                if predicate is not None and not predicate(item):
                    return False
        return not unique or not has_duplicates(value)

    return test


class _FieldPredicates(dict[str, PredicatesByType | None]):
    """Lazily compiled predicates by field name. A field without a schema maps to None."""

    __slots__ = ("_additional", "_properties")

    def __init__(self, schema: JsonObject) -> None:
        self._properties: JsonObject = schema.get("properties") or {}
        additional = get_additional_properties(schema)
        self._additional = None if additional is None else FastValidator(additional)

    def __missing__(self, name: str) -> PredicatesByType | None:
        if name in self._properties:
            predicates = self[name] = get_predicates(self._properties[name])
            return predicates
        return None if self._additional is None else self._additional.predicates


def _compile_object(schema: JsonObject) -> Predicate | None:
    minimum = schema.get("minProperties")
    maximum = schema.get("maxProperties")
    required = tuple(schema.get("required") or ())
    has_fields = bool(schema.get("properties")) or get_additional_properties(schema) is not None
    if minimum is None and maximum is None and not required and not has_fields:
        return None
    fields = _FieldPredicates(schema)

    def test(value: JsonObject) -> bool:
        for name in required:
            if name not in value:
                return False
        if (minimum is not None and len(value) < minimum) or (maximum is not None and len(value) > maximum):
            return False
        for name, item in value.items():
            predicates = fields[name]
            if predicates is not None:
                predicate = predicates[type(item)]
                if predicate is not None and not predicate(item):
                    return False
        return True

    return test


_COMPILERS: dict[type, Callable[[JsonObject], Predicate | None]] = {
    str: _compile_string,
    int: _compile_integer,
    float: _compile_number,
    bool: lambda _: None,
    list: _compile_list,
    dict: _compile_object,
}


def _compile_enum(schema: JsonObject, kind: type) -> Predicate | None:
    values = schema.get("enum")
    if not values:
        return None
    allowed = EnumValues(values)
    return allowed.texts.__contains__ if kind is str else allowed.__contains__


def _compile_combinators(schema: JsonObject) -> list[Predicate]:
    """Compile anyOf, oneOf, allOf and not."""
    predicates: list[Predicate] = []
    if any_of := [FastValidator(validator) for validator in schema.get("anyOf") or ()]:
        predicates.append(lambda value: any(validator.is_valid(value) for validator in any_of))
    if one_of := [FastValidator(validator) for validator in schema.get("oneOf") or ()]:
        predicates.append(lambda value: sum(validator.is_valid(value) for validator in one_of) == 1)
    if all_of := [FastValidator(validator) for validator in schema.get("allOf") or ()]:
        predicates.append(lambda value: all(validator.is_valid(value) for validator in all_of))
    if schema.get("not") is not None:
        negated = FastValidator(schema["not"])
        predicates.append(lambda value: not negated.is_valid(value))
    return predicates
