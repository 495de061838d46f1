"""A raw HTTP client for malformed requests and slowly read streams."""

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from tests.support.waiting import WAIT_TIMEOUT


@dataclass
class RawResponse:
    """An HTTP response. `headers` maps lowercase names to all of their values."""

    status: int
    headers: dict[str, list[str]] = field(default_factory=dict)
    body: bytes = b""

    def header(self, name: str) -> str:
        return ", ".join(self.headers.get(name.lower(), ()))

    def json(self) -> Any:
        return json.loads(self.body)


class RawConnection:
    """An HTTP/1.1 connection. Call it to send a request and read the response."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self.timeout: float | None = WAIT_TIMEOUT

    async def send(self, data: bytes) -> None:
        self._writer.write(data)
        await self._writer.drain()

    async def send_request(self, method: str, path: str, body: Any = None, **headers: str) -> None:
        """Send a request. Underscores in header names become hyphens."""
        data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        all_headers = {"Host": "localhost", **{name.replace("_", "-"): value for name, value in headers.items()}}
        if body is not None:
            all_headers.setdefault("Content-Type", "application/json")
            all_headers.setdefault("Content-Length", str(len(data)))
        await self.send(encode_head(f"{method} {path} HTTP/1.1", all_headers) + data)

    async def __call__(self, method: str, path: str, body: Any = None, **headers: str) -> RawResponse:
        await self.send_request(method, path, body, **headers)
        return await self.read_response(bodyless=method == "HEAD")

    async def merge_patch(self, path: str, body: Any) -> RawResponse:
        return await self("PATCH", path, body, Content_Type="application/merge-patch+json")

    async def read_head(self) -> RawResponse:
        """Read the status line and headers of the next response."""
        async with asyncio.timeout(self.timeout):
            line = await self._reader.readuntil(b"\n")
            assert line.startswith(b"HTTP/1."), line
            response = RawResponse(int(line.split()[1]))
            while header := (await self._reader.readuntil(b"\n")).strip():
                name, _, value = header.decode("latin-1").partition(":")
                response.headers.setdefault(name.lower(), []).append(value.strip())
        return response

    async def read_response(self, *, bodyless: bool = False) -> RawResponse:
        response = await self.read_head()
        if bodyless or response.status in (100, 204, 304):
            return response
        if response.header("transfer-encoding") == "chunked":
            response.body = b"".join([chunk async for chunk in self.chunks()])
        elif response.header("content-length"):
            response.body = await self._read_exactly(int(response.header("content-length")))
        else:
            response.body = await self.rest()
        return response

    async def chunks(self) -> AsyncIterator[bytes]:
        while size := int(await self._read_line(), 16):
            yield (await self._read_exactly(size + 2))[:-2]
        assert await self._read_line() == b"\r\n"

    async def rest(self) -> bytes:
        """Read until the connection closes."""
        async with asyncio.timeout(self.timeout):
            return await self._reader.read()

    async def watch(self, path: str, **headers: str) -> AsyncIterator[dict[str, Any]]:
        """Start a watch, assert status 200, and return an iterator over its events."""
        await self.send_request("GET", path, **headers)
        response = await self.read_head()
        assert response.status == 200, response
        return self.events()

    async def events(self) -> AsyncIterator[dict[str, Any]]:
        """Yield watch events until the stream ends."""
        rest = b""
        async for chunk in self.chunks():
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                yield json.loads(line)
        assert rest == b""

    async def _read_line(self) -> bytes:
        async with asyncio.timeout(self.timeout):
            return await self._reader.readuntil(b"\n")

    async def _read_exactly(self, size: int) -> bytes:
        async with asyncio.timeout(self.timeout):
            return await self._reader.readexactly(size)

    async def close(self) -> None:
        self._writer.close()
        try:
            await self._writer.wait_closed()
        except ConnectionError:
            return

    def abort(self) -> None:
        """Close the connection without flushing."""
        self._writer.transport.abort()


def encode_head(request_line: str, headers: Mapping[str, str]) -> bytes:
    lines = [request_line, *(f"{name}: {value}" for name, value in headers.items())]
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")


@asynccontextmanager
async def connected(port: int, *, receive_buffer: int = 0) -> AsyncIterator[RawConnection]:
    """Connect to a local port. A small `receive_buffer` (in bytes) makes backpressure appear early."""
    sock = socket.socket()
    if receive_buffer:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
    sock.setblocking(False)
    try:
        await asyncio.get_running_loop().sock_connect(sock, ("127.0.0.1", port))
    except OSError:
        sock.close()
        raise
    reader, writer = await asyncio.open_connection(sock=sock, limit=max(receive_buffer, 1 << 16))
    wire = RawConnection(reader, writer)
    try:
        yield wire
    finally:
        await wire.close()


async def request_once(port: int, method: str, path: str, body: Any = None, **headers: str) -> RawResponse:
    """Send one request on a new connection."""
    async with connected(port) as wire:
        return await wire(method, path, body, **headers)
