"""Send HTTP requests over sockets that the caller connects, such as those in a local program's network."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

Dialer = Callable[[int], Awaitable[socket.socket]]
"""Connects to a TCP port of one particular peer, or raises OSError."""


class _DialingConnector(aiohttp.BaseConnector):
    """Connector that dials the port of each request's URL, and uses the URL's host only for TLS and headers."""

    def __init__(self, dial: Dialer, context: ssl.SSLContext) -> None:
        super().__init__(force_close=True)
        self._dial = dial
        self._context = context
        self._transports: list[asyncio.Transport] = []

    def abort(self) -> None:
        """Drop all connections. An orderly TLS shutdown waits for the peer, and so could outlast the event loop."""
        for transport in self._transports:
            transport.abort()

    # Despite its name, aiohttp documents this as the method that a connector must override.
    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        loop = asyncio.get_running_loop()
        is_secure = req.url.scheme == "https"
        transport, protocol = await loop.create_connection(
            lambda: ResponseHandler(loop),
            sock=await self._dial(req.url.port or 0),
            ssl=self._context if is_secure else None,
            server_hostname=req.url.host if is_secure else None,
        )
        self._transports.append(transport)
        return protocol


@asynccontextmanager
async def open_session(dial: Dialer, context: ssl.SSLContext) -> AsyncIterator[aiohttp.ClientSession]:
    """Open a session without a timeout, all of whose requests go to the peer of `dial`."""
    connector = _DialingConnector(dial, context)
    async with aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout()) as session:
        try:
            yield session
        finally:
            connector.abort()
