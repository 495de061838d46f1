"""Parse and validate the schedule and time zone of a CronJob.

The syntax and messages are those of robfig/cron, which Kubernetes uses: five standard fields, or a descriptor such as
`@daily` or `@every 1h30m`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from functools import cache
from typing import NamedTuple

from kube32_sim.apimachinery.gotime import parse_go_duration
from kube32_sim.apimachinery.util.integers import MAX_INT64, parse_clamped

_MONTHS = {
    name: n
    for n, name in enumerate(("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"), 1)
}
_DAYS = {name: n for n, name in enumerate(("sun", "mon", "tue", "wed", "thu", "fri", "sat"))}
_FIELD_RANGES: tuple[tuple[int, int, dict[str, int]], ...] = (
    (0, 59, {}),
    (0, 23, {}),
    (1, 31, {}),
    (1, 12, _MONTHS),
    (0, 6, _DAYS),
)
_DESCRIPTORS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_ZONE_PART = re.compile(r"[A-Za-z._0-9+-]{1,14}").fullmatch
_LOCAL_MSG = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"


class CronField(NamedTuple):
    """One of the five fields of a cron schedule, expanded into the `values` that it matches.

    `wildcard` is true if the field has a `*` or `?` item whose step is 1 or omitted.
    """

    values: set[int]
    wildcard: bool


def expand_fields(schedule: str) -> list[CronField]:
    """Return the five fields of a valid schedule that has neither a time zone nor `@every`."""
    fields = []
    for text, (low, high, names) in zip(_DESCRIPTORS.get(schedule, schedule).split(), _FIELD_RANGES, strict=True):
        values = set[int]()
        wildcard = False
        for part in _split_items(text):
            span, _, step_text = part.partition("/")
            star = span[0] in "*?"
            step = parse_clamped(step_text or "1")
            ends = [low, high] if star else [_parse_number(end, names)[0] for end in span.split("-")]
            values.update(range(ends[0], (high if step_text and len(ends) == 1 else ends[-1]) + 1, step))
            wildcard |= star and step == 1
        fields.append(CronField(values, wildcard))
    return fields


def _split_items(field: str) -> Iterable[str]:
    """Return the distinct, non-empty items of a cron field, in order."""
    return filter(None, dict.fromkeys(field.split(",")))


def validate_schedule(schedule: str, zone: str | None, *, allow_inline_zone: bool) -> list[str]:
    """Return the error messages for a CronJob's schedule.

    The legacy `TZ=` prefix is valid only if `allow_inline_zone` is true and `zone`, the `spec.timeZone`, is None.
    """
    syntax_error = _find_schedule_error(schedule)
    errors = [syntax_error] if syntax_error else []
    if "TZ" in schedule:
        if not allow_inline_zone:
            errors.append("cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
        elif zone is not None:
            errors.append("cannot use both timeZone field and TZ or CRON_TZ in schedule")
    return errors


def _find_schedule_error(schedule: str) -> str:
    if schedule.startswith(("TZ=", "CRON_TZ=")):
        zone, _, schedule = schedule.partition("=")[2].partition(" ")
        if not _is_known_time_zone(zone):
            return f"provided bad location {zone}: unknown time zone {zone}"
        schedule = schedule.strip()
    if schedule.startswith("@"):
        return _find_descriptor_error(schedule)
    fields = schedule.split()
    if len(fields) != 5:
        return f"expected exactly 5 fields, found {len(fields)}: [{' '.join(fields)}]"
    for text, (low, high, names) in zip(fields, _FIELD_RANGES, strict=True):
        for part in _split_items(text):
            if reason := _find_list_item_error(part, low, high, names):
                return reason
    return ""


def _find_descriptor_error(schedule: str) -> str:
    if schedule in _DESCRIPTORS:
        return ""
    every = "@every "
    if not schedule.startswith(every):
        return f"unrecognized descriptor: {schedule}"
    try:
        parse_go_duration(schedule.removeprefix(every))
    except ValueError as error:
        return f"failed to parse duration {schedule}: {error}"
    return ""


def _find_list_item_error(part: str, low: int, high: int, names: dict[str, int]) -> str:
    """Return the error message for one comma-separated item of a cron field, or "" if the item is valid.

    An item is `N`, `N-M`, `*` or `?`, optionally followed by `/STEP`.
    """
    pieces = part.split("/")
    ends = pieces[0].split("-")
    start = low
    end = high
    if ends[0] not in ("*", "?"):
        start, reason = _parse_number(ends[0], names)
        if reason or len(ends) > 2:
            return reason or f"too many hyphens: {part}"
        end, reason = _parse_number(ends[1], names) if len(ends) > 1 else (start, "")
        if reason:
            return reason
    if len(pieces) > 2:
        return f"too many slashes: {part}"
    step = 1
    if len(pieces) > 1:
        step, reason = _parse_number(pieces[1], {})
        if reason:
            return reason
        end = high if len(ends) == 1 else end
    return _find_range_error(start, end, low, high, part) or (
        "" if step else f"step of range should be a positive number: {part}"
    )


def _find_range_error(start: int, end: int, low: int, high: int, part: str) -> str:
    if start < low:
        return f"beginning of range ({start}) below minimum ({low}): {part}"
    if end > high:
        return f"end of range ({end}) above maximum ({high}): {part}"
    if start > end:
        return f"beginning of range ({start}) beyond end of range ({end}): {part}"
    return ""


def _parse_number(text: str, names: dict[str, int]) -> tuple[int, str]:
    if text.lower() in names:
        return names[text.lower()], ""
    digits = text[1:] if text[:1] in ("-", "+") else text
    if not digits.isascii() or not digits.isdigit():
        return 0, _format_atoi_error(text, "invalid syntax")
    number = parse_clamped(text)
    if abs(number) > MAX_INT64:
        return 0, _format_atoi_error(text, "value out of range")
    return number, f"negative number ({number}) not allowed: {text}" if number < 0 else ""


def _format_atoi_error(text: str, reason: str) -> str:
    return f"failed to parse int from {text}: strconv.Atoi: parsing {json.dumps(text, ensure_ascii=False)}: {reason}"


@cache
def _load_time_zone_names() -> frozenset[str]:
    """Return the IANA time zone names from the `tzdata` package, so that the result does not depend on the host."""
    # A late import saves about 4 ms for clusters that use no time zones.
    from importlib.resources import files

    return frozenset(files("tzdata").joinpath("zones").read_text(encoding="utf-8").split())


def _is_known_time_zone(zone: str) -> bool:
    """Return whether Go's `time.LoadLocation` accepts the time zone."""
    return zone in ("", "Local") or zone in _load_time_zone_names()


def validate_time_zone(zone: str) -> list[str]:
    """Return the error messages for `spec.timeZone`."""
    if not zone:
        return ["timeZone must be nil or non-empty string"]
    unknown = f"unknown time zone {zone}"
    for part in zone.split("/"):
        if part in (".", "..") or part.startswith("-") or not _ZONE_PART(part):
            return [unknown]
    errors = [_LOCAL_MSG] if zone.lower() == "local" else []
    return errors if _is_known_time_zone(zone) else [*errors, unknown]
