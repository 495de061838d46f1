"""Normalize quantities and base64 as Go does, raising `ValueError` for invalid input."""

import binascii
from typing import Any

from kube32_sim.apimachinery import quantity

_ALPHABET = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/")


class ExactNumber(float):
    """A JSON number that retains its source text, for error messages and quantities."""

    __slots__ = ("text",)
    text: str

    def __new__(cls, text: str) -> ExactNumber:
        number = super().__new__(cls, text)
        number.text = text
        return number


def format_number(value: Any) -> str:
    return value.text if isinstance(value, ExactNumber) else repr(value)


def strip_exact_numbers(value: Any) -> Any:
    """Recursively replace each `ExactNumber` with a plain float."""
    if isinstance(value, dict):
        return {name: strip_exact_numbers(item) for name, item in value.items()}
    if isinstance(value, list):
        return [strip_exact_numbers(item) for item in value]
    return float(value) if isinstance(value, ExactNumber) else value


def normalize_quantity(value: Any) -> str:
    """Return the canonical form of a quantity given as a JSON string or number."""
    if value.__class__ is str:
        text = value.strip() if value else value
    elif isinstance(value, int | float) and not isinstance(value, bool):
        text = format_number(value)
    else:
        raise quantity.QuantityError(quantity.INVALID_FORMAT_MSG)
    return quantity.canonicalize(text)


def normalize_base64(value: str) -> str:
    """Validate and re-encode base64 like Go's StdEncoding, which ignores line breaks."""
    try:
        binascii.a2b_base64(value, strict_mode=True)
    except ValueError:
        return _decode_base64_slow(value)
    return value if value == "" or _is_canonical_tail(value) else _reencode_base64(value)


def encode_base64(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def _is_canonical_tail(value: str) -> bool:
    """Return whether the unused bits before the padding are zero, so that re-encoding changes nothing."""
    return not value.endswith("=") or _reencode_base64(value[-4:]) == value[-4:]


def _reencode_base64(value: str) -> str:
    return encode_base64(binascii.a2b_base64(value))


def _decode_base64_slow(value: str) -> str:
    chars = [
        (offset, char)
        for offset, char in enumerate(value.encode("utf-8", "surrogatepass").decode("latin-1"))
        if char not in "\r\n"
    ]
    offset = _find_illegal_byte(chars)
    if offset is not None:
        raise ValueError(f"illegal base64 data at input byte {offset}")
    return _reencode_base64("".join(char for _, char in chars))


def _find_illegal_byte(chars: list[tuple[int, str]]) -> int | None:
    """Return the byte offset that Go's base64 decoder reports as illegal, or None if the input is valid."""
    for start in range(0, len(chars), 4):
        quantum = chars[start : start + 4]
        for position, (offset, char) in enumerate(quantum):
            if char in _ALPHABET:
                continue
            if char != "=" or position < 2:
                return offset
            return _find_padding_error(chars, start, position, quantum)
        if len(quantum) < 4:
            return quantum[0][0] if quantum else None
    return None


def _find_padding_error(
    chars: list[tuple[int, str]], start: int, position: int, quantum: list[tuple[int, str]]
) -> int | None:
    end = start + 4
    if position == 2:
        if len(quantum) < 4:
            return chars[-1][0] + 1
        if quantum[3][1] != "=":
            return quantum[3][0]
    return chars[end][0] if len(chars) > end else None


def normalize_resource_amount(value: Any) -> str:
    """Normalize a quantity in a ResourceList, which Kubernetes rounds away from zero to a multiple of `1m`."""
    text = normalize_quantity(value)
    nanos = quantity.parse(text).nanos
    millis, remainder = divmod(abs(nanos), 10**6)
    if not remainder:
        return text
    return quantity.canonicalize(f"{'-' if nanos < 0 else ''}{millis + 1}{'e-3' if 'e' in text else 'm'}")
