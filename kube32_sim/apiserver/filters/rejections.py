"""Count requests rejected by a limit, and log each limit at most once a minute (see docs/reference/limits.md)."""

import logging
from collections import Counter

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError

log = logging.getLogger(__name__)

LOG_INTERVAL = 60.0  # real seconds between messages with the same key


class LogRateLimiter:
    """Rate limiter for repeated log messages that counts the ones it suppresses."""

    def __init__(self, logger: logging.Logger) -> None:
        self._log = logger
        self._clock = RealClock()
        self._quiet_until: dict[str, float] = {}
        self._suppressed: Counter[str] = Counter()

    def warn(self, key: str, message: str) -> None:
        """Log a warning unless one with the same key was logged recently.

        Keys are never evicted, so they must come from a small set.
        """
        now = self._clock.now()
        if now < self._quiet_until.get(key, now):
            self._suppressed[key] += 1
            return
        self._quiet_until[key] = now + LOG_INTERVAL
        suppressed = self._suppressed.pop(key, 0)
        self._log.warning("%s%s", message, f" ({suppressed} similar messages suppressed)" if suppressed else "")


class RejectionCounter:
    """Counter and logger for requests that were rejected because they exceeded a server limit."""

    def __init__(self) -> None:
        self.counts: Counter[int] = Counter()
        self.last_unparsed: ApiError | None = None
        """The error for the latest request that was rejected before it reached a handler or the request log."""
        self._log_limiter = LogRateLimiter(log)

    def record_unparsed(self, error: ApiError) -> None:
        """Record the error for a request whose head was malformed or could not be read."""
        self.last_unparsed = error
        self.record(error)

    def record(self, error: ApiError) -> None:
        """Count and log an error if a limit caused it."""
        if not error.limit:
            return
        self.counts[error.code] += 1
        self.log_limit(error.limit, f"rejected a request with status {error.code}: {error.message}")

    def log_limit(self, limit: str, message: str) -> None:
        """Log that a limit was reached, unless it was logged recently."""
        self._log_limiter.warn(limit, f"{limit}: {message}")
