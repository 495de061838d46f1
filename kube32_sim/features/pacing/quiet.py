"""Wait until external clients, such as an operator under test, have finished reacting."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS, RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.usage_errors import UsageTimeoutError

if TYPE_CHECKING:
    from kube32_sim.features.request_log import RequestLog

DEFAULT_TIMEOUT = 30.0  # real seconds, in addition to the quiet period
MIN_QUIET = 2 * IDLE_POLL_SECONDS  # real seconds; enough to see whether a program is still computing
# One sample counts as at most this many seconds. If this process was not scheduled, neither were the clients in it.
MAX_IDLE_SAMPLE = 0.125


async def wait_until_quiet(
    measure_idle_time: Callable[[], Awaitable[float | None]], *, quiet: float, timeout: float, quiet_for: float = 0.0
) -> bool:
    """Return whether clients were idle for `quiet` seconds within `timeout` seconds. Both are in real time.

    Args:
        measure_idle_time: Returns the idle seconds since its last call, or None to start the count again.
        quiet_for: The seconds for which clients have been idle already.
    """
    real = RealClock()
    deadline = real.monotonic() + timeout
    idle = await measure_idle_time()
    while idle is None or quiet_for < quiet:
        if real.monotonic() >= deadline:
            return False
        if idle is None:
            quiet_for = 0.0
        await real.sleep(IDLE_POLL_SECONDS)
        idle = await measure_idle_time()
        quiet_for += min(idle or 0.0, MAX_IDLE_SAMPLE)
    return True


async def settle_with_clients(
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
    seen = requests.activity_count

    async def measure_idle_time() -> float | None:
        nonlocal seen
        await settle()
        is_active = has_undelivered_events() or requests.in_progress or requests.activity_count != seen
        seen = requests.activity_count
        return None if is_active else IDLE_POLL_SECONDS

    if not await wait_until_quiet(measure_idle_time, quiet=quiet, timeout=timeout):
        cause = "a client is not reading its watch" if has_undelivered_events() else _describe_activity(requests)
        raise UsageTimeoutError(
            f"clients were not quiet for {format_duration(quiet)} within {format_duration(timeout)}: {cause}"
        )


def _describe_activity(requests: RequestLog) -> str:
    latest = requests.latest_activity
    if latest is None:
        return "the timeout is too short"
    return f"the last request was {latest}, from {latest.user_agent or 'an unknown client'}"
