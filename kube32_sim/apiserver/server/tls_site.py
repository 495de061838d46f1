"""Where a server with TLS listens: handshakes that fail are told in the log, and plain HTTP is told what it came to.

The event loop's own servers end both without a word, and let nobody see whose they were: so accepted sockets are taken
from it before anything is read, looked at, and given back for TLS (`connect_accepted_socket`).
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import socket
import ssl
from contextlib import suppress
from typing import Any

from aiohttp import web

from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.apiserver.filters.rejections import LogRateLimiter

log = logging.getLogger(__name__)

HANDSHAKE_TIMEOUT = 60.0
"""Seconds for a client to begin TLS, and again to end its handshake (the event loop's default)."""
_HTTP_REQUEST_LINE = re.compile(rb"(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|CONNECT|PRI) ")
PLAIN_HTTP_RESPONSE = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""As Go's net/http answers."""
_MAX_DRAIN_BYTES = 1 << 16
"""Bytes of a plain request that are read, so that the end of the connection does not overtake the answer."""
_UNTRUSTED_CERT_ALERTS = ("UNKNOWN_CA", "BAD_CERTIFICATE", "CERTIFICATE_UNKNOWN")


class TlsSite(web.TCPSite):
    """As aiohttp's, in the place of one with `ssl_context`."""

    def __init__(self, runner: web.ServerRunner, host: str, port: int, context: ssl.SSLContext, backlog: int) -> None:
        super().__init__(runner, host, port, backlog=backlog, reuse_address=True)
        self._context = context
        self._log_limiter = LogRateLimiter()
        self._handshakes: set[asyncio.Task[None]] = set()
        self._factory: Any = runner.server

    async def start(self) -> None:
        await web.BaseSite.start(self)
        self._server = await asyncio.get_running_loop().create_server(
            lambda: _AcceptProtocol(self), self._host, self._port, backlog=self._backlog, reuse_address=True
        )

    async def stop(self) -> None:
        await super().stop()
        for task in self._handshakes:
            task.cancel()
        if self._handshakes:
            await asyncio.wait(self._handshakes)

    def accept(self, accepted: socket.socket) -> None:
        task = asyncio.get_running_loop().create_task(self._handshake(accepted), name="TLS handshake")
        self._handshakes.add(task)
        task.add_done_callback(self._handshakes.discard)

    async def _handshake(self, accepted: socket.socket) -> None:
        peer, taken = "", False
        try:
            peer = _format_address(accepted.getpeername())
            async with asyncio.timeout(HANDSHAKE_TIMEOUT):
                begun = await _peek(accepted)
            if _HTTP_REQUEST_LINE.match(begun):
                self._log_failure("it speaks plain HTTP; the address of this server begins with https://", peer)
                _reject_plain_http(accepted)
            elif begun:
                await asyncio.get_running_loop().connect_accepted_socket(
                    self._factory, accepted, ssl=self._context, ssl_handshake_timeout=HANDSHAKE_TIMEOUT
                )
                taken = True
        except ssl.SSLError as error:
            self._log_failure(_format_handshake_error(error), peer)
        except OSError as error:  # it has gone, or is too slow: whoever looks whether a port is open does that
            log.debug("no TLS with %s: %s", peer, error)
        finally:
            if not taken:
                accepted.close()

    def _log_failure(self, reason: str, peer: str) -> None:
        more = self._log_limiter.more(reason)
        if more is not None:
            besides = f" ({more} more since this was last told)" if more else ""
            log.warning("no TLS with %s: %s%s", peer, reason, besides)


class _AcceptProtocol(asyncio.Protocol):
    """Takes the socket of a connection that was accepted; nothing of it has been read."""

    def __init__(self, site: TlsSite) -> None:
        self._site = site

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        try:
            accepted = socket.socket(fileno=os.dup(transport.get_extra_info("socket").fileno()))
        except OSError as error:  # no file descriptors left
            log.error("a connection cannot be taken: %s", error)
        else:
            accepted.setblocking(False)
            self._site.accept(accepted)
        transport.close()  # of the first descriptor; the connection goes on by the other


async def _peek(accepted: socket.socket) -> bytes:
    """The first bytes that a client sends, which stay where they are; b"" where it ends the connection."""
    loop = asyncio.get_running_loop()
    while True:
        with suppress(BlockingIOError):
            return accepted.recv(8, socket.MSG_PEEK)
        readable: asyncio.Future[None] = loop.create_future()
        loop.add_reader(accepted, _resolve_future, readable)
        try:
            await readable
        finally:
            loop.remove_reader(accepted)


def _resolve_future(readable: asyncio.Future[None]) -> None:
    if not readable.done():
        readable.set_result(None)


def _reject_plain_http(accepted: socket.socket) -> None:
    with suppress(BlockingIOError):
        accepted.recv(_MAX_DRAIN_BYTES)
    accepted.send(PLAIN_HTTP_RESPONSE)
    accepted.shutdown(socket.SHUT_WR)


def _format_handshake_error(error: ssl.SSLError) -> str:
    """One of a few texts, without what a client says."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not good here: {error.verify_message} (--client-ca-file)"
    reason = error.reason or "the connection has ended"
    if any(word in reason for word in _UNTRUSTED_CERT_ALERTS):
        return "it does not trust the certificate of this server"
    return reason.lower().replace("_", " ")


def _format_address(address: Any) -> str:
    return f"{format_url_host(address[0])}:{address[1]}"
