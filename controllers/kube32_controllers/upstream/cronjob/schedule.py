"""Compute the times of a validated cron schedule, as robfig/cron does."""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from math import floor, inf

from kube32_sim.apimachinery.clock.time_zones import load_time_zone
from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.mock_defenses.unmocked import UTC, datetime, tzinfo
from kube32_sim.apis.batch.cron import CronField, expand_fields, parse_period, split_time_zone

Schedule = Callable[[float], float]
"""Returns the first scheduled Unix time after the given one, or infinity if there is none."""

_SEARCH_SECONDS = 6 * 365 * 86400
# `datetime` supports the years 1 to 9999. The margin leaves room for any time zone offset.
_EARLIEST = datetime(1, 1, 3, tzinfo=UTC).timestamp()
_LATEST = datetime(9999, 12, 30, tzinfo=UTC).timestamp()


@lru_cache(maxsize=256)
def parse_schedule(text: str, zone: str = "") -> Schedule:
    """Parse a cron schedule into a function that returns the next scheduled time.

    The default time zone is UTC, regardless of the host's time zone.
    """
    zone, text = split_time_zone(text, default=zone)
    if (period := parse_period(text)) is not None:
        return lambda after: floor(after) + period
    return partial(_find_next_time, expand_fields(text), load_time_zone(zone))


def _find_next_time(fields: Sequence[CronField], zone: tzinfo, after: float) -> float:
    """Return the first Unix time after `after` that matches the cron fields.

    Return infinity if there is no match within six years. At daylight saving transitions, a skipped local time never
    matches, and a repeated local time matches twice.
    """
    minutes, hours, days, months, weekdays = fields
    if not all(field.values for field in (minutes, hours, months)):
        return inf
    # In cron, if both the day of the month and the day of the week are restricted, either may match.
    combine = all if days.wildcard or weekdays.wildcard else any
    at = (max(after, _EARLIEST) // 60 + 1) * 60
    end = min(after + _SEARCH_SECONDS, _LATEST)
    while at < end:
        local = to_datetime(at).astimezone(zone)
        day_matches = combine((local.day in days.values, local.isoweekday() % 7 in weekdays.values))
        if local.month not in months.values or not day_matches:
            at += max(1, 22 - local.hour) * 3600 - local.minute * 60  # DST can shorten a day to 22 hours.
        elif local.hour not in hours.values:
            at += 3600 - local.minute * 60
        elif local.minute not in minutes.values:
            next_minute = min([minute for minute in minutes.values if minute > local.minute], default=60)
            at += (next_minute - local.minute) * 60
        else:
            return at
    return inf


def find_most_recent_time(schedule: Schedule, earliest: float, now: float) -> tuple[float | None, int]:
    """Return the last scheduled time in (earliest, now], and an estimate of the number of such times.

    The time is None if none is found. As in Kubernetes, the search extrapolates from the first interval instead of
    visiting every missed time.
    """
    first = schedule(earliest)
    if now < first:
        return None, 0
    interval = schedule(first) - first
    if now < first + interval:
        return first, 1
    missed = int((now - first) // interval) + 1
    latest = None
    # Intervals can be irregular, so step through the last ones instead of computing the final time.
    at = first + (missed - 2) * interval
    while (at := schedule(at)) <= now:
        latest = at
    return latest, missed
