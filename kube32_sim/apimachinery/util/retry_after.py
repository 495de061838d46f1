"""Repeat a request whose response asks for that. Follows client-go's `rest/with_retry.go`."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.real import RealClock

if TYPE_CHECKING:
    from aiohttp import ClientResponse

MAX_RETRIES = 10
_SECONDS = re.compile(r"[+-]?[0-9]{1,18}")  # client-go ignores the header if it holds a date.


def is_server_failure(status: int) -> bool:
    """Return whether an HTTP status says that the server could not answer, rather than that the answer is no."""
    return status == 429 or status >= 500


async def send_with_retries(send: Callable[[], Awaitable[ClientResponse]]) -> ClientResponse:
    """Send a request, and repeat it after each 429 or 5xx with a Retry-After header. Return the last response.

    The server chooses the delays, so the caller must apply a timeout.
    """
    for _ in range(MAX_RETRIES):
        response = await send()
        seconds = response.headers.get("Retry-After", "")
        if not is_server_failure(response.status) or not _SECONDS.fullmatch(seconds):
            return response
        response.release()
        await RealClock().sleep(int(seconds))
    return await send()
