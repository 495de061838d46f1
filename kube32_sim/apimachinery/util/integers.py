"""Parse decimal integers of untrusted length, and define the limits of Go's integer types."""

import re

MAX_INT32 = 2**31 - 1
_MAX_DIGITS = 30
_INTEGER = re.compile(r"[+-]?[0-9]+")
MIN_INT64 = -(2**63)
MAX_INT64 = 2**63 - 1
MAX_UINT64 = 2**64 - 1


def parse_clamped(text: str) -> int:
    """Parse a decimal integer, clamping its magnitude to 10**30, which is out of range for every Go integer type.

    Use this for client input: `int()` raises ValueError for more than 4,300 digits, even if most are leading zeros.
    """
    if len(text) <= _MAX_DIGITS:
        return int(text)
    magnitude: int = min(int(text.lstrip("+-").lstrip("0")[: _MAX_DIGITS + 1] or 0), 10**_MAX_DIGITS)
    return -magnitude if text[0] == "-" else magnitude


def parse_int64(text: str) -> int | None:
    """Parse a decimal integer as Go's `strconv.ParseInt` does. Return None if it is malformed or not an int64."""
    if not _INTEGER.fullmatch(text):
        return None
    value = parse_clamped(text)
    return value if -(2**63) <= value < 2**63 else None
