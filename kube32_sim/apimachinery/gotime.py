"""Normalize RFC 3339 timestamps as metav1.Time and metav1.MicroTime do."""

import re

from kube32_sim.apimachinery.mock_defenses.unmocked import UTC, datetime, timedelta

_LAYOUT = "2006-01-02T15:04:05Z07:00"
_MICRO_LAYOUT = "2006-01-02T15:04:05.000000Z07:00"
# The patterns limit the hour because datetime.fromisoformat() accepts 24:00, and Go does not.
_CANONICAL_RE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-9]{2}:[0-9]{2}Z")
_CANONICAL_MICRO_RE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-9]{2}:[0-9]{2}\.[0-9]{6}Z")
_ZERO = "0001-01-01T00:00:00Z"

# Each entry is (layout element, regex, range). A range is (name in Go's error, minimum, maximum).
_LAYOUT_ELEMENTS: tuple[tuple[str, str, tuple[str, int, int] | None], ...] = (
    ("2006", "[0-9]{4}", None),
    ("-", "-", None),
    ("01", "[0-9]{2}", ("month", 1, 12)),
    ("-", "-", None),
    ("02", "[0-9]{2}", None),
    ("T", "T", None),
    ("15", "[0-9]{2}", ("hour", 0, 23)),
    (":", ":", None),
    ("04", "[0-9]{2}", ("minute", 0, 59)),
    (":", ":", None),
    ("05", "[0-9]{2}", ("second", 0, 59)),
)


class TimeParseError(ValueError):
    """An invalid timestamp. The message matches Go's `time.Parse`."""


def canonicalize(text: str) -> str | None:
    """Convert an RFC 3339 timestamp to UTC with whole seconds.

    Return None for Go's zero time. Raise `TimeParseError` if the timestamp is invalid.
    """
    if _CANONICAL_RE.fullmatch(text) and _is_valid_date(text[:-1]):
        return text if text != _ZERO else None
    timestamp = _to_utc(text, _LAYOUT, _parse(text, _LAYOUT))
    formatted = timestamp.isoformat(timespec="seconds").replace("+00:00", "Z")
    return formatted if formatted != _ZERO else None


def canonicalize_micro(text: str) -> str | None:
    """Convert an RFC 3339 timestamp to UTC. Raise `TimeParseError` unless it is valid and has six fractional digits."""
    if _CANONICAL_MICRO_RE.fullmatch(text) and _is_valid_date(text[:-1]):
        return text
    timestamp = _to_utc(text, _MICRO_LAYOUT, _parse(text, _MICRO_LAYOUT))
    return timestamp.isoformat(timespec="microseconds").replace("+00:00", "Z")


def pad_to_micro(text: str) -> str:
    """Give an RFC 3339 timestamp the six decimals and capital letters that Go requires. It is not validated."""
    match = re.fullmatch(r"(.{10})[Tt ](.{8})(?:\.([0-9]+))?([Zz+-].*)?", text)
    return f"{match[1]}T{match[2]}.{match[3] or '':0<6.6}{(match[4] or '').upper()}" if match else text


def _is_valid_date(text: str) -> bool:
    try:
        datetime.fromisoformat(text)
    except ValueError:
        return False
    return True


def _quote(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + "".join(c if " " <= c != "\x7f" else f"\\x{ord(c):02x}" for c in escaped) + '"'


def _build_parse_error(text: str, layout: str, rest: str, element: str) -> TimeParseError:
    return TimeParseError(
        f"parsing time {_quote(text)} as {_quote(layout)}: cannot parse {_quote(rest)} as {_quote(element)}"
    )


def _parse(text: str, layout: str) -> tuple[list[int], str]:
    """Return the six numbers from year to second, and the remaining text (fraction and zone)."""
    numbers: list[int] = []
    rest = text
    for element, pattern, limits in _LAYOUT_ELEMENTS:
        match = re.match(pattern, rest)
        if match is None:
            raise _build_parse_error(text, layout, rest, element)
        rest = rest[match.end() :]
        if element in "-T:":
            continue
        numbers.append(int(match[0]))
        if limits is not None and not limits[1] <= numbers[-1] <= limits[2]:
            raise TimeParseError(f"parsing time {_quote(text)}: {limits[0]} out of range")
    return numbers, rest


def _to_utc(text: str, layout: str, parsed: tuple[list[int], str]) -> datetime:
    numbers, rest = parsed
    micro, rest = _parse_fraction(text, layout, rest)
    offset, rest = _parse_zone(text, layout, rest)
    if rest:
        raise TimeParseError(f"parsing time {_quote(text)}: extra text: {_quote(rest)}")
    try:
        # Go accepts offsets up to 24:60, which datetime.timezone cannot represent.
        return datetime(*numbers, micro, tzinfo=UTC) - offset  # type: ignore[arg-type,misc]
    except ValueError, OverflowError:
        raise TimeParseError(f"parsing time {_quote(text)}: day out of range") from None


def _parse_fraction(text: str, layout: str, rest: str) -> tuple[int, str]:
    if layout == _MICRO_LAYOUT:
        match = re.match(r"[.,]([0-9]{6})(?![0-9])", rest)
        if match is None:
            raise _build_parse_error(text, layout, rest, ".000000")
        return int(match[1]), rest[7:]
    match = re.match(r"[.,][0-9]+", rest)
    return (0, rest[match.end() :]) if match else (0, rest)


def _parse_zone(text: str, layout: str, rest: str) -> tuple[timedelta, str]:
    if rest.startswith("Z"):
        return timedelta(0), rest[1:]
    match = re.match(r"([+-])([0-9]{2}):([0-9]{2})", rest)
    if match is None:
        raise _build_parse_error(text, layout, rest, "Z07:00")
    hours = int(match[2])
    minutes = int(match[3])
    if hours > 24:
        raise TimeParseError(f"parsing time {_quote(text)}: time zone offset hour out of range")
    if minutes > 60:
        raise TimeParseError(f"parsing time {_quote(text)}: time zone offset minute out of range")
    offset = timedelta(hours=hours, minutes=minutes)
    return (-offset if match[1] == "-" else offset), rest[6:]
