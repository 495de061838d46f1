"""Serve watches over HTTP.

A stream registers with the broadcaster, sends the current state or the events since a revision, and then goes live.
Live events are written directly to the transport, unless they must wait for a conversion webhook. A client whose
backlog grows too large is disconnected so that it cannot affect others.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Protocol

import orjson
from aiohttp import HttpVersion11, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.tasks import resolve_future, yield_to_loop
from kube32_sim.apiserver.endpoints.formats import ResponseFormat, WatchEncoder
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.registry.lists import WatchConverter, list_page
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.options import DEFAULT_LIMITS, Limits, format_flag_name
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster, Watcher

log = logging.getLogger(__name__)

MAX_UNCONVERTED_EVENTS = 10_000  # per watch, while a conversion webhook is slow
BATCH_BYTES = 256 << 10  # initial events are written in batches of about this size
SLOW_READER_BYTES = 256 << 10  # backlog above which a client counts as slow
BACKLOG_FLAGS = f"{format_flag_name('max_watch_backlog_bytes')} or {format_flag_name('max_total_backlog_bytes')}"
BACKLOG_LOW_WATERMARK = 0.75  # eviction reduces the total backlog to this fraction of its limit
WRITE_TIMEOUT = 60.0  # seconds for the client to read one batch of initial events
TIMEOUT_JITTER_STEP = 0.618034  # the golden ratio spreads the timeouts of consecutive watches evenly
BOOKMARK_SECONDS = 60.0
LAST_BOOKMARK_SECONDS = 2.0  # time between the last periodic bookmark and the timeout, as in upstream
WATCH_TOO_OLD = "The resourceVersion for the provided watch is too old."
INITIAL_EVENTS_END = "k8s.io/initial-events-end"
TYPE_REMOVAL_GRACE_SECONDS = 1.0  # how long watches outlive their CRD, as in upstream


@dataclass(frozen=True, slots=True)
class WatchOptions:
    """Parameters of a watch stream.

    Attributes:
        since: Replay the events after this revision. If None, start at the current revision.
        send_initial_events: If `since` is None, first send existing objects as ADDED events.
        mark_initial_events_end: Send a bookmark after the initial events.
        timeout: Duration of the watch in seconds.
    """

    since: int | None
    send_initial_events: bool
    mark_initial_events_end: bool
    bookmarks: bool
    timeout: float


class ClosableStream(Protocol):
    """A long-running response. `end` finishes it gracefully, and `close` also disconnects a slow client."""

    group_resource: GroupResource

    def end(self) -> None: ...

    def close(self) -> None: ...


class BufferedStream(Protocol):
    """A stream that writes without waiting for its client. `terminate` disconnects a client that is too slow."""

    def get_backlog_bytes(self) -> int: ...

    def terminate(self) -> None: ...


class WatchInterceptor(Protocol):
    """Decides what a watch's client receives, and when.

    Attributes:
        delay: The seconds for which the initial events are held back.
        is_silent: The connection seems dead, so that not even the watch's timeout reaches the client.
    """

    delay: float
    drops_bookmarks: bool
    is_silent: bool

    def deliver(self, data: bytes) -> None:
        """Pass live events to the stream's `send` now, later or never."""

    def has_unsent_events(self) -> bool: ...


class StreamTracker:
    """Tracker of a server's open watches and container streams, which limits their number and backlog."""

    def __init__(self, limits: Limits = DEFAULT_LIMITS, rejections: RejectionCounter | None = None) -> None:
        self.rejections = rejections or RejectionCounter()
        self._open: set[ClosableStream] = set()
        self._detached: set[asyncio.Task[None]] = set()
        self._real_clock = RealClock()  # clients run in real time even if the cluster does not
        self._limits = limits
        self._started_count = 0
        self._backlogs: dict[BufferedStream, int] = {}  # last known unread bytes per stream
        self._total_backlog = 0

    def add(self, stream: ClosableStream) -> None:
        self._open.add(stream)

    def discard(self, stream: ClosableStream) -> None:
        self._open.discard(stream)
        if self._backlogs:
            self._total_backlog -= self._backlogs.pop(stream, 0)  # type: ignore[call-overload]

    def add_detached(self, task: asyncio.Task[None]) -> None:
        """Keep a task that may outlive its stream, to cancel it when the server stops."""
        self._detached.add(task)
        task.add_done_callback(self._detached.discard)

    def __len__(self) -> int:
        return len(self._open)

    def count_streams(self, group_resource: GroupResource) -> int:
        """Return the number of open streams for a group-resource."""
        return sum(stream.group_resource == group_resource for stream in self._open)

    def has_unsent_events(self) -> bool:
        """Return whether a watch has events that have not been written to its connection yet."""
        return any(stream.has_unsent_events() for stream in self.list_watches())

    def list_watches(self) -> list[WatchStream]:
        return [stream for stream in self._open if isinstance(stream, WatchStream)]

    def admit(self) -> None:
        """Raise a 429 ApiError if the limit on open streams has been reached."""
        maximum = self._limits.max_watches
        if len(self._open) >= maximum:
            raise errors.too_many_requests(
                f"too many watches: {maximum} are open ({format_flag_name('max_watches')}); try again later",
                limit=format_flag_name("max_watches"),
            )

    def choose_default_timeout(self) -> float:
        """Return a default watch timeout in seconds: one to two times `min_request_timeout`, as in upstream."""
        self._started_count += 1
        return self._limits.min_request_timeout * (1.0 + self._started_count * TIMEOUT_JITTER_STEP % 1.0)

    @property
    def max_backlog_bytes(self) -> int:
        """The maximum number of unread bytes that one watch may accumulate before it is disconnected."""
        return self._limits.max_watch_backlog_bytes

    def record_backlog(self, stream: BufferedStream, unread: int) -> None:
        """Record a stream's unread bytes, and evict slow clients if the total exceeds its limit."""
        self._total_backlog += unread - self._backlogs.get(stream, 0)
        self._backlogs[stream] = unread
        if self._total_backlog > self._limits.max_total_backlog_bytes:
            self._evict_slow_readers()

    def _evict_slow_readers(self) -> None:
        """Remeasure the backlogs, and disconnect the slowest clients until the total is below the low watermark."""
        self._backlogs = {
            stream: unread for stream in self._backlogs if (unread := stream.get_backlog_bytes()) > SLOW_READER_BYTES
        }
        self._total_backlog = sum(self._backlogs.values())
        for stream in sorted(self._backlogs, key=lambda reader: self._backlogs[reader], reverse=True):
            if self._total_backlog <= BACKLOG_LOW_WATERMARK * self._limits.max_total_backlog_bytes:
                break
            self._total_backlog -= self._backlogs.pop(stream)
            stream.terminate()

    def stop_for_resource(self, group_resource: GroupResource, deleted: bool) -> None:
        """End the streams of a resource whose definition changed, so that clients reconnect.

        If the CRD was deleted, the streams end after a short delay, as in upstream. This lets clients see the deletion
        before they try to reconnect. kopf operators fail if they reconnect to a deleted resource.
        """
        streams = [stream for stream in self._open if stream.group_resource == group_resource]
        if deleted:
            self._real_clock.call_at(
                self._real_clock.now() + TYPE_REMOVAL_GRACE_SECONDS, partial(_stop_streams, streams)
            )
        else:
            _stop_streams(streams)

    def close(self) -> None:
        for stream in tuple(self._open):
            stream.close()
        for task in self._detached:
            task.cancel()


def _stop_streams(streams: Iterable[ClosableStream]) -> None:
    for stream in streams:
        stream.end()


class WatchStream:
    """The response stream of one watch request."""

    user: User  # The handler sets this before it runs the stream.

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
        websocket: bool = False,
    ) -> None:
        self._request = request
        self._registry = registry
        self._store = registry.store
        self.broadcaster = broadcaster
        self._resource_type = resource_type
        self.group_resource = resource_type.group_resource
        self.selection = selection
        chunked = request.version >= HttpVersion11 and not websocket
        self.encoder = WatchEncoder(resource_type, response_format, chunked, protobuf, websocket)
        self._options = options
        self._done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._watcher: Watcher | None = None
        self._real_clock = RealClock()  # clients measure timeouts in real time
        self._timers: list[Callable[[], None]] = []
        self._live = False
        self._bookmark_seconds = BOOKMARK_SECONDS
        self._start = 0
        self._unconverted: list[tuple[str, StoredObject]] = []  # events that wait for a conversion webhook
        self._conversion: asyncio.Task[None] | None = None
        self._streams = StreamTracker()
        self._interceptor: WatchInterceptor | None = None
        self._when_live: list[Callable[[], None]] = []

    @property
    def is_done(self) -> bool:
        return self._done.done()

    def call_when_live(self, callback: Callable[[], None]) -> None:
        """Call back once the initial events have been sent, which may be at once."""
        if self._live:
            callback()
        else:
            self._when_live.append(callback)

    def intercept(self, interceptor: WatchInterceptor, encoder: WatchEncoder) -> None:
        """Pass all later events through another encoder and an interceptor. Call this before `run`, or when live."""
        self.broadcaster.flush()
        self._interceptor = interceptor
        self.encoder = encoder
        if self._watcher is not None:  # The old watcher shares its encoder with other streams.
            self._watcher.stop()
            self._watcher = self._add_watcher()
            self._watcher.go_live()

    def _add_watcher(self) -> Watcher:
        add_watcher = partial(self.broadcaster.add_watcher, self.group_resource, self.selection)
        if self._resource_type.converter is not None:
            return add_watcher(PassthroughEncoder(), self._enqueue, self.terminate, MAX_UNCONVERTED_EVENTS)
        return add_watcher(self.encoder, self._deliver, self.terminate, self._streams.max_backlog_bytes)

    async def run(self, response: web.StreamResponse, streams: StreamTracker) -> None:
        """Prepare `response` and stream events until the watch ends."""
        self._streams = streams
        self._watcher = self._add_watcher()
        streams.add(self)
        try:
            initial_events = self._list_initial_events()
            if self._resource_type.converter is not None:
                since = self._options.since or (None if self._options.send_initial_events else self._start)
                self._converter = WatchConverter(self._store, self._resource_type, self.selection, since)
                initial_events = list(filter(None, [await self._converter.convert(*event) for event in initial_events]))
            await response.prepare(self._request)
            await self._send_initial_events(response, initial_events)
            await self._done
            self._watcher.stop()  # write_eof can block, and no event may be written after it
            await response.write_eof()
        finally:
            streams.discard(self)
            self._watcher.stop()
            for cancel in self._timers:
                cancel()
            if self._conversion is not None:
                self._conversion.cancel()

    def _enqueue(self, events: Iterable[tuple[str, StoredObject]]) -> None:
        self._unconverted += events
        if len(self._unconverted) > MAX_UNCONVERTED_EVENTS:
            self.terminate()
        elif self._conversion is None or self._conversion.done():
            self._conversion = asyncio.create_task(self._deliver_converted(), name="watch conversion")
            self._conversion.add_done_callback(self._on_conversion_done)

    def _on_conversion_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("failed to convert a watch event", exc_info=error)
            self.terminate()  # The client must not keep waiting for events.

    async def _deliver_converted(self) -> None:
        """Convert and send the queued events in order. A failed conversion ends the watch with an ERROR event."""
        while self._unconverted and not self._done.done():
            try:
                event = await self._converter.convert(*self._unconverted[0])
            except errors.ApiError as error:
                self._deliver_unless_done(self.encoder.frame("ERROR", orjson.dumps(error.to_status())))
                self.end()
            else:
                if event is not None:
                    self._deliver_unless_done(self.encoder.encode(*event))
                del self._unconverted[0]

    def _deliver_unless_done(self, frame: bytes) -> None:
        if not self._done.done():
            self._deliver(self.encoder.join([frame]))

    def end(self) -> None:
        resolve_future(self._done)

    def close(self) -> None:
        """End the stream for server shutdown, without waiting for a slow client."""
        self.end()
        transport = self._request.transport
        if transport is not None and (not self._live or _is_write_buffer_full(transport)):
            transport.abort()

    def encode_expired_event(self, error: CompactedError) -> bytes:
        """Encode the ERROR event for a watch whose starting revision has been compacted."""
        if self._registry.is_watched_in_etcd(self.group_resource):
            expired = errors.resource_expired(WATCH_TOO_OLD)
        else:
            expired = errors.resource_version_too_old(error.requested, error.oldest)
        return self.encoder.frame("ERROR", orjson.dumps(expired.to_status()))

    def _list_initial_events(self) -> list[tuple[str, StoredObject]]:
        """Return the events to send before going live. Raise CompactedError if they are no longer available."""
        since = self._options.since
        self._start = revision = self.broadcaster.position
        if since is None:
            existing = (
                self._options.send_initial_events
                and list_page(self._store, self._resource_type, self.selection, revision=revision).items
            )
            return [("ADDED", stored) for stored in existing or ()]
        events = self._registry.list_events_since(self.group_resource, since)
        transitions = (self.selection.translate_event(event) for event in events if event.revision <= revision)
        return [step for step in transitions if step is not None]

    async def _send_initial_events(
        self, response: web.StreamResponse, initial_events: list[tuple[str, StoredObject]]
    ) -> None:
        if self._interceptor is not None and self._interceptor.delay and initial_events:
            await asyncio.wait([self._done], timeout=self._interceptor.delay)
        batch = []
        size = 0
        first = True
        for kind, stored in initial_events:
            data = self.encoder.encode(kind, stored, first=first)
            first = False
            batch.append(data)
            size += len(data)
            if size >= BATCH_BYTES:
                await self._write(response, b"".join(batch))
                await yield_to_loop()  # writes to a fast client never block, so yield explicitly
                batch = []
                size = 0
        if self._options.mark_initial_events_end:
            batch.append(self._encode_bookmark(self._start, {INITIAL_EVENTS_END: "true"}))
        if batch:
            await self._write(response, b"".join(batch))
        timeout = self._options.timeout
        self._call_later(timeout, self._on_timeout)
        if self._options.bookmarks:
            self._schedule_bookmark(timeout - LAST_BOOKMARK_SECONDS)
        self._live = True
        if self._watcher is not None:
            self._watcher.go_live()
        for callback in self._when_live:
            callback()

    async def _write(self, response: web.StreamResponse, data: bytes) -> None:
        """Write a batch of initial events, disconnecting a client that does not read it in time."""
        try:
            async with asyncio.timeout(WRITE_TIMEOUT):
                await response.write(data)
        except TimeoutError:
            self.terminate()
            raise ConnectionResetError("timed out sending the initial events of a watch") from None

    def _deliver(self, data: bytes) -> None:
        if self._interceptor is None:
            self.send(data)
        else:
            self._interceptor.deliver(data)

    def send(self, data: bytes) -> None:
        """Write encoded events to the connection, bypassing the interceptor."""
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
                self._streams.record_backlog(self, unread)

    def has_unsent_events(self) -> bool:
        self.broadcaster.flush()
        is_held = self._interceptor is not None and self._interceptor.has_unsent_events()
        return is_held or not self._live or bool(self._unconverted) or self.get_backlog_bytes() > 0

    def get_backlog_bytes(self) -> int:
        """Return the number of bytes buffered for the client."""
        transport = self._request.transport
        return 0 if transport is None else transport.get_write_buffer_size()

    def terminate(self) -> None:
        """Disconnect a slow client, which is expected to list and watch again."""
        self._streams.rejections.log_limit(BACKLOG_FLAGS, "disconnected a watch client that was reading too slowly")
        if self._request.transport is not None:
            self._request.transport.abort()
        self.end()

    def _encode_bookmark(self, revision: int, annotations: dict[str, str] | None = None) -> bytes:
        """Encode a bookmark which states that all events up to `revision` have been sent."""
        metadata: dict[str, object] = {"resourceVersion": str(revision)}
        if annotations:
            metadata["annotations"] = annotations
        return self.encoder.encode_bookmark(metadata)

    def _send_current_bookmark(self) -> None:
        self.broadcaster.flush()  # pending events must precede the bookmark that covers them
        is_dropped = self._interceptor is not None and self._interceptor.drops_bookmarks
        if not self._unconverted and not is_dropped:
            self._deliver(self.encoder.join([self._encode_bookmark(self.broadcaster.position)]))

    def _schedule_bookmark(self, remaining: float) -> None:
        """Schedule the next periodic bookmark, if `remaining` (the seconds until the final one) is positive."""
        if remaining > 0:
            delay = min(self._bookmark_seconds, remaining)
            self._call_later(delay, partial(self._on_bookmark_timer, remaining - delay))

    def _on_bookmark_timer(self, remaining: float) -> None:
        self._send_current_bookmark()
        self._timers.pop()
        self._schedule_bookmark(remaining)

    def _call_later(self, seconds: float, callback: Callable[[], None]) -> None:
        self._timers.append(self._real_clock.call_at(self._real_clock.now() + seconds, callback))

    def _on_timeout(self) -> None:
        # `timeoutSeconds` is enforced by the server, so it cannot rescue a client from a dead connection.
        if self._interceptor is not None and self._interceptor.is_silent:
            return
        if self._options.bookmarks:
            self._send_current_bookmark()
        self.end()


def _is_write_buffer_full(transport: asyncio.WriteTransport) -> bool:
    return transport.get_write_buffer_size() > transport.get_write_buffer_limits()[1]
