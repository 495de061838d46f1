"""Validate a value against a structural schema and report every field error.

Every validator that applies to a kind of value speaks, even after the type is wrong.  Where one of several schemas must
fit, the faults of the one that fitted best are told; `ValidationResult.matches` counts that as upstream does.  With the
old value at hand, a part that did not change has no faults, except below anyOf and its like.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from kube32_sim.apimachinery.errors import (
    MAX_ERROR_TEXT_LENGTH,
    MAX_FIELD_ERRORS,
    FieldError,
    duplicate,
    go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from kube32_sim.apimachinery.managedfields.gotext import format_number, quote
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.correlation import CorrelatedObject
from kube32_sim.apis.apiextensions.structural.formats import get_format_checker
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.structural.values import (
    MAX_INT64,
    MIN_INT64,
    additional_properties,
    allowed_types,
    get_enum,
    is_integral,
    items_schema,
    json_type,
    known_format,
    to_go_json,
)
from kube32_sim.apis.apiextensions.structural.values import EnumValues as Enumeration

# What a value does wrong, in go-openapi's words, and how upstream's `apiserver/validation` makes a field error of it.
# Two faults of the same words are one. Those that say nothing of one field (`anyOf` and its like) are about `<nil>`.

NIL_PATH = "<nil>"


class ViolationCode(Enum):
    """Which field error a fault becomes."""

    REQUIRED = "required"
    ENUM = "enum"
    TOO_LONG = "too long"
    TOO_MANY = "too many"
    TYPE = "type"
    INVALID = "invalid"
    PLACELESS = "placeless"


@dataclass(frozen=True, slots=True)
class SchemaViolation:
    """name: the path, with a dot before it where upstream's has one.  valid: the limit, or the list."""

    code: ViolationCode
    name: str
    message: str
    value: Any = None
    valid: Any = None

    def error(self, base: str) -> FieldError:
        """base: the path of the validated value, "" for an object."""
        name = "" if self.code is ViolationCode.PLACELESS or self.name == "." else self.name.removeprefix(".")
        path = ".".join(part for part in (base, name) if part) or NIL_PATH
        match self.code:
            case ViolationCode.REQUIRED:
                return required(path)
            case ViolationCode.ENUM:
                texts = [each if isinstance(each, str) else _to_json(each) for each in self.valid]
                return not_supported(path, to_go_json(self.value), texts)
            case ViolationCode.TOO_LONG:
                return too_long(path, self.valid)
            case ViolationCode.TOO_MANY:
                return too_many(path, self.value, self.valid)
            case ViolationCode.TYPE:
                return FieldError(
                    "FieldValueTypeInvalid", path, f"Invalid value: {go_value(self.value)}: {self.message}"
                )
        return invalid_value(path, "" if self.value is None else to_go_json(self.value), self.message)


def _to_json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, sort_keys=True)


def wrong_type(name: str, wanted: str, value: str) -> SchemaViolation:
    return SchemaViolation(ViolationCode.TYPE, name, f"{name} in body must be of type {wanted}: {quote(value)}", value)


def missing(name: str) -> SchemaViolation:
    return SchemaViolation(ViolationCode.REQUIRED, name, f"{name} in body is required")


def not_in_enum(name: str, value: Any, allowed: Enumeration) -> SchemaViolation:
    return SchemaViolation(
        ViolationCode.ENUM, name, f"{name} in body should be one of {allowed.shown}", value, allowed.values
    )


def too_many_items(name: str, message: str, value: int, maximum: int) -> SchemaViolation:
    return SchemaViolation(ViolationCode.TOO_MANY, name, f"{name} in body {message}", value, maximum)


def invalid(name: str, message: str, value: Any) -> SchemaViolation:
    return SchemaViolation(ViolationCode.INVALID, name, f"{name} in body {message}", value)


def pathless(message: str) -> SchemaViolation:
    return SchemaViolation(ViolationCode.PLACELESS, "", message)


_INT32 = (-(1 << 31), (1 << 31) - 1)
_MAX_FLOAT32 = 3.4028235677973366e38
"""From here on a number is none for 32 bits, rounded."""


def has_string_constraints(schema: JsonObject) -> bool:
    return any(schema.get(key) for key in ("maxLength", "minLength", "pattern", "format")) or "maxLength" in schema


def validate_string(schema: JsonObject, value: str, name: str) -> list[SchemaViolation]:
    """The first of length and pattern, and the format."""
    fault = _check_length_and_pattern(schema, value, name)
    found = [] if fault is None else [fault]
    form = known_format(schema)
    fits = get_format_checker(form) if form else None
    if fits is not None and not fits(value):
        found.append(wrong_type(name, form, value))
    return found


def _check_length_and_pattern(schema: JsonObject, value: str, name: str) -> SchemaViolation | None:
    most, least, pattern = schema.get("maxLength"), schema.get("minLength"), schema.get("pattern")
    if most is not None and len(value) > most:
        return SchemaViolation(
            ViolationCode.TOO_LONG, name, f"{name} in body should be at most {most} chars long", value, most
        )
    if least is not None and len(value) < least:
        return invalid(name, f"should be at least {least} chars long", value)
    if not pattern:
        return None
    try:
        if compile_matcher(pattern)(value):
            return None
    except PatternError as error:
        return invalid(name, f"should match '{pattern}, but pattern is invalid: {error}'", value)
    return invalid(name, f"should match '{pattern}'", value)


def has_number_constraints(schema: JsonObject) -> bool:
    return any(schema.get(key) is not None for key in ("multipleOf", "minimum", "maximum", "format"))


def validate_number(schema: JsonObject, value: float, name: str) -> list[SchemaViolation]:
    """The value's own range, multipleOf, minimum, maximum.

    A bound of an integer is cut to an integer, as upstream compares them; a bound that is none by itself is reported.
    """
    types, form = allowed_types(schema), known_format(schema)
    kind = next((each for each in ("integer", "number") if each in types), "")
    found = []
    if not _in_range(value, kind, form):
        found.append(_out_of_range("Checked", kind, form, name))
    for key, what, fault_of in (
        ("multipleOf", "MultipleOf", _check_multiple_of),
        ("minimum", "Minimum boundary", _check_minimum),
        ("maximum", "Maximum boundary", _check_maximum),
    ):
        bound = schema.get(key)
        if bound is None:
            continue
        exact = _in_range(bound, kind, form)
        if not exact:
            found.append(_out_of_range(what, kind, form, name))
        exclusive = bool(schema.get(f"exclusive{key.capitalize()}"))
        fault = fault_of(name, *_coerce_numbers(value, bound, exact=exact), exclusive)
        if fault is not None:
            found.append(fault)
    return found


def _in_range(value: float, kind: str, form: str) -> bool:
    if kind == "integer":
        if isinstance(value, float) and (not math.isfinite(value) or value != int(value)):
            return False
        low, high = _INT32 if form == "int32" else (MIN_INT64, MAX_INT64)
        return low <= value <= high
    return form != "float" or abs(value) < _MAX_FLOAT32


def _out_of_range(what: str, kind: str, form: str, name: str) -> SchemaViolation:
    shown = f"with format {form}" if form else "(default format)"
    return pathless(f"{what} value must be of type {kind} {shown} in {name}")


def _coerce_numbers(value: float, bound: float, *, exact: bool) -> tuple[float, float]:
    """Both as integers, or both as floats."""
    if exact and isinstance(value, int) and MIN_INT64 <= value <= MAX_INT64 and abs(bound) < MAX_INT64:
        return value, int(bound)
    return float(value), float(bound)


def _check_multiple_of(name: str, value: float, factor: float, _: bool) -> SchemaViolation | None:
    if factor < 0:
        message = f"factor MultipleOf declared for {name} must be positive: {format_number(factor)}"
        return SchemaViolation(ViolationCode.INVALID, name, message, factor)
    if isinstance(value, int) and factor:
        fits = value % factor == 0
    else:
        fits = bool(factor) and is_integral(1 / factor * value if factor < 1 else value / factor)
    return None if fits else invalid(name, f"should be a multiple of {format_number(factor)}", value)


def _check_minimum(name: str, value: float, least: float, exclusive: bool) -> SchemaViolation | None:
    if value > least or (value == least and not exclusive):
        return None
    return invalid(name, f"should be greater than {'' if exclusive else 'or equal to '}{format_number(least)}", value)


def _check_maximum(name: str, value: float, most: float, exclusive: bool) -> SchemaViolation | None:
    if value < most or (value == most and not exclusive):
        return None
    return invalid(name, f"should be less than {'' if exclusive else 'or equal to '}{format_number(most)}", value)


MAX_VISITS = 100_000
"""Of an object that is wrong already: many schemas for each of many values take long, and each says much the same."""
_META = frozenset(("apiVersion", "kind", "metadata"))


class ValidationResult:
    """faults: by their words.  matches: how many checks were passed.  looks: how often a value was held to a schema."""

    __slots__ = ("_text", "matches", "violations", "visits")

    def __init__(self, faults: Iterable[SchemaViolation] = (), matches: int = 0) -> None:
        self.violations: dict[str, SchemaViolation] = {}
        self.matches = matches
        self.visits = 1
        self._text = 0
        for fault in faults:
            self.add_violation(fault)

    def add(self, other: ValidationResult) -> None:
        for fault in other.violations.values():
            self.add_violation(fault)
        self.matches += other.matches
        self.visits += other.visits

    def add_violation(self, fault: SchemaViolation) -> None:
        self.violations.setdefault(fault.message, fault)
        self._text += len(fault.message)

    @property
    def full(self) -> bool:
        """Whether nobody is told more of one object: what is left of a list or a map needs no look."""
        many = len(self.violations) >= MAX_FIELD_ERRORS or self._text >= MAX_ERROR_TEXT_LENGTH
        return many or (self.visits >= MAX_VISITS and bool(self.violations))


def validate_object(schema: JsonObject, value: JsonObject, old: JsonObject) -> ValidationResult:
    """Of a whole object that is to take the place of another; what is wrong at its root is never pardoned, for its
    metadata and type, which no schema tells, count as changed."""
    return _validate_value(schema, value, "", CorrelatedObject(schema, value, old))


def validate_value(
    schema: JsonObject, value: Any, name: str = "", pair: CorrelatedObject | None = None
) -> ValidationResult:
    """pair: the value beside what it was, where that is known."""
    found = _validate_value(schema, value, name, pair)
    if found.violations and pair is not None and pair.equal:
        return ValidationResult((), found.matches)
    return found


def _validate_value(schema: JsonObject, value: Any, name: str, pair: CorrelatedObject | None) -> ValidationResult:
    found = ValidationResult()
    if value is None:
        found.add(_validate_null(schema, name))
        found.add(_validate_enum(schema, value, name))
        return found
    if allowed_types(schema) or known_format(schema):
        found.add(_validate_type(schema, value, name))
        found.matches += 1
    found.add(_validate_combinators(schema, value, name))
    found.matches += 1
    for findings in _validate_by_kind(schema, value, name, pair):
        found.add(findings)
        found.matches += 1
    found.matches += 1
    return found


def _validate_by_kind(
    schema: JsonObject, value: Any, name: str, pair: CorrelatedObject | None
) -> Iterable[ValidationResult]:
    if isinstance(value, str):
        yield ValidationResult(validate_string(schema, value, name))
        if get_format_checker(known_format(schema)) is not None:
            yield ValidationResult()
    elif isinstance(value, int | float) and not isinstance(value, bool):
        yield ValidationResult(validate_number(schema, value, name), 1)
    elif isinstance(value, list):
        yield _validate_list(schema, value, name, pair)
    yield _validate_enum(schema, value, name)
    if isinstance(value, dict):
        yield _validate_fields(schema, value, name, pair)


def _validate_null(schema: JsonObject, name: str) -> ValidationResult:
    types = allowed_types(schema)
    if types and not schema.get("nullable"):
        return ValidationResult([wrong_type(name, ",".join(types), "null")])
    return ValidationResult((), 1)


def _validate_type(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    types, form = allowed_types(schema), known_format(schema)
    kind, own_form = json_type(value)
    numeric = "number" in types or "integer" in types
    fits = (
        kind in types
        or (kind == "integer" and "number" in types)
        or (kind == "number" and "integer" in types and is_integral(value))
    )
    if form and kind not in ("string", "array") and not fits and own_form != form:
        return ValidationResult([wrong_type(name, form, own_form)])
    if form and kind in ("string", "array") and not numeric:
        return ValidationResult((), 1)
    return ValidationResult((), 1) if fits else ValidationResult([wrong_type(name, ",".join(types), kind)])


def _validate_enum(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    values = schema.get("enum")
    if not values or value in (allowed := get_enum(values)):
        return ValidationResult()
    return ValidationResult([not_in_enum(name, value, allowed)])


def _validate_list(schema: JsonObject, value: list[Any], name: str, pair: CorrelatedObject | None) -> ValidationResult:
    found, items = ValidationResult((), 1), items_schema(schema)
    if items is not None:
        for at, item in enumerate(value):
            if found.full:
                break
            found.add(validate_value(items, item, f"{name}[{at}]", pair.item(at) if pair is not None else None))
    least, most = schema.get("minItems"), schema.get("maxItems")
    if least is not None and len(value) < least:
        found.add_violation(invalid(name, f"should have at least {least} items", len(value)))
    if most is not None and len(value) > most:
        found.add_violation(too_many_items(name, f"should have at most {most} items", len(value), most))
    if schema.get("uniqueItems") and has_duplicates(value):
        found.add_violation(invalid(name, "shouldn't contain duplicates", None))
    return found


def has_duplicates(value: list[Any]) -> bool:
    """Whether something is in a list twice."""
    return len({json.dumps(item, sort_keys=True) for item in value}) < len(value)


def _validate_fields(
    schema: JsonObject, value: JsonObject, name: str, pair: CorrelatedObject | None
) -> ValidationResult:
    found = ValidationResult()
    least, most = schema.get("minProperties"), schema.get("maxProperties")
    if least is not None and len(value) < least:
        found.add_violation(invalid(name, f"should have at least {least} properties", len(value)))
    if most is not None and len(value) > most:
        found.add_violation(too_many_items(name, f"should have at most {most} properties", len(value), most))
    properties, more = schema.get("properties") or {}, additional_properties(schema)
    if more is not None:
        for key in [key for key in value if key not in properties]:
            if found.full:
                break
            found.add(validate_value(more, value[key], f"{name}.{key}", _correlate_field(pair, name, key)))
    for key, item in value.items():
        if found.full:
            break
        if key in properties:
            path = f"{name}.{key}" if name else key
            found.add(validate_value(properties[key], item, path, _correlate_field(pair, name, key)))
    for key in schema.get("required") or ():
        if key not in value:
            found.add_violation(missing(f"{name}.{key}"))
    return found


def _correlate_field(pair: CorrelatedObject | None, name: str, key: str) -> CorrelatedObject | None:
    if pair is None or (not name and key in _META):
        return None
    return pair.field(key)


def _validate_combinators(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    """anyOf, oneOf, allOf, not."""
    found = ValidationResult()
    for key, judged in _COMBINATORS.items():
        if each := schema.get(key):
            tried = [_validate_value(one, value, name, None) for one in each]
            found.add(judged(tried, name))
            found.visits += sum(one.visits for one in tried)
    refused = schema.get("not")
    if refused is not None and not _validate_value(refused, value, name, None).violations:
        found.add_violation(pathless(f"{quote(name)} must not validate the schema (not)"))
    found.matches += 1
    return found


def _validate_any_of(tried: list[ValidationResult], name: str) -> ValidationResult:
    good = next((each for each in tried if not each.violations), None)
    if good is not None:
        return good
    found = ValidationResult([pathless(f"{quote(name)} must validate at least one schema (anyOf)")])
    found.add(_best_match(tried))
    return found


def _validate_one_of(tried: list[ValidationResult], name: str) -> ValidationResult:
    good = [each for each in tried if not each.violations]
    if len(good) == 1:
        return good[0]
    reason = f"Found {len(good)} valid alternatives" if good else "Found none valid"
    found = ValidationResult([pathless(f"{quote(name)} must validate one and only one schema (oneOf). {reason}")])
    if not good:
        found.add(_best_match(tried))
    return found


def _validate_all_of(tried: list[ValidationResult], name: str) -> ValidationResult:
    found = ValidationResult()
    for each in tried:
        found.add(each)
    if found.violations:
        reason = ". None validated" if all(each.violations for each in tried) else ""
        found.add_violation(pathless(f"{quote(name)} must validate all the schemas (allOf){reason}"))
    return found


def _best_match(tried: list[ValidationResult]) -> ValidationResult:
    """Of several that failed the first that passed most checks."""
    return max(tried, key=lambda each: each.matches)


_COMBINATORS: dict[str, Callable[[list[ValidationResult], str], ValidationResult]] = {
    "anyOf": _validate_any_of,
    "oneOf": _validate_one_of,
    "allOf": _validate_all_of,
}


def is_set_or_map(schema: JsonObject) -> bool:
    return schema.get("x-kubernetes-list-type") in ("set", "map")


def validate_list(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """Failures of one list, not of what is in it."""
    if not isinstance(value, list):
        return []
    if schema["x-kubernetes-list-type"] == "set":
        return [duplicate(f"{path}[{at}]", to_go_json(value[at])) for at in _find_duplicates(value)]
    for at, item in enumerate(value):
        if item is not None and not isinstance(item, dict):
            reason = "must be an object for an array of list-type map"
            return [invalid_value(f"{path}[{at}]", to_go_json(item), reason)]
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    found = [{name: item[name] for name in sorted(keys) if name in item} if item else {} for item in value]
    return [duplicate(f"{path}[{at}]", to_go_json(found[at])) for at in _find_duplicates(found)]


def _find_duplicates(values: list[Any]) -> list[int]:
    """Where something is for the second time (not for the third)."""
    seen: dict[Any, int] = {}
    found = []
    for at, value in enumerate(values):
        key = (type(value), json.dumps(value, sort_keys=True) if isinstance(value, dict | list) else value)
        seen[key] = seen.get(key, 0) + 1
        if seen[key] == 2:
            found.append(at)
    return found
