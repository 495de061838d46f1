"""Let concurrent reads share one request to etcd."""

import asyncio
from collections.abc import Awaitable, Callable

from kube32_sim.storage.interface import StoreUnavailableError


class SharedQuery:
    """Runs a query for a revision on behalf of all callers that were waiting when it began.

    A caller never joins a query that is already in flight, because that answer could predate a write that was
    acknowledged before the call.
    """

    def __init__(self, query: Callable[[], Awaitable[int]]) -> None:
        self._query = query
        self._lock = asyncio.Lock()
        self._last_started = 0  # Queries are numbered from 1.
        self._last_finished = 0
        self._revision = 0
        self._error = ""

    async def get(self) -> int:
        """Return the result of a query that began after this call. Raise StoreUnavailableError if that failed."""
        required = self._last_started + 1
        async with self._lock:
            if self._last_finished < required:
                await self._run()
        if self._error:
            raise StoreUnavailableError(self._error)
        return self._revision

    async def _run(self) -> None:
        self._last_started += 1
        try:
            self._revision = await self._query()
            self._error = ""
        except StoreUnavailableError as error:
            # Share a failure too. Otherwise, the callers would wait for etcd's timeout one after another.
            self._error = error.message
        self._last_finished = self._last_started
