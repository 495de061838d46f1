"""Authenticate, authorize and route each request, and convert errors to a Status."""

from __future__ import annotations

import asyncio
import logging
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Protocol

from aiohttp import hdrs, web
from aiohttp.abc import AbstractStreamWriter

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import EVENTS, NODES
from kube32_sim.apimachinery.paths import Endpoint, Query, RequestInfo, RequestTarget
from kube32_sim.apimachinery.redaction import is_sensitive_path
from kube32_sim.apimachinery.remote_command import RemoteCommands
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.memoize import memoize_short_strings
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apis import sim
from kube32_sim.apiserver.authentication import impersonation, openid
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authorization import (
    POD_CONNECT_SUBRESOURCES,
    authorize,
    authorize_create_on_update,
    authorize_pod_connection,
    build_attributes,
)
from kube32_sim.apiserver.endpoints import board_requests
from kube32_sim.apiserver.endpoints.aggregation import reject_aggregated
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler, has_route
from kube32_sim.apiserver.endpoints.request_context import BufferedRequest, HandlerFunc, RequestContext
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
from kube32_sim.apiserver.filters.idle import BUSY_WARNING, IdleWaiter
from kube32_sim.apiserver.filters.inflight import InflightLimiter, parse_timeout
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.server.connections import MAX_HEADERS, build_too_many_headers_error
from kube32_sim.apiserver.server.routes import Router
from kube32_sim.apiserver.ui import is_ui_path, serve_file
from kube32_sim.options import DEFAULT_LIMITS, Limits, format_flag_name
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.watch import WatchBroadcaster


def log_internal_error(log: logging.Logger, request: web.BaseRequest) -> None:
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


log = logging.getLogger(__name__)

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


class _RequestInfoHolder:
    """Holder that passes a request's RequestInfo out of `_dispatch`, even if that raises an error."""

    __slots__ = ("info", "is_routed")

    def __init__(self) -> None:
        self.info: RequestInfo | None = None
        self.is_routed = False


@memoize_short_strings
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


def _needs_latest_state(context: RequestContext) -> bool:
    """Return whether a request reads stored objects and, by naming no resourceVersion, asks for the most recent."""
    if context.info.verb == "deletecollection":
        return True
    has_version = any(context.query.get("resourceVersion") or ())
    # Images, firmware and metrics are computed from stored objects. The simulator's own types report local state.
    reads_store = context.resource_type.is_stored or context.resource_type.group != sim.GROUP
    return context.info.verb in READ_VERBS and reads_store and not has_version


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
        self.plain_errors = plain_errors
        self.authenticator = authenticator
        self._non_resource_handler = non_resource_handler
        self.rejections = rejections or RejectionCounter()
        self.streams = StreamTracker(limits, self.rejections)
        self._resource_handler = ResourceHandler(registry, broadcaster, self.streams, commands, authenticator.tokens)
        self.inflight = inflight or InflightLimiter(limits)
        self._request_metrics = request_metrics or RequestMetrics(registry.table)
        self._idle_waiter = IdleWaiter(registry.clock, limits.request_timeout)
        self.observer: RequestObserver | None = None
        self.warning_log: WarningLog | None = None
        """If set, receives the warnings that are sent to clients."""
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
        verb_handler = self._resource_handler.select_handler(endpoint, target)
        is_advance = endpoint.subresource == "advance" and not target.resource_type.is_stored
        idle_waiter = None if is_advance else self._idle_waiter  # An advance waits for all work by itself.
        handler: HandlerFunc = partial(self._handle_resource, verb_handler, idle_waiter)
        # Operators keep watches open throughout a test, and most of those cannot see a deferred write. That
        # includes watches of Leases, because the clock does not put off the renewals that they select.
        is_blind = endpoint.verb == "watch" and target.resource_type.group_resource not in (NODES, EVENTS)
        if not is_advance and not is_blind:
            handler = partial(self._forbid_deferring, handler)
        if self._filter is not None:
            handler = partial(self._filter.handle, handler)
        for wrap in reversed(self._middleware):
            handler = wrap(handler, endpoint, target)
        return handler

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
        except (ConnectionError, asyncio.CancelledError):
            raise
        except Exception:
            log_internal_error(log, request)
            if request.writer.output_size and request.transport is not None:
                # The response has started, so only a closed connection can show the client that it is incomplete.
                request.transport.abort()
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
            return serve_file(request, path)
        user = self.authenticator.authenticate(request)
        self._check_denials(user, info, attributes)
        if self._filter is not None:
            self._filter.check(request, info, user)
        denial = self.anonymous_denial
        if denial and user.is_anonymous and info.kind not in ("health", "version"):
            raise errors.forbidden(attributes.group, attributes.resource, attributes.name, denial)
        authorizer = self._registry.authorizer
        if impersonation.is_impersonation_requested(request.headers):
            user = impersonation.impersonate(user, request.headers, authorizer, attributes)
        if info.subresource in POD_CONNECT_SUBRESOURCES and info.plural == "pods":
            authorize_pod_connection(authorizer, user, attributes, request)
        else:
            authorize(authorizer, user, attributes)
        if info.kind != "resource":
            holder.is_routed = info.kind != "other"
            if (intercepted := self._intercept_non_resource(request, info, user)) is not None:
                return intercepted
            return await self._handle_non_resource(request, info, query, accept)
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

    def _check_denials(self, user: User, info: RequestInfo, attributes: AuthorizationAttributes) -> None:
        for find_denial in self.denials:
            if denial := find_denial(user):
                error = errors.forbidden(attributes.group, attributes.resource, attributes.name, denial)
                if info.kind != "resource":  # kubectl hides the message of a failed discovery, but prints warnings.
                    error.headers = (build_warning_header(denial),)
                raise error

    def _forbid_deferring(
        self, handler: HandlerFunc, context: RequestContext, accept: str
    ) -> Awaitable[web.StreamResponse]:
        # Until a clock runs in lockstep, it puts off no writes. A watch may still be open when that changes.
        may_see_deferral = self._registry.clock.is_lockstep or context.info.verb == "watch"
        return (
            self._handle_without_deferring(handler, context, accept) if may_see_deferral else handler(context, accept)
        )

    async def _handle_without_deferring(
        self, handler: HandlerFunc, context: RequestContext, accept: str
    ) -> web.StreamResponse:
        with self._registry.clock.deferred_writes.forbid():
            return await handler(context, accept)

    async def _handle_resource(
        self, handler: HandlerFunc, idle_waiter: IdleWaiter | None, context: RequestContext, accept: str
    ) -> web.StreamResponse:
        """Handle a resource request and return the response once the state that it exposes is durable.

        A read is retried if it saw a write that was later rolled back.
        """
        store = self._registry.store
        if store.is_optimistic and _needs_latest_state(context):
            await store.catch_up()
        while True:
            try:
                if context.info.verb not in READ_VERBS:
                    await store.wait_until_writable()
                if idle_waiter is not None and not await idle_waiter.wait(context):
                    context.stale_reason = BUSY_WARNING
                response = await handler(context, accept)
            except ApiError as error:
                if await self._resource_handler.wait_for_durable_error(context, error):
                    raise
                continue
            if not store.defers_durability or await self._resource_handler.wait_for_durable_response(context, response):
                return response

    async def _handle_non_resource(
        self, request: web.BaseRequest, info: RequestInfo, query: Query, accept: str
    ) -> web.Response:
        parse_timeout(query)  # These requests need no deadline, but upstream rejects a malformed one on any path.
        address = self._non_resource_handler.discovery.address
        document = openid.serve_document(info.path, request.method, address, self._registry.signing_key)
        if document is not None:
            return document
        if info.kind == "discovery" and not self._registry.store.health_error:
            # kubectl looks up a CRD right after creating it. As upstream, discovery still works while etcd is down.
            with suppress(StoreUnavailableError):
                await self._registry.store.catch_up()
        if info.kind == "other" or (
            info.kind == "discovery" and paths.uses_plain_text_not_found(self._registry.table, info)
        ):
            reject_aggregated(self._registry.store, info)
            return build_plain_not_found_response()
        if (
            info.kind == "discovery"
            and info.version
            and not self._registry.table.list_resource_types(info.group, info.version)
        ):
            raise errors.path_not_found()
        if request.method != "GET" and has_route(info):
            raise errors.method_not_allowed()
        documents = self._filter.select_documents(request, info) if self._filter else self._non_resource_handler
        handle = partial(
            documents.handle, replace(info, verb="get"), query, accept, request.headers.get("If-None-Match", "")
        )
        page = await offload(handle) if info.kind == "openapi" else handle()
        if page is None:
            return build_plain_not_found_response()
        return build_response(page.body, page.status, page.content_type, (), page.headers)
