"""Divide the real time of a session among its tests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import ceil, inf


class Budget:
    """The time that remains of `--kube32-explore-budget`, and the current test's share of it."""

    def __init__(self, seconds: float, workers: int, get_time: Callable[[], float]) -> None:
        self._workers = workers
        self._get_time = get_time
        self._end = get_time() + seconds
        self._end_of_share = inf
        self._positions: dict[str, int] = {}
        self._started = 0

    @property
    def remaining(self) -> float:
        """The seconds until the session should end, or 0."""
        return max(0.0, self._end - self._get_time())

    def plan(self, tests: Sequence[str]) -> None:
        """Set the tests of all workers, in the order in which they were collected."""
        self._positions = {test: index for index, test in enumerate(tests)}

    def start_share(self, test: str, following: str | None) -> None:
        """Give a test an equal share of the remaining time. `following` is the next test in this process, if any."""
        # An xdist worker knows only its next test. It expects its part of the whole session or of the later tests,
        # whichever is more, because tests are handed out both in blocks and as workers become free.
        total = len(self._positions)
        of_session = ceil(total / self._workers) - self._started
        of_later_tests = ceil((total - self._positions.get(test, 0)) / self._workers)
        known = 2 if following in self._positions else 1
        count = 1 if following is None else max(of_session, of_later_tests, known)
        self._started += 1
        self._end_of_share = self._get_time() + self.remaining / count

    def has_share_left(self) -> bool:
        return self._get_time() < self._end_of_share
