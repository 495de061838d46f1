"""Format values like the `%v`, `%#v`, `%T` and `%q` verbs of Go's fmt package."""

from typing import Any

_ESCAPES = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\\": "\\\\",
    '"': '\\"',
}
_TYPES = {bool: "bool", str: "string", int: "int64", float: "float64", list: "[]interface {}"}
_MAP = "map[string]interface {}"


def quote(text: str) -> str:
    return '"' + "".join(map(_escape, text)) + '"'


def _escape(char: str) -> str:
    if char in _ESCAPES:
        return _ESCAPES[char]
    if char.isprintable():
        return char
    code = ord(char)
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def format_number(value: float) -> str:
    """Format a number, printing whole numbers below 1e21 without a fraction or exponent."""
    return str(int(value)) if value == value // 1 and abs(value) < 1e21 else repr(value)


def format_value(value: Any) -> str:
    """Format a JSON value like Go's `%v`."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return format_number(value)
    if isinstance(value, list):
        return "[" + " ".join(map(format_value, value)) + "]"
    if isinstance(value, dict):
        return "map[" + " ".join(f"{name}:{format_value(value[name])}" for name in sorted(value)) + "]"
    return "<nil>" if value is None else str(value)


def format_go_syntax(value: Any) -> str:
    """Format a JSON value like Go's `%#v`."""
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, list):
        return "[]interface {}{" + ", ".join(map(format_go_syntax, value)) + "}"
    if isinstance(value, dict):
        return _MAP + "{" + ", ".join(f"{quote(name)}:{format_go_syntax(value[name])}" for name in sorted(value)) + "}"
    return "interface {}(nil)" if value is None else format_value(value)


def get_type_name(value: Any) -> str:
    """Return the Go type (`%T`) of a non-null JSON value."""
    return _TYPES.get(type(value), _MAP)
