"""Format and encode floating-point numbers as Go does."""

import math
import re
from decimal import Decimal
from typing import Any

import orjson

from kube32_sim.apimachinery.types import JsonObject

_MAX_SAFE_INTEGER = (1 << 53) - 1  # the largest float that go-openapi accepts as an integer
_WHOLE_FLOAT = re.compile(rb"\.0[,\]}]")


def format_float(value: float) -> str:
    """Format a number like Go's `%g`: with the fewest digits, and in scientific notation below 1e-4 and from 1e6."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
    shortest = Decimal(repr(value)).normalize()
    exponent = shortest.adjusted()
    return f"{shortest:f}" if -4 <= exponent < 6 else f"{shortest.scaleb(-exponent):f}e{exponent:+03}"


def is_integral(value: float) -> bool:
    """Return whether a float is a whole number within the exactly representable range."""
    return -_MAX_SAFE_INTEGER <= value <= _MAX_SAFE_INTEGER and value == int(value)


def may_have_whole_floats(encoded: bytes) -> bool:
    """Return whether orjson's encoding of an object may contain a number such as `2.0`. Strings can also match."""
    return _WHOLE_FLOAT.search(encoded) is not None


def convert_whole_floats(obj: JsonObject) -> JsonObject:
    """Return the object with `2` for `2.0`, as after a round trip through Go's JSON encoder. `obj` is not modified.

    Call this wherever kube-apiserver encodes an untyped object. Until then, `2.0` stays a float, which CEL rules and
    the scale subresource reject for an integer field.
    """
    converted: JsonObject = _copy_with_integers(obj) if may_have_whole_floats(orjson.dumps(obj)) else obj
    return converted


def convert_whole_float(value: float) -> int | float:
    """Return a float as Go reads it back from JSON: as an integer if it is whole and fits in 64 bits."""
    # Go writes the fewest digits that identify the float and pads them with zeros, which differs from `int(value)`.
    return int(Decimal(repr(value))) if value.is_integer() and abs(value) < 2**63 else value


def _copy_with_integers(value: Any) -> Any:
    kind = type(value)
    if kind is dict:
        return {name: _copy_with_integers(item) for name, item in value.items()}
    if kind is list:
        return [_copy_with_integers(item) for item in value]
    return int(value) if kind is float and is_integral(value) else value
