"""Apply the limits of a board to watches and followed logs."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from functools import partial
from socket import SO_SNDBUF, SOL_SOCKET
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.watch import WatchStream
from kube32_sim.features.strict import surface
from kube32_sim.storage.interface import CompactedError, Store
from kube32_sim.storage.objects import StoredObject

_SEND_BUFFER_BYTES = 64 << 10  # The default of several megabytes would hide a client that does not read.


class StreamLimiter:
    """Limiter of the number of open streams, and of how far back a watch can start."""

    def __init__(self, store: Store) -> None:
        self._open = 0
        self._revisions = deque([store.revision], maxlen=surface.WATCH_HISTORY + 1)
        watched = [
            group_resource for group_resource, served in surface.SERVED_RESOURCES.items() if "watch" in served.verbs
        ]
        store.subscribe(lambda event: self._revisions.append(event.revision), watched, watched)

    async def run(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        """Handle a watch or a followed log, or raise a 429 if too many are open."""
        if self._open >= surface.MAX_STREAMS:
            raise errors.too_many_requests(f"kube32 serves at most {surface.MAX_STREAMS} watches and followed logs")
        context.query = {"timeoutSeconds": (str(surface.WATCH_SECONDS),), **context.query}
        context.stream = context.stream or partial(BoardWatchStream, self._revisions[0])
        self._open += 1
        try:
            return await handler(context, accept)
        finally:
            self._open -= 1


class BoardWatchStream(WatchStream):
    """A watch that expires if it starts before the revision `oldest`, or if its client falls behind."""

    def __init__(self, oldest: int, *args: Any) -> None:
        super().__init__(*args)
        self._oldest = oldest
        self._queued = 0
        self._bookmark_seconds = surface.BOOKMARK_SECONDS
        with suppress(OSError, AttributeError):  # The client has disconnected.
            self._request.get_extra_info("socket").setsockopt(SOL_SOCKET, SO_SNDBUF, _SEND_BUFFER_BYTES)

    def _list_initial_events(self) -> list[tuple[str, StoredObject]]:
        since = self._options.since
        if since is not None and since < self._oldest:
            raise CompactedError(since, self._oldest)
        return super()._list_initial_events()

    def _deliver(self, data: bytes) -> None:
        if self._done.done():
            return
        self._queued = self._queued + max(1, data.count(b"}\n")) if self.get_backlog_bytes() else 0
        if self._queued > surface.MAX_QUEUED_EVENTS:
            error = errors.resource_expired(f"kube32 queues at most {surface.MAX_QUEUED_EVENTS} events for a watch")
            data = self._encoder.join([self._encoder.frame("ERROR", orjson.dumps(error.to_status()))])
            self.end()
        super()._deliver(data)
