"""A lightweight closed-loop HTTP load generator.

It shares the CPU with the server, so it sends prepared bytes and parses only enough to find the end of each response.
"""

import asyncio
import gc
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from ssl import SSLContext
from typing import cast

Source = Callable[[bytes], bytes | None]
"""Maps the previous response body (initially empty) to the next request, or None to stop."""

MAX_BODY_BYTES = 8 << 20  # larger bodies are counted but discarded
LAST_CHUNK = b"0\r\n\r\n"
LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
CHUNKED = re.compile(rb"\r\ntransfer-encoding: *chunked", re.IGNORECASE)


def encode_request(
    method: str, path: str, body: bytes = b"", content_type: str = "application/json", accept: str = ""
) -> bytes:
    """Encode an HTTP request."""
    lines = [f"{method} {path} HTTP/1.1", "Host: 127.0.0.1", "User-Agent: benchmarks"]
    if accept:
        lines.append(f"Accept: {accept}")
    if body:
        lines += [f"Content-Type: {content_type}", f"Content-Length: {len(body)}"]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


def with_token(raw_request: bytes, token: str) -> bytes:
    """Add a bearer token to an encoded request."""
    return raw_request.replace(b"\r\n", f"\r\nAuthorization: Bearer {token}\r\n".encode(), 1)


def build_shared_source(requests: Iterable[bytes]) -> Source:
    """Return a source that several connections can share."""
    remaining = iter(requests)
    return lambda body: next(remaining, None)


class Connection(asyncio.Protocol):
    """A keep-alive connection that records latencies in seconds and the bodies of non-2xx responses."""

    def __init__(self, source: Source, ended: Callable[[], None]) -> None:
        self._source = source
        self._on_done = ended
        self._transport: asyncio.Transport | None = None
        self._parts: list[bytes] = []
        self._head = self._tail = b""
        self._remaining: int | None = None
        self._chunked = False
        self._keep_body = True
        self._succeeded = True
        self._sent = 0.0
        self.exhausted = False
        self.latencies: list[float] = []
        self.errors: list[bytes] = []
        self.bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport is not a subclass

    def connection_lost(self, error: Exception | None) -> None:
        self._on_done()

    def start(self) -> None:
        self._send_next(b"")

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def _send_next(self, body: bytes) -> None:
        payload = self._source(body)
        if payload is None or self._transport is None:
            self.exhausted = payload is None
            self._on_done()
            return
        self._sent = time.perf_counter()
        self._transport.write(payload)

    def data_received(self, data: bytes) -> None:
        self.bytes += len(data)
        if self._remaining is None:
            data = self._read_head(data)
            if self._remaining is None:
                return
        if self._keep_body:
            self._parts.append(data)
        self._remaining -= len(data)
        self._tail = (self._tail + data[-len(LAST_CHUNK) :])[-len(LAST_CHUNK) :]  # The last chunk can span two reads.
        if self._tail == LAST_CHUNK if self._chunked else self._remaining <= 0:
            self._complete(b"".join(self._parts))

    def _read_head(self, data: bytes) -> bytes:
        """Buffer the response head and return the bytes after it. `_remaining` is set once it is complete."""
        self._head += data
        head, found, rest = self._head.partition(b"\r\n\r\n")
        if not found:
            return b""
        self._head = self._tail = b""
        length = LENGTH.search(head)
        self._chunked = length is None and CHUNKED.search(head) is not None
        self._remaining = int(length[1]) if length is not None else 0
        self._keep_body = self._remaining <= MAX_BODY_BYTES
        self._succeeded = head[9:10] == b"2"
        return rest

    def _complete(self, body: bytes) -> None:
        self.latencies.append(time.perf_counter() - self._sent)
        if not self._succeeded:
            self.errors.append(body[:500])
        self._parts, self._remaining = [], None
        self._send_next(body)


@dataclass(frozen=True, slots=True)
class LoadResult:
    """The result of a load run: its duration, sorted latencies and bytes received."""

    seconds: float
    latencies: Sequence[float]
    bytes: int

    @property
    def count(self) -> int:
        return len(self.latencies)

    @property
    def rate(self) -> float:
        return self.count / self.seconds

    def get_latency_quantile(self, fraction: float) -> float:
        """Return a latency quantile in seconds."""
        return self.latencies[min(self.count - 1, int(fraction * self.count))]


class ConnectionGroup:
    """Open connections to one port that have not sent anything yet."""

    def __init__(self, connections: Sequence[Connection], ended: asyncio.Event) -> None:
        self._connections = connections
        self._all_ended = ended

    async def run(self, until: Callable[[], Awaitable[None]] | None = None) -> LoadResult:
        """Run until all sources are exhausted and `until` has returned. Raise `RuntimeError` if any request failed."""
        gc.disable()
        try:
            start = time.perf_counter()
            for connection in self._connections:
                connection.start()
            await self._all_ended.wait()
            if until is not None:
                await until()
            seconds = time.perf_counter() - start
        finally:
            gc.enable()
            for connection in self._connections:
                connection.close()
        if not all(connection.exhausted for connection in self._connections):
            raise RuntimeError("the server closed a connection")
        errors = [body for connection in self._connections for body in connection.errors]
        if errors:
            raise RuntimeError(f"{len(errors)} requests failed, for example: {errors[0].decode()}")
        latencies = sorted(latency for connection in self._connections for latency in connection.latencies)
        return LoadResult(seconds, latencies, sum(connection.bytes for connection in self._connections))


async def connect(port: int, sources: Sequence[Source], tls: SSLContext | None = None) -> ConnectionGroup:
    """Open one connection per source."""
    running = len(sources)
    all_ended = asyncio.Event()
    finished: set[int] = set()

    def on_connection_done(number: int) -> None:
        finished.add(number)
        if len(finished) == running:
            all_ended.set()

    loop = asyncio.get_running_loop()
    connections = []
    for number, source in enumerate(sources):
        connection = Connection(source, lambda number=number: on_connection_done(number))  # type: ignore[misc]
        await loop.create_connection(lambda connection=connection: connection, "127.0.0.1", port, ssl=tls)
        connections.append(connection)
    return ConnectionGroup(connections, all_ended)


async def drive(port: int, requests: Iterable[bytes], connections: int, tls: SSLContext | None = None) -> LoadResult:
    """Send all requests over the given number of connections."""
    source = build_shared_source(requests)
    return await (await connect(port, [source] * connections, tls)).run()


async def send_request(port: int, payload: bytes, tls: SSLContext | None = None) -> bytes:
    """Send one request and return the response body."""
    bodies: list[bytes] = []
    remaining = iter([payload])

    def next_request(body: bytes) -> bytes | None:
        bodies.append(body)
        return next(remaining, None)

    await (await connect(port, [next_request], tls)).run()
    return bodies[-1]
