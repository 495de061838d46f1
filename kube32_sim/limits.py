"""How much of anything the server takes: one value, made of the options of `kube32-sim serve`.

What goes beyond a bound gets a Status that says which; `docs/limits.md` lists them all, those too that have no option
since more of it can only be a mistake or an attack (how deep a body is nested, how many operations a patch has).
"""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from typing import Any

from kube32_sim.option_fields import flag, invalid_value


def _bound(default: float, text: str, least: float = 1) -> Any:
    """A field with its option: a number, or where the default is a float, a duration in seconds."""
    return field(default=default, metadata={"text": text, "least": least})


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """Each field is an option of the same name; sizes are bytes, durations seconds.  Raises ValueError."""

    max_request_body_bytes: int = _bound(3 << 20, "Maximum size of a request body. Larger requests get HTTP 413.")
    max_object_bytes: int = _bound(1536 << 10, "Maximum size of a stored object. Larger writes get HTTP 413.")
    max_url_bytes: int = _bound(64 << 10, "Maximum length of a request URL. Longer URLs get HTTP 414.", 1 << 10)
    max_header_bytes: int = _bound(
        1 << 20, "Maximum total size of a request's headers. Larger headers get HTTP 431.", 4 << 10
    )
    max_connections: int = _bound(
        10_000, "Maximum number of open connections. Further connections get HTTP 429 and are closed."
    )
    max_requests_inflight: int = _bound(
        400,
        "Maximum number of concurrent reads. Further reads are queued, and get HTTP 429 if the queue is full or "
        "they wait too long.",
    )
    max_mutating_requests_inflight: int = _bound(
        200,
        "Maximum number of concurrent writes. Further writes are queued, and get HTTP 429 if the queue is full or "
        "they wait too long.",
    )
    max_watches: int = _bound(10_000, "Maximum number of open watches and log streams. Further ones get HTTP 429.")
    max_watch_backlog_bytes: int = _bound(
        32 << 20, "Maximum unread data for one watcher before it is disconnected.", 1 << 16
    )
    max_total_backlog_bytes: int = _bound(
        512 << 20, "Maximum unread data for all watchers. Those furthest behind are disconnected first.", 1 << 16
    )
    request_timeout: float = _bound(60.0, "Timeout for requests other than watches. Slower requests get HTTP 504.", 0.1)
    min_request_timeout: int = _bound(1800, "Watches that set no timeout are closed after between N and 2N seconds.", 1)
    watch_history_events: int = _bound(
        50_000,
        "Maximum number of events in the watch history. Watches and lists at an older resourceVersion get HTTP 410.",
    )
    watch_history_bytes: int = _bound(64 << 20, "Maximum size of the old object versions in the watch history.")
    watch_history_duration: float = _bound(600.0, "Maximum age of the events in the watch history.", 1.0)
    read_header_timeout: float = _bound(
        32.0, "Timeout for receiving a request's headers. Slower requests get HTTP 408.", 0.1
    )

    def __post_init__(self) -> None:
        for bound in fields(self):
            value, least = getattr(self, bound.name), bound.metadata["least"]
            if value < least:
                raise ValueError(invalid_value(flag(bound.name), value, f"must be at least {least}"))


DEFAULT_LIMITS = Limits()
