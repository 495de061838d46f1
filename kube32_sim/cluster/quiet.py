"""Wait until external clients, such as an operator under test, have finished reacting."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.util.clock import IDLE_POLL_SECONDS, RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.usage_errors import UsageTimeoutError

if TYPE_CHECKING:
    from kube32_sim.features.request_log import RequestLog

DEFAULT_TIMEOUT = 30.0  # real seconds, in addition to the quiet period


async def wait_until_quiet(
    *,
    settle: Callable[[], Awaitable[None]],
    has_undelivered_events: Callable[[], bool],
    requests: RequestLog,
    quiet: float,
    timeout: float,
) -> None:
    """Alternate between the cluster's work and that of its clients, until they send no request for `quiet` seconds.

    Raises:
        TimeoutError: That did not happen within `timeout` seconds. Both durations are in real time.
    """
    real = RealClock()
    deadline = real.monotonic() + timeout
    quiet_for = 0.0
    seen = requests.activity_count
    while True:
        await settle()
        is_slow_reader = has_undelivered_events()
        if is_slow_reader or requests.in_progress or requests.activity_count != seen:
            seen = requests.activity_count
            quiet_for = 0.0
        elif quiet_for >= quiet:
            return
        if real.monotonic() >= deadline:
            cause = "a client is not reading its watch" if is_slow_reader else _describe_activity(requests)
            raise UsageTimeoutError(
                f"clients were not quiet for {format_duration(quiet)} within {format_duration(timeout)}: {cause}"
            )
        await real.step(real.now() + IDLE_POLL_SECONDS)
        # Count polls rather than elapsed time. If this process was not scheduled, neither were the clients in it.
        quiet_for += IDLE_POLL_SECONDS


def _describe_activity(requests: RequestLog) -> str:
    latest = requests.latest_activity
    if latest is None:
        return "the timeout is too short"
    return f"the last request was {latest}, from {latest.user_agent or 'an unknown client'}"
