"""Log the warnings that clients provoke, without letting a client flood the log or control the terminal."""

import logging
import re
from collections import deque
from math import inf

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import shorten_message
from kube32_sim.apimachinery.output.terminal import escape_unprintable

MAX_LINES_PER_MINUTE = 100
MAX_LINE_LENGTH = 1000
MAX_REMEMBERED = 1000

log = logging.getLogger("kube32_sim.warnings")


def build_warning_key(text: str, name: str | None) -> str:
    """Return a key that is equal for repetitions of a warning.

    With a `name`, the key omits that name and all numbers, because each kubelet reports its own amounts and times.
    """
    if name is None:
        return text
    anonymous = re.sub(r"[\w.-]+", lambda word: "" if word[0] == name else word[0], text)
    return re.sub(r"[\d.]+", "", anonymous)


def get_sending_node(plural: str, name: str) -> str | None:
    """Return the node whose kubelet would send a request for an object, or None if the object's name does not tell.

    All kubelets of a fleet run the same script, so one warning about a mistake in it is enough.
    """
    return name if plural in ("leases", "nodes") else None


class WarningLog:
    """Logs each distinct warning once. One that exceeds the rate limit is logged if it recurs in a later minute."""

    def __init__(self) -> None:
        self._clock = RealClock()
        self._logged_hashes: deque[int] = deque(maxlen=MAX_REMEMBERED)
        self._minute_end = -inf
        self._count_in_minute = 0

    def warn(self, text: str, *, subject: str = "", name: str | None = None) -> None:
        """Log a warning, unless the same text has been logged for any subject, or with another `name` in it."""
        key = hash(build_warning_key(text, name))
        if key in self._logged_hashes:
            return
        if (now := self._clock.monotonic()) >= self._minute_end:
            self._minute_end = now + 60
            self._count_in_minute = 0
        self._count_in_minute += 1
        if self._count_in_minute < MAX_LINES_PER_MINUTE:
            self._logged_hashes.append(key)
            line = escape_unprintable(f"{subject}: {text}" if subject else text)
            log.warning("%s", shorten_message(line, MAX_LINE_LENGTH))
        elif self._count_in_minute == MAX_LINES_PER_MINUTE:
            log.warning("too many different warnings; further ones are not logged for up to a minute")
