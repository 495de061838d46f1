"""CEL's standard operators, conversions and optional functions."""

import math
import operator
import re
from collections.abc import Callable
from functools import partial
from typing import Any

from kube32_sim.apimachinery.util.floats import format_float
from kube32_sim.apimachinery.util.integers import MAX_INT64, MAX_UINT64, MIN_INT64
from kube32_sim.apis.cel.budget import charge_work
from kube32_sim.apis.cel.functions.declarations import build_conversion_error, declare_builtin
from kube32_sim.apis.cel.functions.times import ZERO_TIMESTAMP, format_time
from kube32_sim.apis.cel.values import (
    NONE,
    Duration,
    OptionalValue,
    Timestamp,
    TypeValue,
    UInt,
    UnorderedList,
    are_equal,
    check_int,
    check_uint,
    contains,
    get_type_name,
)

_INTEGER = re.compile(r"([+-]?)(?=[0-9])0*+([0-9]{0,20})")
_DOUBLE = re.compile(r"[+-]?(?:(\d++\.?\d*+|\.\d++)(?:e[+-]?\d++)?|inf|infinity)|nan", re.ASCII | re.IGNORECASE)
_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def _divide(left: int, right: int) -> int:
    """Divide integers, rounding toward zero."""
    if right == 0:
        raise ValueError("division by zero")
    return abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)


def _compute_remainder(left: int, right: int) -> int:
    if right == 0:
        raise ValueError("modulus by zero")
    if (left, right) == (MIN_INT64, -1):
        raise ValueError("integer overflow")
    return left - right * _divide(left, right)


def _apply_checked(check: Callable[[int], int], operation: Callable[[int, int], int], left: int, right: int) -> int:
    return check(operation(left, right))


def _concatenate(left: Any, right: Any) -> Any:
    if isinstance(left, UnorderedList):
        return left.merge(right)
    if isinstance(left, list):
        charge_work(len(left) + len(right))
    else:
        charge_work(characters=len(left) + len(right))
    return left + right


def _to_int(value: float) -> int:
    if type(value) is float and not MIN_INT64 < value < MAX_INT64:  # CEL excludes both limits for a double.
        raise ValueError("integer overflow")
    return check_int(int(value))


def _parse_integer(text: str, *, signed: bool) -> int:
    match = _INTEGER.fullmatch(text)
    if match is not None and (signed or not match[1]):
        value = int(f"{match[1]}0{match[2]}")
        if MIN_INT64 <= value <= (MAX_INT64 if signed else MAX_UINT64):
            return value if signed else UInt(value)
    raise build_conversion_error("int" if signed else "uint")


def _parse_double(text: str) -> float:
    match = _DOUBLE.fullmatch(text)
    if match is None or (match[1] and math.isinf(float(text))):
        raise build_conversion_error("double")
    return float(text)


def _parse_bool(text: str) -> bool:
    if text not in _BOOLEANS:
        raise build_conversion_error("bool")
    return _BOOLEANS[text]


def _to_bytes(text: str) -> bytes:
    charge_work(characters=len(text))
    return text.encode(errors="replace")


def to_string(value: Any) -> str:
    """Convert a scalar as CEL's `string` function does."""
    match value:
        case bool():
            return "true" if value else "false"
        case float():
            return format_float(value)
        case Timestamp() | Duration():
            return format_time(value)
        case bytes():
            charge_work(characters=len(value))
            try:
                return value.decode()
            except UnicodeDecodeError:
                raise ValueError("invalid UTF-8 in bytes, cannot convert to string") from None
    return str(value)


def _unwrap_optional(optional: OptionalValue) -> Any:
    if not optional.present:
        raise ValueError("optional.none() dereference")
    return optional.value


def _wrap_if_non_zero(value: Any) -> OptionalValue:
    is_zero = not value or are_equal(value, Duration(0)) or are_equal(value, ZERO_TIMESTAMP)
    return NONE if is_zero else OptionalValue(True, value)


_ARITHMETIC = {"_+_": operator.add, "_-_": operator.sub, "_*_": operator.mul}

BUILTINS = [
    declare_builtin("_==_", ("~A", "~B"), are_equal),
    declare_builtin("_!=_", ("~A", "~B"), lambda left, right: not are_equal(left, right)),
    declare_builtin("!_", ("bool",), operator.not_),
    declare_builtin("-_", ("int",), lambda value: check_int(-value)),
    declare_builtin("-_", ("double",), operator.neg),
    *(
        declare_builtin(name, (kind, kind), partial(_apply_checked, check, operation))
        for name, operation in {**_ARITHMETIC, "_/_": _divide, "_%_": _compute_remainder}.items()
        for kind, check in (("int", check_int), ("uint", check_uint))
    ),
    *(declare_builtin(name, ("double", "double"), operation) for name, operation in _ARITHMETIC.items()),
    declare_builtin("_/_", ("double", "double"), lambda a, b: a / b if b else a * math.copysign(math.inf, b)),
    *(declare_builtin("_+_", (kind, kind), _concatenate) for kind in ("string", "bytes", "list")),
    declare_builtin("@in", ("~A", "list"), lambda value, values: contains(values, value)),
    declare_builtin("@in", ("~A", "map"), lambda key, values: isinstance(key, str | int | float) and key in values),
    *(declare_builtin("size", (kind,), len) for kind in ("string", "bytes", "list", "map")),
    declare_builtin("type", ("~A",), lambda value: TypeValue(get_type_name(value))),
    declare_builtin("dyn", ("~A",), lambda value: value),
    *(
        declare_builtin(name, (kind,), convert)
        for name, convert in (("int", _to_int), ("uint", check_uint), ("double", float))
        for kind in ("int", "uint", "double")
    ),
    declare_builtin("int", ("string",), partial(_parse_integer, signed=True)),
    declare_builtin("uint", ("string",), partial(_parse_integer, signed=False)),
    declare_builtin("double", ("string",), _parse_double),
    declare_builtin("bool", ("string",), _parse_bool),
    declare_builtin("bool", ("bool",), bool),
    declare_builtin("bytes", ("string",), _to_bytes),
    declare_builtin("bytes", ("bytes",), bytes),
    declare_builtin("optional.of", ("~A",), lambda value: OptionalValue(True, value)),
    declare_builtin("optional.ofNonZeroValue", ("~A",), _wrap_if_non_zero),
    declare_builtin("optional.none", (), lambda: NONE),
    declare_builtin("hasValue", ("optional_type",), lambda optional: optional.present),
    declare_builtin("value", ("optional_type",), _unwrap_optional),
]
