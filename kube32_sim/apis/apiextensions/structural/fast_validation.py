"""Whether a value is valid, and nothing more: one lookup and at most one call for each value.

The tests of a schema are a dict from the type of a value to a function, or to None where every value of that type will
do.  They are made when first needed.  What is wrong with a value that is not valid `validation` says.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.formats import get_format_checker
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.structural.validation import (
    has_duplicates,
    has_number_constraints,
    has_string_constraints,
    validate_number,
)
from kube32_sim.apis.apiextensions.structural.values import (
    MAX_INT64,
    MIN_INT64,
    EnumValues,
    additional_properties,
    allowed_types,
    is_integral,
    items_schema,
    known_format,
)

Predicate = Callable[[Any], bool]
PredicatesByType = dict[type, Predicate | None]

_KINDS = {str: "string", int: "integer", float: "number", bool: "boolean", list: "array", dict: "object"}


def _never(_: Any) -> bool:
    return False


def _fits_int64(value: int) -> bool:
    return MIN_INT64 <= value <= MAX_INT64


class FastValidator:
    """The tests of one schema and of what is in it."""

    __slots__ = ("_schema", "_tests")

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema
        self._tests: PredicatesByType | None = None

    @property
    def predicates(self) -> PredicatesByType:
        found = self._tests
        if found is None:
            found = self._tests = predicates_for(self._schema)
        return found

    def is_valid(self, value: Any) -> bool:
        test = self.predicates[type(value)]
        return test is None or test(value)


_NESTING_KEYWORDS = frozenset(("properties", "additionalProperties", "items", "anyOf", "oneOf", "allOf", "not"))
_IGNORED_KEYWORDS = frozenset(
    ("description", "title", "default", "example", "externalDocs", "x-kubernetes-validations")
)


def predicates_for(schema: JsonObject) -> PredicatesByType:
    """Schemas without parts that say the same have their tests in common: most schemas are of a few kinds."""
    if not _NESTING_KEYWORDS.isdisjoint(schema):
        return _compile_predicates(schema)
    return _cached_predicates(json.dumps({key: schema[key] for key in sorted(schema.keys() - _IGNORED_KEYWORDS)}))


@lru_cache(maxsize=4096)
def _cached_predicates(schema: str) -> PredicatesByType:
    return _compile_predicates(json.loads(schema))


def _compile_predicates(schema: JsonObject) -> PredicatesByType:
    tests: PredicatesByType = {kind: _compile_predicate(schema, kind) for kind in _KINDS}
    null_fits = (not allowed_types(schema) or schema.get("nullable")) and not schema.get("enum")
    tests[type(None)] = None if null_fits else _never
    return tests


def _compile_predicate(schema: JsonObject, kind: type) -> Predicate | None:
    parts = [
        part for part in (_compile_type(schema, kind), _COMPILERS[kind](schema), _compile_enum(schema, kind)) if part
    ]
    if _never in parts:
        return _never
    parts += _compile_combinators(schema)
    if len(parts) < 2:
        return parts[0] if parts else None
    if len(parts) == 2:
        first, second = parts
        return lambda value: first(value) and second(value)
    return lambda value: all(part(value) for part in parts)


def _compile_type(schema: JsonObject, kind: type) -> Predicate | None:
    types, form = allowed_types(schema), known_format(schema)
    if not types and not form:
        return None
    if kind in (str, list) and form and not {"number", "integer"} & set(types):
        return None
    if kind is int and "number" not in types:
        return _fits_int64 if "integer" in types else _never
    if kind is float and "number" not in types:
        return is_integral if "integer" in types else _never
    if kind is int:
        return None
    return None if _KINDS[kind] in types else _never


def _compile_string(schema: JsonObject) -> Predicate | None:
    if not has_string_constraints(schema):
        return None
    most, least, pattern = schema.get("maxLength"), schema.get("minLength"), schema.get("pattern")
    form = known_format(schema)
    fits = get_format_checker(form) if form else None
    try:
        matches = compile_matcher(pattern) if pattern else None
    except PatternError:
        return _never

    def test(value: str) -> bool:
        return (
            (most is None or len(value) <= most)
            and (least is None or len(value) >= least)
            and (matches is None or bool(matches(value)))
            and (fits is None or fits(value))
        )

    return test


def _compile_number(schema: JsonObject) -> Predicate | None:
    if not has_number_constraints(schema) and "integer" not in allowed_types(schema):
        return None
    return lambda value: not validate_number(schema, value, "")


def _compile_integer(schema: JsonObject) -> Predicate | None:
    if not has_number_constraints(schema):
        return None
    least, most = schema.get("minimum"), schema.get("maximum")
    bounds = [bound for bound in (least, most) if bound is not None]
    plain = not any(schema.get(key) for key in ("multipleOf", "exclusiveMinimum", "exclusiveMaximum"))
    if not plain or allowed_types(schema) != ("integer",):
        return _compile_number(schema)
    low, high = (-(1 << 31), (1 << 31) - 1) if known_format(schema) == "int32" else (MIN_INT64, MAX_INT64)
    if not all(bound == int(bound) and low <= bound <= high for bound in bounds):
        return _compile_number(schema)
    low = low if least is None else max(low, int(least))
    high = high if most is None else min(high, int(most))
    return lambda value: low <= value <= high


def _compile_list(schema: JsonObject) -> Predicate | None:
    least, most, unique = schema.get("minItems"), schema.get("maxItems"), bool(schema.get("uniqueItems"))
    found = items_schema(schema)
    if least is None and most is None and not unique and found is None:
        return None
    items = None if found is None else FastValidator(found)

    def test(value: list[Any]) -> bool:
        if (least is not None and len(value) < least) or (most is not None and len(value) > most):
            return False
        if items is not None and value:
            tests = items.predicates
            for item in value:
                one = tests[type(item)]
                if one is not None and not one(item):
                    return False
        return not unique or not has_duplicates(value)

    return test


class _FieldPredicates(dict[str, PredicatesByType | None]):
    """name -> tests, made when asked for; None for fields without a schema."""

    __slots__ = ("_more", "_properties")

    def __init__(self, schema: JsonObject) -> None:
        self._properties: JsonObject = schema.get("properties") or {}
        more = additional_properties(schema)
        self._more = None if more is None else FastValidator(more)

    def __missing__(self, name: str) -> PredicatesByType | None:
        if name in self._properties:
            made = self[name] = predicates_for(self._properties[name])
            return made
        return None if self._more is None else self._more.predicates


def _compile_object(schema: JsonObject) -> Predicate | None:
    least, most = schema.get("minProperties"), schema.get("maxProperties")
    required = tuple(schema.get("required") or ())
    known = bool(schema.get("properties")) or additional_properties(schema) is not None
    if least is None and most is None and not required and not known:
        return None
    fields = _FieldPredicates(schema)

    def test(value: JsonObject) -> bool:
        for name in required:
            if name not in value:
                return False
        if (least is not None and len(value) < least) or (most is not None and len(value) > most):
            return False
        for name, item in value.items():
            tests = fields[name]
            if tests is not None:
                one = tests[type(item)]
                if one is not None and not one(item):
                    return False
        return True

    return test


def _no_predicate(_: JsonObject) -> Predicate | None:
    return None


_COMPILERS: dict[type, Callable[[JsonObject], Predicate | None]] = {
    str: _compile_string,
    int: _compile_integer,
    float: _compile_number,
    bool: _no_predicate,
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
    """anyOf, oneOf, allOf, not."""
    found: list[Predicate] = []
    if some := [FastValidator(each) for each in schema.get("anyOf") or ()]:
        found.append(lambda value: any(each.is_valid(value) for each in some))
    if one := [FastValidator(each) for each in schema.get("oneOf") or ()]:
        found.append(lambda value: sum(each.is_valid(value) for each in one) == 1)
    if every := [FastValidator(each) for each in schema.get("allOf") or ()]:
        found.append(lambda value: all(each.is_valid(value) for each in every))
    if schema.get("not") is not None:
        refused = FastValidator(schema["not"])
        found.append(lambda value: not refused.is_valid(value))
    return found
