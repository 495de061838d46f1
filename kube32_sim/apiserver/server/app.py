"""Start and stop the HTTP server.

This uses aiohttp's low-level `web.Server`. `apimachinery.paths` parses the paths, so a router would only add overhead.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable
from typing import Any

from aiohttp import StreamReader, hdrs, web
from aiohttp.http import RawRequestMessage, StreamWriter
from multidict import CIMultiDict

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_http_date
from kube32_sim.apimachinery.mock_defenses.sockets import bind_sockets
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.authentication.local_users import LocalUsers
from kube32_sim.apiserver.endpoints.request_context import BODY_LIMIT_MARGIN, BufferedRequest
from kube32_sim.apiserver.filters.security_headers import add_security_headers
from kube32_sim.apiserver.filters.sent_warnings import log_sent_warnings
from kube32_sim.apiserver.server.acceptor import Acceptor
from kube32_sim.apiserver.server.connections import MAX_HEADERS, Connection, ConnectionTracker, configure_keepalive
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.options import DEFAULT_LIMITS, Limits

SHUTDOWN_SECONDS = 1.0

# Malformed requests get a 400; logging a traceback for each one is only noise. Each connection gets this logger,
# because aiohttp's default one also serves the user's own servers.
_connection_log = logging.getLogger("kube32_sim.connections")
_connection_log.setLevel(logging.CRITICAL)


def build_request_factory(handler: ApiHandler, clock: Clock, max_body_bytes: int) -> Callable[..., web.BaseRequest]:
    """Return a request factory that limits the body size, adds the standard response headers and logs warnings.

    The Date header carries the cluster's time, because boards have no clock and set theirs from it.
    """
    client_max_size = max_body_bytes + BODY_LIMIT_MARGIN
    loop = asyncio.get_running_loop()

    class HeaderAddingWriter(StreamWriter):
        request: RawRequestMessage

        async def write_headers(self, status_line: str, headers: CIMultiDict[str]) -> None:
            headers[hdrs.DATE] = format_http_date(int(clock.now()))
            add_security_headers(headers)
            if hdrs.WARNING in headers:
                if handler.warning_log is not None:
                    log_sent_warnings(handler.warning_log, self.request, headers.getall(hdrs.WARNING))
                if handler.observer is not None:
                    handler.observer.note_sent_warnings(self, headers.getall(hdrs.WARNING))
            if hdrs.TRANSFER_ENCODING in headers:
                # kube32 sends chunks even to an HTTP/1.0 client, and `--strict` imitates that. aiohttp would refuse.
                status_line = status_line.replace("HTTP/1.0", "HTTP/1.1", 1)
                self.enable_chunking()
            await super().write_headers(status_line, headers)

    def create_request(
        message: RawRequestMessage,
        body: StreamReader,
        connection: Connection,
        _default_writer: StreamWriter,
        task: asyncio.Task[None],
    ) -> web.BaseRequest:
        connection.on_request_started(body)
        writer = HeaderAddingWriter(connection, loop)
        writer.request = message
        request_type = web.BaseRequest if handler.observer is None else BufferedRequest
        return request_type(message, body, connection, writer, task, loop, client_max_size=client_max_size)

    return create_request


class _LimitEnforcingServer(web.Server):
    """An aiohttp server whose connections enforce the configured limits."""

    def __init__(self, handler: ApiHandler, clock: Clock, limits: Limits, local_users: LocalUsers | None) -> None:
        super().__init__(
            handler,
            request_factory=build_request_factory(handler, clock, limits.max_request_body_bytes),
            handler_cancellation=True,
        )
        self._tracker = ConnectionTracker(
            limits,
            handler.rejections,
            local_users,
            plain_errors=handler.plain_errors,
            on_closed_write=handler.note_closed_write,
        )
        url = limits.max_url_bytes
        headers = limits.max_header_bytes
        self._settings: dict[str, Any] = {
            "loop": asyncio.get_running_loop(),
            "access_log": None,
            "logger": _connection_log,
            # A request fails if it is sent just as its idle connection closes. On the shared clock, a round timeout
            # would end at the same moment as a program's sleep of that length.
            "keepalive_timeout": 3637.5,
            "tcp_keepalive": False,  # `configure_keepalive` enables it once for all connections
            "auto_decompress": False,  # upstream ignores the Content-Encoding of requests
            "max_line_size": url,
            "max_field_size": headers + (url == headers),  # the limits must differ to distinguish a 414 from a 431
            "max_headers": MAX_HEADERS,
        }

    def __call__(self) -> Connection:
        return Connection(self, self._tracker, **self._settings)


class ApiServer:
    """The HTTP or HTTPS listener of the API server. Call `stop` even if it has not started.

    With `is_private`, other users of this machine get only the public paths.
    """

    def __init__(self, handler: ApiHandler, clock: Clock, limits: Limits = DEFAULT_LIMITS, *, is_private: bool) -> None:
        self._local_users = LocalUsers() if is_private else None
        self._handler = handler
        self._clock = clock
        self._limits = limits
        self._server: _LimitEnforcingServer | None = None
        self._acceptor: Acceptor | None = None
        self.port = 0
        self.addresses: list[str] = []

    async def start(
        self, host: str, port: int, context: ssl.SSLContext | None, *, allows_plain_http: bool = False
    ) -> None:
        """Start listening, or raise OSError. Port 0 picks a free port, which is then available as `self.port`.

        With a `context`, the port serves TLS, and plain HTTP only if that is allowed.
        """
        server = self._server = _LimitEnforcingServer(self._handler, self._clock, self._limits, self._local_users)
        sockets = bind_sockets(host, port)
        configure_keepalive(sockets)
        self.port = int(sockets[0].getsockname()[1])
        self.addresses = [str(listener.getsockname()[0]) for listener in sockets]
        self._acceptor = Acceptor(
            server, context, allows_plain_http=allows_plain_http, silence_timeout=self._limits.read_header_timeout
        )
        self._acceptor.listen(sockets)

    def create_connection(self) -> Connection:
        """Return the protocol for a connection that another listener in the same event loop has accepted."""
        assert self._server is not None
        return self._server()

    async def stop(self) -> None:
        """Close the open streams, wait briefly for running requests and stop listening."""
        self._handler.streams.close()
        if self._acceptor is not None:
            await self._acceptor.stop()
        if self._server is not None:
            # aiohttp's `ServerRunner` takes the same steps, but calls `asyncio.sleep`, which a test may have mocked.
            await yield_to_loop()  # Let the requests that have arrived begin, so that they do not look idle.
            self._server.pre_shutdown()
            await self._server.shutdown(SHUTDOWN_SECONDS)
        if self._local_users is not None:
            self._local_users.close()
