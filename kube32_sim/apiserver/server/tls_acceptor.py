"""Accept TLS connections, log failed handshakes and send a helpful error to plain HTTP clients.

The event loop's TLS server silently closes connections whose handshake fails, and does not expose their peer address.
This module therefore takes over each accepted socket, peeks at its first bytes and hands it back with
`connect_accepted_socket`.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.util.clock import resolve_future
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.apiserver.filters.rejections import LogRateLimiter

log = logging.getLogger(__name__)

HANDSHAKE_TIMEOUT = 60.0  # seconds to start the handshake, and again to finish it
_HTTP_REQUEST_LINE = re.compile(rb"(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|CONNECT|PRI) ")
PLAIN_HTTP_RESPONSE = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""The response to a plain HTTP request on the TLS port, identical to the one that Go's net/http sends."""
_MAX_DRAIN_BYTES = 1 << 16  # closing with unread data would reset the connection and lose the response
_UNTRUSTED_CERT_ALERTS = ("UNKNOWN_CA", "BAD_CERTIFICATE", "CERTIFICATE_UNKNOWN")


class TlsAcceptor:
    """Performs the TLS handshakes of a plain listener, and passes the connections to the protocols of `factory`."""

    def __init__(self, factory: Callable[[], asyncio.Protocol], context: ssl.SSLContext) -> None:
        self._factory = factory
        self._context = context
        self._log_limiter = LogRateLimiter(log)
        self._handshakes: set[asyncio.Task[None]] = set()

    def create_protocol(self) -> asyncio.Protocol:
        """Return the protocol for a connection that the listener has accepted."""
        return _AcceptProtocol(self)

    async def stop(self) -> None:
        """Abort the handshakes that are in progress."""
        for task in self._handshakes:
            task.cancel()
        if self._handshakes:
            await asyncio.wait(self._handshakes)

    def accept(self, sock: socket.socket) -> None:
        task = asyncio.get_running_loop().create_task(self._handshake(sock), name="TLS handshake")
        self._handshakes.add(task)
        task.add_done_callback(self._handshakes.discard)

    async def _handshake(self, sock: socket.socket) -> None:
        peer = ""
        handed_off = False
        try:
            peer = _format_address(sock.getpeername())
            async with asyncio.timeout(HANDSHAKE_TIMEOUT):
                first_bytes = await _peek(sock)
            if _HTTP_REQUEST_LINE.match(first_bytes):
                self._log_failure("the client sent plain HTTP; use an https:// URL", peer)
                _reject_plain_http(sock)
            elif first_bytes:
                await asyncio.get_running_loop().connect_accepted_socket(
                    self._factory, sock, ssl=self._context, ssl_handshake_timeout=HANDSHAKE_TIMEOUT
                )
                handed_off = True
        except ssl.SSLError as error:
            self._log_failure(_format_handshake_error(error), peer)
        except OSError as error:  # disconnects and timeouts are normal for port probes
            log.debug("TLS handshake error from %s: %s", peer, error)
        finally:
            if not handed_off:
                sock.close()

    def _log_failure(self, reason: str, peer: str) -> None:
        self._log_limiter.warn(reason, f"TLS handshake error from {peer}: {reason}")


class _AcceptProtocol(asyncio.Protocol):
    """Protocol that passes an accepted socket to `TlsAcceptor` before any data is read."""

    def __init__(self, acceptor: TlsAcceptor) -> None:
        self._acceptor = acceptor

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        try:
            sock = socket.socket(fileno=os.dup(transport.get_extra_info("socket").fileno()))
        except OSError as error:  # no file descriptors left
            log.error("failed to accept a connection: %s", error)
        else:
            sock.setblocking(False)
            self._acceptor.accept(sock)
        transport.close()  # the duplicate descriptor keeps the connection open


async def _peek(sock: socket.socket) -> bytes:
    """Return a client's first bytes without consuming them, or b"" if it disconnects."""
    loop = asyncio.get_running_loop()
    while True:
        with suppress(BlockingIOError):
            return sock.recv(8, socket.MSG_PEEK)
        readable: asyncio.Future[None] = loop.create_future()
        loop.add_reader(sock, resolve_future, readable)
        try:
            await readable
        finally:
            loop.remove_reader(sock)


def _reject_plain_http(sock: socket.socket) -> None:
    with suppress(BlockingIOError):
        sock.recv(_MAX_DRAIN_BYTES)
    sock.send(PLAIN_HTTP_RESPONSE)
    sock.shutdown(socket.SHUT_WR)


def _format_handshake_error(error: ssl.SSLError) -> str:
    """Describe a TLS handshake error without including any text supplied by the client."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the client certificate is invalid: {error.verify_message} (--client-ca-file)"
    reason = error.reason or "the connection was closed"
    if any(word in reason for word in _UNTRUSTED_CERT_ALERTS):
        return "the client does not trust the server certificate"
    return reason.lower().replace("_", " ")


def _format_address(address: Any) -> str:
    return f"{format_url_host(address[0])}:{address[1]}"
