"""Convert between seconds and Go duration strings such as `500ms` and `1m30s`."""

import json
import re
import sys
from contextlib import suppress
from numbers import Real

from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.usage_errors import UsageValueError

NANOSECONDS_PER_UNIT = {
    "ns": 1,
    "us": 10**3,
    "µs": 10**3,
    "μs": 10**3,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
}
MAX_GO_NANOSECONDS = 2**63 - 1  # about 292 years

_PART = re.compile(r"([0-9]*+)\.?([0-9]*+)([^.0-9]*+)")
_SECONDS = re.compile(r"[0-9]+(?:\.[0-9]*)?|\.[0-9]+")
_DAYS = re.compile(r"([0-9]{1,6})d")
_MAX_SECONDS = sys.float_info.max / 10**9
_MAX_FRACTION_DIGITS = 19  # Go ignores the rest too.


def parse_go_duration(text: str, *, max_nanoseconds: float = MAX_GO_NANOSECONDS) -> int:
    """Parse a signed duration into nanoseconds like Go's `time.ParseDuration`, or raise ValueError with its message."""
    rest = text[1:] if text[:1] in ("-", "+") else text
    quoted = json.dumps(text, ensure_ascii=False)
    if rest == "0":
        return 0
    limit = max_nanoseconds + 1 if text.startswith("-") else max_nanoseconds
    nanoseconds = 0
    for part in _PART.finditer(rest):
        whole, fraction, unit = part.groups()
        if not (whole or fraction) or float(whole or 0) > limit + 1:
            break
        if unit not in NANOSECONDS_PER_UNIT:
            problem = f"unknown unit {json.dumps(unit, ensure_ascii=False)}" if unit else "missing unit"
            raise ValueError(f"time: {problem} in duration {quoted}")
        fraction = fraction[:_MAX_FRACTION_DIGITS]
        divisor: int = 10 ** len(fraction)
        nanoseconds += int(f"0{whole.lstrip('0')}{fraction}") * NANOSECONDS_PER_UNIT[unit] // divisor
        if part.end() == len(rest) and nanoseconds <= limit:
            return -nanoseconds if text.startswith("-") else nanoseconds
    raise ValueError(f"time: invalid duration {quoted}")


def parse_duration(text: str) -> float:
    """Parse a Go duration or a plain number into seconds. Raise ValueError if it is invalid or has a sign."""
    if days := _DAYS.fullmatch(text):
        raise UsageValueError(f"invalid duration {text!r}: the largest unit is the hour, so use {int(days[1]) * 24}h")
    if _SECONDS.fullmatch(text) and float(text) > _MAX_SECONDS:
        raise UsageValueError(f"invalid duration {text!r}: the value is too large")
    if not text.startswith(("-", "+")):
        with suppress(ValueError):
            # A simulated clock can advance by more than Go's maximum.
            with_unit = f"{text}s" if _SECONDS.fullmatch(text) else text
            return parse_go_duration(with_unit, max_nanoseconds=sys.float_info.max) / 10**9
    raise UsageValueError(f"invalid duration {text!r}: use a value such as 500ms, 15s or 1m30s, or a number of seconds")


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
