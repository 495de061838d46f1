"""Test the computation of scheduled times."""

from math import inf
from unittest.mock import Mock

import pytest
from kube32_controllers.upstream.cronjob.schedule import find_most_recent_time, parse_schedule

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apis.batch import cron


@pytest.mark.parametrize(
    ("schedule", "zone", "after", "expected"),
    [
        ("5/20 * * * *", "", "01-01T00:05", "01-01T00:25"),
        ("@weekly", "", "01-01T00:00", "01-04T00:00"),
        ("@every 1h30m", "", "01-01T00:01", "01-01T01:31"),
        ("0 0 ? FEB mon-fri", "", "01-01T00:00", "02-02T00:00"),
        ("0 0 13 * fri", "", "01-01T00:00", "01-02T00:00"),
        ("0 0 */10 * fri", "", "01-10T00:00", "01-11T00:00"),
        ("@daily", "Asia/Kathmandu", "01-01T00:00", "01-01T18:15"),
        ("TZ=Asia/Tokyo @daily", "", "01-01T00:00", "01-01T15:00"),
        ("30 2 * * *", "Europe/Berlin", "03-28T12:00", "03-30T00:30"),  # skipped hour
        ("30 2 * * *", "Europe/Berlin", "10-25T00:30", "10-25T01:30"),  # repeated hour
        ("0 0 * * mon", "Europe/Berlin", "03-28T12:00", "03-29T22:00"),
    ],
)
def test_schedule_returns_next_time(schedule, zone, after, expected):
    assert format_rfc3339(parse_schedule(schedule, zone)(parse_time(f"2026-{after}:00Z"))) == f"2026-{expected}:00Z"


@pytest.mark.parametrize("schedule", ["0 0 30 2 *", ", * * * *"])
def test_impossible_schedule_never_runs(schedule):
    assert parse_schedule(schedule)(0) == inf


@pytest.mark.parametrize(("now", "expected"), [(59, (None, 0)), (60, (60, 1)), (120, (120, 2)), (6e8 + 5, (6e8, 1e7))])
def test_most_recent_time_skips_missed_times(now, expected):
    assert find_most_recent_time(parse_schedule("* * * * *"), 0, now) == expected


def test_search_stays_within_the_years_that_datetime_supports():
    schedule = parse_schedule("@daily", "America/New_York")
    assert schedule(parse_time("9999-12-31T23:59:59Z")) == inf
    assert schedule(parse_time("0001-01-01T00:00:01Z")) < parse_time("0001-02-01T00:00:00Z")


def test_repeated_items_are_parsed_once(monkeypatch):
    monkeypatch.setattr(cron, "_parse_number", parse := Mock(wraps=cron._parse_number))
    schedule = "1,2," * 100 + " * * * *"
    assert cron.validate_schedule(schedule, None, allow_inline_zone=False) == []
    assert cron.expand_fields(schedule)[0].values == {1, 2}
    assert parse.call_count == 4
