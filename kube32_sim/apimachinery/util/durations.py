"""Convert between seconds and Go duration strings such as `500ms` and `1m30s`."""

from __future__ import annotations

import math
import re
import sys
from numbers import Real

from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.usage_errors import UsageValueError

UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}

_NUMBER = r"(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)"
_UNIT = "|".join(sorted(UNITS, key=len, reverse=True))
_PART = re.compile(rf"({_NUMBER})({_UNIT})")
_DURATION = re.compile(rf"(?:{_NUMBER}(?:{_UNIT}))+", re.ASCII)
_SECONDS = re.compile(_NUMBER, re.ASCII)
_DAYS = re.compile(r"([0-9]{1,6})d")


def parse_duration(text: str) -> float:
    """Parse a Go duration or a plain number into seconds. Raise ValueError if it is invalid or negative."""
    if _SECONDS.fullmatch(text):
        seconds = float(text)
    elif _DURATION.fullmatch(text):
        seconds = sum(float(number) * UNITS[unit] for number, unit in _PART.findall(text))
    elif days := _DAYS.fullmatch(text):
        raise UsageValueError(f"invalid duration {text!r}: the largest unit is the hour, so use {int(days[1]) * 24}h")
    else:
        raise UsageValueError(
            f"invalid duration {text!r}: use a value such as 500ms, 15s or 1m30s, or a number of seconds"
        )
    if not math.isfinite(seconds):
        raise UsageValueError(f"invalid duration {text!r}: the value is too large")
    return seconds


def format_duration(seconds: float) -> str:
    """Format seconds as Go does, for example `1m30s`, `5m0s`, `1.5s` or `500ms`."""
    whole = int(seconds)  # multiplying the float directly would lose precision for long durations
    nanoseconds = whole * 1_000_000_000 + round((seconds - whole) * 1e9)
    sign, nanoseconds = ("-", -nanoseconds) if nanoseconds < 0 else ("", nanoseconds)
    if nanoseconds < 1_000_000_000:
        return sign + _format_subsecond(nanoseconds)
    minutes, rest = divmod(nanoseconds, 60_000_000_000)
    text = f"{_format_decimal(rest, 9)}s"
    if minutes:
        hours, minutes = divmod(minutes, 60)
        text = f"{hours}h{minutes}m{text}" if hours else f"{minutes}m{text}"
    return sign + text


def _format_subsecond(nanoseconds: int) -> str:
    if nanoseconds == 0:
        return "0s"
    for unit, digits in (("ms", 6), ("µs", 3)):
        if nanoseconds >= 10**digits:
            return f"{_format_decimal(nanoseconds, digits)}{unit}"
    return f"{nanoseconds}ns"


def _format_decimal(value: int, digits: int) -> str:
    """Format `value / 10**digits` without trailing zeros."""
    whole, fraction = divmod(value, 10**digits)
    return f"{whole}.{fraction:0{digits}d}".rstrip("0").rstrip(".")


def to_seconds(duration: str | float | timedelta) -> float:
    """Convert a Go duration, number or timedelta to seconds. Raise ValueError unless finite and non-negative."""
    if isinstance(duration, str):
        return parse_duration(duration)
    if isinstance(duration, timedelta):
        seconds = duration.total_seconds()
    elif isinstance(duration, bool) or not isinstance(duration, Real):
        raise UsageValueError(
            f"invalid duration {duration!r}: use a string such as '15s', a number of seconds or a timedelta"
        )
    else:
        seconds = duration
    if not 0 <= seconds <= sys.float_info.max:  # also false for NaN
        raise UsageValueError(f"invalid duration {duration!r}: must be finite and non-negative")
    return float(seconds)
