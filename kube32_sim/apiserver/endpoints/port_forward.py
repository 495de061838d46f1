"""Serve `portforward` over a WebSocket. `RemoteCommands` connects to the pod.

kubectl tunnels SPDY, and opens two streams for each connection. Other clients name their ports in the query, and get
one connection to each. Follows `pkg/cri/streaming/portforward` in k8s.io/kubelet of Kubernetes 1.34.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from aiohttp import WSCloseCode, WSMsgType, hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.remote_command import RemoteCommands
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apiserver.endpoints import spdy, websockets
from kube32_sim.apiserver.endpoints.log_stream import watch_pod
from kube32_sim.apiserver.endpoints.request_context import RequestContext, abort_connection
from kube32_sim.apiserver.endpoints.spdy import ProtocolError
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.registry import connections
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.watch import WatchBroadcaster

TUNNEL_PROTOCOL = "SPDY/3.1+portforward.k8s.io"
PROTOCOLS = (TUNNEL_PROTOCOL, "v4.channel.k8s.io")
MAX_PORTS = 128  # Each port takes two channels, and one byte names the channel.
MAX_CONNECTIONS = 1000  # in one tunnel, at the same time
DELIVERY_SECONDS = 10.0  # real time in which a pod can read what a client has sent before it left
WEBSOCKET_REQUIRED = (
    "the simulator forwards ports only over WebSockets, not SPDY: use kubectl 1.31 or newer, or in client-go, "
    "portforward.NewSPDYOverWebsocketDialer"
)


async def serve_port_forward(
    context: RequestContext,
    registry: Registry,
    broadcaster: WatchBroadcaster,
    streams: StreamTracker,
    commands: RemoteCommands,
) -> web.StreamResponse:
    """Answer a request for a pod's `portforward` subresource, which must have passed admission."""
    pod = registry.get(context.to_write_request()).get_object()
    context.observed_revision = registry.store.revision
    connections.check_node_assigned(registry, pod)
    node = pod["spec"]["nodeName"]
    connections.check_node_reachable(registry, node)
    if is_finished(pod):
        raise errors.bad_request(f"pod {get_name(pod)} is not running: its phase is {pod['status']['phase']}")
    try:
        commands.check_supported(pod, "portforward")
    except errors.ApiError as error:
        streams.rejections.log_limit("portforward", error.message)  # kr8s retries forever, and never shows the error.
        raise
    # This is checked last, because kubectl retries a rejected WebSocket with SPDY and shows only the second error.
    if not websockets.is_upgrade(context.request):
        is_spdy = hdrs.UPGRADE in context.request.headers
        raise errors.bad_request(WEBSOCKET_REQUIRED if is_spdy else "Upgrade request required")
    protocol = websockets.select_protocol(context.request, PROTOCOLS)
    streams.admit()
    forward = (_Tunnel if protocol == TUNNEL_PROTOCOL else _Channels)(context, protocol, registry, commands, pod)
    stop_watching = watch_pod(
        registry,
        broadcaster,
        context,
        lambda current: is_finished(current) or current["spec"].get("nodeName") != node,  # kube32 moves evicted pods.
        on_end=forward.end,
        on_lost=forward.end,
        on_reachable=forward.reachable.set,
    )
    streams.add(forward)
    try:
        await forward.run()
    finally:
        stop_watching()
        streams.discard(forward)
    return forward.socket


class _Input(asyncio.ReadTransport):
    """What the client sends on one connection. `reader` pauses this transport while it holds too much."""

    def __init__(self) -> None:
        super().__init__()
        self.reader = asyncio.StreamReader()
        self.reader.set_transport(self)
        self._is_closed = False
        self._has_room = asyncio.Event()
        self._has_room.set()

    def pause_reading(self) -> None:
        self._has_room.clear()

    def resume_reading(self) -> None:
        self._has_room.set()

    def close(self) -> None:
        self._is_closed = True
        self.reader.feed_eof()
        self.resume_reading()

    async def feed(self, data: bytes) -> None:
        if not self._is_closed:
            self.reader.feed_data(data)
            await self._has_room.wait()


class _Forward(ABC):
    """One request, from the upgrade until the client, the pod or a fault ends it.

    Each connection is known by the number of its data stream or channel. Neither protocol has flow control, so as in
    upstream, a connection whose receiver does not read holds up the others.
    """

    def __init__(
        self, context: RequestContext, protocol: str, registry: Registry, commands: RemoteCommands, pod: JsonObject
    ) -> None:
        self.socket = websockets.WebSocket(context, protocol)
        self.group_resource = context.resource_type.group_resource
        self.reachable = asyncio.Event()
        self._context = context
        self._crashes = registry.clock.crashes
        self._commands = commands
        self._pod = pod
        self._inputs: dict[int, _Input] = {}
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._ended = asyncio.Event()
        self._protocol_error: str | None = None

    @property
    def is_done(self) -> bool:
        return self._ended.is_set()

    def end(self) -> None:
        self._ended.set()

    def close(self) -> None:
        self.end()
        abort_connection(self._context.request)

    async def run(self) -> None:
        await self.socket.prepare(self._context.request)
        self._context.register_stream(self)
        receiver = asyncio.create_task(self._receive(), name="port forward")
        self._crashes.watch(receiver)
        try:
            await self._ended.wait()
        except asyncio.CancelledError:
            # aiohttp cancels the handler as soon as the client disconnects, while its last messages are still queued.
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ended.wait(), DELIVERY_SECONDS)
            raise
        finally:
            self.end()
            await cancel_and_wait(receiver, *self._tasks.values())
        code = WSCloseCode.OK if self._protocol_error is None else WSCloseCode.PROTOCOL_ERROR
        await self.socket.close(code=code, message=(self._protocol_error or "").encode())

    async def _receive(self) -> None:
        try:
            await self._begin()
            with suppress(ConnectionError):
                async for message in self.socket:
                    if message.type is WSMsgType.BINARY:
                        await self._handle_message(message.data)
                    elif message.type is WSMsgType.TEXT:
                        await self._handle_message(message.data.encode())
            await self._deliver_remaining_input()
        except ProtocolError as error:
            self._protocol_error = str(error)
        finally:
            self.end()

    async def _deliver_remaining_input(self) -> None:
        """Wait until the pod has closed its connections. Closing them from here could discard what it has not read."""
        for connection in self._inputs.values():
            connection.close()
        if self._tasks:
            await asyncio.wait(self._tasks.values(), timeout=DELIVERY_SECONDS)

    async def _send(self, message: bytes) -> None:
        while self._context.is_stalled:
            self.reachable.clear()
            await self.reachable.wait()
        with suppress(ConnectionError):  # The client has left, but the pod may still have its input to read.
            await self.socket.send_bytes(message)

    def _connect(self, number: int, port: int) -> None:
        connection = self._inputs[number] = _Input()
        task = asyncio.create_task(self._relay(number, port, connection), name=f"forwarded port {port}")
        self._tasks[number] = task
        task.add_done_callback(lambda _: self._tasks.pop(number))
        self._crashes.watch(task)

    async def _relay(self, number: int, port: int, connection: _Input) -> None:
        message = ""
        try:
            await self._commands.forward_port(self._pod, port, connection.reader, partial(self._send_data, number))
        except OSError as error:
            message = f"error forwarding port {port} to pod {get_name(self._pod)}: {error}"
        await self._close_connection(number, message)

    async def _close_connection(self, number: int, error: str = "") -> None:
        if connection := self._inputs.pop(number, None):
            connection.close()
            await self._finish_connection(number, error.encode(errors="replace"))

    async def _begin(self) -> None:  # noqa: B027
        """Do what precedes the client's first message."""

    @abstractmethod
    async def _handle_message(self, message: bytes) -> None: ...

    @abstractmethod
    async def _send_data(self, number: int, data: bytes) -> None: ...

    @abstractmethod
    async def _finish_connection(self, number: int, error: bytes) -> None: ...


class _Channels(_Forward):
    """The channel protocol. The nth port has the channel 2n for data, and 2n + 1 for errors."""

    def __init__(
        self, context: RequestContext, protocol: str, registry: Registry, commands: RemoteCommands, pod: JsonObject
    ) -> None:
        super().__init__(context, protocol, registry, commands, pod)
        self._ports: Sequence[int] = connections.parse_ports(context.query)
        if not 1 <= len(self._ports) <= MAX_PORTS or 0 in self._ports:
            raise errors.bad_request(f'the query parameter "ports" must name 1 to {MAX_PORTS} ports, each above 0')

    async def _begin(self) -> None:
        for channel in range(2 * len(self._ports)):
            await self._send(bytes([channel]) + self._ports[channel // 2].to_bytes(2, "little"))
        for index, port in enumerate(self._ports):
            self._connect(2 * index, port)

    async def _handle_message(self, message: bytes) -> None:
        if message and message[0] in self._inputs:
            await self._inputs[message[0]].feed(message[1:])

    async def _send_data(self, number: int, data: bytes) -> None:
        for piece in websockets.split_data(data):
            await self._send(bytes([number]) + piece)

    async def _finish_connection(self, number: int, error: bytes) -> None:
        if error:
            await self._send(bytes([number + 1]) + error)
        if not self._inputs:  # The protocol cannot close a single channel.
            self.end()


class _Tunnel(_Forward):
    """SPDY. For each connection, the client opens an error stream, and then a data stream with the same request ID."""

    def __init__(
        self, context: RequestContext, protocol: str, registry: Registry, commands: RemoteCommands, pod: JsonObject
    ) -> None:
        super().__init__(context, protocol, registry, commands, pod)
        self._codec = spdy.Codec()
        self._last_stream = 0
        self._unpaired: dict[str, int] = {}  # error streams by request ID
        self._error_streams: dict[int, int] = {}  # by data stream

    async def _handle_message(self, message: bytes) -> None:
        for frame in self._codec.decode(message):
            match frame:
                case spdy.Data(stream, data, is_last) if connection := self._inputs.get(stream):
                    await connection.feed(data)
                    if is_last:
                        connection.close()
                case spdy.OpenStream():
                    await self._open_stream(frame)
                case spdy.ResetStream(stream) if stream in self._inputs:
                    asyncio.get_running_loop().call_later(DELIVERY_SECONDS, self._tasks[stream].cancel)
                    await self._close_connection(stream)
                case spdy.Ping() if not self._context.is_stalled:
                    await self._send(frame.encode())

    async def _open_stream(self, frame: spdy.OpenStream) -> None:
        kind, request, port = (frame.headers.get(name, "") for name in ("streamtype", "requestid", "port"))
        if frame.stream <= self._last_stream:
            raise ProtocolError("the number of a stream does not increase")
        if not (port.isdecimal() and len(port) <= len("65535") and 0 < int(port) <= 65535):
            raise ProtocolError("a stream has no valid port")
        if kind not in ("error", "data"):
            raise ProtocolError("a stream is neither an error stream nor a data stream")
        self._last_stream = frame.stream
        has_room = len(self._unpaired) + len(self._tasks) < MAX_CONNECTIONS
        is_accepted = has_room if kind == "error" else request in self._unpaired
        if not is_accepted:
            # kubectl then closes only this connection. After a message on an error stream, it would close them all.
            await self._send(spdy.ResetStream(frame.stream).encode())
            return
        await self._send(self._codec.encode_reply(frame.stream))
        if kind == "error":
            self._unpaired[request] = frame.stream
        else:
            self._error_streams[frame.stream] = self._unpaired.pop(request)
            self._connect(frame.stream, int(port))

    async def _send_data(self, number: int, data: bytes) -> None:
        for piece in websockets.split_data(data):
            if number in self._inputs:  # Otherwise the client has reset the stream.
                await self._send(spdy.Data(number, piece).encode())

    async def _finish_connection(self, number: int, error: bytes) -> None:
        last_frames = (spdy.Data(self._error_streams.pop(number), error, True), spdy.Data(number, b"", True))
        await self._send(b"".join(frame.encode() for frame in last_frames))
