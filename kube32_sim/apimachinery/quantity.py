"""Parse and format Kubernetes quantities such as `100m`, `1.5Gi` and `2e3` with exact arithmetic.

Values are integers in billionths (`nanos`), and finer precision is rounded away from zero. Rules and messages follow
apimachinery's `pkg/api/resource`.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache

from kube32_sim.apimachinery.util.integers import MAX_INT64

NANO = 10**9
_SYNTAX = re.compile(r"([+-]?)0*+([0-9]*+)(?:(\.)([0-9]*+))?([eEinumkKMGTP]*+[-+]?[0-9]*+)")
_EXPONENT = re.compile(r"[eE]([-+]?[0-9]+)")
_DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DECIMAL_SUFFIX = {exponent: suffix for suffix, exponent in _DECIMAL.items()}
_BINARY = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_BINARY_SUFFIX = ("", *_BINARY)

# Limit the cost of parsing. No realistic quantity comes close to these values.
_MAX_DIGITS = 1000
_MAX_EXPONENT = 1000

INVALID_FORMAT_MSG = "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
INVALID_SUFFIX_MSG = "unable to parse quantity's suffix"
INVALID_NUMBER_MSG = "unable to parse numeric part of quantity"

BINARY_SI = "BinarySI"
DECIMAL_SI = "DecimalSI"
DECIMAL_EXPONENT = "DecimalExponent"


class QuantityError(ValueError):
    """An invalid quantity. The message matches upstream."""


@dataclass(frozen=True, slots=True)
class Quantity:
    """A parsed quantity: its value in billionths, its suffix format and its canonical string."""

    nanos: int
    format: str
    text: str

    @property
    def value(self) -> int:
        """The value in whole units, rounded away from zero."""
        return _divide_away_from_zero(self.nanos, NANO)


def _divide_away_from_zero(amount: int, unit: int) -> int:
    return -(-amount // unit) if amount >= 0 else amount // unit


def parse(text: str) -> Quantity:
    """Parse a quantity, raising `QuantityError` if it is invalid."""
    # Do not cache long strings, so that the cache's memory use is bounded.
    return _parse_cached(text) if len(text) <= 40 else _parse(text)


def is_quantity(text: str) -> bool:
    try:
        parse(text)
    except QuantityError:
        return False
    return True


def canonicalize(text: str) -> str:
    """Return the canonical form of a quantity, raising `QuantityError` if it is invalid."""
    return parse(text).text


def parse_value(text: str) -> int:
    """Parse a quantity into whole units, rounded away from zero. Raise `QuantityError` if it is invalid."""
    return parse(text).value


def parse_resource_list(amounts: Mapping[str, str] | None) -> dict[str, Quantity]:
    """Parse a ResourceList, sorted by resource name. Raise `QuantityError` for an invalid amount."""
    return {name: parse(amounts[name]) for name in sorted(amounts)} if amounts else {}


def from_nanos(nanos: int, form: str = DECIMAL_SI) -> Quantity:
    """Create a quantity from a value in billionths."""
    return Quantity(nanos, form, _format_canonical(nanos, form))


def add(left: Quantity, right: Quantity) -> Quantity:
    """Return the sum in the format of `left`, or of `right` if `left` is zero."""
    return from_nanos(left.nanos + right.nanos, left.format if left.nanos else right.format)


def subtract(left: Quantity, right: Quantity) -> Quantity:
    """Return the difference in the format of `left`, or of `right` if `left` is zero."""
    return from_nanos(left.nanos - right.nanos, left.format if left.nanos else right.format)


def _parse(text: str) -> Quantity:
    match = _SYNTAX.fullmatch(text)
    if not text or match is None:
        raise QuantityError(INVALID_FORMAT_MSG)
    sign, whole, _, fraction, suffix = match.groups()
    whole = whole or "0"
    fraction = fraction or ""
    base, exponent, form = _parse_suffix(suffix)
    if len(whole) + len(fraction) > _MAX_DIGITS or abs(exponent) > _MAX_EXPONENT:
        raise QuantityError(INVALID_NUMBER_MSG)
    mantissa = int(whole + fraction)
    nanos = _to_nanos(mantissa, len(fraction), base, exponent)
    if form == BINARY_SI and nanos > MAX_INT64 * NANO:
        nanos = MAX_INT64 * NANO
    if sign == "-":
        nanos = -nanos
    canonical = text if _looks_canonical(whole, fraction, exponent, form) else _format_canonical(nanos, form)
    return Quantity(nanos, form, canonical)


_parse_cached = lru_cache(maxsize=8192)(_parse)


def _parse_suffix(suffix: str) -> tuple[int, int, str]:
    """Return the (base, exponent, format) of a suffix."""
    if suffix in _DECIMAL:
        return 10, _DECIMAL[suffix], DECIMAL_SI
    if suffix in _BINARY:
        return 2, _BINARY[suffix], BINARY_SI
    match = _EXPONENT.fullmatch(suffix)
    if match is None or len(suffix) > 12:
        raise QuantityError(INVALID_SUFFIX_MSG)
    return 10, int(match[1]), DECIMAL_EXPONENT


def _to_nanos(mantissa: int, places: int, base: int, exponent: int) -> int:
    if base == 2:
        return _divide_away_from_zero(mantissa * 2**exponent * NANO, 10**places)
    scale = exponent - places + 9
    return mantissa * 10**scale if scale >= 0 else _divide_away_from_zero(mantissa, 10**-scale)


def _looks_canonical(whole: str, fraction: str, exponent: int, form: str) -> bool:
    """Return whether upstream's fast path keeps the input unchanged, as it does for `1.500` and `+5`."""
    if form == BINARY_SI:
        precision = 15 - len(whole) - exponent * 3 // 10 - 1
        return not fraction and precision >= 0 and int(whole) & 7 != 0
    digits = whole + fraction
    scale = exponent - len(fraction)
    if len(digits) > 18 or scale < -9:
        return False
    return scale % 3 == 0 and not digits.endswith("000") and digits[0] != "0"


def _format_canonical(nanos: int, form: str) -> str:
    if nanos == 0:
        return "0"
    if form == BINARY_SI and nanos % NANO == 0 and abs(nanos) >= 1024 * NANO:
        return _format_binary(nanos // NANO)
    return _format_decimal(nanos, form)


def _format_binary(units: int) -> str:
    power = 0
    while units % 1024 == 0 and power < len(_BINARY):
        units //= 1024
        power += 1
    return f"{units}{_BINARY_SUFFIX[power]}"


def _format_decimal(nanos: int, form: str) -> str:
    exponent = -9
    while nanos % 1000 == 0:
        nanos //= 1000
        exponent += 3
    if form == DECIMAL_EXPONENT or exponent not in _DECIMAL_SUFFIX:
        return f"{nanos}e{exponent}" if exponent else str(nanos)
    return f"{nanos}{_DECIMAL_SUFFIX[exponent]}"


@lru_cache(maxsize=1024)
def parse_amount(text: str | float | None) -> int:
    """Parse a quantity. A missing or invalid one counts as 0."""
    try:
        return parse_value(str(text)) if text else 0
    except QuantityError:
        return 0


def parse_nanos(text: object) -> int:
    """Convert a quantity to an integer number of nano units for comparison."""
    return parse(str(text)).nanos
