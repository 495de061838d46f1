"""Keep the time and the date of this process."""

from __future__ import annotations

import atexit
import time
from time import monotonic, perf_counter  # `stdlib.py` leaves the references of this package alone.

import time_machine

# On Windows, `monotonic` can be as coarse as 16 ms, so all readings are derived from `perf_counter`.
get_real_time = perf_counter
_MONOTONIC_ORIGIN = monotonic() - perf_counter()


class Timeline:
    """The real time plus a lead. Only the cluster's thread changes it.

    Attributes:
        lead: The seconds that have been skipped since the process started.
    """

    def __init__(self) -> None:
        self.lead = 0.0
        # One journey lasts for the whole run, because beginning or ending one is not safe beside other threads.
        journey = time_machine.travel(time.time())
        self._traveller = journey.start()
        atexit.register(journey.stop)
        self._date_shift = time.time() - self.get_system_date()

    def now(self) -> float:
        return get_real_time() + self.lead

    def monotonic(self) -> float:
        return self.now() + _MONOTONIC_ORIGIN

    def skip_to(self, time: float) -> None:
        seconds = max(0.0, time - self.now())
        self._set_offsets(self.lead + seconds, self._date_shift + seconds)

    def get_system_date(self) -> float:
        return time_machine.escape_hatch.time.time()

    def set_date(self, date: float) -> None:
        self._set_offsets(self.lead, date - self.get_system_date())

    def _set_offsets(self, lead: float, date_shift: float) -> None:
        self._traveller.shift(date_shift - self._date_shift)
        self._date_shift = date_shift
        self.lead = lead
