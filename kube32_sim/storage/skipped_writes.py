"""Describe the routine writes that an advance leaves out, which must still use up the watch history."""

from math import floor
from typing import NamedTuple

from kube32_sim.apimachinery.types import GroupResource

_TOLERANCE = 1e-6  # seconds; the clock rounds its times to microseconds


class SkippedWrites(NamedTuple):
    """`number` writes of one object, the first at the Unix time `first`, and the others `period` seconds apart."""

    group_resource: GroupResource
    first: float
    period: float
    number: int

    def select_after(self, time: float) -> SkippedWrites:
        """Return the writes that are later than `time`, whose number may be 0."""
        elapsed = time + _TOLERANCE - self.first
        if elapsed < 0:
            return self
        earlier = min(self.number, floor(elapsed / self.period) + 1)
        return self._replace(first=self.first + earlier * self.period, number=self.number - earlier)
