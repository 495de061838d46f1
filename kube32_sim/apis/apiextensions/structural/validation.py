"""Validate a value against a structural schema and report its field errors, up to a limit.

Messages follow go-openapi. A type error does not stop the other checks. If no alternative of anyOf or oneOf matches,
the errors of the closest one are reported. On update, errors in unchanged values are ignored (ratcheting). Errors from
a combinator such as anyOf are ignored only if the whole value that it applies to is unchanged.
"""

import json
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from kube32_sim.apimachinery.errors import (
    MAX_ERROR_TEXT_LENGTH,
    MAX_FIELD_ERRORS,
    NIL_PATH,
    FieldError,
    duplicate,
    format_go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from kube32_sim.apimachinery.managedfields.gotext import format_number, quote
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import is_integral
from kube32_sim.apimachinery.util.integers import MAX_INT64, MIN_INT64
from kube32_sim.apimachinery.util.offload import report_work
from kube32_sim.apis.apiextensions.structural.correlation import CorrelatedObject
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.structural.pruning import META_FIELDS
from kube32_sim.apis.apiextensions.structural.values import (
    EnumValues,
    get_additional_properties,
    get_allowed_types,
    get_enum,
    get_items_schema,
    get_json_type,
    get_known_format,
    to_go_json,
)
from kube32_sim.apis.string_formats import get_format_checker


class ViolationCode(Enum):
    """The type of field error that a violation is converted to."""

    REQUIRED = "required"
    ENUM = "enum"
    TOO_LONG = "too long"
    TOO_MANY = "too many"
    TYPE = "type"
    INVALID = "invalid"
    PATHLESS = "pathless"


@dataclass(frozen=True, slots=True)
class SchemaViolation:
    """A failed schema check.

    Attributes:
        name: The value's path, with a leading dot if upstream has one.
        constraint: The exceeded limit, or the allowed enum values.
    """

    code: ViolationCode
    name: str
    message: str
    value: Any = None
    constraint: Any = None

    def to_field_error(self, base: str) -> FieldError:
        """Convert to a field error. `base` is the path of the validated value, or "" for a whole object."""
        name = "" if self.code is ViolationCode.PATHLESS or self.name == "." else self.name.removeprefix(".")
        path = ".".join(part for part in (base, name) if part) or NIL_PATH
        value = self.value if isinstance(self.value, float) else to_go_json(self.value)
        match self.code:
            case ViolationCode.REQUIRED:
                return required(path)
            case ViolationCode.ENUM:
                texts = [item if isinstance(item, str) else _to_json(item) for item in self.constraint]
                return not_supported(path, value, texts)
            case ViolationCode.TOO_LONG:
                return too_long(path, self.constraint)
            case ViolationCode.TOO_MANY:
                return too_many(path, self.value, self.constraint)
            case ViolationCode.TYPE:
                return FieldError(
                    "FieldValueTypeInvalid", path, f"Invalid value: {format_go_value(self.value)}: {self.message}"
                )
        return invalid_value(path, "" if value is None else value, self.message)


def _to_json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, sort_keys=True)


def build_type_violation(name: str, expected: str, value: str) -> SchemaViolation:
    message = f"{name} in body must be of type {expected}: {quote(value)}"
    return SchemaViolation(ViolationCode.TYPE, name, message, value)


def build_required_violation(name: str) -> SchemaViolation:
    return SchemaViolation(ViolationCode.REQUIRED, name, f"{name} in body is required")


def build_enum_violation(name: str, value: Any, allowed: EnumValues) -> SchemaViolation:
    message = f"{name} in body should be one of {allowed.formatted_values}"
    return SchemaViolation(ViolationCode.ENUM, name, message, value, allowed.values)


def build_too_many_items_violation(name: str, message: str, value: int, maximum: int) -> SchemaViolation:
    return SchemaViolation(ViolationCode.TOO_MANY, name, f"{name} in body {message}", value, maximum)


def build_invalid_value_violation(name: str, message: str, value: Any) -> SchemaViolation:
    return SchemaViolation(ViolationCode.INVALID, name, f"{name} in body {message}", value)


def build_pathless_violation(message: str) -> SchemaViolation:
    return SchemaViolation(ViolationCode.PATHLESS, "", message)


_INT32 = (-(1 << 31), (1 << 31) - 1)
_MAX_FLOAT32 = 3.4028235677973366e38  # values from here on overflow when rounded to float32


def has_string_constraints(schema: JsonObject) -> bool:
    return any(schema.get(key) for key in ("maxLength", "minLength", "pattern", "format")) or "maxLength" in schema


def validate_string(schema: JsonObject, value: str, name: str) -> list[SchemaViolation]:
    """Return the first length or pattern violation, and any format violation."""
    violation = _check_length_and_pattern(schema, value, name)
    violations = [] if violation is None else [violation]
    format_name = get_known_format(schema)
    check_format = get_format_checker(format_name) if format_name else None
    if check_format is not None and not check_format(value):
        violations.append(build_type_violation(name, format_name, value))
    return violations


def _check_length_and_pattern(schema: JsonObject, value: str, name: str) -> SchemaViolation | None:
    maximum = schema.get("maxLength")
    minimum = schema.get("minLength")
    pattern = schema.get("pattern")
    if maximum is not None and len(value) > maximum:
        message = f"{name} in body should be at most {maximum} chars long"
        return SchemaViolation(ViolationCode.TOO_LONG, name, message, value, maximum)
    if minimum is not None and len(value) < minimum:
        return build_invalid_value_violation(name, f"should be at least {minimum} chars long", value)
    if not pattern:
        return None
    try:
        if compile_matcher(pattern)(value):
            return None
    except PatternError as error:
        return build_invalid_value_violation(name, f"should match '{pattern}, but pattern is invalid: {error}'", value)
    return build_invalid_value_violation(name, f"should match '{pattern}'", value)


def has_number_constraints(schema: JsonObject) -> bool:
    return any(schema.get(key) is not None for key in ("multipleOf", "minimum", "maximum", "format"))


def validate_number(schema: JsonObject, value: float, name: str) -> list[SchemaViolation]:
    """Check a number against the range of its format and against multipleOf, minimum and maximum.

    As in upstream, a constraint that does not fit the schema's type and format is itself reported as a violation.
    Otherwise, a fractional constraint is truncated before it is applied to an integer value.
    """
    types = get_allowed_types(schema)
    format_name = get_known_format(schema)
    kind = next((item for item in ("integer", "number") if item in types), "")
    violations = []
    if not _is_in_range(value, kind, format_name):
        violations.append(_build_range_violation("Checked", kind, format_name, name))
    for key, subject, check in (
        ("multipleOf", "MultipleOf", _check_multiple_of),
        ("minimum", "Minimum boundary", _check_minimum),
        ("maximum", "Maximum boundary", _check_maximum),
    ):
        bound = schema.get(key)
        if bound is None:
            continue
        exact = _is_in_range(bound, kind, format_name)
        if not exact:
            violations.append(_build_range_violation(subject, kind, format_name, name))
        exclusive = bool(schema.get(f"exclusive{key.capitalize()}"))
        violation = check(name, *_coerce_numbers(value, bound, exact=exact), exclusive)
        if violation is not None:
            violations.append(violation)
    return violations


def _is_in_range(value: float, kind: str, format_name: str) -> bool:
    if kind == "integer":
        if isinstance(value, float) and (not math.isfinite(value) or value != int(value)):
            return False
        low, high = _INT32 if format_name == "int32" else (MIN_INT64, MAX_INT64)
        return low <= value <= high
    return format_name != "float" or abs(value) < _MAX_FLOAT32


def _build_range_violation(subject: str, kind: str, format_name: str, name: str) -> SchemaViolation:
    format_text = f"with format {format_name}" if format_name else "(default format)"
    return build_pathless_violation(f"{subject} value must be of type {kind} {format_text} in {name}")


def _coerce_numbers(value: float, bound: float, *, exact: bool) -> tuple[float, float]:
    """Convert a value and a limit to the same type, either int or float."""
    if exact and isinstance(value, int) and MIN_INT64 <= value <= MAX_INT64 and abs(bound) < MAX_INT64:
        return value, int(bound)
    return float(value), float(bound)


def _check_multiple_of(name: str, value: float, factor: float, _: bool) -> SchemaViolation | None:
    if factor <= 0:
        message = f"factor MultipleOf declared for {name} must be positive: {format_number(factor)}"
        return SchemaViolation(ViolationCode.INVALID, name, message, factor)
    if isinstance(value, int):
        is_valid = value % factor == 0
    else:
        is_valid = is_integral(1 / factor * value if factor < 1 else value / factor)
    return (
        None
        if is_valid
        else build_invalid_value_violation(name, f"should be a multiple of {format_number(factor)}", value)
    )


def _check_minimum(name: str, value: float, minimum: float, exclusive: bool) -> SchemaViolation | None:
    if value > minimum or (value == minimum and not exclusive):
        return None
    return build_invalid_value_violation(
        name, f"should be greater than {'' if exclusive else 'or equal to '}{format_number(minimum)}", value
    )


def _check_maximum(name: str, value: float, maximum: float, exclusive: bool) -> SchemaViolation | None:
    if value < maximum or (value == maximum and not exclusive):
        return None
    return build_invalid_value_violation(
        name, f"should be less than {'' if exclusive else 'or equal to '}{format_number(maximum)}", value
    )


MAX_VISITS = 100_000  # stop after this many checks once an object is known to be invalid


class ValidationResult:
    """The outcome of validating a value.

    Attributes:
        violations: Failed checks, deduplicated by message.
        match_count: Number of passed checks, counted as upstream does to rank alternatives.
        visit_count: Amount of work done, for enforcing `MAX_VISITS`.
    """

    __slots__ = ("_text_length", "match_count", "violations", "visit_count")

    def __init__(self, violations: Iterable[SchemaViolation] = (), matches: int = 0) -> None:
        self.violations: dict[str, SchemaViolation] = {}
        self.match_count = matches
        self.visit_count = 1
        self._text_length = 0
        for violation in violations:
            self.add_violation(violation)

    def add(self, other: ValidationResult) -> None:
        for violation in other.violations.values():
            self.add_violation(violation)
        self.match_count += other.match_count
        self.visit_count += other.visit_count

    def add_violation(self, violation: SchemaViolation) -> None:
        self.violations.setdefault(violation.message, violation)
        self._text_length += len(violation.message)

    @property
    def is_full(self) -> bool:
        """Whether an error limit has been reached, so that the remaining values can be skipped."""
        many = len(self.violations) >= MAX_FIELD_ERRORS or self._text_length >= MAX_ERROR_TEXT_LENGTH
        return many or (self.visit_count >= MAX_VISITS and bool(self.violations))


def validate_object(schema: JsonObject, value: JsonObject, old: JsonObject) -> ValidationResult:
    """Validate an updated object against its schema, ignoring violations in fields that are unchanged.

    Violations of the root schema itself and in the metadata are always reported.
    """
    return _validate_value(schema, value, "", CorrelatedObject(schema, value, old))


def validate_value(
    schema: JsonObject, value: Any, name: str = "", pair: CorrelatedObject | None = None
) -> ValidationResult:
    """Validate the value at the path `name`. Violations are ignored if `pair` shows that the value is unchanged."""
    result = _validate_value(schema, value, name, pair)
    if result.violations and pair is not None and pair.is_equal:
        return ValidationResult((), result.match_count)
    return result


def _validate_value(schema: JsonObject, value: Any, name: str, pair: CorrelatedObject | None) -> ValidationResult:
    result = ValidationResult()
    if value is None:
        result.add(_validate_null(schema, name))
        result.add(_validate_enum(schema, value, name))
        return result
    if get_allowed_types(schema) or get_known_format(schema):
        result.add(_validate_type(schema, value, name))
        result.match_count += 1
    result.add(_validate_combinators(schema, value, name))
    result.match_count += 1
    for kind_result in _validate_by_kind(schema, value, name, pair):
        result.add(kind_result)
        result.match_count += 1
    result.match_count += 1
    return result


def _validate_by_kind(
    schema: JsonObject, value: Any, name: str, pair: CorrelatedObject | None
) -> Iterable[ValidationResult]:
    if isinstance(value, str):
        yield ValidationResult(validate_string(schema, value, name))
        if get_format_checker(get_known_format(schema)) is not None:
            yield ValidationResult()
    elif isinstance(value, int | float) and not isinstance(value, bool):
        yield ValidationResult(validate_number(schema, value, name), 1)
    elif isinstance(value, list):
        yield _validate_list(schema, value, name, pair)
    yield _validate_enum(schema, value, name)
    if isinstance(value, dict):
        yield _validate_fields(schema, value, name, pair)


def _validate_null(schema: JsonObject, name: str) -> ValidationResult:
    types = get_allowed_types(schema)
    if types and not schema.get("nullable"):
        return ValidationResult([build_type_violation(name, ",".join(types), "null")])
    return ValidationResult((), 1)


def _validate_type(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    types = get_allowed_types(schema)
    format_name = get_known_format(schema)
    kind, value_format = get_json_type(value)
    numeric = "number" in types or "integer" in types
    is_valid = (
        kind in types
        or (kind == "integer" and "number" in types)
        or (kind == "number" and "integer" in types and is_integral(value))
    )
    if format_name and kind not in ("string", "array") and not is_valid and value_format != format_name:
        return ValidationResult([build_type_violation(name, format_name, value_format)])
    if format_name and kind in ("string", "array") and not numeric:
        return ValidationResult((), 1)
    return (
        ValidationResult((), 1) if is_valid else ValidationResult([build_type_violation(name, ",".join(types), kind)])
    )


def _validate_enum(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    values = schema.get("enum")
    if not values or value in (allowed := get_enum(values)):
        return ValidationResult()
    return ValidationResult([build_enum_violation(name, value, allowed)])


def _validate_list(schema: JsonObject, value: list[Any], name: str, pair: CorrelatedObject | None) -> ValidationResult:
    result = ValidationResult((), 1)
    items = get_items_schema(schema)
    if items is not None:
        for index, item in enumerate(value):
            if result.is_full:
                break
            result.add(
                validate_value(
                    items, item, f"{name}[{index}]", pair.correlate_item(index) if pair is not None else None
                )
            )
    minimum = schema.get("minItems")
    maximum = schema.get("maxItems")
    if minimum is not None and len(value) < minimum:
        result.add_violation(build_invalid_value_violation(name, f"should have at least {minimum} items", len(value)))
    if maximum is not None and len(value) > maximum:
        result.add_violation(
            build_too_many_items_violation(name, f"should have at most {maximum} items", len(value), maximum)
        )
    if schema.get("uniqueItems") and has_duplicates(value):
        result.add_violation(build_invalid_value_violation(name, "shouldn't contain duplicates", None))
    return result


def has_duplicates(value: list[Any]) -> bool:
    return len({json.dumps(item, sort_keys=True) for item in value}) < len(value)


def _validate_fields(
    schema: JsonObject, value: JsonObject, name: str, pair: CorrelatedObject | None
) -> ValidationResult:
    result = ValidationResult()
    minimum = schema.get("minProperties")
    maximum = schema.get("maxProperties")
    if minimum is not None and len(value) < minimum:
        result.add_violation(
            build_invalid_value_violation(name, f"should have at least {minimum} properties", len(value))
        )
    if maximum is not None and len(value) > maximum:
        result.add_violation(
            build_too_many_items_violation(name, f"should have at most {maximum} properties", len(value), maximum)
        )
    properties = schema.get("properties") or {}
    additional = get_additional_properties(schema)
    if additional is not None:
        for key in [key for key in value if key not in properties]:
            if result.is_full:
                break
            result.add(validate_value(additional, value[key], f"{name}.{key}", _correlate_field(pair, name, key)))
    for key, item in value.items():
        if result.is_full:
            break
        if key in properties:
            path = f"{name}.{key}" if name else key
            result.add(validate_value(properties[key], item, path, _correlate_field(pair, name, key)))
    for key in schema.get("required") or ():
        if key not in value:
            result.add_violation(build_required_violation(f"{name}.{key}"))
    return result


def _correlate_field(pair: CorrelatedObject | None, name: str, key: str) -> CorrelatedObject | None:
    if pair is None or (not name and key in META_FIELDS):
        return None
    return pair.correlate_field(key)


def _validate_combinators(schema: JsonObject, value: Any, name: str) -> ValidationResult:
    """Check anyOf, oneOf, allOf and not."""
    result = ValidationResult()
    for key, combine in _COMBINATORS.items():
        if subschemas := schema.get(key):
            report_work(10 * len(subschemas))
            results = [_validate_value(alternative, value, name, None) for alternative in subschemas]
            result.add(combine(results, name))
            result.visit_count += sum(alternative.visit_count for alternative in results)
    negated = schema.get("not")
    if negated is not None and not _validate_value(negated, value, name, None).violations:
        result.add_violation(build_pathless_violation(f"{quote(name)} must not validate the schema (not)"))
    result.match_count += 1
    return result


def _validate_any_of(results: list[ValidationResult], name: str) -> ValidationResult:
    valid = next((item for item in results if not item.violations), None)
    if valid is not None:
        return valid
    result = ValidationResult([build_pathless_violation(f"{quote(name)} must validate at least one schema (anyOf)")])
    result.add(_select_best_match(results))
    return result


def _validate_one_of(results: list[ValidationResult], name: str) -> ValidationResult:
    valid = [item for item in results if not item.violations]
    if len(valid) == 1:
        return valid[0]
    reason = f"Found {len(valid)} valid alternatives" if valid else "Found none valid"
    result = ValidationResult(
        [build_pathless_violation(f"{quote(name)} must validate one and only one schema (oneOf). {reason}")]
    )
    if not valid:
        result.add(_select_best_match(results))
    return result


def _validate_all_of(results: list[ValidationResult], name: str) -> ValidationResult:
    result = ValidationResult()
    for item in results:
        result.add(item)
    if result.violations:
        reason = ". None validated" if all(item.violations for item in results) else ""
        result.add_violation(build_pathless_violation(f"{quote(name)} must validate all the schemas (allOf){reason}"))
    return result


def _select_best_match(results: list[ValidationResult]) -> ValidationResult:
    """Return the first of the results that passed the most checks."""
    return max(results, key=lambda item: item.match_count)


_COMBINATORS: dict[str, Callable[[list[ValidationResult], str], ValidationResult]] = {
    "anyOf": _validate_any_of,
    "oneOf": _validate_one_of,
    "allOf": _validate_all_of,
}


def is_set_or_map(schema: JsonObject) -> bool:
    return schema.get("x-kubernetes-list-type") in ("set", "map")


def validate_list_uniqueness(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """Check that the items of a set or map list are unique. This does not recurse into the items."""
    if not isinstance(value, list):
        return []
    if schema["x-kubernetes-list-type"] == "set":
        return [duplicate(f"{path}[{index}]", to_go_json(value[index])) for index in _find_duplicates(value)]
    for index, item in enumerate(value):
        if item is not None and not isinstance(item, dict):
            reason = "must be an object for an array of list-type map"
            return [invalid_value(f"{path}[{index}]", to_go_json(item), reason)]
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    item_keys = [{name: item[name] for name in sorted(keys) if name in item} if item else {} for item in value]
    return [duplicate(f"{path}[{index}]", to_go_json(item_keys[index])) for index in _find_duplicates(item_keys)]


def _find_duplicates(values: list[Any]) -> list[int]:
    """Return the index of the second occurrence of each duplicated value."""
    seen: dict[Any, int] = {}
    indexes = []
    for index, value in enumerate(values):
        key = (type(value), json.dumps(value, sort_keys=True) if isinstance(value, dict | list) else value)
        seen[key] = seen.get(key, 0) + 1
        if seen[key] == 2:
            indexes.append(index)
    return indexes
