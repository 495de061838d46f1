"""Authenticate, authorize and route each request, and convert errors to a Status."""

import asyncio
import logging
import sys
import traceback
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import inf
from typing import cast

from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import Endpoint, Query, RequestInfo, RequestTarget
from kube32_sim.apimachinery.redaction import is_sensitive_path
from kube32_sim.apimachinery.remote_command import SESSION_SUBRESOURCES, RemoteCommands
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.caches import memoize_short_strings
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apiserver.authentication import impersonation
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authentication.local_users import CLOSED_DENIAL
from kube32_sim.apiserver.authorization import (
    authorize,
    authorize_create_on_update,
    authorize_pod_connection,
    build_attributes,
)
from kube32_sim.apiserver.endpoints import board_requests
from kube32_sim.apiserver.endpoints.aggregation import reject_aggregated
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.apiserver.endpoints.request_context import (
    BufferedRequest,
    HandlerFunc,
    RequestContext,
    abort_connection,
)
from kube32_sim.apiserver.endpoints.responses import (
    build_error_response,
    build_plain_not_found_response,
    build_response,
    build_warning_header,
    build_warning_headers,
    encode_response,
)
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS, ResourceHandler
from kube32_sim.apiserver.endpoints.watch import StreamTracker
from kube32_sim.apiserver.filters.inflight import InflightLimiter
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.server.connections import MAX_HEADERS, Connection, build_too_many_headers_error
from kube32_sim.apiserver.server.consistency import ConsistencyGuard
from kube32_sim.apiserver.server.extensions import (
    Middleware,
    NonResourceInterceptor,
    RefusalObserver,
    RequestFilter,
    RequestObserver,
)
from kube32_sim.apiserver.server.non_resource_routes import NonResourceRouter
from kube32_sim.apiserver.server.routes import Router
from kube32_sim.apiserver.ui import is_ui_path, serve_file
from kube32_sim.options import DEFAULT_LIMITS, Limits, format_flag_name
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.watch import WatchBroadcaster

log = logging.getLogger(__name__)

MAX_CACHED_REQUEST_LINES = 4096  # A kubelet script repeats four, and one server can keep about 1,000 scripts Ready.


def _log_internal_error(request: web.BaseRequest) -> None:
    """Log the exception that is being handled, with its traceback.

    For Secret and token requests, the exception message is omitted because it may contain secret data.
    """
    summary = f"{request.method} {request.rel_url.raw_path} failed"
    error_type, _, trace = sys.exc_info()
    if error_type is None or not is_sensitive_path(request.path):
        log.exception("%s", summary)
        return
    frames = "".join(traceback.format_tb(trace))
    log.error("%s\nTraceback (most recent call last):\n%s%s: <message not shown>", summary, frames, error_type.__name__)


class _RequestInfoHolder:
    """Holder that passes a request's RequestInfo out of `_dispatch`, even if that raises an error."""

    __slots__ = ("info", "is_routed")

    def __init__(self) -> None:
        self.info: RequestInfo | None = None
        self.is_routed = False


@partial(memoize_short_strings, limit=MAX_CACHED_REQUEST_LINES)
def _parse_request_line(line: str) -> tuple[str, Query, RequestInfo, AuthorizationAttributes]:
    """Parse `METHOD TARGET` into the raw path, the query, the request info and the authorization attributes."""
    method, _, target = line.partition(" ")
    path, _, raw_query = target.partition("?")
    query = paths.parse_query(raw_query)
    info = paths.parse(method, path, query)
    return path, query, info, build_attributes(info, query)


def build_body_too_large_error(maximum: int, path: str) -> ApiError:
    """Build upstream's 413 for an oversized body. Name the option if it was set, or if a board would take the file."""
    option = format_flag_name("max_request_body_bytes")
    is_upstream_limit = maximum == DEFAULT_LIMITS.max_request_body_bytes and "/proxy/storage/" not in path
    suffix = "" if is_upstream_limit else f" ({option})"
    return errors.request_entity_too_large(f"Request entity too large: limit is {maximum}{suffix}", option)


class ApiHandler:
    """The top-level handler for all requests to the API server."""

    def __init__(
        self,
        registry: Registry,
        broadcaster: WatchBroadcaster,
        authenticator: Authenticator,
        non_resource_handler: NonResourceHandler,
        limits: Limits = DEFAULT_LIMITS,
        rejections: RejectionCounter | None = None,
        request_metrics: RequestMetrics | None = None,
        inflight: InflightLimiter | None = None,
        *,
        commands: RemoteCommands,
        middleware: Sequence[Middleware] = (),
        inner_middleware: Sequence[Middleware] = (),
        request_filter: RequestFilter | None = None,
        intercept_non_resource: NonResourceInterceptor = lambda request, info, user: None,
        observe_refusal: RefusalObserver | None = None,
        plain_errors: bool = False,
    ) -> None:
        """Build the handler chain. The first item of each list of middleware is the outermost.

        The in-flight limits and the request timeout apply to `inner_middleware`, so it may wait for a request's body.
        With `plain_errors`, an error that has a plain form is sent in that form.
        """
        self._registry = registry
        # Unlike all UIDs, this ignores the seed. Replicas that share a store must not look like different clusters.
        self._cluster_id = "" if registry.store.is_optimistic else IdGenerator().generate_uid()
        self.plain_errors = plain_errors
        self.authenticator = authenticator
        self._non_resource_router = NonResourceRouter(registry, non_resource_handler, request_filter)
        self.rejections = rejections or RejectionCounter()
        self.streams = StreamTracker(limits, self.rejections)
        self._resource_handler = ResourceHandler(registry, broadcaster, self.streams, commands, authenticator.tokens)
        self.inflight = inflight or InflightLimiter(limits)
        self._request_metrics = request_metrics or RequestMetrics(registry.table)
        self._consistency = ConsistencyGuard(registry, self._resource_handler, limits.request_timeout)
        self.observer: RequestObserver | None = None
        self.warning_log: WarningLog | None = None
        """If set, receives the warnings that are sent to clients."""
        self.closed_write_warning: str | None = None
        """Describes the first write that was refused for its closed connection since this was last reset."""
        self.last_request_time = -inf  # on the monotonic real clock
        self.anonymous_denial = ""
        """If set, why requests without credentials are forbidden, whatever RBAC grants."""
        self.denials: list[Callable[[User], str]] = []
        """Each function returns why all requests of a user are forbidden, or an empty string."""
        self._max_body_bytes = limits.max_request_body_bytes
        self._filter = request_filter
        self._intercept_non_resource = intercept_non_resource
        self._observe_refusal = observe_refusal
        self._middleware = [*middleware, self.inflight.wrap, *inner_middleware]
        self._router = Router(registry.table, self._build_handler)

    def _build_handler(self, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        """Build the handler chain of an endpoint, from the inside out."""
        handler = self._consistency.wrap(self._resource_handler.select_handler(endpoint, target), endpoint, target)
        if self._filter is not None:
            handler = partial(self._filter.handle, handler)
        for wrap in reversed(self._middleware):
            handler = wrap(handler, endpoint, target)
        return handler

    def note_closed_write(self, request_line: str) -> None:
        """Warn about a write whose client has left, because it may be the user's own script, and gets no response."""
        subject = f"{request_line} was refused"
        self.closed_write_warning = self.closed_write_warning or f"{subject}: {CLOSED_DENIAL}"
        if self.warning_log is not None:
            self.warning_log.warn(CLOSED_DENIAL, subject=subject)

    def __call__(self, request: web.BaseRequest) -> Awaitable[web.StreamResponse]:
        if self.observer is None or not isinstance(request, BufferedRequest):  # It may be older than the observer.
            return self._handle(request)
        return self.observer.handle(self._handle, request)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        started = stopwatch()
        self.last_request_time = started
        accept = request.headers.get(hdrs.ACCEPT, "")
        holder = _RequestInfoHolder()
        try:
            try:
                response = await self._dispatch(request, accept, holder)
            except ApiError as error:
                if request.writer.output_size:
                    raise
                if self._observe_refusal is not None and holder.info is not None:
                    await self._observe_refusal(request, holder.info, error)
                response = self._build_error_response(error, accept)
            except web.HTTPRequestEntityTooLarge:
                too_large = build_body_too_large_error(self._max_body_bytes, request.path)
                response = self._build_error_response(too_large, accept)
            if type(response) is web.Response:  # Subclasses are streamed or already encoded.
                if hdrs.WARNING in response.headers:
                    board_requests.limit_warnings(request, response)
                await encode_response(request, response)
        except ConnectionError, asyncio.CancelledError:
            raise
        except Exception:
            _log_internal_error(request)
            if request.writer.output_size:
                # The response has started, so only a closed connection can show the client that it is incomplete.
                abort_connection(request)
            message = "internal error in the simulator; see its log for details"
            response = self._build_error_response(ApiError(503, "ServiceUnavailable", message), "")
        routed = holder.info if holder.is_routed else None
        self._request_metrics.record(routed, request.method, response.status, stopwatch() - started)
        return response

    def _build_error_response(self, error: ApiError, accept: str) -> web.Response:
        self.rejections.record(error)
        return build_error_response(error, accept, plain_errors=self.plain_errors)

    async def _dispatch(self, request: web.BaseRequest, accept: str, holder: _RequestInfoHolder) -> web.StreamResponse:
        if len(request.headers) > MAX_HEADERS:  # Older aiohttp versions ignore their `max_headers` setting.
            raise build_too_many_headers_error()
        path, query, info, attributes = _parse_request_line(f"{request.method} {request.rel_url.raw_path_qs}")
        holder.info = info
        if info.kind == "other" and is_ui_path(path):
            self.authenticator.check_origin(request)
            return serve_file(request, path, self._cluster_id)
        is_public = info.kind in ("health", "version")
        if (connection_denial := cast("Connection", request.protocol).denial) and not is_public:
            raise _build_denial_error(connection_denial, info, attributes)
        user = self.authenticator.authenticate(request)
        for find_denial in self.denials:
            if denial := find_denial(user):
                raise _build_denial_error(denial, info, attributes)
        if self._filter is not None:
            self._filter.check(request, info, user)
        denial = self.anonymous_denial
        if denial and user.is_anonymous and not is_public:
            raise errors.forbidden(attributes.group, attributes.resource, attributes.name, denial)
        authorizer = self._registry.authorizer
        if impersonation.is_impersonation_requested(request.headers):
            user = impersonation.impersonate(user, request.headers, authorizer, attributes)
        if info.subresource in SESSION_SUBRESOURCES and info.plural == "pods":
            authorize_pod_connection(authorizer, user, attributes, request)
        else:
            authorize(authorizer, user, attributes)
        if info.kind != "resource":
            holder.is_routed = info.kind != "other"
            if (intercepted := self._intercept_non_resource(request, info, user)) is not None:
                return intercepted
            return await self._non_resource_router.handle(request, info, query, accept)
        if request.method == "HEAD":
            return build_response(b"", 405)
        route = self._router.find(info)
        if route is None:
            await self._registry.store.catch_up()  # Another replica may just have established a CRD.
            route = self._router.find(info)
        if route is None:
            reject_aggregated(self._registry.store, info)
            return build_plain_not_found_response()
        context = RequestContext(request, info, query, user, route.target)
        holder.is_routed = True
        warnings = route.warnings
        if warnings and board_requests.is_from_board(request):
            warnings = ()  # kube32's kubelet reads the deprecated Endpoints, and its user cannot change that.
        for text in warnings:
            context.stream_headers.add(*build_warning_header(text))
        try:
            if route.may_create:
                authorize_create_on_update(self._registry, context)
            response = await route.handler(context, accept)
        except ApiError as error:
            # The error may reveal an earlier write, such as an object that already exists.
            if context.info.verb not in READ_VERBS and not isinstance(error, StoreUnavailableError):
                await self._registry.store.wait_until_durable(self._registry.store.revision)
            error.headers = (*error.headers, *build_warning_headers((*warnings, *context.warnings, *error.warnings)))
            raise
        if (warnings or context.stale_reason) and not response.prepared:
            later = response.headers.popall("Warning", ())  # As in upstream, the deprecation warning comes first.
            for text in filter(None, (*warnings, context.stale_reason)):
                response.headers.add(*build_warning_header(text))
            response.headers.extend([("Warning", value) for value in later])
        return response


def _build_denial_error(denial: str, info: RequestInfo, attributes: AuthorizationAttributes) -> ApiError:
    error = errors.forbidden(attributes.group, attributes.resource, attributes.name, denial)
    if info.kind != "resource":  # kubectl hides the message of a failed discovery, but prints warnings.
        error.headers = (build_warning_header(denial),)
    return error
