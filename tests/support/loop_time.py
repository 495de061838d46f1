"""Control the event loop's clock, which drives the request and watch timeouts of an in-process server.

These timeouts ignore the cluster's virtual clock. Each test has its own event loop, so nothing needs to be restored.
"""

import asyncio
import time
from collections.abc import Awaitable

STEP = 0.005
"""Maximum number of seconds that one event loop iteration counts for."""


class PacedClock:
    """Follows real time, but advances by at most `STEP` per event loop iteration."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.base = loop.time()
        self._tick()

    def __call__(self) -> float:
        return self.base + min(time.monotonic() - self._ticked_at, STEP)

    def finish_step(self) -> None:
        """Skip the rest of the current step."""
        self._ticked_at -= STEP

    def _tick(self) -> None:
        self.base += STEP
        self._ticked_at = time.monotonic()
        # Slightly early, so that rounding cannot leave the timer beyond the time at which the clock stops.
        self._loop.call_at(self.base + STEP - 1e-6, self._tick)


def pace_event_loop() -> PacedClock:
    """Make a timeout of `n * STEP` seconds last at least `n` iterations, however slow or stalled the process is."""
    loop = asyncio.get_running_loop()
    if not isinstance(loop.time, PacedClock):
        loop.time = PacedClock(loop)
    return loop.time


async def fast_forward[T](awaitable: Awaitable[T]) -> T:
    """Await a result without idling, by making every event loop iteration count for the maximum time."""
    clock, future = pace_event_loop(), asyncio.ensure_future(awaitable)
    while not future.done():
        clock.finish_step()
        await asyncio.sleep(0)
    return future.result()


async def skip_time(seconds: float) -> None:
    """Move the clock forward and run the timers that become due, including those of the test's other tasks."""
    pace_event_loop().base += seconds
    await asyncio.sleep(STEP)  # Timers run in order, so this one runs after those that are overdue.
