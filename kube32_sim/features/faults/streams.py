"""Disrupt established watches, followed logs, and exec and attach sessions."""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from socket import SO_LINGER, SOL_SOCKET
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.formats import WatchEncoder
from kube32_sim.apiserver.endpoints.request_context import ContainerStream, RequestContext
from kube32_sim.apiserver.endpoints.watch import WatchStream
from kube32_sim.features.faults.resource import ActiveScenario
from kube32_sim.features.faults.scenario import WatchFault
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject

WATCH_TOO_OLD = "The resourceVersion for the provided watch is too old."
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
        raise CompactedError(self._options.since or 0, self._broadcaster.position)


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


class FaultyStream(WatchStream):
    """A watch that is late, falls silent or ends as a `WatchFault` specifies.

    As on a real server, a client never receives an event or a bookmark after an event that it has missed.
    """

    def __init__(self, fault: WatchFault, scenario: ActiveScenario, context: RequestContext, *args: Any) -> None:
        super().__init__(*args)
        self._fault = fault
        self._scenario = scenario
        self._context = context
        self._limit_reached = False
        self._is_ending = False
        self._delayed: deque[bytes] = deque()
        if fault.drops_bookmarks:
            self._options = replace(self._options, bookmarks=False)
        if fault.counts_events:
            self._encoder = _LimitedEncoder(self._encoder, fault, self._on_limit)  # type: ignore[assignment]

    def _on_limit(self) -> None:
        self._limit_reached = True
        if self._live:
            asyncio.get_running_loop().call_soon(self._begin_ending)

    async def _send_initial_events(
        self, response: web.StreamResponse, initial_events: list[tuple[str, StoredObject]]
    ) -> None:
        if self._fault.delay and initial_events:
            await asyncio.wait([self._done], timeout=self._fault.delay)
        await super()._send_initial_events(response, initial_events)
        if self._limit_reached or self._fault.seconds == 0:
            self._begin_ending()
        elif self._fault.seconds is not None:
            self._schedule(self._fault.seconds, self._begin_ending)

    def _schedule(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call back after a real-time delay, unless the watch has ended by then."""

        def call_unless_done() -> None:
            if not self._done.done():
                callback()

        self._real_clock.call_at(self._real_clock.now() + seconds, call_unless_done)

    def _deliver(self, data: bytes) -> None:
        if self._is_ending:
            return
        if self._fault.delay:
            self._delayed.append(data)
            self._schedule(self._fault.delay, self._deliver_oldest)
        else:
            super()._deliver(data)

    def _deliver_oldest(self) -> None:
        super()._deliver(self._delayed.popleft())

    def _on_timeout(self) -> None:
        # `timeoutSeconds` is enforced by the server, so it cannot rescue a client from a dead connection.
        if not self._context.is_silent:
            super()._on_timeout()

    def has_unsent_events(self) -> bool:
        return super().has_unsent_events() or bool(self._delayed) or self._is_ending

    def _begin_ending(self) -> None:
        if self._done.done() or self._is_ending:
            return
        self._broadcaster.flush()  # deliver pending events first
        self._is_ending = True
        self._context.is_silent = self._fault.silence > 0
        self._schedule(self._fault.delay + self._fault.silence, self._finish_ending)

    def _finish_ending(self) -> None:
        while self._delayed:
            self._deliver_oldest()
        if self._fault.ending == "Reset":
            reset_connection(self._request)
        elif self._fault.ending == "Expired":
            if self._fault.silence:  # The missed events are gone, so the client cannot get them by watching again.
                self._scenario.compacted[self.group_resource] = self._broadcaster.position
            status: JsonObject = errors.resource_expired(WATCH_TOO_OLD).to_status()
            super()._deliver(self._encoder.join([self._encoder.frame("ERROR", orjson.dumps(status))]))
        self.end()


def interrupt_stream(fault: WatchFault, context: RequestContext, stream: ContainerStream) -> None:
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
