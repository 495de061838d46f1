"""Wait for conditions without depending on the machine's speed.

Tests do not sleep or assert that something was fast. To test a timeout, use the virtual clock or `loop_time`.
To test that an operation does not wait for a timeout, set the timeout to `NEVER`.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from inspect import iscoroutine

from kube32_sim.apimachinery.clock.base import Clock

WAIT_TIMEOUT = 60
"""Seconds after which a step that should succeed is considered to hang."""

WORKLOAD_TIMEOUT = 30 * WAIT_TIMEOUT
"""The same limit for a subprocess that runs a whole workload, such as a benchmark or a fuzzer."""

NEVER = 1200
"""Seconds for a timeout or lease that must not expire by itself during a test."""


class Stopwatch:
    """Measures real time. Assert only lower bounds on it: a slow machine can exceed any upper bound."""

    def __init__(self) -> None:
        self._started = time.monotonic()

    def reached(self, seconds: float) -> bool:
        """Return whether at least `seconds` have passed."""
        return time.monotonic() - self._started >= seconds

    def choose_interval(self, minimum: float) -> float:
        """Return the seconds until the next poll. They grow, because polling takes CPU time from what is awaited."""
        return min(minimum + (time.monotonic() - self._started) / 10, 0.25)


def poll[T](condition: Callable[[], T], timeout: float = WAIT_TIMEOUT) -> T:
    """Call `condition` until its result is true or the timeout expires, and return the last result."""
    stopwatch = Stopwatch()
    while not (result := condition()) and not stopwatch.reached(timeout):
        time.sleep(stopwatch.choose_interval(0.02))
    return result


def until[T](condition: Callable[[], T], description: str, timeout: float = WAIT_TIMEOUT) -> T:
    """Return the first true result of `condition`, or fail the test."""
    result = poll(condition, timeout)
    assert result, f"timed out after {timeout:.0f} s: {description} (got {result!r})"
    return result


async def eventually[T](
    condition: Callable[[], T | Awaitable[T]], description: str, timeout: float = WAIT_TIMEOUT
) -> T:
    """Like `until`, but keeps the event loop running. `condition` may be asynchronous."""
    stopwatch = Stopwatch()
    while True:
        result, interval = condition(), 0.001
        if iscoroutine(result):  # These conditions send requests, so poll less often.
            result, interval = await result, stopwatch.choose_interval(0.05)
        if result:
            return result
        assert not stopwatch.reached(timeout), f"timed out after {timeout:.0f} s: {description} (got {result!r})"
        await asyncio.sleep(interval)


async def step_until[T](clock: Clock, condition: Callable[[], Awaitable[T]], description: str, within: float) -> T:
    """Fire one timer at a time until `condition` returns a true result, or fail the test after `within` seconds.

    Unlike the handle's `wait_for`, this skips no heartbeats, so the condition can be about anything.
    """
    deadline = clock.now() + within
    await clock.settle()
    while not (result := await condition()):
        assert await clock.step(deadline), f"timed out after {within:g} s: {description} (got {result!r})"
    return result


def observe_for(seconds: float) -> None:
    """Give another process time to do something that it must not do. Never use this to wait for a result."""
    time.sleep(seconds)
