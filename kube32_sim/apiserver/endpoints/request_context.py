"""The context of a resource request, and helpers that read its raw body and text."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from aiohttp import web
from multidict import CIMultiDict

from kube32_sim.apimachinery import options, paths
from kube32_sim.apimachinery.managedfields.entries import manager_name
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.responses import JSON_HEADERS, warning_header
from kube32_sim.apiserver.registry.interfaces import WriteRequest

if TYPE_CHECKING:
    from kube32_sim.apiserver.endpoints.watch import WatchStream


import zlib

from aiohttp import HttpVersion11

from kube32_sim.apimachinery import errors


class RequestContext:
    """accepted: the form of the answer.  stream_headers: of an answer that is a stream.  warnings: of the body, told
    also where the request is refused in the end.  seen: the newest revision that the answer tells of; 0: of whatever
    there was.  stale: why what is read may be out of date.  stream: what makes the stream of a watch, if it is
    not as others.
    """

    __slots__ = (
        "accepted",
        "info",
        "query",
        "request",
        "resource_type",
        "seen",
        "stale_reason",
        "stream",
        "stream_headers",
        "subresource",
        "user",
        "warnings",
    )

    def __init__(
        self, request: web.BaseRequest, info: RequestInfo, query: Query, user: User, target: paths.RequestTarget
    ) -> None:
        self.request = request
        self.info = info
        self.query = query
        self.user = user
        self.resource_type, self.subresource = target
        self.accepted = negotiation.DEFAULT_FORMAT
        self.stream_headers = CIMultiDict(JSON_HEADERS)
        self.warnings: list[str] = []
        self.seen = 0
        self.stale_reason = ""
        self.stream: Callable[..., WatchStream] | None = None

    def build_stream_headers(self) -> CIMultiDict[str]:
        """Those of an answer that is a stream."""
        if self.stale_reason:
            self.stream_headers.add(*warning_header(self.stale_reason))
        return self.stream_headers

    def to_write_request(self, wanted: options.WriteOptions = options.DEFAULT_WRITE_OPTIONS) -> WriteRequest:
        info = self.info
        manager = manager_name(wanted.field_manager, self.request.headers.get("User-Agent", ""))
        return WriteRequest(
            self.resource_type, info.namespace, info.name, info.subresource, wanted.dry_run, self.user, manager, wanted
        )


async def read_body(request: web.BaseRequest) -> bytes:
    """All of it.  Raises ApiError 400, or HTTPRequestEntityTooLarge: at once where the client says beforehand."""
    _send_continue(request)
    try:
        return await request.read()
    except (ValueError, zlib.error, web.RequestPayloadError) as error:
        raise errors.bad_request(f"the request body cannot be read: {error}") from error


def _send_continue(request: web.BaseRequest) -> None:
    """Tell a client that waits for it (`Expect: 100-continue`) to send its body, unless that is too large."""
    if request.content.is_eof():
        return
    most, length = request.client_max_size, request.content_length
    if length is not None and length > most:
        raise web.HTTPRequestEntityTooLarge(max_size=most, actual_size=length)
    if request.headers.get("Expect", "").lower() != "100-continue":
        return
    if request.transport is not None and request.version >= HttpVersion11 and not request.content.total_bytes:
        request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")


def sanitize_text(text: str) -> str:
    """A header or path, without what is no text, so that it can be written as JSON."""
    return text.encode("utf-8", "replace").decode()
