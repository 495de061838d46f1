"""Disrupt established watches, followed logs, and exec, attach and portforward sessions."""

import asyncio
import struct
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from socket import SO_LINGER, SOL_SOCKET
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.formats import WatchEncoder
from kube32_sim.apiserver.endpoints.request_context import RequestContext, ResponseStream
from kube32_sim.apiserver.endpoints.watch import WATCH_TOO_OLD, WatchStream
from kube32_sim.features.faults.resource import ActiveScenario
from kube32_sim.features.faults.scenario import WatchFault
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject

_LINGER_ZERO = struct.pack("ii", 1, 0)


def reset_connection(request: web.BaseRequest) -> None:
    """Abort the connection so that the client sees `connection reset by peer`."""
    transport = request.transport
    if transport is None:
        return
    connection = transport.get_extra_info("socket")
    with suppress(OSError, AttributeError):
        connection.setsockopt(SOL_SOCKET, SO_LINGER, _LINGER_ZERO)
    transport.abort()


class ExpiredStream(WatchStream):
    """A watch that fails as if its start revision had been compacted."""

    def _list_initial_events(self) -> list[tuple[str, StoredObject]]:
        raise CompactedError(self._options.since or 0, self.broadcaster.position)


class _LimitedEncoder:
    """A watch encoder that calls `on_limit` at the event that a fault selects, and drops all later ones."""

    def __init__(self, encoder: WatchEncoder, fault: WatchFault, on_limit: Callable[[], None]) -> None:
        self._encoder = encoder
        self._fault = fault
        self._remaining = fault.before_event or fault.events or 0
        self._has_dropped_event = False
        self._on_limit = on_limit
        self.key: Any = (encoder.key, id(self))
        self.frame = encoder.frame

    def encode_bookmark(self, metadata: JsonObject) -> bytes:
        """Encode a bookmark, unless it would tell the client that it has seen an event that was dropped."""
        return b"" if self._has_dropped_event else self._encoder.encode_bookmark(metadata)

    def encode(self, kind: str, stored: StoredObject, *, first: bool = False) -> bytes:
        if self._remaining == 0:
            self._has_dropped_event = True
        elif self._fault.event_type in ("", kind):
            self._remaining -= 1
            if self._remaining == 0:
                self._has_dropped_event = self._fault.before_event is not None
                self._on_limit()
        return b"" if self._has_dropped_event else self._encoder.encode(kind, stored, first=first)

    def join(self, frames: Sequence[bytes]) -> bytes:
        """Join frames, but never produce an empty chunk, which would terminate the response."""
        return self._encoder.join(frames) if any(frames) else b""


def disrupt_stream(fault: WatchFault, scenario: ActiveScenario, context: RequestContext) -> None:
    """Apply a fault to a request's stream: from now on if that is open, and otherwise from its start."""

    def disrupt(stream: ResponseStream) -> None:
        if isinstance(stream, WatchStream):
            _WatchDisruption(fault, scenario, context, stream).attach()
        else:
            _interrupt_stream(fault, context, stream)

    context.on_stream = disrupt
    if context.watch is not None:
        context.watch.call_when_live(partial(disrupt, context.watch))
    elif context.open_stream is not None:
        disrupt(context.open_stream)


class _WatchDisruption:
    """A `WatchInterceptor` that delays, silences or ends a watch as a `WatchFault` specifies.

    As on a real server, a client never receives an event or a bookmark after an event that it has missed.
    """

    def __init__(
        self, fault: WatchFault, scenario: ActiveScenario, context: RequestContext, stream: WatchStream
    ) -> None:
        self.delay = fault.delay
        self.drops_bookmarks = fault.drops_bookmarks
        self.is_silent = False
        self._fault = fault
        self._scenario = scenario
        self._context = context
        self._stream = stream
        self._real_clock = RealClock()
        self._is_ending = False
        self._delayed: deque[bytes] = deque()

    def attach(self) -> None:
        encoder = self._stream.encoder
        if self._fault.counts_events:
            encoder = _LimitedEncoder(encoder, self._fault, self._on_limit)  # type: ignore[assignment]
        self._stream.intercept(self, encoder)
        self._stream.call_when_live(self._schedule_ending)

    def _on_limit(self) -> None:
        asyncio.get_running_loop().call_soon(self._stream.call_when_live, self._begin_ending)

    def _schedule_ending(self) -> None:
        if self._fault.seconds == 0:
            self._begin_ending()
        elif self._fault.seconds is not None:
            self._schedule(self._fault.seconds, self._begin_ending)

    def _schedule(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call back after a real-time delay, unless the watch has ended by then."""

        def call_unless_done() -> None:
            if not self._stream.is_done:
                callback()

        self._real_clock.call_at(self._real_clock.now() + seconds, call_unless_done)

    def deliver(self, data: bytes) -> None:
        if self._is_ending:
            return
        if self.delay:
            self._delayed.append(data)
            self._schedule(self.delay, self._deliver_oldest)
        else:
            self._stream.send(data)

    def _deliver_oldest(self) -> None:
        self._stream.send(self._delayed.popleft())

    def has_unsent_events(self) -> bool:
        return bool(self._delayed) or self._is_ending

    def _begin_ending(self) -> None:
        if self._stream.is_done or self._is_ending:
            return
        self._stream.broadcaster.flush()  # deliver pending events first
        self._is_ending = True
        self.is_silent = self._context.is_silent = self._fault.silence > 0
        self._schedule(self.delay + self._fault.silence, self._finish_ending)

    def _finish_ending(self) -> None:
        stream = self._stream
        while self._delayed:
            self._deliver_oldest()
        if self._fault.ending == "Reset":
            reset_connection(self._context.request)
        elif self._fault.ending == "Expired":
            if self._fault.silence:  # The missed events are gone, so the client cannot get them by watching again.
                self._scenario.compacted[stream.group_resource] = stream.broadcaster.position
            status: JsonObject = errors.resource_expired(WATCH_TOO_OLD).to_status()
            stream.send(stream.encoder.join([stream.encoder.frame("ERROR", orjson.dumps(status))]))
        stream.end()


def _interrupt_stream(fault: WatchFault, context: RequestContext, stream: ResponseStream) -> None:
    """Silence, end or reset a followed log or a session at the times that the fault specifies."""

    def begin_silence() -> None:
        context.is_silent = fault.silence > 0 and not stream.is_done

    def interrupt() -> None:
        if stream.is_done:  # The connection may be serving another request by now.
            return
        if fault.ending == "Reset":
            reset_connection(context.request)
        stream.end()

    # Use no timer for a delay of zero. It could fire after a short command has already finished, and the fault would
    # then have no effect.
    real_clock = RealClock()
    if fault.seconds:
        real_clock.call_at(real_clock.now() + fault.seconds, begin_silence)
    else:
        begin_silence()
    if duration := (fault.seconds or 0.0) + fault.silence:
        real_clock.call_at(real_clock.now() + duration, interrupt)
    else:
        asyncio.get_running_loop().call_soon(interrupt)
