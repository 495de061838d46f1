"""Repeat a request after a temporary failure. Follows client-go's `rest/with_retry.go`."""

import errno
import math
import re
from collections.abc import Awaitable, Callable

import aiohttp

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import is_server_failure

MAX_RETRIES = 10
RECONNECT_DELAY = 1  # seconds
_SECONDS = re.compile(r"[+-]?[0-9]{1,18}")  # client-go ignores the header if it holds a date.


async def send_with_retries(
    send: Callable[[], Awaitable[aiohttp.ClientResponse]], *, is_read: bool, max_wait: float | None = None
) -> aiohttp.ClientResponse:
    """Send a request, and repeat it after each 429 or 5xx with a Retry-After header. Return the last response.

    Args:
        is_read: Also repeat the request if the connection breaks before the response.
        max_wait: Give up, with the server's own explanation, once it has asked to wait more seconds than this in all.
    """
    remaining = math.inf if max_wait is None else max_wait
    for _ in range(MAX_RETRIES):
        try:
            response = await send()
        except (aiohttp.ServerDisconnectedError, OSError) as error:
            is_broken = not isinstance(error, OSError) or error.errno == errno.ECONNRESET
            if not (is_read and is_broken):
                raise
            await RealClock().sleep(RECONNECT_DELAY)
            continue
        seconds = response.headers.get("Retry-After", "")
        if not is_server_failure(response.status) or not _SECONDS.fullmatch(seconds):
            return response
        remaining -= int(seconds)
        if remaining < 0:
            return response
        response.release()
        await RealClock().sleep(int(seconds))
    return await send()
