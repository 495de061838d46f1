"""Keep the time and the date of this process."""

from __future__ import annotations

import atexit
from collections.abc import Callable
from math import inf

import time_machine

from kube32_sim.apimachinery.mock_defenses.unmocked import unmocked_time

# On Windows, `monotonic` can be as coarse as 16 ms, so all readings are derived from `perf_counter`.
get_real_time: Callable[[], float] = unmocked_time.perf_counter
_MONOTONIC_ORIGIN: float = unmocked_time.monotonic() - get_real_time()


class Timeline:
    """The real time without its pauses, plus a lead. Only the cluster's thread changes the lead.

    Attributes:
        lead: The seconds that have been skipped since the process started.
    """

    def __init__(self) -> None:
        self.lead = 0.0
        self._paused_at = inf  # an active time, or infinity unless the time stands still
        self._paused_seconds = 0.0  # the total of the pauses that have ended
        # One journey lasts for the whole run, because beginning or ending one is not safe beside other threads.
        journey = time_machine.travel(unmocked_time.time())
        self._traveller = journey.start()
        atexit.register(journey.stop)
        self._date_shift = unmocked_time.time() - self.get_system_date()

    def get_active_time(self) -> float:
        """Return the real time without the pauses."""
        # A pause ends with a change to `_paused_seconds` and then one to `_paused_at`. Reading them in the opposite
        # order keeps another thread from seeing the time jump.
        return min(self._paused_at, get_real_time() - self._paused_seconds)

    def now(self) -> float:
        return self.get_active_time() + self.lead

    @property
    def is_paused(self) -> bool:
        return self._paused_at < inf

    def set_paused(self, is_paused: bool) -> None:
        """Stop the time and the date, or let them continue from where they stand."""
        now = self.get_active_time()
        self._set_pause(now if is_paused else inf, get_real_time() - now)

    def monotonic(self) -> float:
        return self.now() + _MONOTONIC_ORIGIN

    def skip_to(self, time: float) -> None:
        seconds = max(0.0, time - self.now())
        self._set_offsets(self.lead + seconds, self._date_shift + seconds)

    def get_system_date(self) -> float:
        return time_machine.escape_hatch.time.time()

    def set_date(self, date: float) -> None:
        self._set_offsets(self.lead, date - self._get_active_date())

    def _get_active_date(self) -> float:
        return self.get_system_date() - (get_real_time() - self.get_active_time())

    def _set_pause(self, paused_at: float, paused_seconds: float) -> None:
        self._paused_seconds = paused_seconds
        self._paused_at = paused_at
        self._traveller.move_to(self._get_active_date() + self._date_shift, tick=not self.is_paused)
        unmocked_time.time()  # After a move, time-machine's date begins to run only once it has been read.

    def _set_offsets(self, lead: float, date_shift: float) -> None:
        self._traveller.shift(date_shift - self._date_shift)
        self._date_shift = date_shift
        self.lead = lead
