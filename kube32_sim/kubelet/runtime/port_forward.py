"""Carry one forwarded connection to a pod: to its local program, or else to the `http` replies of its behaviors."""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.remote_command import Sender
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.sim.container_behaviors import HttpReply
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.ports import PortAnswer

_CHUNK_BYTES = 256 << 10
_REQUEST_LINE = re.compile(r"(\S+) (\S+) HTTP/1\.([01])\r?\n")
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
        while await _answer_request(reader, send, port, get_answer):
            pass
    except ValueError, asyncio.IncompleteReadError:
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


async def _answer_request(
    reader: asyncio.StreamReader, send: Sender, port: int, get_answer: Callable[[], PortAnswer]
) -> bool:
    """Answer one HTTP request, and return whether another may follow. Raise ValueError if it is malformed.

    aiohttp's parser would need as much code around it, and rejects the requests without `Host` of simple tests.
    """
    line = await reader.readline()
    if not line:
        return False
    request = _REQUEST_LINE.fullmatch(line.decode("latin-1"))
    if request is None:
        raise ValueError("not an HTTP request")
    method, target, minor_version = request.groups()
    headers = dict.fromkeys((b"connection", b"content-length", b"expect", b"transfer-encoding"), b"")
    while line := (await reader.readline()).strip():
        name, _, value = line.lower().partition(b":")
        if name in headers:
            headers[name] = value.strip()
    if headers[b"expect"] == b"100-continue":
        await send(b"HTTP/1.1 100 Continue\r\n\r\n")
    if headers[b"transfer-encoding"]:
        while size := int((await reader.readline()).partition(b";")[0], 16):
            await _discard(reader, size + len(b"\r\n"))
        while (await reader.readline()).strip():  # trailers
            pass
    else:
        await _discard(reader, int(headers[b"content-length"] or 0))
    behavior = get_answer().behavior
    if behavior is None:  # The container has exited.
        return False
    reply = behavior.get_reply(port, target)
    await send(reply.format_head() + (b"" if method == "HEAD" else reply.body))
    return minor_version == "1" and headers[b"connection"] != b"close"


async def _discard(reader: asyncio.StreamReader, size: int) -> None:
    while size:
        size -= len(await reader.readexactly(min(size, _CHUNK_BYTES)))
