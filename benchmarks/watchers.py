"""Open watch streams and count their events by a marker byte, without parsing them."""

import asyncio
from collections.abc import Sequence
from ssl import SSLContext
from typing import cast

MARK = b"~"


class Watcher(asyncio.Protocol):
    """One watch stream. `opened` is set when its headers arrive, and `is_disconnected` when it closes."""

    def __init__(self, raw_request: bytes, group: WatcherGroup) -> None:
        self._request = raw_request
        self._group = group
        self._transport: asyncio.Transport | None = None
        self.opened = False
        self.is_disconnected = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport is not a subclass
        self._transport.write(self._request)

    def data_received(self, data: bytes) -> None:
        if not self.opened:
            self.opened = True
            self._group.on_opened(data)
        self._group.marks += data.count(MARK)
        if self._group.marks >= self._group.expected:
            self._group.all_seen.set()

    def connection_lost(self, error: Exception | None) -> None:
        self.is_disconnected = True
        self._group.all_seen.set()

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()


class WatcherGroup:
    """A group of watch streams with a shared event count."""

    def __init__(self) -> None:
        self.watchers: list[Watcher] = []
        self.marks = 0
        self.expected = 1
        self.all_seen = asyncio.Event()
        self._all_open = asyncio.Event()
        self._opened = 0
        self._total = 0

    async def open(self, port: int, requests: Sequence[bytes], tls: SSLContext | None = None) -> None:
        loop = asyncio.get_running_loop()
        self._total = len(requests)
        for raw_request in requests:
            watcher = Watcher(raw_request, self)
            await loop.create_connection(lambda watcher=watcher: watcher, "127.0.0.1", port, ssl=tls)
            self.watchers.append(watcher)
        await asyncio.wait_for(self._all_open.wait(), 60.0)

    def on_opened(self, head: bytes) -> None:
        if b" 200 " not in head[:20]:
            raise RuntimeError(f"a watch was rejected: {head[:500].decode()}")
        self._opened += 1
        if self._opened == self._total:
            self._all_open.set()

    def expect(self, events: int) -> None:
        """Reset the count and set the number of events to wait for."""
        self.marks, self.expected = 0, events
        self.all_seen.clear()

    async def wait(self) -> None:
        """Wait for the expected events. Raise `RuntimeError` if a stream closes or the count is wrong."""
        await asyncio.wait_for(self.all_seen.wait(), 120.0)
        if self.disconnected_count or self.marks != self.expected:
            raise RuntimeError(
                f"{self.disconnected_count} streams were dropped, {self.marks} of {self.expected} events arrived"
            )

    @property
    def disconnected_count(self) -> int:
        return sum(watcher.is_disconnected for watcher in self.watchers)

    def close(self) -> None:
        for watcher in self.watchers:
            watcher.close()
