"""Define the context of a resource request, and helpers to read its body and sanitize its headers."""

import zlib
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import TYPE_CHECKING, Protocol

from aiohttp import HttpVersion11, hdrs, web
from multidict import CIMultiDict

from kube32_sim.apimachinery import errors, options, paths
from kube32_sim.apimachinery.managedfields.entries import resolve_manager_name
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.responses import JSON_HEADERS, build_warning_header
from kube32_sim.apiserver.registry.interfaces import WriteRequest

if TYPE_CHECKING:
    from kube32_sim.apiserver.endpoints.formats import VersioningCodec
    from kube32_sim.apiserver.endpoints.watch import WatchStream


class ResponseStream(Protocol):
    """A watch, a followed log or an exec or attach session, as middleware sees it."""

    @property
    def is_done(self) -> bool: ...

    def end(self) -> None:
        """End the stream now, and drop any output that is held back."""


class RequestContext:
    """The state of one resource request.

    Attributes:
        accepted: The negotiated response format.
        warnings: Warnings to send even if the request is later rejected.
        input_size: Size of the request body in bytes, set when it is read (see `WriteRequest.size`).
        observed_revision: The newest revision that the response exposes, or 0 for the store's current revision.
        stale_reason: Why the data read may be out of date, if it is.
        codec: Replaces the server's codec for this request, if set.
        stream: A factory that replaces `WatchStream` for this request, if set.
        watch: The stream of a watch request, once it has been created.
        open_stream: The watch, followed log or session, once it has been created.
        on_stream: Applies a fault to `open_stream` when that is created. It stays set, as the mark of a faulty stream.
        is_silent: A fault has made the client's connection seem dead, for the rest of this stream.
        is_cut_off: The node of this log or session is unreachable. Output is held back in case it returns.
        strict: Whether `--strict` applies to this request.
    """

    __slots__ = (
        "accepted",
        "codec",
        "info",
        "input_size",
        "is_cut_off",
        "is_silent",
        "observed_revision",
        "on_stream",
        "open_stream",
        "query",
        "request",
        "resource_type",
        "stale_reason",
        "stream",
        "stream_headers",
        "strict",
        "subresource",
        "user",
        "warnings",
        "watch",
    )

    def __init__(
        self, request: web.BaseRequest, info: RequestInfo, query: Query, user: User, target: paths.RequestTarget
    ) -> None:
        self.request = request
        self.info = info
        self.query = query
        self.user = user
        self.resource_type = target.resource_type
        self.subresource = target.subresource
        self.accepted = negotiation.DEFAULT_FORMAT
        self.stream_headers = CIMultiDict(JSON_HEADERS)
        self.warnings: list[str] = []
        self.observed_revision = 0
        self.stale_reason = ""
        self.strict = False
        self.input_size = 0
        self.codec: VersioningCodec | None = None
        self.stream: Callable[..., WatchStream] | None = None
        self.watch: WatchStream | None = None
        self.open_stream: ResponseStream | None = None
        self.on_stream: Callable[[ResponseStream], None] | None = None
        self.is_silent = False
        self.is_cut_off = False

    @property
    def is_stalled(self) -> bool:
        """Whether nothing from the container can reach the client, not even the news that it has exited."""
        return self.is_silent or self.is_cut_off

    def register_stream(self, stream: ResponseStream) -> None:
        """Make the request's stream available to faults."""
        self.open_stream = stream
        if self.on_stream is not None:
            self.on_stream(stream)

    def build_stream_headers(self) -> CIMultiDict[str]:
        """Return the headers for a streamed response, with a warning if the data may be stale."""
        if self.stale_reason:
            self.stream_headers.add(*build_warning_header(self.stale_reason))
        return self.stream_headers

    def to_write_request(
        self, write_options: options.WriteOptions = options.DEFAULT_WRITE_OPTIONS, name: str = ""
    ) -> WriteRequest:
        """Describe the request for the registry. `name` is that of a new object, which the URL does not contain."""
        info = self.info
        manager = resolve_manager_name(write_options.field_manager, self.request.headers.get(hdrs.USER_AGENT, ""))
        return WriteRequest(
            self.resource_type,
            info.namespace,
            info.name or name,
            info.subresource,
            write_options.dry_run,
            self.user,
            manager,
            write_options,
            strict=self.strict,
            size=self.input_size,
            warn=self.warnings.extend,
            http_request=self.request,
        )


HandlerFunc = Callable[[RequestContext, str], Awaitable[web.StreamResponse]]
"""Handles a resource request, given its Accept header."""

BODY_LIMIT_MARGIN = 1
"""Bytes by which `client_max_size` exceeds the limit. Older aiohttp versions reject a body of exactly that size."""


class BufferedRequest(web.BaseRequest):
    """A request that keeps what has been read of its body, even if that read is cancelled or the body is too large."""

    @cached_property
    def received(self) -> bytearray:
        return bytearray()

    async def receive(self, limit: int) -> None:
        """Read the body into `received`, until it has ended or exceeds `limit` bytes."""
        while len(self.received) <= limit and self.can_read_body:
            self.received.extend(await self.content.readany())

    async def read(self) -> bytes:
        await self.receive(self.client_max_size)
        if len(self.received) > self.client_max_size:
            raise web.HTTPRequestEntityTooLarge(max_size=self.client_max_size, actual_size=len(self.received))
        return bytes(self.received)


async def read_body(request: web.BaseRequest) -> bytes:
    """Read the entire request body.

    Raises:
        ApiError: 400 if the body cannot be read.
        HTTPRequestEntityTooLarge: The body or its declared Content-Length exceeds the limit.
    """
    max_size = request.client_max_size - BODY_LIMIT_MARGIN
    _send_continue(request, max_size)
    try:
        data = await request.read()
    except (ValueError, zlib.error, web.RequestPayloadError) as error:
        raise errors.bad_request(f"the request body cannot be read: {error}") from error
    if len(data) > max_size:
        raise web.HTTPRequestEntityTooLarge(max_size=max_size, actual_size=len(data))
    return data


def _send_continue(request: web.BaseRequest, max_size: int) -> None:
    """Reject an oversized Content-Length, and send `100 Continue` if the client expects it."""
    if request.content.is_eof():
        return
    length = request.content_length
    if length is not None and length > max_size:
        raise web.HTTPRequestEntityTooLarge(max_size=max_size, actual_size=length)
    if request.headers.get("Expect", "").lower() != "100-continue":
        return
    if request.transport is not None and request.version >= HttpVersion11 and not request.content.total_bytes:
        request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")


def abort_connection(request: web.BaseRequest) -> None:
    """Drop a request's connection, if it is still open. aiohttp then cancels the request's handler."""
    if request.transport is not None:
        request.transport.abort()


def sanitize_text(text: str) -> str:
    """Replace the lone surrogates in a header or path so that it can be encoded as JSON."""
    return text.encode("utf-8", "replace").decode()
