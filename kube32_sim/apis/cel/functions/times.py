"""CEL's standard functions for timestamps and durations."""

import re
from collections.abc import Callable
from decimal import Decimal
from functools import partial

from kube32_sim.apimachinery.clock.time_zones import load_time_zone
from kube32_sim.apimachinery.mock_defenses.unmocked import UNIX_EPOCH, datetime, timedelta, timezone, tzinfo
from kube32_sim.apimachinery.util.durations import NANOSECONDS_PER_UNIT, parse_go_duration
from kube32_sim.apis.cel.functions.declarations import DURATION, TIMESTAMP, build_conversion_error, declare_builtin
from kube32_sim.apis.cel.values import NANOS_PER_SECOND, Duration, Timestamp, check_int

_MIN_SECONDS, _MAX_SECONDS = -62_135_596_800, 253_402_300_799  # years 1 to 9999
ZERO_TIMESTAMP = Timestamp(_MIN_SECONDS * NANOS_PER_SECOND)
_RFC3339 = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:[.,](\d++))?(Z|[+-]\d\d:\d\d)", re.ASCII)
_OFFSET = re.compile(r"([+-]?)(\d\d?):(\d\d?)", re.ASCII)


def _new_timestamp(nanos: int) -> Timestamp:
    if not _MIN_SECONDS <= nanos // NANOS_PER_SECOND <= _MAX_SECONDS:
        raise ValueError("timestamp overflow")
    return Timestamp(nanos)


def from_datetime(value: datetime) -> Timestamp:
    return _new_timestamp((value - UNIX_EPOCH) // timedelta(microseconds=1) * 1000)


def parse_timestamp(text: str) -> Timestamp:
    """Parse an RFC 3339 time, or raise `ValueError`."""
    match = _RFC3339.fullmatch(text)
    if match is None:
        raise build_conversion_error(TIMESTAMP)
    try:
        whole = datetime.fromisoformat(match[1] + match[3])
    except ValueError:
        raise build_conversion_error(TIMESTAMP) from None
    return Timestamp(from_datetime(whole).nanos + int((match[2] or "")[:9].ljust(9, "0")))


def parse_duration(text: str) -> Duration:
    """Parse a Go duration with nanosecond precision, or raise `ValueError`."""
    try:
        return Duration(parse_go_duration(text))
    except ValueError:
        raise build_conversion_error(DURATION) from None


def format_time(value: Timestamp | Duration) -> str:
    """Format a timestamp in RFC 3339 or a duration in seconds. Raise `TypeError` for any other value."""
    if isinstance(value, Timestamp):
        return f"{_to_datetime(value).replace(tzinfo=None).isoformat()}{_format_fraction(value.nanos)}Z"
    if isinstance(value, Duration):
        whole, nanos = divmod(abs(value.nanos), NANOS_PER_SECOND)
        seconds = Decimal(repr(whole + nanos / NANOS_PER_SECOND)).normalize()  # rounded to a double, as upstream
        return f"{'-' if value.nanos < 0 else ''}{seconds:f}s"
    raise TypeError(type(value).__name__)


def _format_fraction(nanos: int) -> str:
    return f".{nanos % NANOS_PER_SECOND:09}".rstrip("0").rstrip(".")


def _parse_zone(name: str) -> tzinfo:
    if offset := _OFFSET.fullmatch(name):
        return timezone(timedelta(hours=int(offset[1] + offset[2]), minutes=int(offset[1] + offset[3])))
    return load_time_zone(name)


def _to_datetime(value: Timestamp, zone: str = "") -> datetime:
    """Convert a timestamp to a `datetime` in `zone` (UTC by default), dropping fractions of a second."""
    try:
        return (UNIX_EPOCH + timedelta(seconds=value.nanos // NANOS_PER_SECOND)).astimezone(_parse_zone(zone))
    except OverflowError:
        raise ValueError("timestamp overflow") from None


def _get_field(getter: Callable[[datetime], int], value: Timestamp, zone: str = "") -> int:
    return getter(_to_datetime(value, zone).replace(microsecond=value.nanos % NANOS_PER_SECOND // 1000))


def _count_units(unit: str, value: Duration) -> int:
    return int(Decimal(value.nanos) / NANOSECONDS_PER_UNIT[unit])


_TIMESTAMP_FIELDS: dict[str, Callable[[datetime], int]] = {
    "getFullYear": lambda time: time.year,
    "getMonth": lambda time: time.month - 1,
    "getDayOfYear": lambda time: time.timetuple().tm_yday - 1,
    "getDayOfMonth": lambda time: time.day - 1,
    "getDate": lambda time: time.day,
    "getDayOfWeek": lambda time: time.isoweekday() % 7,
    "getHours": lambda time: time.hour,
    "getMinutes": lambda time: time.minute,
    "getSeconds": lambda time: time.second,
    "getMilliseconds": lambda time: time.microsecond // 1000,
}
_DURATION_UNITS = {"getHours": "h", "getMinutes": "m", "getSeconds": "s", "getMilliseconds": "ms"}

BUILTINS = [
    declare_builtin("timestamp", ("string",), parse_timestamp),
    declare_builtin("timestamp", ("int",), lambda seconds: _new_timestamp(seconds * NANOS_PER_SECOND)),
    declare_builtin("timestamp", (TIMESTAMP,), lambda value: value),
    declare_builtin("duration", ("string",), parse_duration),
    declare_builtin("duration", (DURATION,), lambda value: value),
    declare_builtin("int", (TIMESTAMP,), lambda value: value.nanos // NANOS_PER_SECOND),
    declare_builtin("int", (DURATION,), lambda value: value.nanos),
    declare_builtin("-_", (DURATION,), lambda value: Duration(check_int(-value.nanos))),
    declare_builtin("_+_", (TIMESTAMP, DURATION), lambda a, b: _new_timestamp(a.nanos + b.nanos)),
    declare_builtin("_+_", (DURATION, TIMESTAMP), lambda a, b: _new_timestamp(a.nanos + b.nanos)),
    declare_builtin("_+_", (DURATION, DURATION), lambda a, b: Duration(check_int(a.nanos + b.nanos))),
    declare_builtin("_-_", (TIMESTAMP, DURATION), lambda a, b: _new_timestamp(a.nanos - b.nanos)),
    declare_builtin("_-_", (TIMESTAMP, TIMESTAMP), lambda a, b: Duration(check_int(a.nanos - b.nanos))),
    declare_builtin("_-_", (DURATION, DURATION), lambda a, b: Duration(check_int(a.nanos - b.nanos))),
    *(declare_builtin(name, (DURATION,), partial(_count_units, unit)) for name, unit in _DURATION_UNITS.items()),
    *(
        declare_builtin(name, args, partial(_get_field, getter))
        for name, getter in _TIMESTAMP_FIELDS.items()
        for args in ((TIMESTAMP,), (TIMESTAMP, "string"))
    ),
]
