"""Format floating-point numbers as Go does."""

from __future__ import annotations

import math
from decimal import Decimal


def format_float(value: float) -> str:
    """Format a number like Go's `%g`: with the fewest digits, and in scientific notation below 1e-4 and from 1e6."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
    shortest = Decimal(repr(value)).normalize()
    exponent = shortest.adjusted()
    return f"{shortest:f}" if -4 <= exponent < 6 else f"{shortest.scaleb(-exponent):f}e{exponent:+03}"
