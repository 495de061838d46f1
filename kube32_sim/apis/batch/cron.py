"""Parse and validate the schedule and time zone of a CronJob.

The syntax and messages are those of robfig/cron, which Kubernetes uses: five standard fields, or a descriptor such as
`@daily` or `@every 1h30m`.
"""

import json
import re
from collections.abc import Iterable
from typing import NamedTuple

from kube32_sim.apimachinery.clock.time_zones import is_known_time_zone
from kube32_sim.apimachinery.util.durations import parse_go_duration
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


def split_time_zone(schedule: str, default: str = "") -> tuple[str, str]:
    """Return the time zone of a legacy `TZ=` prefix and the rest. Raise `ValueError` if the zone is unknown."""
    if not schedule.startswith(("TZ=", "CRON_TZ=")):
        return default, schedule
    zone, _, rest = schedule.partition("=")[2].partition(" ")
    if not is_known_time_zone(zone):
        raise ValueError(f"provided bad location {zone}: unknown time zone {zone}")
    return zone, rest.strip()


def parse_period(schedule: str) -> int | None:
    """Return the whole seconds of `@every`, at least 1, or None for another schedule. Raise `ValueError` if invalid."""
    if not schedule.startswith("@every "):
        return None
    try:
        return max(1, parse_go_duration(schedule.removeprefix("@every ")) // 10**9)
    except ValueError as error:
        raise ValueError(f"failed to parse duration {schedule}: {error}") from None


def expand_fields(schedule: str) -> list[CronField]:
    """Return the five fields of a schedule that has neither a time zone nor `@every`, or raise `ValueError`."""
    if schedule.startswith("@") and schedule not in _DESCRIPTORS:
        raise ValueError(f"unrecognized descriptor: {schedule}")
    texts = _DESCRIPTORS.get(schedule, schedule).split()
    if len(texts) != 5:
        raise ValueError(f"expected exactly 5 fields, found {len(texts)}: [{' '.join(texts)}]")
    fields = []
    for text, (low, high, names) in zip(texts, _FIELD_RANGES, strict=True):
        values = set[int]()
        wildcard = False
        for part in _split_items(text):
            matched = _parse_item(part, low, high, names)
            values.update(matched)
            wildcard |= part[0] in "*?" and matched.step == 1
        fields.append(CronField(values, wildcard))
    return fields


def _split_items(field: str) -> Iterable[str]:
    """Return the distinct, non-empty items of a cron field, in order."""
    return filter(None, dict.fromkeys(field.split(",")))


def validate_schedule(schedule: str, zone: str | None, *, allow_inline_zone: bool) -> list[str]:
    """Return the error messages for a CronJob's schedule.

    The legacy `TZ=` prefix is valid only if `allow_inline_zone` is true and `zone`, the `spec.timeZone`, is None.
    """
    errors = []
    try:
        _, rest = split_time_zone(schedule)
        if parse_period(rest) is None:
            expand_fields(rest)
    except ValueError as error:
        errors.append(str(error))
    if "TZ" in schedule:
        if not allow_inline_zone:
            errors.append("cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
        elif zone is not None:
            errors.append("cannot use both timeZone field and TZ or CRON_TZ in schedule")
    return errors


def _parse_item(part: str, low: int, high: int, names: dict[str, int]) -> range:
    """Return the values of one item of a field: `N`, `N-M`, `*` or `?`, optionally followed by `/STEP`."""
    pieces = part.split("/")
    ends = pieces[0].split("-")
    start = low
    end = high
    if ends[0] not in ("*", "?"):
        start = _parse_number(ends[0], names)
        if len(ends) > 2:
            raise ValueError(f"too many hyphens: {part}")
        end = _parse_number(ends[1], names) if len(ends) > 1 else start
    if len(pieces) > 2:
        raise ValueError(f"too many slashes: {part}")
    step = 1
    if len(pieces) > 1:
        step = _parse_number(pieces[1], {})
        end = high if len(ends) == 1 else end
    if start < low:
        raise ValueError(f"beginning of range ({start}) below minimum ({low}): {part}")
    if end > high:
        raise ValueError(f"end of range ({end}) above maximum ({high}): {part}")
    if start > end:
        raise ValueError(f"beginning of range ({start}) beyond end of range ({end}): {part}")
    if not step:
        raise ValueError(f"step of range should be a positive number: {part}")
    return range(start, end + 1, step)


def _parse_number(text: str, names: dict[str, int]) -> int:
    if text.lower() in names:
        return names[text.lower()]
    digits = text[1:] if text[:1] in ("-", "+") else text
    if not digits.isascii() or not digits.isdigit():
        raise ValueError(_format_atoi_error(text, "invalid syntax"))
    number = parse_clamped(text)
    if abs(number) > MAX_INT64:
        raise ValueError(_format_atoi_error(text, "value out of range"))
    if number < 0:
        raise ValueError(f"negative number ({number}) not allowed: {text}")
    return number


def _format_atoi_error(text: str, reason: str) -> str:
    return f"failed to parse int from {text}: strconv.Atoi: parsing {json.dumps(text, ensure_ascii=False)}: {reason}"


def validate_time_zone(zone: str) -> list[str]:
    """Return the error messages for `spec.timeZone`."""
    if not zone:
        return ["timeZone must be nil or non-empty string"]
    unknown = f"unknown time zone {zone}"
    for part in zone.split("/"):
        if part in (".", "..") or part.startswith("-") or not _ZONE_PART(part):
            return [unknown]
    errors = [_LOCAL_MSG] if zone.lower() == "local" else []
    return errors if is_known_time_zone(zone) else [*errors, unknown]
