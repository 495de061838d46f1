"""Accept the connections of a TLS port, log failed handshakes, and serve or refuse plain HTTP on the same port.

The event loop's TLS server cannot serve both, and silently closes connections whose handshake fails. This module
therefore accepts each socket itself, peeks at its first bytes and hands it over with `connect_accepted_socket`. Each
connection has its own task, so a silent client delays nobody.
"""

from __future__ import annotations

import asyncio
import logging
import re
import socket
import ssl
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, resolve_future
from kube32_sim.apiserver.filters.rejections import OUT_OF_FILES_ERRNOS, LogRateLimiter, RejectionCounter

log = logging.getLogger(__name__)

HANDSHAKE_TIMEOUT = 60.0  # seconds
ACCEPT_RETRY_DELAY = 0.1  # seconds to wait if there are no file descriptors left
_TLS_HANDSHAKE = b"\x16"  # the first byte that a TLS client sends
_HTTP_REQUEST_LINE = re.compile(rb"(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|CONNECT|PRI) ")
PLAIN_HTTP_RESPONSE = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""The response to a plain HTTP request on the TLS port, identical to the one that Go's net/http sends."""
_MAX_DRAIN_BYTES = 1 << 16  # closing with unread data would reset the connection and lose the response
_UNTRUSTED_CERT_ALERTS = ("UNKNOWN_CA", "BAD_CERTIFICATE", "CERTIFICATE_UNKNOWN")


class TlsAcceptor:
    """Accepts connections, performs their TLS handshakes, and passes them to the protocols of `factory`.

    Args:
        allows_plain_http: Also pass on the connections that do not start with a handshake.
        silence_timeout: Seconds after which a client that has sent nothing is disconnected.
    """

    def __init__(
        self,
        factory: Callable[[], asyncio.Protocol],
        context: ssl.SSLContext,
        rejections: RejectionCounter,
        *,
        allows_plain_http: bool,
        silence_timeout: float,
    ) -> None:
        self._factory = factory
        self._context = context
        self._rejections = rejections
        self._allows_plain_http = allows_plain_http
        self._silence_timeout = silence_timeout
        self._log_limiter = LogRateLimiter(log)
        self._tasks: set[asyncio.Task[None]] = set()

    def listen(self, listener: socket.socket, backlog: int) -> None:
        """Accept connections on a bound socket, which `stop` closes."""
        self._spawn(self._accept_forever(listener), listener)
        listener.listen(backlog)

    async def stop(self) -> None:
        """Stop listening, and abort the handshakes that are in progress."""
        await cancel_and_wait(*self._tasks)

    def _spawn(self, work: Coroutine[Any, Any, None], sock: socket.socket) -> None:
        """Run a task that owns a socket. Close the socket if the task is cancelled, even before its first step."""
        sock.setblocking(False)
        task = asyncio.get_running_loop().create_task(work, name="TLS acceptor")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: sock.close() if task.cancelled() else None)

    async def _accept_forever(self, listener: socket.socket) -> None:
        while True:
            try:
                sock = await _accept(listener)
            except ConnectionError:  # The client has already left.
                continue
            except OSError as error:
                if error.errno in OUT_OF_FILES_ERRNOS:
                    self._rejections.check_open_files()
                else:
                    self._log_limiter.warn("accept", f"failed to accept a connection: {error}")
                await RealClock().sleep(ACCEPT_RETRY_DELAY)
            else:
                self._spawn(self._handshake(sock), sock)

    async def _handshake(self, sock: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        peer = ""
        handed_off = False
        try:
            peer = _format_address(sock.getpeername())
            async with asyncio.timeout(self._silence_timeout):
                first_bytes = await _peek(sock)
            if not first_bytes:
                return
            if self._allows_plain_http and not first_bytes.startswith(_TLS_HANDSHAKE):
                await loop.connect_accepted_socket(self._factory, sock)
                handed_off = True
            elif _HTTP_REQUEST_LINE.match(first_bytes):
                self._log_failure("the client sent plain HTTP; use an https:// URL", peer)
                _reject_plain_http(sock)
            else:
                await loop.connect_accepted_socket(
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


async def _accept(listener: socket.socket) -> socket.socket:
    """Return the next connection.

    Only Windows uses `sock_accept`. Elsewhere, it takes one connection per loop iteration, or loses one if cancelled.
    """
    if sys.platform == "win32":
        return (await asyncio.get_running_loop().sock_accept(listener))[0]
    while True:
        with suppress(BlockingIOError):
            return listener.accept()[0]
        await _wait_until_readable(listener)


async def _peek(sock: socket.socket) -> bytes:
    """Return a client's first bytes without consuming them, or b"" if it disconnects."""
    while True:
        with suppress(BlockingIOError):
            return sock.recv(8, socket.MSG_PEEK)
        await _wait_until_readable(sock)


async def _wait_until_readable(sock: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    readable: asyncio.Future[None] = loop.create_future()
    try:
        loop.add_reader(sock, resolve_future, readable)
    except NotImplementedError:
        # This is the proactor loop of Windows, where a read of zero bytes completes when data has arrived.
        await loop.sock_recv(sock, 0)
        return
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
