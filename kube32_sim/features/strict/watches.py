"""Apply a board's limits, and its handling of selectors, to watches and followed logs."""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import fields
from functools import partial
from socket import SO_SNDBUF, SOL_SOCKET
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.watch import WatchStream
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.options import Firmware
from kube32_sim.storage.interface import CompactedError, Store
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.storage.watch import Selection

_SEND_BUFFER_BYTES = 64 << 10  # The default of several megabytes would hide a client that does not read.


class StreamLimiter:
    """Limiter of the number of open streams, and of how far back a watch can start."""

    def __init__(self, store: Store, firmware: Firmware) -> None:
        self._store = store
        self._tracks_selections = firmware.api.tracks_selections
        self._open = 0
        self._revisions = deque([store.revision], maxlen=surface.WATCH_HISTORY + 1)
        watched = [name for name, served in get_served_api(firmware).resources.items() if "watch" in served.verbs]
        store.subscribe(lambda event: self._revisions.append(event.revision), watched, watched)

    async def run(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        """Handle a watch or a followed log, or raise a 429 if too many are open."""
        if self._open >= surface.MAX_STREAMS:
            raise errors.too_many_requests(f"kube32 serves at most {surface.MAX_STREAMS} watches and followed logs")
        context.query = {"timeoutSeconds": (str(surface.WATCH_SECONDS),), **context.query}
        context.stream = context.stream or partial(BoardWatchStream, self._check_history)
        if not self._tracks_selections:
            context.stream = partial(_create_with_board_selection, context.stream)
        self._open += 1
        try:
            return await handler(context, accept)
        finally:
            self._open -= 1

    def _check_history(self, since: int) -> None:
        """Raise CompactedError if more changes have followed a revision than a board keeps, including skipped ones."""
        if since < self._revisions[0]:
            raise CompactedError(since, self._revisions[0])
        stored = sum(revision > since for revision in self._revisions)
        skipped = sum(writes.number for writes in self._store.list_skipped_writes(since))
        if stored + skipped > surface.WATCH_HISTORY:
            raise CompactedError(since, self._store.revision)


class BoardSelection(Selection):
    """A selection that, like early versions of kube32, looks only at an object's new state.

    An object that enters the selection is therefore reported as MODIFIED, and one that leaves it is not reported.
    """

    @classmethod
    def copy_of(cls, selection: Selection) -> BoardSelection:
        return cls(*(getattr(selection, field.name) for field in fields(selection)))

    @property
    def key(self) -> tuple[Any, ...]:
        # Watchers with equal keys share their events, and the simulator's own watchers need the usual ones.
        return (*super().key, "board")

    def translate_event(self, event: Event) -> tuple[str, StoredObject] | None:
        return (event.type, event.stored) if self.matches(event.stored) else None


def _create_with_board_selection(create_stream: Callable[..., WatchStream], *args: Any) -> WatchStream:
    """Create a stream of any class, such as that of an API fault, with a `BoardSelection` in place of its own."""
    return create_stream(*(BoardSelection.copy_of(arg) if isinstance(arg, Selection) else arg for arg in args))


class BoardWatchStream(WatchStream):
    """A watch that expires if `check_history` refuses its start revision, or if its client falls behind."""

    def __init__(self, check_history: Callable[[int], None], *args: Any) -> None:
        super().__init__(*args)
        self._check_history = check_history
        self._queued = 0
        self._bookmark_seconds = surface.BOOKMARK_SECONDS
        with suppress(OSError, AttributeError):  # The client has disconnected.
            self._request.get_extra_info("socket").setsockopt(SOL_SOCKET, SO_SNDBUF, _SEND_BUFFER_BYTES)

    def _list_initial_events(self) -> list[tuple[str, StoredObject]]:
        if self._options.since is not None:
            self._check_history(self._options.since)
        return super()._list_initial_events()

    def _send_current_bookmark(self) -> None:
        # With heartbeats put off, the bookmark would name a revision that has already expired.
        self._registry.clock.deferred_writes.flush()
        super()._send_current_bookmark()

    def send(self, data: bytes) -> None:
        if self._done.done():
            return
        self._queued = self._queued + max(1, data.count(b"}\n")) if self.get_backlog_bytes() else 0
        if self._queued > surface.MAX_QUEUED_EVENTS:
            error = errors.resource_expired(f"kube32 queues at most {surface.MAX_QUEUED_EVENTS} events for a watch")
            data = self.encoder.join([self.encoder.frame("ERROR", orjson.dumps(error.to_status()))])
            self.end()
        super().send(data)
