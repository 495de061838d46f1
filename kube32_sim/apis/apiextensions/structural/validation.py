"""Validate a value against a structural schema and report every field error.

Every validator that applies to a kind of value speaks, even after the type is wrong.  Where one of several schemas must
fit, the faults of the one that fitted best are told; `Findings.matches` counts that as upstream does.  With the old
value at hand, a part that did not change has no faults, except below anyOf and its like.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from kube32_sim.apimachinery.errors import (
    MOST_FAILURE_TEXT,
    MOST_FAILURES,
    FieldError,
    duplicate,
    go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from kube32_sim.apimachinery.managedfields.gotext import number, quoted
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.correlation import Pair
from kube32_sim.apis.apiextensions.structural.formats import format_check
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, searcher
from kube32_sim.apis.apiextensions.structural.values import (
    LEAST_INT64,
    MOST_INT64,
    additional,
    enum_of,
    format_of,
    items_of,
    json_type,
    shown,
    types_of,
    whole,
)
from kube32_sim.apis.apiextensions.structural.values import Enum as Enumeration

# What a value does wrong, in go-openapi's words, and how upstream's `apiserver/validation` makes a field error of it.
# Two faults of the same words are one. Those that say nothing of one field (`anyOf` and its like) are about `<nil>`.

NOWHERE = "<nil>"


class Code(Enum):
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

    code: Code
    name: str
    message: str
    value: Any = None
    valid: Any = None

    def error(self, base: str) -> FieldError:
        """base: the path of the validated value, "" for an object."""
        name = "" if self.code is Code.PLACELESS or self.name == "." else self.name.removeprefix(".")
        path = ".".join(part for part in (base, name) if part) or NOWHERE
        match self.code:
            case Code.REQUIRED:
                return required(path)
            case Code.ENUM:
                texts = [each if isinstance(each, str) else _json(each) for each in self.valid]
                return not_supported(path, shown(self.value), texts)
            case Code.TOO_LONG:
                return too_long(path, self.valid)
            case Code.TOO_MANY:
                return too_many(path, self.value, self.valid)
            case Code.TYPE:
                return FieldError(
                    "FieldValueTypeInvalid", path, f"Invalid value: {go_value(self.value)}: {self.message}"
                )
        return invalid_value(path, "" if self.value is None else shown(self.value), self.message)


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, sort_keys=True)


def wrong_type(name: str, wanted: str, value: str) -> SchemaViolation:
    return SchemaViolation(Code.TYPE, name, f"{name} in body must be of type {wanted}: {quoted(value)}", value)


def missing(name: str) -> SchemaViolation:
    return SchemaViolation(Code.REQUIRED, name, f"{name} in body is required")


def not_in(name: str, value: Any, allowed: Enumeration) -> SchemaViolation:
    return SchemaViolation(Code.ENUM, name, f"{name} in body should be one of {allowed.shown}", value, allowed.values)


def over(name: str, message: str, value: int, most: int) -> SchemaViolation:
    return SchemaViolation(Code.TOO_MANY, name, f"{name} in body {message}", value, most)


def invalid(name: str, message: str, value: Any) -> SchemaViolation:
    return SchemaViolation(Code.INVALID, name, f"{name} in body {message}", value)


def placeless(message: str) -> SchemaViolation:
    return SchemaViolation(Code.PLACELESS, "", message)


_INT32 = (-(1 << 31), (1 << 31) - 1)
_MOST_FLOAT32 = 3.4028235677973366e38
"""From here on a number is none for 32 bits, rounded."""


def string_demands(schema: JsonObject) -> bool:
    return any(schema.get(key) for key in ("maxLength", "minLength", "pattern", "format")) or "maxLength" in schema


def string_faults(schema: JsonObject, value: str, name: str) -> list[SchemaViolation]:
    """The first of length and pattern, and the format."""
    fault = _text_fault(schema, value, name)
    found = [] if fault is None else [fault]
    form = format_of(schema)
    fits = format_check(form) if form else None
    if fits is not None and not fits(value):
        found.append(wrong_type(name, form, value))
    return found


def _text_fault(schema: JsonObject, value: str, name: str) -> SchemaViolation | None:
    most, least, pattern = schema.get("maxLength"), schema.get("minLength"), schema.get("pattern")
    if most is not None and len(value) > most:
        return SchemaViolation(Code.TOO_LONG, name, f"{name} in body should be at most {most} chars long", value, most)
    if least is not None and len(value) < least:
        return invalid(name, f"should be at least {least} chars long", value)
    if not pattern:
        return None
    try:
        if searcher(pattern)(value):
            return None
    except PatternError as error:
        return invalid(name, f"should match '{pattern}, but pattern is invalid: {error}'", value)
    return invalid(name, f"should match '{pattern}'", value)


def number_demands(schema: JsonObject) -> bool:
    return any(schema.get(key) is not None for key in ("multipleOf", "minimum", "maximum", "format"))


def number_faults(schema: JsonObject, value: float, name: str) -> list[SchemaViolation]:
    """The value's own range, multipleOf, minimum, maximum.

    A bound of an integer is cut to an integer, as upstream compares them; a bound that is none by itself is reported.
    """
    types, form = types_of(schema), format_of(schema)
    kind = next((each for each in ("integer", "number") if each in types), "")
    found = []
    if not _in_range(value, kind, form):
        found.append(_out_of_range("Checked", kind, form, name))
    for key, what, fault_of in (
        ("multipleOf", "MultipleOf", _not_multiple),
        ("minimum", "Minimum boundary", _below),
        ("maximum", "Maximum boundary", _above),
    ):
        bound = schema.get(key)
        if bound is None:
            continue
        exact = _in_range(bound, kind, form)
        if not exact:
            found.append(_out_of_range(what, kind, form, name))
        exclusive = bool(schema.get(f"exclusive{key.capitalize()}"))
        fault = fault_of(name, *_alike(value, bound, exact=exact), exclusive)
        if fault is not None:
            found.append(fault)
    return found


def _in_range(value: float, kind: str, form: str) -> bool:
    if kind == "integer":
        if isinstance(value, float) and (not math.isfinite(value) or value != int(value)):
            return False
        low, high = _INT32 if form == "int32" else (LEAST_INT64, MOST_INT64)
        return low <= value <= high
    return form != "float" or abs(value) < _MOST_FLOAT32


def _out_of_range(what: str, kind: str, form: str, name: str) -> SchemaViolation:
    shown = f"with format {form}" if form else "(default format)"
    return placeless(f"{what} value must be of type {kind} {shown} in {name}")


def _alike(value: float, bound: float, *, exact: bool) -> tuple[float, float]:
    """Both as integers, or both as floats."""
    if exact and isinstance(value, int) and LEAST_INT64 <= value <= MOST_INT64 and abs(bound) < MOST_INT64:
        return value, int(bound)
    return float(value), float(bound)


def _not_multiple(name: str, value: float, factor: float, _: bool) -> SchemaViolation | None:
    if factor < 0:
        message = f"factor MultipleOf declared for {name} must be positive: {number(factor)}"
        return SchemaViolation(Code.INVALID, name, message, factor)
    if isinstance(value, int) and factor:
        fits = value % factor == 0
    else:
        fits = bool(factor) and whole(1 / factor * value if factor < 1 else value / factor)
    return None if fits else invalid(name, f"should be a multiple of {number(factor)}", value)


def _below(name: str, value: float, least: float, exclusive: bool) -> SchemaViolation | None:
    if value > least or (value == least and not exclusive):
        return None
    return invalid(name, f"should be greater than {'' if exclusive else 'or equal to '}{number(least)}", value)


def _above(name: str, value: float, most: float, exclusive: bool) -> SchemaViolation | None:
    if value < most or (value == most and not exclusive):
        return None
    return invalid(name, f"should be less than {'' if exclusive else 'or equal to '}{number(most)}", value)


MOST_LOOKS = 100_000
"""Of an object that is wrong already: many schemas for each of many values take long, and each says much the same."""
_META = frozenset(("apiVersion", "kind", "metadata"))


class Findings:
    """faults: by their words.  matches: how many checks were passed.  looks: how often a value was held to a schema."""

    __slots__ = ("_text", "faults", "looks", "matches")

    def __init__(self, faults: Iterable[SchemaViolation] = (), matches: int = 0) -> None:
        self.faults: dict[str, SchemaViolation] = {}
        self.matches = matches
        self.looks = 1
        self._text = 0
        for fault in faults:
            self.add_fault(fault)

    def add(self, other: Findings) -> None:
        for fault in other.faults.values():
            self.add_fault(fault)
        self.matches += other.matches
        self.looks += other.looks

    def add_fault(self, fault: SchemaViolation) -> None:
        self.faults.setdefault(fault.message, fault)
        self._text += len(fault.message)

    @property
    def full(self) -> bool:
        """Whether nobody is told more of one object: what is left of a list or a map needs no look."""
        many = len(self.faults) >= MOST_FAILURES or self._text >= MOST_FAILURE_TEXT
        return many or (self.looks >= MOST_LOOKS and bool(self.faults))


def explain_object(schema: JsonObject, value: JsonObject, old: JsonObject) -> Findings:
    """Of a whole object that is to take the place of another; what is wrong at its root is never pardoned, for its
    metadata and type, which no schema tells, count as changed."""
    return _explain(schema, value, "", Pair(schema, value, old))


def explain(schema: JsonObject, value: Any, name: str = "", pair: Pair | None = None) -> Findings:
    """pair: the value beside what it was, where that is known."""
    found = _explain(schema, value, name, pair)
    if found.faults and pair is not None and pair.equal:
        return Findings((), found.matches)
    return found


def _explain(schema: JsonObject, value: Any, name: str, pair: Pair | None) -> Findings:
    found = Findings()
    if value is None:
        found.add(_type_of_null(schema, name))
        found.add(_enum(schema, value, name))
        return found
    if types_of(schema) or format_of(schema):
        found.add(_type(schema, value, name))
        found.matches += 1
    found.add(_combined(schema, value, name))
    found.matches += 1
    for findings in _by_kind(schema, value, name, pair):
        found.add(findings)
        found.matches += 1
    found.matches += 1
    return found


def _by_kind(schema: JsonObject, value: Any, name: str, pair: Pair | None) -> Iterable[Findings]:
    if isinstance(value, str):
        yield Findings(string_faults(schema, value, name))
        if format_check(format_of(schema)) is not None:
            yield Findings()
    elif isinstance(value, int | float) and not isinstance(value, bool):
        yield Findings(number_faults(schema, value, name), 1)
    elif isinstance(value, list):
        yield _list(schema, value, name, pair)
    yield _enum(schema, value, name)
    if isinstance(value, dict):
        yield _fields(schema, value, name, pair)


def _type_of_null(schema: JsonObject, name: str) -> Findings:
    types = types_of(schema)
    if types and not schema.get("nullable"):
        return Findings([wrong_type(name, ",".join(types), "null")])
    return Findings((), 1)


def _type(schema: JsonObject, value: Any, name: str) -> Findings:
    types, form = types_of(schema), format_of(schema)
    kind, own_form = json_type(value)
    numeric = "number" in types or "integer" in types
    fits = (
        kind in types
        or (kind == "integer" and "number" in types)
        or (kind == "number" and "integer" in types and whole(value))
    )
    if form and kind not in ("string", "array") and not fits and own_form != form:
        return Findings([wrong_type(name, form, own_form)])
    if form and kind in ("string", "array") and not numeric:
        return Findings((), 1)
    return Findings((), 1) if fits else Findings([wrong_type(name, ",".join(types), kind)])


def _enum(schema: JsonObject, value: Any, name: str) -> Findings:
    values = schema.get("enum")
    if not values or value in (allowed := enum_of(values)):
        return Findings()
    return Findings([not_in(name, value, allowed)])


def _list(schema: JsonObject, value: list[Any], name: str, pair: Pair | None) -> Findings:
    found, items = Findings((), 1), items_of(schema)
    if items is not None:
        for at, item in enumerate(value):
            if found.full:
                break
            found.add(explain(items, item, f"{name}[{at}]", pair.item(at) if pair is not None else None))
    least, most = schema.get("minItems"), schema.get("maxItems")
    if least is not None and len(value) < least:
        found.add_fault(invalid(name, f"should have at least {least} items", len(value)))
    if most is not None and len(value) > most:
        found.add_fault(over(name, f"should have at most {most} items", len(value), most))
    if schema.get("uniqueItems") and repeats(value):
        found.add_fault(invalid(name, "shouldn't contain duplicates", None))
    return found


def repeats(value: list[Any]) -> bool:
    """Whether something is in a list twice."""
    return len({json.dumps(item, sort_keys=True) for item in value}) < len(value)


def _fields(schema: JsonObject, value: JsonObject, name: str, pair: Pair | None) -> Findings:
    found = Findings()
    least, most = schema.get("minProperties"), schema.get("maxProperties")
    if least is not None and len(value) < least:
        found.add_fault(invalid(name, f"should have at least {least} properties", len(value)))
    if most is not None and len(value) > most:
        found.add_fault(over(name, f"should have at most {most} properties", len(value), most))
    properties, more = schema.get("properties") or {}, additional(schema)
    if more is not None:
        for key in [key for key in value if key not in properties]:
            if found.full:
                break
            found.add(explain(more, value[key], f"{name}.{key}", _field_pair(pair, name, key)))
    for key, item in value.items():
        if found.full:
            break
        if key in properties:
            path = f"{name}.{key}" if name else key
            found.add(explain(properties[key], item, path, _field_pair(pair, name, key)))
    for key in schema.get("required") or ():
        if key not in value:
            found.add_fault(missing(f"{name}.{key}"))
    return found


def _field_pair(pair: Pair | None, name: str, key: str) -> Pair | None:
    if pair is None or (not name and key in _META):
        return None
    return pair.field(key)


def _combined(schema: JsonObject, value: Any, name: str) -> Findings:
    """anyOf, oneOf, allOf, not."""
    found = Findings()
    for key, judged in _JUDGES.items():
        if each := schema.get(key):
            tried = [_explain(one, value, name, None) for one in each]
            found.add(judged(tried, name))
            found.looks += sum(one.looks for one in tried)
    refused = schema.get("not")
    if refused is not None and not _explain(refused, value, name, None).faults:
        found.add_fault(placeless(f"{quoted(name)} must not validate the schema (not)"))
    found.matches += 1
    return found


def _any_of(tried: list[Findings], name: str) -> Findings:
    good = next((each for each in tried if not each.faults), None)
    if good is not None:
        return good
    found = Findings([placeless(f"{quoted(name)} must validate at least one schema (anyOf)")])
    found.add(_best(tried))
    return found


def _one_of(tried: list[Findings], name: str) -> Findings:
    good = [each for each in tried if not each.faults]
    if len(good) == 1:
        return good[0]
    why = f"Found {len(good)} valid alternatives" if good else "Found none valid"
    found = Findings([placeless(f"{quoted(name)} must validate one and only one schema (oneOf). {why}")])
    if not good:
        found.add(_best(tried))
    return found


def _all_of(tried: list[Findings], name: str) -> Findings:
    found = Findings()
    for each in tried:
        found.add(each)
    if found.faults:
        why = ". None validated" if all(each.faults for each in tried) else ""
        found.add_fault(placeless(f"{quoted(name)} must validate all the schemas (allOf){why}"))
    return found


def _best(tried: list[Findings]) -> Findings:
    """Of several that failed the first that passed most checks."""
    return max(tried, key=lambda each: each.matches)


_JUDGES: dict[str, Callable[[list[Findings], str], Findings]] = {"anyOf": _any_of, "oneOf": _one_of, "allOf": _all_of}


def is_set_or_map(schema: JsonObject) -> bool:
    return schema.get("x-kubernetes-list-type") in ("set", "map")


def list_faults(schema: JsonObject, value: Any, path: str) -> list[FieldError]:
    """Failures of one list, not of what is in it."""
    if not isinstance(value, list):
        return []
    if schema["x-kubernetes-list-type"] == "set":
        return [duplicate(f"{path}[{at}]", shown(value[at])) for at in _repeated(value)]
    for at, item in enumerate(value):
        if item is not None and not isinstance(item, dict):
            why = "must be an object for an array of list-type map"
            return [invalid_value(f"{path}[{at}]", shown(item), why)]
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    found = [{name: item[name] for name in sorted(keys) if name in item} if item else {} for item in value]
    return [duplicate(f"{path}[{at}]", shown(found[at])) for at in _repeated(found)]


def _repeated(values: list[Any]) -> list[int]:
    """Where something is for the second time (not for the third)."""
    seen: dict[Any, int] = {}
    found = []
    for at, value in enumerate(values):
        key = (type(value), json.dumps(value, sort_keys=True) if isinstance(value, dict | list) else value)
        seen[key] = seen.get(key, 0) + 1
        if seen[key] == 2:
            found.append(at)
    return found
