"""Wait until external clients, such as an operator under test, have finished reacting."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS, RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.usage_errors import UsageTimeoutError

if TYPE_CHECKING:
    from kube32_sim.features.history.request_log import RequestLog

DEFAULT_TIMEOUT = 30.0  # real seconds, in addition to the quiet period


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
    real = RealClock()
    deadline = real.monotonic() + timeout
    seen = requests.activity_count
    quiet_for = 0.0
    while True:
        await settle()
        if has_undelivered_events() or requests.in_progress or requests.activity_count != seen:
            seen = requests.activity_count
            quiet_for = 0.0
        elif quiet_for >= quiet:
            return
        if real.monotonic() >= deadline:
            cause = "a client is not reading its watch" if has_undelivered_events() else _describe_activity(requests)
            raise UsageTimeoutError(
                f"clients were not quiet for {format_duration(quiet)} within {format_duration(timeout)}: {cause}"
            )
        await real.sleep(IDLE_POLL_SECONDS)
        quiet_for += IDLE_POLL_SECONDS


def _describe_activity(requests: RequestLog) -> str:
    if (latest := requests.latest_activity) is None:
        return "the timeout is too short"
    return f"the last request was {latest}, from {latest.user_agent or 'an unknown client'}"
