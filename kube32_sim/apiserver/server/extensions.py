"""Define the interfaces through which features attach to the API server's request handling."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from aiohttp import web
from aiohttp.abc import AbstractStreamWriter

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import Endpoint, RequestInfo, RequestTarget
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.apiserver.endpoints.request_context import BufferedRequest, HandlerFunc, RequestContext

Middleware = Callable[[HandlerFunc, Endpoint, RequestTarget], HandlerFunc]
"""Wraps the handler of one endpoint, or returns it unchanged. It sees only authorized requests."""

NonResourceInterceptor = Callable[[web.BaseRequest, RequestInfo, User], web.Response | None]
"""Answers an authorized non-resource request in place of the server, or returns None."""

RefusalObserver = Callable[[web.BaseRequest, RequestInfo, ApiError], Awaitable[None]]
"""Observes the error that answers a request, even one that is not authenticated or authorized."""


class RequestObserver(Protocol):
    """Observes every request, and the response as the client receives it."""

    async def handle(
        self, handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], request: BufferedRequest
    ) -> web.StreamResponse:
        """Return the response of `handler`."""

    def note_sent_warnings(self, writer: AbstractStreamWriter, header_values: Iterable[str]) -> None:
        """Observe the Warning headers that a request's `writer` sends. For a stream, `handle` has not returned yet."""


class RequestFilter(Protocol):
    """Restricts the API that the server exposes."""

    def check(self, request: web.BaseRequest, info: RequestInfo, user: User) -> None:
        """Raise ApiError to reject an authenticated request before it is authorized and routed."""

    def select_documents(self, request: web.BaseRequest, info: RequestInfo) -> NonResourceHandler:
        """Return the handler for a non-resource request."""

    async def handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        """Handle a resource request by calling `handler`. The in-flight limits and request timeout cover this call."""
