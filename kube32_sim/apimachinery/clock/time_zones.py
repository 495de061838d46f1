"""Look up time zones in the `tzdata` package, so that no result depends on the host and no name leads to its files."""

from __future__ import annotations

from datetime import UTC, tzinfo
from functools import cache

_DEFAULT_NAMES = ("", "Local", "UTC")


@cache
def _load_names() -> frozenset[str]:
    # Import this late, so that clusters that use no time zones start faster.
    from importlib.resources import files

    return frozenset(files("tzdata").joinpath("zones").read_text(encoding="utf-8").split())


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
    # Import these late, so that clusters that use no time zones start faster.
    from importlib.resources import files
    from zoneinfo import ZoneInfo

    with files("tzdata").joinpath(f"zoneinfo/{name}").open("rb") as file:
        return ZoneInfo.from_file(file)
