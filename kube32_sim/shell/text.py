"""Helpers for byte strings, which this package holds in `str` with one character for each byte.

Methods of `str` such as `split()`, `isdigit()` and `upper()` would apply Unicode's rules to bytes above 127.
"""

import string

WHITESPACE = " \t\n\v\f\r"
NAME_CHARACTERS = frozenset(string.ascii_letters + string.digits + "_")
# A decimal number with at most this many digits always fits in 64 bits.
_MAX_DIGITS = 18


def from_unicode(text: str) -> str:
    return text if text.isascii() else text.encode(errors="replace").decode("latin-1")


def to_unicode(text: str) -> str:
    return text if text.isascii() else text.encode("latin-1").decode(errors="replace")


def is_name(text: str) -> bool:
    """Return whether `text` can name a variable."""
    return text.isascii() and text.isidentifier()


def is_digits(text: str) -> bool:
    """Return whether `text` is an unsigned decimal number that fits in 64 bits."""
    return text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS


def parse_integer(text: str) -> int | None:
    """Return the value of a decimal number with an optional minus sign, or None."""
    return int(text) if is_digits(text.removeprefix("-")) else None


def skip(text: str, start: int, characters: str | frozenset[str], limit: int | None = None) -> int:
    """Return the position after the run of at most `limit` `characters` that begins at `start`."""
    end = len(text) if limit is None else min(len(text), start + limit)
    while start < end and text[start] in characters:
        start += 1
    return start


def split_lines(text: str) -> list[str]:
    """Return the lines of `text` without their newlines."""
    return text.removesuffix("\n").split("\n") if text else []


def divide(left: int, right: int) -> tuple[int, int]:
    """Return the quotient and remainder as C does, which rounds toward zero."""
    quotient = abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)
    return quotient, left - quotient * right
