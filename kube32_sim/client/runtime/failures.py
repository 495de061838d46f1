"""Back off from the keys that a controller fails to reconcile, and log each new error once."""

import logging
import re

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.storage.interface import StoreUnavailableError

log = logging.getLogger(__name__)


INITIAL_BACKOFF, MAX_BACKOFF = 0.01, 60.0  # seconds; doubles after each failure of a key
QUOTED_NAME = re.compile(' ?"[^"]*"')  # ignored when comparing errors, as generated names differ on every attempt


class Failures:
    """The consecutive failures and the latest API error of each key.

    If the caller passes `errors`, it receives those errors, and they are not logged as warnings.
    """

    def __init__(self, controller_name: str, errors: dict[str, str] | None = None) -> None:
        self._controller_name = controller_name
        self._is_silent = errors is not None
        self._errors = {} if errors is None else errors
        self._counts: dict[str, int] = {}

    def count(self, key: str) -> float:
        """Count a failure, and return the backoff."""
        failures = self._counts[key] = self._counts.get(key, 0) + 1
        return min(INITIAL_BACKOFF * 2.0 ** min(failures - 1, 20), MAX_BACKOFF)

    def forget(self, key: str) -> None:
        self._counts.pop(key, None)
        self._errors.pop(key, None)

    def log_error(self, key: str, error: ApiError) -> None:
        is_news = not _is_expected_error(error) and self._record_error(key, error.message)
        level = logging.WARNING if is_news and not self._is_silent else logging.DEBUG
        log.log(level, "%s: %s: %s", self._controller_name, key, error.message)

    def _record_error(self, key: str, message: str) -> bool:
        """Record a key's latest error, and return whether it differs from the key's previous error."""
        previous = self._errors.get(key)
        self._errors[key] = QUOTED_NAME.sub("", message, count=1)
        return previous != self._errors[key]


def is_rejected_by_stored_objects(error: ApiError) -> bool:
    """Return whether a request fails until an object changes, such as a quota. A webhook may change its mind."""
    return error.reason in ("Forbidden", "Invalid") and error.denied_by != "webhook"


def _is_expected_error(error: ApiError) -> bool:
    """Return whether an error needs no warning.

    Conflict and NotFound result from routine races, and the store logs its own outages.
    """
    return isinstance(error, StoreUnavailableError) or error.reason in ("Conflict", "NotFound")
