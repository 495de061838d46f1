"""Look up time zones in the `tzdata` package, so that no result depends on the host and no name leads to its files."""

from functools import cache
from io import BytesIO

from kube32_sim.apimachinery.mock_defenses.unmocked import UTC, read_real_file, tzinfo

_DEFAULT_NAMES = ("", "Local", "UTC")


def _read_tzdata(path: str) -> bytes:
    from importlib.resources import files

    return read_real_file(str(files("tzdata").joinpath(path)))


@cache
def _load_names() -> frozenset[str]:
    return frozenset(_read_tzdata("zones").decode().split())


def is_known_time_zone(name: str) -> bool:
    """Return whether Go's `time.LoadLocation` accepts the time zone."""
    return name in _DEFAULT_NAMES or name in _load_names()


@cache
def load_time_zone(name: str) -> tzinfo:
    """Return a time zone, or raise ValueError if it is unknown. The local time zone is UTC."""
    if name in _DEFAULT_NAMES:
        return UTC
    if not is_known_time_zone(name):
        raise ValueError(f"unknown time zone {name}")
    from zoneinfo import ZoneInfo

    return ZoneInfo.from_file(BytesIO(_read_tzdata(f"zoneinfo/{name}")))
