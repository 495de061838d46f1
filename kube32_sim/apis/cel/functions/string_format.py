"""Implement `'%s'.format([...])` as in version 2 of cel-go's string extension."""

import math
import re
from typing import Any

from kube32_sim.apimachinery.managedfields.gotext import quote
from kube32_sim.apis.cel.budget import charge_work
from kube32_sim.apis.cel.functions.standard import to_string
from kube32_sim.apis.cel.values import Duration, OpaqueValue, OptionalValue, Timestamp, TypeValue, get_type_name

_CLAUSE = re.compile(r"%(?:\.([0-9]{1,9}))?(.?)", re.DOTALL)
_SUPERSCRIPTS = str.maketrans("-0123456789", "⁻⁰¹²³⁴⁵⁶⁷⁸⁹", "+")
_TYPE_ERRORS = {
    "s": "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and "
    "timestamps",
    "d": "decimal clause can only be used on integers",
    "f": "fixed-point clause can only be used on doubles",
    "e": "scientific clause can only be used on doubles",
    "b": "only integers and bools can be formatted as binary",
    "o": "octal clause can only be used on integers",
    **dict.fromkeys("xX", "only integers, byte buffers, and strings can be formatted as hex"),
}


def format_string(template: str, values: list[Any]) -> str:
    """Replace each clause of `template` with the next value, or raise `ValueError`."""
    index = -1

    def substitute(clause: re.Match[str]) -> str:
        nonlocal index
        if clause[0] == "%%":
            return "%"
        index += 1
        if index == len(values):
            raise ValueError(f"index {index} out of range")
        if clause[2] not in _TYPE_ERRORS:
            raise ValueError(f'could not parse formatting clause: unrecognized formatting clause "{clause[2]}"')
        precision = int(clause[1] or 6)
        charge_work(characters=precision)
        text = _format_clause(clause[2], precision, values[index])
        charge_work(characters=len(text), visits=4)
        return text

    return _CLAUSE.sub(substitute, template)


def _format_clause(verb: str, precision: int, value: Any) -> str:
    match verb, get_type_name(value):
        case "s", "list" | "map" | "null_type" | "type":
            return _format_literal(value)
        case "s", _ if not isinstance(value, OpaqueValue | OptionalValue):
            return to_string(value)
        case ("d" | "b" | "o" | "x" | "X", "int" | "uint") | ("b", "bool"):
            return format(value, verb)
        case "x" | "X", "string" | "bytes":
            digits: str = (value.encode() if isinstance(value, str) else value).hex()
            return digits.upper() if verb == "X" else digits
        case "f" | "e", "double" if not math.isfinite(value):
            return "NaN" if math.isnan(value) else "∞" if value > 0 else "-∞"
        case "f", "double":
            return f"{value:,.{precision}f}"
        case "e", "double":
            mantissa, _, exponent = f"{value:e}".partition("e")
            return f"{mantissa}×10{exponent.translate(_SUPERSCRIPTS)}"
    raise ValueError(f"error during formatting: {_TYPE_ERRORS[verb]}, was given {get_type_name(value)}")


def _format_literal(value: Any) -> str:
    """Format a value in CEL syntax."""
    match value:
        case list():
            text = f"[{', '.join(map(_format_literal, value))}]"
        case dict():
            entries = sorted((_format_literal(key), _format_literal(item)) for key, item in value.items())
            text = f"{{{', '.join(map(':'.join, entries))}}}"
        case str() | bytes():
            text = ("b" if isinstance(value, bytes) else "") + quote(to_string(value))
        case float():
            text = f"{value:f}" if math.isfinite(value) else quote(to_string(value))
        case Timestamp() | Duration():
            text = f'{type(value).__name__.lower()}("{to_string(value)}")'
        case TypeValue():
            text = value.name
        case _:
            text = "null" if value is None else _format_clause("s", 0, value)
    charge_work(characters=len(text), visits=4)
    return text
