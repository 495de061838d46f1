"""Convert between Unix seconds and the formats of Kubernetes' timestamps.

Do not format them with `strftime` or `email.utils`. Those import `time` at each call, and a test may have stubbed it.
"""

from functools import lru_cache

from kube32_sim.apimachinery.mock_defenses.unmocked import UNIX_EPOCH, datetime, timedelta

MAX_TIME = 253_402_300_799.0  # 9999-12-31T23:59:59Z, the latest time that RFC 3339 can represent


def to_datetime(seconds: float) -> datetime:
    """Convert Unix seconds to a time in UTC. On Windows, `datetime.fromtimestamp` fails before 1970 and after 3000."""
    return UNIX_EPOCH + timedelta(seconds=seconds)


def format_rfc3339(seconds: float) -> str:
    """Format Unix seconds as a metav1.Time, such as `2026-01-01T00:00:00Z`."""
    return _format_seconds(int(seconds))


@lru_cache(maxsize=64)
def _format_seconds(seconds: int) -> str:
    return f"{_format_minute(seconds // 60)}{seconds % 60:02d}Z"


@lru_cache(maxsize=64)
def _format_minute(minutes: int) -> str:
    return to_datetime(minutes * 60).isoformat(timespec="minutes").replace("+00:00", ":")


@lru_cache(maxsize=16)
def format_rfc3339_micro(seconds: float) -> str:
    """Format Unix seconds as a metav1.MicroTime, such as `2026-01-01T00:00:00.000000Z`."""
    micros = int(seconds * 1e6 + 0.5)
    whole = micros // 1_000_000
    return f"{_format_seconds(whole)[:-1]}.{micros - whole * 1_000_000:06d}Z"


@lru_cache(maxsize=4)
def format_http_date(seconds: float) -> str:
    """Format Unix seconds for an HTTP header, such as `Thu, 01 Jan 2026 00:00:00 GMT`."""
    weekday, month, day, time_of_day, year = to_datetime(seconds).ctime().split()
    return f"{weekday}, {day:0>2} {month} {year} {time_of_day} GMT"


def parse_time(text: str) -> float:
    """Convert an RFC 3339 timestamp to Unix seconds, raising ValueError if it is invalid."""
    return datetime.fromisoformat(text).timestamp()


def parse_optional_time(text: object) -> float | None:
    try:
        return parse_time(text) if isinstance(text, str) and text else None
    except ValueError:
        return None


def round_to_micros(seconds: float) -> float:
    """Round to microseconds, so that floating-point errors do not accumulate over many steps."""
    return int(seconds * 1e6 + 0.5) / 1e6
