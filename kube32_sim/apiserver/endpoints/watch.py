"""Watches over HTTP: one stream from its first event to its end.

The stream registers with the hub, sends what is past (the present state, or events since a revision), then goes live:
from there on the hub's joined chunks go straight to the transport, without a task or a queue in between.  Who does not
read is cut off when too much waits for him, so that nobody else pays for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Protocol

import orjson
from aiohttp import HttpVersion11, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.util.clock import RealClock, yield_to_loop
from kube32_sim.apiserver.endpoints.formats import ResponseFormat, create_watch_encoder
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.registry.lists import list_page
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.options import DEFAULT_LIMITS, Limits, flag_name
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject
from kube32_sim.storage.watch import Selection, WatchBroadcaster, Watcher

BATCH_BYTES = 256 << 10
"""Past events are sent in pieces of about this size, waiting for the reader in between."""
SLOW_READER_BYTES = 256 << 10
"""Bytes unread from which a reader is counted among those who are behind."""
BACKLOG_FLAGS = f"{flag_name('max_watch_backlog_bytes')} or {flag_name('max_total_backlog_bytes')}"
BACKLOG_LOW_WATERMARK = 0.75
"""What may be left of the bound on what all leave unread once it was passed, so that it is not soon passed again."""
WRITE_TIMEOUT = 60.0
"""Seconds that one piece of the past may take to be read."""
TIMEOUT_JITTER_STEP = 0.618034
"""Watches that begin together end apart: each so much further round between the shortest and the longest one."""
BOOKMARK_SECONDS = 60.0
INITIAL_EVENTS_END = "k8s.io/initial-events-end"
TYPE_REMOVAL_GRACE_SECONDS = 1.0
"""How long watches outlive their type, from upstream's handler of custom resources."""


@dataclass(frozen=True, slots=True)
class WatchOptions:
    """since: replay events after this revision; None: start with the present state as ADDED events (or, with
    `initial` False, just from now on).  timeout: seconds."""

    since: int | None
    initial: bool
    initial_end: bool
    bookmarks: bool
    timeout: float


class ClosableStream(Protocol):
    """An answer that goes on until something ends it.  group_resource: of the type it is about."""

    group_resource: GroupResource

    def end(self) -> None: ...

    def close(self) -> None: ...


class StreamTracker:
    """All open watches and followed logs of a server: closing it ends them."""

    def __init__(self, limits: Limits = DEFAULT_LIMITS, rejections: RejectionCounter | None = None) -> None:
        self.rejections = rejections or RejectionCounter()
        self._open: set[ClosableStream] = set()
        self._real_clock = RealClock()  # of the clients, whatever time it is in here
        self._limits = limits
        self._started_count = 0
        self._backlogs: dict[WatchStream, int] = {}
        """Who has left how much unread, when that was last looked at."""
        self._total_backlog = 0

    def add(self, stream: ClosableStream) -> None:
        self._open.add(stream)

    def discard(self, stream: ClosableStream) -> None:
        self._open.discard(stream)
        if self._backlogs:
            self._total_backlog -= self._backlogs.pop(stream, 0)  # type: ignore[call-overload]

    def __len__(self) -> int:
        return len(self._open)

    def about(self, group_resource: GroupResource) -> int:
        """How many are about this type."""
        return sum(stream.group_resource == group_resource for stream in self._open)

    def admit(self) -> None:
        """Raises ApiError 429 where there are as many as there may be."""
        maximum = self._limits.max_watches
        if len(self._open) >= maximum:
            raise errors.too_many_requests(
                f"too many watches: {maximum} are open ({flag_name('max_watches')}); try again later",
                bound=flag_name("max_watches"),
            )

    def next_timeout(self) -> float:
        """Seconds that a watch lasts whose client does not say: between the least and twice that, as upstream."""
        self._started_count += 1
        return self._limits.min_request_timeout * (1.0 + self._started_count * TIMEOUT_JITTER_STEP % 1.0)

    @property
    def max_backlog_bytes(self) -> int:
        """Bytes that one reader may leave unread."""
        return self._limits.max_watch_backlog_bytes

    def behind(self, stream: WatchStream, unread: int) -> None:
        """A reader has left so much unread, which may be more than all together may."""
        self._total_backlog += unread - self._backlogs.get(stream, 0)
        self._backlogs[stream] = unread
        if self._total_backlog > self._limits.max_total_backlog_bytes:
            self._evict_slow_readers()

    def _evict_slow_readers(self) -> None:
        """Look at all of them again; cut off who is furthest behind, and the next, until there is room."""
        self._backlogs = {
            stream: unread for stream in self._backlogs if (unread := stream.backlog_bytes()) > SLOW_READER_BYTES
        }
        self._total_backlog = sum(self._backlogs.values())
        for stream in sorted(self._backlogs, key=lambda one: self._backlogs[one], reverse=True):
            if self._total_backlog <= BACKLOG_LOW_WATERMARK * self._limits.max_total_backlog_bytes:
                break
            self._total_backlog -= self._backlogs.pop(stream)
            stream.terminate()

    def stop_for_resource(self, group_resource: GroupResource, gone: bool) -> None:
        """End what is about a type that is another one now: clients ask anew.

        gone: there is no such type any more.  Then they end a little later, as upstream's do: clients that watch the
        definitions too have heard of it by then, and ask no more; kopf's operators would fail if they did.
        """
        about = [stream for stream in self._open if stream.group_resource == group_resource]
        if gone:
            self._real_clock.call_at(self._real_clock.now() + TYPE_REMOVAL_GRACE_SECONDS, partial(_stop_streams, about))
        else:
            _stop_streams(about)

    def close(self) -> None:
        for stream in tuple(self._open):
            stream.close()


def _stop_streams(streams: Iterable[ClosableStream]) -> None:
    for stream in streams:
        stream.end()


class WatchStream:
    def __init__(
        self,
        request: web.BaseRequest,
        registry: Registry,
        broadcaster: WatchBroadcaster,
        resource_type: ResourceType,
        selection: Selection,
        response_format: ResponseFormat,
        options: WatchOptions,
        protobuf: bool = False,
    ) -> None:
        self._request = request
        self._store = registry.store
        self._broadcaster = broadcaster
        self._resource_type = resource_type
        self.group_resource = resource_type.group_resource
        self._selection = selection
        self._encoder = create_watch_encoder(resource_type, response_format, request.version >= HttpVersion11, protobuf)
        self._options = options
        self._done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._watcher: Watcher | None = None
        self._real_clock = RealClock()  # of the client, which asks to be told within its own time
        self._timers: list[Callable[[], None]] = []
        self._live = False
        self._start = 0
        self._streams = StreamTracker()

    async def run(self, response: web.StreamResponse, streams: StreamTracker) -> None:
        """Send the stream to its end.  The response is not prepared yet."""
        self._streams = streams
        maximum = streams.max_backlog_bytes
        self._watcher = self._broadcaster.add_watcher(
            self._resource_type.group_resource,
            self._selection,
            self._encoder,
            self._deliver,
            self.terminate,
            limit=maximum,
        )
        streams.add(self)
        try:
            past = self._initial_events()
            await response.prepare(self._request)
            await self._catch_up(response, past)
            await self._done
            self._watcher.stop()  # the end may have to wait for its reader: nothing may be written after it
            await response.write_eof()
        finally:
            streams.discard(self)
            self._watcher.stop()
            for cancel in self._timers:
                cancel()

    def end(self) -> None:
        if not self._done.done():
            self._done.set_result(None)

    def close(self) -> None:
        """The server stops: end, and wait for no reader who is behind."""
        self.end()
        transport = self._request.transport
        if transport is not None and (not self._live or _is_write_buffer_full(transport)):
            transport.abort()

    def encode_expired(self, error: CompactedError) -> bytes:
        """What a watch from before the kept history is told, in its stream."""
        return self._encoder.frame(
            "ERROR", orjson.dumps(errors.resource_version_too_old(error.requested, error.oldest).status())
        )

    # the past

    def _initial_events(self) -> list[tuple[str, StoredObject]]:
        """What to send before going live, from one instant (raises Compacted before anything was sent)."""
        since = self._options.since
        self._start = at = self._broadcaster.position
        if since is None:
            present = (
                self._options.initial
                and list_page(self._store, self._resource_type, self._selection, revision=at).items
            )
            return [("ADDED", stored) for stored in present or ()]
        events = self._store.events_since(self._resource_type.group_resource, since)
        seen = (self._selection.transition(event) for event in events if event.revision <= at)
        return [step for step in seen if step is not None]

    async def _catch_up(self, response: web.StreamResponse, past: list[tuple[str, StoredObject]]) -> None:
        self._encoder.mark_caught_up(bool(past))
        waiting, size, first = [], 0, True
        for kind, stored in past:
            data = self._encoder.first(kind, stored) if first else self._encoder.encode(kind, stored)
            first = False
            waiting.append(data)
            size += len(data)
            if size >= BATCH_BYTES:
                await self._write(response, b"".join(waiting))
                await yield_to_loop()  # a quick reader does not keep us waiting
                waiting, size = [], 0
        if self._options.initial_end:
            waiting.append(self._bookmark(self._start, {INITIAL_EVENTS_END: "true"}))
        if waiting:
            await self._write(response, b"".join(waiting))
        timeout = self._options.timeout
        self._call_later(timeout, self._time_out)
        if self._options.bookmarks:
            # as upstream: every minute, and shortly before the end
            first_at = min(BOOKMARK_SECONDS, max(timeout - 2.0, 0.0))
            self._call_later(first_at, self._send_bookmark)
        self._live = True
        if self._watcher is not None:
            self._watcher.go_live()

    async def _write(self, response: web.StreamResponse, data: bytes) -> None:
        """One piece; who does not read it keeps neither the past nor what happens meanwhile waiting for ever."""
        try:
            async with asyncio.timeout(WRITE_TIMEOUT):
                await response.write(data)
        except TimeoutError:
            self.terminate()
            raise ConnectionResetError("the past of a watch was not read in time") from None

    # live

    def _deliver(self, data: bytes) -> None:
        transport = self._request.transport
        if transport is None or transport.is_closing():
            self.end()
            return
        transport.write(data)
        unread = transport.get_write_buffer_size()
        if unread > SLOW_READER_BYTES:
            if unread > self._streams.max_backlog_bytes:
                self.terminate()
            else:
                self._streams.behind(self, unread)

    def backlog_bytes(self) -> int:
        """Bytes that wait for the reader."""
        transport = self._request.transport
        return 0 if transport is None else transport.get_write_buffer_size()

    def terminate(self) -> None:
        """Cut off a reader that has fallen behind: it will list and watch anew."""
        self._streams.rejections.log_limit(BACKLOG_FLAGS, "a watcher that does not read was cut off")
        transport = self._request.transport
        if transport is not None:
            transport.abort()
        self.end()

    def _bookmark(self, revision: int, annotations: dict[str, str] | None = None) -> bytes:
        """Says that everything up to a revision has been sent."""
        metadata: dict[str, object] = {"resourceVersion": str(revision)}
        if annotations:
            metadata["annotations"] = annotations
        return self._encoder.bookmark(metadata)

    def _bookmark_now(self) -> None:
        self._broadcaster.flush()  # what has happened in this turn comes before the bookmark that covers it
        self._deliver(self._encoder.join([self._bookmark(self._broadcaster.position)]))

    def _send_bookmark(self) -> None:
        self._bookmark_now()
        self._timers.pop()
        self._call_later(BOOKMARK_SECONDS, self._send_bookmark)

    def _call_later(self, seconds: float, callback: Callable[[], None]) -> None:
        self._timers.append(self._real_clock.call_at(self._real_clock.now() + seconds, callback))

    def _time_out(self) -> None:
        if self._options.bookmarks:
            self._bookmark_now()
        self.end()


def _is_write_buffer_full(transport: asyncio.WriteTransport) -> bool:
    """Whether so much waits for the reader that writing has to wait."""
    return transport.get_write_buffer_size() > transport.get_write_buffer_limits()[1]
