"""Give a pod its own loopback interface, from which only the API server can be reached."""

import asyncio
import os
import socket
import struct
import subprocess
from contextlib import closing, suppress
from urllib.parse import urlsplit

from kube32_sim.apimachinery.util.hosts import format_url_host, is_loopback
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.kubelet.runtime.local.helper.main import build_command
from kube32_sim.kubelet.runtime.local.host_network import build_refusal, connect_socket, get_family
from kube32_sim.kubelet.runtime.local.process import LaunchError

_OPEN_SECONDS = 30.0
_CHUNK_BYTES = 64 << 10


class IsolatedNetwork:
    """A network namespace that the containers of one pod share.

    A helper process holds it, like a pod's pause container, and creates sockets in it for the server.

    Attributes:
        server: The URL of the API server inside this network.
    """

    def __init__(self, server: str) -> None:
        url = urlsplit(server)
        self._outer_host = url.hostname or ""
        self._port = url.port or 0
        self._inner_host = self._outer_host if is_loopback(self._outer_host) else "127.0.0.1"
        self.server = f"{url.scheme}://{format_url_host(self._inner_host)}:{self._port}"
        self._loop = asyncio.get_running_loop()
        self._replies: list[asyncio.Future[socket.socket]] = []  # one for each unanswered request, in order
        self._opening = asyncio.Lock()
        self._listener: asyncio.Server | None = None
        self._relays: dict[asyncio.Task[None], asyncio.StreamWriter] = {}
        self._channel, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other_end:
            try:
                self._holder = subprocess.Popen(
                    build_command("network", os.getpid(), other_end.fileno()),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    pass_fds=[other_end.fileno()],
                    start_new_session=True,
                )
            except BaseException:
                self._channel.close()
                raise
        self._channel.setblocking(False)
        self._loop.add_reader(self._channel.fileno(), self._read_reply)

    async def open(self) -> int:
        """Wait until the network leads to the API server, and return the ID of the process that holds it."""
        try:
            async with asyncio.timeout(_OPEN_SECONDS), self._opening:
                if self._listener is None:
                    with await self._create_socket(self._inner_host) as listener:
                        listener.bind((self._inner_host, self._port))
                        self._listener = await asyncio.start_server(self._accept, sock=listener.dup())
        except OSError as error:
            raise LaunchError(f"cannot create the pod's network: {str(error) or 'timed out'}") from None
        return self._holder.pid

    async def connect(self, port: int) -> socket.socket:
        """Connect to one of the pod's ports. Raise ConnectionRefusedError if the pod does not listen there."""
        if self._holder.poll() is not None:
            raise build_refusal(port, "the process that held the pod's network was killed")
        for address in ("127.0.0.1", "::1") if port != self._port else ():
            with suppress(OSError):
                return await connect_socket(await self._create_socket(address), address, port)
        raise build_refusal(port)

    async def close(self) -> None:
        self._disconnect()
        self._channel.close()
        self._holder.kill()
        self._holder.wait()
        if self._listener is not None:
            self._listener.close()
        await cancel_and_wait(*self._relays)

    async def _create_socket(self, address: str) -> socket.socket:
        self._channel.send(bytes([get_family(address)]))
        reply: asyncio.Future[socket.socket] = self._loop.create_future()
        self._replies.append(reply)
        try:
            return await reply
        except asyncio.CancelledError:
            if not reply.cancelled() and reply.exception() is None:
                reply.result().close()
            raise

    def _read_reply(self) -> None:
        try:
            text, descriptors, _, _ = socket.recv_fds(self._channel, 1024, 1)
        except ConnectionError:
            text, descriptors = b"", []
        if not text:
            self._disconnect()
        elif (reply := self._replies.pop(0)).cancelled():
            for descriptor in descriptors:
                os.close(descriptor)
        elif descriptors:
            os.set_inheritable(descriptors[0], False)
            reply.set_result(socket.socket(fileno=descriptors[0]))
        else:
            reply.set_exception(OSError(text.decode()))

    def _disconnect(self) -> None:
        self._loop.remove_reader(self._channel.fileno())
        while self._replies:
            if not (reply := self._replies.pop()).cancelled():
                reply.set_exception(OSError("its helper process has ended"))

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = self._loop.create_task(self._relay(reader, writer), name="connection of an isolated pod")
        self._relays[task] = writer
        task.add_done_callback(lambda _: self._relays.pop(task).close())

    async def _relay(self, from_pod: asyncio.StreamReader, to_pod: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            from_server, to_server = await asyncio.open_connection(self._outer_host, self._port)
            with closing(to_server):
                await asyncio.gather(_copy(from_pod, to_server), _copy(from_server, to_pod))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Forward one direction of a connection. A reset stays a reset, because it may be an injected fault."""
    try:
        while (data := await reader.read(_CHUNK_BYTES)) and not writer.is_closing():
            writer.write(data)
            await writer.drain()
        if not writer.is_closing():
            writer.write_eof()
    except OSError:
        if not writer.is_closing():
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.transport.abort()
