"""Count a session's steps and memory."""

import types
from collections.abc import Generator

from kube32_sim.shell.errors import NotSimulated
from kube32_sim.shell.system.limits import MAX_BURST_STEPS, MAX_SESSION_BYTES, Budget, StepRate, exceeded

_MAX_UNINTERRUPTED_STEPS = 20_000
# A session takes steps and memory from the cluster's budget in portions of these sizes. Its first portion of memory,
# and its first portion of steps after each wait, are free, so that small scripts still run when others have used the
# budget up.
_STEP_GRANT = 5000
_MEMORY_GRANT = 128 << 10


@types.coroutine
def pause() -> Generator[None]:
    """Return control to the caller of `Session.run`. The same process continues first, so this changes no result."""
    yield


class Meter:
    """A session's time and its use of resources. The methods raise NotSimulated when a limit is exceeded.

    Attributes:
        now: The session's Unix time, which stands still until all its processes wait.
        pause_at: The value of `steps` at which the current slice ends.
    """

    __slots__ = (
        "_budget",
        "_burst_start",
        "_granted_steps",
        "_last_chance_to_pause",
        "_memory",
        "_memory_limit",
        "_rate",
        "now",
        "pause_at",
        "steps",
    )

    def __init__(self, budget: Budget, now: float) -> None:
        self._budget = budget
        self._rate = StepRate(capacity=2 * MAX_BURST_STEPS, per_second=2000)
        self._burst_start = 0
        self._last_chance_to_pause = 0
        self._granted_steps = _STEP_GRANT
        self._memory = 0
        self._memory_limit = _MEMORY_GRANT
        self.now = now
        self.steps = 0
        self.pause_at = 0

    def charge(self, steps: int) -> None:
        """Count work in code that cannot pause. Call this first, so that an operation that is too long never starts."""
        self.steps += steps
        if self.steps - self._last_chance_to_pause > _MAX_UNINTERRUPTED_STEPS:
            self._last_chance_to_pause = self.steps
            raise exceeded(f"{_MAX_UNINTERRUPTED_STEPS:,} steps for one operation")
        if self.steps > self._granted_steps:
            self._request_steps()

    async def step(self, steps: int = 1) -> None:
        """Count work, and pause if the slice is over."""
        self.steps = self._last_chance_to_pause = self.steps + steps
        if self.steps > self._granted_steps:
            self._request_steps()
        if self.steps >= self.pause_at:
            await pause()

    def end_burst(self) -> bool:
        """Note that the session has waited, and return whether its average rate of steps is within the limit."""
        steps = self.steps - self._burst_start
        self._burst_start = self._last_chance_to_pause = self.steps
        self._granted_steps = self.steps + _STEP_GRANT
        return self._rate.take(steps, self.now)

    def allocate(self, size: int) -> None:
        """Count `size` more bytes of memory, or fewer if it is negative."""
        self._memory += size
        if size <= 0 or self._memory <= self._memory_limit:
            return
        if self._memory > MAX_SESSION_BYTES:
            raise exceeded(f"{MAX_SESSION_BYTES >> 20} MiB of memory")
        needed = self._memory - self._memory_limit + _MEMORY_GRANT
        if not self._budget.memory.take(needed):
            raise NotSimulated(f"all scripts together exceed the limit of {self._budget.memory.limit >> 20} MiB")
        self._memory_limit += needed

    def release(self) -> None:
        """Give the session's memory back to the budget."""
        self._budget.memory.take(_MEMORY_GRANT - self._memory_limit)
        self._memory_limit = _MEMORY_GRANT

    def _request_steps(self) -> None:
        if self.steps - self._burst_start > MAX_BURST_STEPS:
            raise exceeded(f"{MAX_BURST_STEPS:,} steps between two waits")
        needed = self.steps - self._granted_steps + _STEP_GRANT
        if not self._budget.steps.take(needed, self.now):
            raise NotSimulated("all scripts together exceed the limit on steps")
        self._granted_steps += needed
