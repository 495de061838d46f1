"""Test RFC 3339 canonicalization and Go-compatible parse errors."""

import pytest

from kube32_sim.apimachinery import gotime
from kube32_sim.apimachinery.gotime import TimeParseError
from kube32_sim.apimachinery.util.durations import parse_go_duration


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("2024-01-01T00:00:00Z", "2024-01-01T00:00:00Z"),
        ("2024-01-01T02:30:00+02:30", "2024-01-01T00:00:00Z"),
        ("2023-12-31T23:00:00-01:00", "2024-01-01T00:00:00Z"),
        ("2024-01-02T00:00:00+24:00", "2024-01-01T00:00:00Z"),
        ("2024-01-02T00:00:00+23:60", "2024-01-01T00:00:00Z"),
        ("2024-01-02T00:00:00-24:60", "2024-01-03T01:00:00Z"),
        ("2024-01-01T00:00:00.999Z", "2024-01-01T00:00:00Z"),
        ("0999-01-01T00:00:00.5Z", "0999-01-01T00:00:00Z"),
        ("0001-01-01T00:00:00Z", None),
    ],
)
def test_time_is_canonicalized_to_utc_seconds(text: str, written: str | None) -> None:
    assert gotime.canonicalize(text) == written


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", 'parsing time "" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "2006"'),
        ("soon", 'parsing time "soon" as "2006-01-02T15:04:05Z07:00": cannot parse "soon" as "2006"'),
        ("2024-01-01", 'parsing time "2024-01-01" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "T"'),
        (
            "2024-01-01T00:00:00",
            'parsing time "2024-01-01T00:00:00" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "Z07:00"',
        ),
        ("2024-13-01T00:00:00Z", 'parsing time "2024-13-01T00:00:00Z": month out of range'),
        ("2024-02-30T00:00:00Z", 'parsing time "2024-02-30T00:00:00Z": day out of range'),
        ("2024-01-01T24:00:00Z", 'parsing time "2024-01-01T24:00:00Z": hour out of range'),
        ("2024-01-01T00:00:00+25:00", 'parsing time "2024-01-01T00:00:00+25:00": time zone offset hour out of range'),
        ("2024-01-01T00:00:00+00:61", 'parsing time "2024-01-01T00:00:00+00:61": time zone offset minute out of range'),
        ("2024-01-01T00:00:00Zx", 'parsing time "2024-01-01T00:00:00Zx": extra text: "x"'),
    ],
)
def test_invalid_time_errors_match_go(text: str, message: str) -> None:
    with pytest.raises(TimeParseError) as raised:
        gotime.canonicalize(text)
    assert str(raised.value) == message


def test_micro_time_requires_six_decimals() -> None:
    assert gotime.canonicalize_micro("2024-01-01T00:00:00.123456Z") == "2024-01-01T00:00:00.123456Z"
    assert gotime.canonicalize_micro("2024-01-01T01:00:00.000001+01:00") == "2024-01-01T00:00:00.000001Z"
    with pytest.raises(TimeParseError) as raised:
        gotime.canonicalize_micro("2024-01-01T00:00:00Z")
    layout = "2006-01-02T15:04:05.000000Z07:00"
    assert str(raised.value) == f'parsing time "2024-01-01T00:00:00Z" as "{layout}": cannot parse "Z" as ".000000"'


@pytest.mark.parametrize(("text", "nanos"), [("-0", 0), ("+1m.5s", 60_500_000_000), (f"-{2**63}ns", -(2**63))])
def test_duration_is_parsed_to_the_nanosecond(text: str, nanos: int) -> None:
    assert parse_go_duration(text) == nanos


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("", "invalid"),
        (".s", "invalid"),
        (f"{2**63}ns", "invalid"),
        ("1m5", "missing unit in"),
        ("1d", 'unknown unit "d" in'),
    ],
)
def test_invalid_duration_has_the_message_of_go(text: str, problem: str) -> None:
    with pytest.raises(ValueError, match=f'^time: {problem} duration "{text}"$'):
        parse_go_duration(text)
