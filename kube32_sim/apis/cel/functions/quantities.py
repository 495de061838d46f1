"""The `kubernetes.quantity` CEL library for comparing and adding quantities such as `1.5Gi`."""

from math import inf
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.util.integers import MAX_INT64, MIN_INT64
from kube32_sim.apis.cel.functions.declarations import QUANTITY, Overload, declare_function, declare_method
from kube32_sim.apis.cel.values import OpaqueValue


def _from_nanos(nanos: int) -> OpaqueValue:
    return OpaqueValue(QUANTITY, str(nanos))


def _to_nanos(value: Any) -> int:
    """Return a quantity or an integer in nano units."""
    return value * quantity.NANO if isinstance(value, int) else int(value.text)


def parse_quantity(text: str) -> OpaqueValue:
    return _from_nanos(quantity.parse(text).nanos)


def _is_integer(value: OpaqueValue) -> bool:
    whole, rest = divmod(_to_nanos(value), quantity.NANO)
    return rest == 0 and MIN_INT64 <= whole <= MAX_INT64


def _as_integer(value: OpaqueValue) -> int:
    if not _is_integer(value):
        raise ValueError("cannot convert value to integer")
    return _to_nanos(value) // quantity.NANO


def _as_float(value: OpaqueValue) -> float:
    nanos = _to_nanos(value)
    try:
        return nanos / quantity.NANO
    except OverflowError:
        return inf if nanos > 0 else -inf


def _compare(left: OpaqueValue, right: OpaqueValue) -> int:
    return (_to_nanos(left) > _to_nanos(right)) - (_to_nanos(left) < _to_nanos(right))


def _get_sign(value: OpaqueValue) -> int:
    return (_to_nanos(value) > 0) - (_to_nanos(value) < 0)


_PAIR = (QUANTITY, QUANTITY)

OVERLOADS: list[Overload] = [
    declare_function("quantity", "string_to_quantity", ("string",), QUANTITY, parse_quantity),
    declare_function("isQuantity", "is_quantity_string", ("string",), "bool", quantity.is_quantity),
    declare_function("sign", "quantity_sign", (QUANTITY,), "int", _get_sign),
    declare_method("isGreaterThan", "quantity_is_greater_than", _PAIR, "bool", lambda a, b: _compare(a, b) > 0),
    declare_method("isLessThan", "quantity_is_less_than", _PAIR, "bool", lambda a, b: _compare(a, b) < 0),
    declare_method("compareTo", "quantity_compare_to", _PAIR, "int", _compare),
    declare_method("asApproximateFloat", "quantity_get_float", (QUANTITY,), "double", _as_float),
    declare_method("asInteger", "quantity_get_int", (QUANTITY,), "int", _as_integer),
    declare_method("isInteger", "quantity_is_integer", (QUANTITY,), "bool", _is_integer),
    declare_method("add", "quantity_add", _PAIR, QUANTITY, lambda a, b: _from_nanos(_to_nanos(a) + _to_nanos(b))),
    declare_method(
        "add", "quantity_add_int", (QUANTITY, "int"), QUANTITY, lambda a, b: _from_nanos(_to_nanos(a) + _to_nanos(b))
    ),
    declare_method("sub", "quantity_sub", _PAIR, QUANTITY, lambda a, b: _from_nanos(_to_nanos(a) - _to_nanos(b))),
    declare_method(
        "sub", "quantity_sub_int", (QUANTITY, "int"), QUANTITY, lambda a, b: _from_nanos(_to_nanos(a) - _to_nanos(b))
    ),
]
