"""Accept a port's connections, and serve plain HTTP, TLS or both on it.

The event loop's own server is unsuitable for three reasons:

- uvloop accepts one connection per iteration, but reads from all open ones. A busy client with many open connections
  would starve the boards, which connect for each request.
- It cannot serve both protocols on one port, and silently closes a connection whose TLS handshake fails.
- asyncio's loop stops accepting when a test replaces `socket.socket`.

This module therefore accepts each socket itself, and hands it over with `connect_accepted_socket`. Each connection has
its own task, so a silent client delays nobody.
"""

import _socket
import asyncio
import errno
import logging
import re
import socket
import ssl
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.mock_defenses.sockets import Socket
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, resolve_future
from kube32_sim.apiserver.filters.rejections import LogRateLimiter

log = logging.getLogger(__name__)

LISTEN_BACKLOG = 4096
HANDSHAKE_TIMEOUT = 60.0  # seconds
ACCEPT_RETRY_DELAY = 0.1  # seconds to wait if there are no file descriptors left
TLS_HANDSHAKE = b"\x16"  # the first byte that a TLS client sends
_HTTP_REQUEST_LINE = re.compile(rb"(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|CONNECT|PRI) ")
PLAIN_HTTP_RESPONSE = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""The response to a plain HTTP request on the TLS port, identical to the one that Go's net/http sends."""
_MAX_DRAIN_BYTES = 1 << 16  # closing with unread data would reset the connection and lose the response
_UNTRUSTED_CERT_ALERTS = ("UNKNOWN_CA", "BAD_CERTIFICATE", "CERTIFICATE_UNKNOWN")
_OUT_OF_FILES_MESSAGE = (
    "too many open files: new connections will fail or wait until others close; "
    "raise the limit with `ulimit -n`, and restart the server"
)


class _AcceptedSocket(Socket):  # type: ignore[valid-type,misc]
    """A socket whose family and type are plain integers. The event loop reads them, and making enums is slow."""

    __slots__ = ()
    family = _socket.socket.family
    type = _socket.socket.type


class Acceptor:
    """Accepts connections, performs their TLS handshakes, and passes them to the protocols of `factory`.

    Args:
        context: The settings for TLS. Without them, every connection is passed on at once.
        allows_plain_http: With TLS, also pass on the connections that do not start with a handshake.
        silence_timeout: With TLS, the seconds after which a client that has sent nothing is disconnected.
    """

    def __init__(
        self,
        factory: Callable[[], asyncio.Protocol],
        context: ssl.SSLContext | None = None,
        *,
        allows_plain_http: bool = False,
        silence_timeout: float | None = None,
    ) -> None:
        self._factory = factory
        self._context = context
        self._allows_plain_http = allows_plain_http
        self._silence_timeout = silence_timeout
        self._log_limiter = LogRateLimiter(log)
        self._loop = asyncio.get_running_loop()
        self._listeners: dict[socket.socket, int] = {}  # each with its address family, which is slow to read
        self._tasks: dict[asyncio.Task[None], socket.socket] = {}  # each with the socket on which it works

    def listen(self, listeners: list[socket.socket]) -> None:
        """Accept connections on bound sockets, which `stop` closes."""
        self._listeners = {listener: listener.family for listener in listeners}
        for listener in listeners:
            listener.setblocking(False)
            listener.listen(LISTEN_BACKLOG)
            self._watch(listener)

    async def stop(self) -> None:
        """Stop listening, and close the connections that have not been passed on."""
        listeners, self._listeners = self._listeners, {}
        for listener in listeners:
            with suppress(NotImplementedError):
                self._loop.remove_reader(listener)
        try:
            await cancel_and_wait(*self._tasks)
        finally:
            for listener in listeners:
                listener.close()

    def _spawn(self, work: Coroutine[Any, Any, None], sock: socket.socket) -> None:
        """Run a task that owns a socket. Close the socket if the task is cancelled, even before its first step."""
        task = self._loop.create_task(work, name="acceptor")
        self._tasks[task] = sock
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[None]) -> None:
        sock = self._tasks.pop(task)
        if task.cancelled():
            sock.close()

    def _watch(self, listener: socket.socket) -> None:
        """Accept a listener's connections as they arrive."""
        try:
            self._loop.add_reader(listener, self._accept_waiting, listener)
        except NotImplementedError:
            self._spawn(self._accept_with_proactor(listener), listener)

    def _accept_waiting(self, listener: socket.socket) -> None:
        try:
            self._accept_all(listener)
        except OSError as error:
            # The listener stays readable, so the loop would otherwise call this again without a pause.
            self._loop.remove_reader(listener)
            self._spawn(self._retry_later(listener, error), listener)

    async def _accept_with_proactor(self, listener: socket.socket) -> None:
        """Accept connections in the loop of Windows, which cannot tell when a listener is readable."""
        try:
            while True:
                self._serve((await self._loop.sock_accept(listener))[0])
                self._accept_all(listener)
        except OSError as error:
            await self._retry_later(listener, error)

    def _accept_all(self, listener: socket.socket) -> None:
        """Accept the connections in the kernel's queue. The bound keeps a flood of them from blocking the loop."""
        family = self._listeners[listener]
        for _ in range(LISTEN_BACKLOG):
            try:
                # The public `accept` would call `socket.socket`.
                descriptor, _ = listener._accept()  # type: ignore[attr-defined]
            except BlockingIOError:
                return
            except ConnectionError:  # The client has already left.
                continue
            self._serve(_AcceptedSocket(family, socket.SOCK_STREAM, listener.proto, descriptor))

    async def _retry_later(self, listener: socket.socket, error: OSError) -> None:
        if error.errno in (errno.EMFILE, errno.ENFILE):
            self._log_limiter.warn("open files", _OUT_OF_FILES_MESSAGE)
        else:
            self._log_limiter.warn("accept", f"failed to accept a connection: {error}")
        await RealClock().sleep(ACCEPT_RETRY_DELAY)
        self._watch(listener)

    def _serve(self, sock: socket.socket) -> None:
        self._spawn(self._pass_on(sock) if self._context is None else self._handshake(sock), sock)

    async def _pass_on(self, sock: socket.socket) -> None:
        try:
            await self._loop.connect_accepted_socket(self._factory, sock)
        except OSError:  # The client has already left.
            sock.close()

    async def _handshake(self, sock: socket.socket) -> None:
        peer = ""
        handed_off = False
        try:
            sock.setblocking(False)
            peer = _format_address(sock.getpeername())
            async with asyncio.timeout(self._silence_timeout):
                first_bytes = await _peek(sock)
            if not first_bytes:
                return
            if self._allows_plain_http and not first_bytes.startswith(TLS_HANDSHAKE):
                await self._loop.connect_accepted_socket(self._factory, sock)
                handed_off = True
            elif _HTTP_REQUEST_LINE.match(first_bytes):
                self._log_failure("the client sent plain HTTP; use an https:// URL", peer)
                _reject_plain_http(sock)
            else:
                await self._loop.connect_accepted_socket(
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
