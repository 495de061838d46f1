"""Upgrade watch, log, exec, attach and portforward requests to WebSockets.

aiohttp performs the handshake and reads the client's messages. Outgoing messages are framed by
`responses.encode_websocket_message`, so that a watch event is encoded once for all watchers.
"""

import asyncio
import logging
from collections.abc import Collection
from typing import Any

from aiohttp import hdrs, web
from aiohttp.abc import AbstractStreamWriter

from kube32_sim.apimachinery import errors
from kube32_sim.apiserver.endpoints.request_context import RequestContext

BEARER_PROTOCOL_PREFIX = "base64url.bearer.authorization.k8s.io."
MAX_DATA_BYTES = 32 << 10  # per message of container output, as in upstream; clients limit the size of a message
CLOSE_TIMEOUT = 5.0  # real seconds to wait for the client's reply to a close frame

# aiohttp's warning about unknown subprotocols lists them, and one of them may hold a token.
logging.getLogger("aiohttp.websocket").setLevel(logging.ERROR)


def is_upgrade(request: web.BaseRequest) -> bool:
    """Return whether a request asks for a WebSocket."""
    headers = request.headers
    return (
        headers.get(hdrs.UPGRADE, "").lower() == "websocket" and "upgrade" in headers.get(hdrs.CONNECTION, "").lower()
    )


def is_requested(context: RequestContext) -> bool:
    """Return whether to answer with a WebSocket. kube32 has none, so `--strict` ignores the upgrade."""
    return is_upgrade(context.request) and not context.strict


def list_protocols(request: web.BaseRequest, *, with_token: bool = False) -> list[str]:
    """Return the subprotocols that the client offers. Omit one that carries a token unless `with_token` is set."""
    values = request.headers.getall(hdrs.SEC_WEBSOCKET_PROTOCOL, ())
    offered = [name.strip() for value in values for name in value.split(",")]
    return [name for name in offered if name and (with_token or not name.startswith(BEARER_PROTOCOL_PREFIX))]


def select_protocol(request: web.BaseRequest, supported: Collection[str]) -> str:
    """Return the client's first supported subprotocol, or "" if it offers none. Raise a 403 ApiError, as upstream."""
    offered = list_protocols(request)
    for name in offered:
        if name in supported:
            return name
    if offered:
        message = f"the requested WebSocket subprotocols are not supported: use one of {', '.join(supported)}"
        raise errors.ApiError(403, "Forbidden", message)
    return ""


def split_data(data: bytes) -> list[bytes]:
    """Split container output into the payloads of consecutive messages."""
    return [data[start : start + MAX_DATA_BYTES] for start in range(0, len(data), MAX_DATA_BYTES)]


class WebSocket(web.WebSocketResponse):
    """An uncompressed WebSocket that confirms `protocol`. The constructor raises a 400 ApiError for a bad handshake."""

    def __init__(self, context: RequestContext, protocol: str) -> None:
        super().__init__(protocols=[protocol], compress=False, timeout=CLOSE_TIMEOUT)
        if not self.can_prepare(context.request).ok:
            raise errors.bad_request("invalid WebSocket handshake: check Sec-WebSocket-Key and Sec-WebSocket-Version")
        self.headers.update(context.build_stream_headers())
        self.headers.pop(hdrs.CONTENT_TYPE, None)
        if protocol:
            self.headers[hdrs.SEC_WEBSOCKET_PROTOCOL] = protocol  # aiohttp reads only the first of several headers
        self._context = context
        transport: Any = context.request.transport
        if transport is not None and transport.get_extra_info("ssl_object") is not None:
            # If a client closes its socket without ending TLS, uvloop drops what it has read ahead while aiohttp was
            # paused. With this limit, it reads nothing further, and so no end of file, until that has been delivered.
            transport.set_read_buffer_limits(high=1, low=0)

    async def pong(self, message: bytes = b"") -> None:
        """Answer a ping, unless the connection is meant to seem dead. Pings are how a client detects that."""
        if not self._context.is_silent:
            await super().pong(message)


class OutputWebSocket(WebSocket):
    """A WebSocket that replaces a streamed response. It ignores the client's messages, but answers its pings."""

    def __init__(self, context: RequestContext, protocol: str) -> None:
        super().__init__(context, protocol)
        self._output = context.request.writer
        self._input_task: asyncio.Task[None] | None = None

    async def prepare(self, request: web.BaseRequest) -> AbstractStreamWriter:
        writer = await super().prepare(request)
        if self._input_task is None:  # aiohttp calls `prepare` again after the handler has returned.
            self._input_task = asyncio.create_task(self._discard_input())
        return writer

    async def write(self, data: Any) -> None:  # aiohttp's type for a buffer depends on the version of Python.
        """Send messages that `encode_websocket_message` has framed."""
        await self._output.write(data)

    async def _discard_input(self) -> None:
        """Read until the connection closes. If the client closes it, aiohttp cancels the request's handler."""
        try:
            async for _ in self:
                pass
        except ConnectionError:
            return
