"""Multiplex a process's streams over a WebSocket, in Kubernetes' channel protocols.

The first byte of each message names its channel. Version 4 added the final Status with the exit code, and version 5 the
signal that closes stdin. The base64 variants use text messages and name the channel with a digit.
"""

import asyncio
import binascii
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum

import orjson
from aiohttp import WSMsgType

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints import websockets
from kube32_sim.apiserver.endpoints.request_context import RequestContext, abort_connection
from kube32_sim.apiserver.endpoints.responses import encode_websocket_message
from kube32_sim.apiserver.endpoints.watch import BACKLOG_FLAGS, SLOW_READER_BYTES, StreamTracker

V5 = "v5.channel.k8s.io"
PROTOCOLS = (V5, "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io")
MAX_STDIN_BYTES = 1 << 20  # unread input above which the server stops reading from the client
MAX_OUTPUT_BACKLOG_BYTES = 8 << 20  # for attach, because a container does not wait for a slow client


class Channel(IntEnum):
    """The first byte of a message."""

    STDIN = 0
    STDOUT = 1
    STDERR = 2
    STATUS = 3
    CLOSE = 255


@dataclass(frozen=True, slots=True)
class StreamOptions:
    """The streams that a client asked for."""

    stdin: bool
    stdout: bool
    stderr: bool
    tty: bool


class ChannelConnection:
    """The WebSocket of an exec or attach request. Implements `ProcessStreams`.

    With `tty`, stderr is merged into stdout. The terminal's size is ignored. While the request is stalled, output is
    held back until `flush` is called.
    """

    def __init__(self, context: RequestContext, options: StreamOptions, clock: Clock, streams: StreamTracker) -> None:
        self._request = context.request
        self.group_resource = context.resource_type.group_resource
        self._options = options
        self._clock = clock
        self._streams = streams
        offered = websockets.list_protocols(context.request)
        self._protocol = V5 if V5 in offered else websockets.select_protocol(context.request, PROTOCOLS)
        self._base64 = "base64" in self._protocol
        self.socket = websockets.WebSocket(context, self._protocol)
        self.has_stdin = options.stdin
        self.tty = options.tty
        self._context = context
        self._held = bytearray()
        self._flushed = asyncio.Event()
        self._is_muted = False
        self._input: deque[bytes] = deque()
        self._input_bytes = 0
        self._input_closed = not options.stdin
        self._input_ready = clock.new_signal()
        self._input_consumed = asyncio.Event()

    async def open(self) -> None:
        await self.socket.prepare(self._request)
        # As in upstream, an empty message on the lowest output channel shows that the connection is established.
        if self._options.stdout:
            self._send(Channel.STDOUT, b"")
        elif self._options.stderr:
            self._send(Channel.STDERR, b"")
        else:
            self._send(Channel.STATUS, b"")

    async def receive_input(self, on_disconnect: Callable[[], None]) -> None:
        """Read the client's messages until it disconnects."""
        try:
            async for message in self.socket:
                if message.type in (WSMsgType.TEXT, WSMsgType.BINARY):
                    self._handle_message(message.data.encode() if message.type is WSMsgType.TEXT else message.data)
                while self._input_bytes > MAX_STDIN_BYTES:
                    self._input_consumed.clear()
                    await self._input_consumed.wait()
        except ConnectionError, binascii.Error:
            abort_connection(self._request)
        on_disconnect()

    def _handle_message(self, message: bytes) -> None:
        if self._input_closed:
            return
        if self._base64:
            if message.startswith(b"0"):
                self._add_input(b64decode(message[1:], validate=True))
        elif self._protocol == V5 and message == bytes((Channel.CLOSE, Channel.STDIN)):
            self.close_input()
        elif message.startswith(b"\0"):
            self._add_input(message[1:])

    def _add_input(self, data: bytes) -> None:
        if data:
            self._input.append(data)
            self._input_bytes += len(data)
            self._input_ready.set()

    def close_input(self) -> None:
        self._input_closed = True
        self._input_ready.set()

    async def read_stdin(self) -> bytes:
        while not self._input and not self._input_closed:
            await self._input_ready.wait()
        data = b"".join(self._input)
        self._input.clear()
        self._input_bytes = 0
        self._input_consumed.set()
        return data

    @property
    def is_congested(self) -> bool:
        return self.get_backlog_bytes() > SLOW_READER_BYTES

    async def drain(self) -> None:
        if not self.is_congested:
            return
        drained = self._clock.new_signal()
        waiter = asyncio.create_task(self._wait_for_client())
        waiter.add_done_callback(lambda _: drained.set())
        try:
            await drained.wait()
        finally:
            waiter.cancel()

    async def _wait_for_client(self) -> None:
        with suppress(ConnectionError):
            await self._request.writer.drain()

    def write_stdout(self, data: bytes) -> None:
        if self._options.stdout:
            self._write(Channel.STDOUT, data)

    def write_stderr(self, data: bytes) -> None:
        if self.tty:
            self.write_stdout(data)
        elif self._options.stderr:
            self._write(Channel.STDERR, data)

    async def finish(self, status: JsonObject) -> None:
        """Send the result and close the socket. Before version 4, only a failure is reported, as plain text."""
        while self._context.is_stalled and not self._is_muted:
            self._flushed.clear()
            await self._flushed.wait()
        if self._protocol.startswith(("v4", "v5")):
            self._send(Channel.STATUS, orjson.dumps(status))
        elif status["status"] == "Failure":
            self._send(Channel.STATUS, status["message"].encode())
        await self.socket.close()

    def _write(self, channel: Channel, data: bytes) -> None:
        for piece in websockets.split_data(data):
            self._send(channel, piece)
        unread = self.get_backlog_bytes()
        if unread + len(self._held) > MAX_OUTPUT_BACKLOG_BYTES:
            self._held.clear()
            self.terminate()
        elif unread > SLOW_READER_BYTES:
            self._streams.record_backlog(self, unread)

    def mute(self) -> None:
        """Drop the output that is held back and all that follows, including the final Status."""
        self._is_muted = True
        self.flush()

    def _send(self, channel: Channel, data: bytes) -> None:
        payload = b"%d%b" % (channel, b64encode(data)) if self._base64 else bytes((channel,)) + data
        self._held += encode_websocket_message(payload, binary=not self._base64)
        if not self._context.is_stalled:
            self.flush()

    def flush(self) -> None:
        """Send the output that is held back, or drop it if the connection is muted or closed."""
        transport = self._request.transport
        if transport is not None and not (transport.is_closing() or self.socket.closed or self._is_muted):
            transport.write(bytes(self._held))
        self._held.clear()
        self._flushed.set()

    def get_backlog_bytes(self) -> int:
        transport = self._request.transport
        return 0 if transport is None or transport.is_closing() else transport.get_write_buffer_size()

    def terminate(self) -> None:
        """Disconnect a client that does not read its output."""
        self._streams.rejections.log_limit(BACKLOG_FLAGS, "disconnected an exec or attach client that read too slowly")
        abort_connection(self._request)

    def end(self) -> None:
        abort_connection(self._request)

    def close(self) -> None:
        abort_connection(self._request)
