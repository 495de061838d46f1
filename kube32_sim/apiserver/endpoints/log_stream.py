"""Serve a container's log over HTTP or a WebSocket, and follow it. The text comes from `apiserver/registry/logs.py`."""

import asyncio
from base64 import b64encode
from collections.abc import Callable, Sequence
from typing import Any

from aiohttp import HttpVersion11, web

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.options import parse_log_options
from kube32_sim.apimachinery.serializer.negotiation import TEXT_CONTENT_TYPE
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.apiserver.endpoints import websockets
from kube32_sim.apiserver.endpoints.request_context import RequestContext, abort_connection
from kube32_sim.apiserver.endpoints.responses import (
    build_response,
    build_warning_header,
    encode_websocket_message,
)
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.registry import logs
from kube32_sim.apiserver.registry.logs import AttemptIdentity, LogContents, LogFormatter
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.logs import LogChunk
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster

MAX_PENDING_BYTES = 8 << 20  # a client that falls further behind is disconnected
EXIT_GRACE_SECONDS = 1.0  # real time to wait for the last lines, which a board uploads just after reporting the exit
BASE64_PROTOCOL = "base64.binary.k8s.io"
PROTOCOLS = ("binary.k8s.io", BASE64_PROTOCOL)
TRUNCATED_WARNING = "the log is incomplete: the simulator has dropped this container's oldest output to limit memory"


async def serve_log(
    context: RequestContext, registry: Registry, broadcaster: WatchBroadcaster, streams: StreamTracker
) -> web.StreamResponse:
    """Answer a request for a pod's `log` subresource."""
    options = parse_log_options(context.query, context.info.name)
    log = logs.read(registry, context.to_write_request(), options)
    if log is None:
        return web.Response(status=204)
    context.observed_revision = registry.store.revision
    formatter = LogFormatter(options, registry.clock.now())
    warnings = [TRUNCATED_WARNING] if log.truncated and not log.uploaded else context.warnings
    run = log.run if options.follow else None
    if run is None and not websockets.is_requested(context):
        return build_response(formatter.format(log.chunks), 200, TEXT_CONTENT_TYPE, warnings)
    streams.admit()
    response = _create_response(context)
    response.headers.extend(map(build_warning_header, warnings))
    stream = LogStream(context, response, log, formatter)
    streams.add(stream)
    try:
        if run is None:
            await stream.send_all()
        else:
            context.register_stream(stream)
            await stream.follow(run, broadcaster, registry)
    finally:
        streams.discard(stream)
    return response


def watch_pod(
    registry: Registry,
    broadcaster: WatchBroadcaster,
    context: RequestContext,
    is_over: Callable[[JsonObject], bool],
    *,
    on_end: Callable[[], None],
    on_lost: Callable[[], None],
    on_reachable: Callable[[], None],
) -> Callable[[], None]:
    """Watch the requested pod and its node, keep `context.is_cut_off` up to date, and return a function that stops.

    The caller must not yield to the event loop between reading the pod and this call, or the end could be missed.
    Each callback may be called more than once.

    Args:
        on_end: The pod was deleted, or `is_over` is true for it.
        on_lost: The pod of an unreachable node has ended. On a Linux node, it is enough that the pod is marked as not
            ready, which is about when a real API server gives up on its connection to the kubelet.
        on_reachable: Output that was held back can now be sent.
    """
    read_at = context.observed_revision
    node = registry.get(context.to_write_request()).get_object()["spec"].get("nodeName", "")
    context.is_cut_off = get_node_fault(logs.get_node(registry, node)).silences_node

    def on_node_event(event: Event) -> None:
        if event.stored.name == node:
            context.is_cut_off = get_node_fault(event.stored.get_object()).silences_node
            if not context.is_stalled:
                on_reachable()

    def on_events(events: Sequence[tuple[str, StoredObject]]) -> None:
        for kind, stored in events:
            # With a durable store, events can be older than the pod that the caller has read.
            if stored.revision <= read_at:
                continue
            pod = stored.get_object()
            if has_ended := kind == "DELETED" or is_over(pod):
                on_end()
            if (
                context.is_cut_off
                and not context.is_silent
                and (has_ended or logs.is_kubelet_unreachable(registry, pod))
            ):
                on_lost()

    selection = Selection(namespace=context.info.namespace, name=context.info.name)
    watcher = broadcaster.add_watcher(
        context.resource_type.group_resource, selection, PassthroughEncoder(), on_events, on_end
    )
    watcher.go_live()
    unsubscribe = registry.store.subscribe(on_node_event, [NODES])

    def stop() -> None:
        watcher.stop()
        unsubscribe()

    return stop


class _LogWebSocket(websockets.OutputWebSocket):
    """A WebSocket whose `write` takes log text."""

    def __init__(self, context: RequestContext) -> None:
        protocol = websockets.select_protocol(context.request, PROTOCOLS)
        super().__init__(context, protocol)
        self._base64 = protocol == BASE64_PROTOCOL
        self._greeted = False

    async def write(self, data: Any) -> None:
        pieces = websockets.split_data(bytes(data))
        if not self._greeted:  # As in upstream, an empty message shows that the connection is established.
            self._greeted = True
            pieces.insert(0, b"")
        for piece in pieces:
            payload = b64encode(piece) if self._base64 else piece
            await super().write(encode_websocket_message(payload, binary=not self._base64))


def _create_response(context: RequestContext) -> web.StreamResponse:
    if websockets.is_requested(context):
        return _LogWebSocket(context)
    response = web.StreamResponse(headers=context.stream_headers)
    response.headers["Content-Type"] = TEXT_CONTENT_TYPE
    if context.request.version >= HttpVersion11:
        response.enable_chunked_encoding()
    return response


class LogStream:
    """Sends a container's log and, if it is followed, the new output.

    Following ends when the container exits, the pod is deleted, `limitBytes` is reached, or the client falls too far
    behind. While the request is stalled, both the output and the normal end of the log are held back.
    """

    def __init__(
        self, context: RequestContext, response: web.StreamResponse, log: LogContents, formatter: LogFormatter
    ) -> None:
        self._context = context
        self._response = response
        self.group_resource = context.resource_type.group_resource
        self._formatter = formatter
        self._pending = bytearray(formatter.format(log.chunks))
        self._max_pending_bytes = len(self._pending) + MAX_PENDING_BYTES
        self._uploaded = log.uploaded
        self._sent = False
        self._exited = False
        self._is_complete = formatter.is_at_limit
        self._was_ended = False
        self._wake = asyncio.Event()
        self._annotated = log.annotated

    @property
    def is_done(self) -> bool:
        return self._was_ended or (self._is_complete and not self._context.is_stalled)

    async def send_all(self) -> None:
        self.end()
        await self._send_until_done()

    async def follow(self, run: AttemptIdentity, broadcaster: WatchBroadcaster, registry: Registry) -> None:
        def on_output(attempt: int, chunk: LogChunk) -> None:
            if chunk.stamp:  # Only uploads have their own stamp. A board numbers its attempts differently.
                self._uploaded = True
            elif attempt != run.restarts or self._annotated:
                return
            self._append(chunk)

        stop_watching = watch_pod(
            registry,
            broadcaster,
            self._context,
            lambda pod: logs.has_run_ended(pod, run),
            on_end=self._on_exit,
            on_lost=self.end,
            on_reachable=self._wake.set,
        )
        unfollow = registry.logs.follow(run.uid, run.container, on_output)
        try:
            await self._send_until_done()
        finally:
            unfollow()
            stop_watching()

    async def _send_until_done(self) -> None:
        await self._response.prepare(self._context.request)
        while True:
            self._wake.clear()
            # The API server stores a board's log, so it can send the first part even if the board is cut off.
            is_held = self._context.is_stalled if self._sent else self._context.is_silent
            data = b"" if is_held else bytes(self._pending)
            del self._pending[: len(data)]
            self._sent = False
            await self._response.write(data)
            self._sent = True
            if self.is_done and (self._context.is_stalled or not self._pending):
                break
            await self._wake.wait()
        await self._response.write_eof()

    def _append(self, chunk: LogChunk) -> None:
        if self._is_complete or self._context.is_silent:
            return
        self._pending += self._formatter.format([chunk])
        self._wake.set()
        if len(self._pending) > self._max_pending_bytes:
            self._sent = False  # Abort the connection, so that the client can tell that the log is incomplete.
            self.close()
        elif self._formatter.is_at_limit:
            self._complete()
        elif self._exited:  # The upload that was awaited has arrived. Its other lines follow synchronously.
            asyncio.get_running_loop().call_soon(self._complete)

    def _on_exit(self) -> None:
        if not self._uploaded:
            self._complete()
        elif not self._exited:
            self._exited = True
            asyncio.get_running_loop().call_later(EXIT_GRACE_SECONDS, self._complete)

    def _complete(self) -> None:
        self._is_complete = True
        self._wake.set()

    def end(self) -> None:
        self._was_ended = True
        self._complete()

    def close(self) -> None:
        """End the stream for server shutdown, without waiting for a slow client."""
        self.end()
        if not self._sent:
            abort_connection(self._context.request)
