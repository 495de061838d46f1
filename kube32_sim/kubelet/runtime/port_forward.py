"""Carry one forwarded connection to a pod: to its local program, or else to the `http` replies of its behaviors."""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from aiohttp import HttpVersion11, StreamReader, hdrs
from aiohttp.base_protocol import BaseProtocol
from aiohttp.http import HttpProcessingError, HttpRequestParser, RawRequestMessage

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.remote_command import Sender
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.sim.container_behaviors import HttpReply
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.ports import PortAnswer

_CHUNK_BYTES = 256 << 10
# aiohttp's parser pauses its connection once a body has this much unread. Ours has none to pause, and never gets here.
_UNREAD_BODY_LIMIT = 1 << 30
_BAD_REQUEST = HttpReply(0, "", 400, b"").format_head()


async def forward_port(
    runtime: ContainerRuntime, pod: JsonObject, port: int, reader: asyncio.StreamReader, send: Sender
) -> None:
    """Implement `RemoteCommands.forward_port`."""
    get_answer = partial(runtime.answer_port, pod["metadata"]["uid"], port)
    dial = None if runtime.local_programs is None else runtime.local_programs.find_dialer(pod)
    if dial is not None:
        try:
            from_pod, to_pod = await asyncio.open_connection(sock=await dial(port), limit=_CHUNK_BYTES)
        except ConnectionRefusedError:
            if get_answer().behavior is None:
                raise
        else:
            await _relay(reader, send, from_pod, to_pod)
            return
    answer = get_answer()
    if answer.behavior is None:
        reason = "" if answer.refusal is None else f" of the pod, because {answer.refusal}"
        message = (
            f"nothing answers on port {port}{reason}; to describe the replies of a running container, add an http "
            f'entry to a ContainerBehavior, as in set_behavior(http=[{{"port": {port}, "body": "ok"}}]), or run it as '
            "a local program"
        )
        runtime.warn(f"pod/{get_name(pod)}", message)  # kr8s never shows the error.
        raise ConnectionRefusedError(f"connection refused: {message}")
    try:
        await _answer_requests(reader, send, port, get_answer)
    except HttpProcessingError:
        await send(_BAD_REQUEST)


async def _relay(
    reader: asyncio.StreamReader, send: Sender, from_pod: asyncio.StreamReader, to_pod: asyncio.StreamWriter
) -> None:
    upload = asyncio.create_task(_upload(reader, to_pod), name="upload to a forwarded port")
    try:
        # A reset only ends this connection. After an error, kubectl would stop forwarding altogether.
        with suppress(ConnectionError):
            while data := await from_pod.read(_CHUNK_BYTES):
                await send(data)
    finally:
        to_pod.transport.abort()
        await cancel_and_wait(upload)


async def _upload(reader: asyncio.StreamReader, to_pod: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(_CHUNK_BYTES):
            to_pod.write(data)
            await to_pod.drain()
        to_pod.write_eof()
    # The program has stopped reading. Discard the rest, which would hold up the client's other connections.
    while await reader.read(_CHUNK_BYTES):
        pass


async def _answer_requests(
    reader: asyncio.StreamReader, send: Sender, port: int, get_answer: Callable[[], PortAnswer]
) -> None:
    """Answer HTTP requests until the connection ends. Raise HttpProcessingError if one is malformed."""
    loop = asyncio.get_running_loop()
    parser = HttpRequestParser(BaseProtocol(loop), loop, _UNREAD_BODY_LIMIT, auto_decompress=False)
    pending: deque[tuple[RawRequestMessage, StreamReader]] = deque()
    while data := await reader.read(_CHUNK_BYTES):
        for request, body in parser.feed_data(data)[0]:
            pending.append((request, body))
            if request.headers.get(hdrs.EXPECT, "").lower() == "100-continue" and not body.is_eof():
                await send(b"HTTP/1.1 100 Continue\r\n\r\n")
        while pending:
            request, body = pending[0]
            body.read_nowait()  # No reply depends on the body, so discard it.
            if not body.is_eof():
                break
            pending.popleft()
            behavior = get_answer().behavior
            if behavior is None:  # The container has exited.
                return
            reply = behavior.get_reply(port, request.path)
            await send(reply.format_head() + (b"" if request.method == "HEAD" else reply.body))
            if request.should_close or request.version < HttpVersion11:
                return
