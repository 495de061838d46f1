"""Limit connections and request headers, and reject malformed HTTP requests.

A connection may be idle between requests. The headers must be complete within `read_header_timeout` of connecting, or
of the first byte of a later request. TCP keepalive detects dead peers.
"""

import asyncio
import re
import socket
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from http import HTTPStatus
from typing import Any, cast

from aiohttp import StreamReader, web
from aiohttp.http_exceptions import BadHttpMessage, InvalidHeader, LineTooLong

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.authentication.local_users import CLOSED_DENIAL, LocalUsers
from kube32_sim.apiserver.endpoints.responses import BLANK_DATE, build_error_response
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.server.acceptor import TLS_HANDSHAKE
from kube32_sim.options import Limits, format_flag_name

CHECK_INTERVAL = 1.0  # seconds between checks for header timeouts
MAX_HEADERS = 256
# These are Go's defaults. TCP_KEEPALIVE is what macOS calls TCP_KEEPIDLE.
KEEPALIVE_OPTIONS = (("TCP_KEEPIDLE", 15), ("TCP_KEEPALIVE", 15), ("TCP_KEEPINTVL", 15), ("TCP_KEEPCNT", 9))
_END_OF_HEADERS = b"\r\n\r\n"
_WRITE_REQUEST = re.compile(rb"(?:POST|PUT|PATCH|DELETE) [!->@-~]{1,300}")  # without its query
_TLS_REMEDY = (
    "give the client an http:// URL. If it only speaks HTTPS, use --tls-self-signed (in Python, tls_self_signed=True), "
    "and give it the token and the certificate authority from the kubeconfig"
)


class ConnectionTracker:
    """Tracker that counts a server's connections and enforces their header timeout.

    With `local_users`, each connection finds out whether it comes from another user of this machine. If it was closed
    too early to tell, `on_closed_write` gets the method and path of the write that it holds.
    """

    def __init__(
        self,
        limits: Limits,
        rejections: RejectionCounter,
        local_users: LocalUsers | None,
        *,
        plain_errors: bool,
        on_closed_write: Callable[[str], None],
    ) -> None:
        self.on_closed_write = on_closed_write
        self.local_users = local_users
        self.plain_errors = plain_errors
        self.limits = limits
        self.rejections = rejections
        self.count = 0
        self.awaiting_headers: dict[Connection, float] = {}  # event loop start times, oldest first
        self._check_scheduled = False
        self._loop = asyncio.get_running_loop()

    def expect_headers(self, connection: Connection) -> None:
        self.awaiting_headers[connection] = self._loop.time()
        if not self._check_scheduled:
            self._schedule_check()

    def _schedule_check(self) -> None:
        self._check_scheduled = True
        self._loop.call_later(min(CHECK_INTERVAL, self.limits.read_header_timeout / 4), self._check_header_timeouts)

    def _check_header_timeouts(self) -> None:
        self._check_scheduled = False
        cutoff = self._loop.time() - self.limits.read_header_timeout
        for connection, started in tuple(self.awaiting_headers.items()):
            if started > cutoff:
                break
            connection.on_header_timeout()
        if self.awaiting_headers:
            self._schedule_check()


class Connection(web.RequestHandler):
    """An HTTP connection that enforces the server's limits.

    aiohttp does not expose the state of its parser, so this class finds the end of the request headers itself.
    """

    __slots__ = (
        "_body",
        "_connections",
        "_header_bytes",
        "_header_tail",
        "_in_request",
        "_max_header_bytes",
        "_received_tls_handshake",
        "denial",
        "has_ended",
    )

    def __init__(self, manager: web.Server, connections: ConnectionTracker, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self.has_ended = False
        self.denial: str | None = None  # why this connection gets only the public paths
        self._connections = connections
        self._max_header_bytes = connections.limits.max_header_bytes
        self._header_bytes = 0
        self._header_tail = b""  # the last bytes of incomplete headers, in case their terminator is split
        self._in_request = False  # true from the end of a request's headers to the end of its response
        self._body: StreamReader | None = None
        self._received_tls_handshake = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        connections = self._connections
        if connections.local_users is not None:
            self.denial = connections.local_users.find_denial(transport)
        connections.count += 1
        connections.expect_headers(self)
        if connections.count > connections.limits.max_connections:
            maximum = connections.limits.max_connections
            option = format_flag_name("max_connections")
            reason = f"too many connections: {maximum} are open ({option}); please try again later"
            self.reject(errors.too_many_requests(reason, limit=option))

    def connection_lost(self, exc: BaseException | None) -> None:
        self.has_ended = True
        self._body = None  # It refers back to this connection, so only the garbage collector could free them.
        self._connections.count -= 1
        self._connections.awaiting_headers.pop(self, None)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Parse incoming data, enforce the header size limit, and start the timeout for incomplete headers."""
        if data and self._is_between_requests():
            if self._body is None and data.startswith(TLS_HANDSHAKE):
                self._received_tls_handshake = True
                self._connections.rejections.log_limit("TLS handshake on a plain HTTP port", _TLS_REMEDY)
            # The handler could not report this, because the end of the connection may cancel it before it begins.
            if self.denial is CLOSED_DENIAL and (write := _WRITE_REQUEST.match(data)):
                self._connections.on_closed_write(write[0].decode())
            self._scan_headers(data)
            if self._header_bytes > self._max_header_bytes:
                self.reject(_build_too_large_error(431, "request headers", self._max_header_bytes, "max_header_bytes"))
                return
            if not self._in_request and self not in self._connections.awaiting_headers:
                self._connections.expect_headers(self)
        super().data_received(data)

    def _is_between_requests(self) -> bool:
        """Return whether the next bytes are request headers rather than the rest of a body, even an unread one."""
        return not self._in_request and (self._body is None or self._body.is_eof())

    def _scan_headers(self, data: bytes) -> None:
        """Count the header bytes in `data`, and note whether they complete the headers."""
        # The parser skips empty lines before the request line, so they must not count as a terminator.
        text = self._header_tail + data if self._header_tail else data.lstrip(b"\r\n")
        self._header_bytes += len(data)
        end = text.find(_END_OF_HEADERS)
        if end < 0:
            self._header_tail = text[1 - len(_END_OF_HEADERS) :]
        else:
            self._header_bytes -= len(text) - end
            self._in_request = True

    def on_request_started(self, body: StreamReader) -> None:
        """Stop the header timeout, because aiohttp has parsed a request's headers."""
        self._in_request = True
        self._body = body
        self._header_bytes = 0
        self._header_tail = b""
        self._connections.awaiting_headers.pop(self, None)

    def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> Coroutine[Any, Any, Any]:
        """Send a response. A stream has sent its headers already, with the `BLANK_DATE` of `JSON_HEADERS`."""
        resp.headers.setdefault(*BLANK_DATE)
        return super().finish_response(request, resp, start_time)

    def log_access(self, request: web.BaseRequest, response: web.StreamResponse, time: float | None) -> None:
        """Expect the next request. aiohttp calls this after each response, and the server has no access log."""
        self._in_request = False

    def on_header_timeout(self) -> None:
        if self._header_bytes:
            option = format_flag_name("read_header_timeout")
            error = ApiError(408, "Timeout", f"timed out reading the request headers ({option})")
            error.limit = option
            self.reject(error)
            return
        self._connections.awaiting_headers.pop(self, None)
        self.force_close()  # send no 408, which the client would mistake for the response to its first request

    def reject(self, error: ApiError) -> None:
        """Send an error response and close the connection."""
        self._connections.rejections.record_unparsed(error)
        self._connections.awaiting_headers.pop(self, None)
        if self.transport is not None:
            response = build_error_response(error, plain_errors=self._connections.plain_errors)
            body = cast("bytes", response.body)
            headers = {**response.headers, "Content-Length": str(len(body)), "Connection": "close"}
            lines = [f"HTTP/1.1 {response.status} {response.reason}"]
            lines += [f"{name}: {value}" for name, value in headers.items()]
            self.transport.write("\r\n".join((*lines, "", "")).encode() + body)
        self.force_close()

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Return the response for a malformed HTTP request.

        Server errors, and errors that occur after the response has started, are delegated to aiohttp.
        """
        if request.writer.output_size > 0 or status >= 500:
            return super().handle_error(request, status, exc, message)
        error = self._to_api_error(exc, message)
        self._connections.rejections.record_unparsed(error)
        is_already_logged = bool(error.limit) or self._received_tls_handshake
        if not is_already_logged:
            self._connections.rejections.log_limit("rejected a malformed HTTP request", _describe_for_log(exc))
        response = build_error_response(error, plain_errors=self._connections.plain_errors)
        response.force_close()
        return response

    def _to_api_error(self, exc: BaseException | None, message: str | None) -> ApiError:
        limits = self._connections.limits
        if not isinstance(exc, LineTooLong):
            if "Too many headers" in (message or ""):
                return build_too_many_headers_error()
            error = errors.bad_request(f"malformed HTTP request: {_format_parse_error(exc, message)}")
            error.plain = errors.PlainError(400, "400 Bad Request")
            return error
        if exc.args[1] == limits.max_url_bytes:
            return _build_too_large_error(414, "request URL", limits.max_url_bytes, "max_url_bytes")
        return _build_too_large_error(431, "request headers", limits.max_header_bytes, "max_header_bytes")


def _format_parse_error(exc: BaseException | None, message: str | None) -> str:
    """Return the parser's message on one line, without quoted input, which could contain a token."""
    if isinstance(exc, InvalidHeader):
        return "a header contains invalid characters"
    first = (message or "").strip().partition("\n")[0].partition(": b'")[0].partition(': b"')[0]
    return " ".join(first.split()).rstrip(":")[:200]


def _describe_for_log(exc: BaseException | None) -> str:
    """Return why the parser rejected a request, without any of its URL, header values or body."""
    # Only the base class starts with a fixed reason. The message of a subclass can be raw input, such as the URL.
    if type(exc) is BadHttpMessage:
        return _format_parse_error(exc, exc.message)
    return f"a line is invalid, or does not end with CRLF ({type(exc).__name__})"


def build_too_many_headers_error() -> ApiError:
    return _build_too_large_error(431, "number of request headers", MAX_HEADERS)


def _build_too_large_error(code: int, subject: str, maximum: int, limit_field: str = "") -> ApiError:
    """Build a size limit error. `limit_field` names the `Limits` field if the limit is configurable."""
    option = f" ({format_flag_name(limit_field)})" if limit_field else ""
    error = ApiError(
        code, "RequestEntityTooLarge", f"Request entity too large: the limit on the {subject} is {maximum}{option}"
    )
    error.limit = format_flag_name(limit_field) if limit_field else f"the limit on the {subject}"
    error.plain = errors.PlainError(code, f"{code} {HTTPStatus(code).phrase}")
    return error


def configure_keepalive(sockets: Iterable[socket.socket]) -> None:
    """Enable TCP keepalive on listening sockets, with the options that this platform has. Connections inherit it."""
    for listener in sockets:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in KEEPALIVE_OPTIONS:
            if hasattr(socket, name):
                with suppress(OSError):  # Python may define an option that the running system refuses.
                    listener.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
