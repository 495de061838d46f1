"""Authenticate and route each request, and convert errors to a Status.

The way of a request is written here once: path -> user -> row -> its verb (`apiserver.endpoints.verbs`) -> answer.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import traceback
from collections.abc import Callable, Sequence
from typing import Protocol

from aiohttp import web

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.redaction import is_about_secrets
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apis.builtin import deprecation
from kube32_sim.apiserver.authentication import impersonation, openid
from kube32_sim.apiserver.authentication.authenticator import Authenticator
from kube32_sim.apiserver.authorization import attributes_of, demand, demand_creation
from kube32_sim.apiserver.endpoints.aggregation import refuse_aggregated
from kube32_sim.apiserver.endpoints.non_resource import Documents, has_route
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.endpoints.responses import answer, finish, plain_not_found, status_body, warning
from kube32_sim.apiserver.endpoints.verbs import READING, Verbs
from kube32_sim.apiserver.endpoints.watch import Streams
from kube32_sim.apiserver.filters.inflight import Inflight, Work
from kube32_sim.apiserver.filters.rejections import RejectionCounter
from kube32_sim.apiserver.metrics.requests import Traffic
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.ui import is_page, page
from kube32_sim.options import DEFAULT_LIMITS, Limits, flag
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.watch import WatchBroadcaster


def tell_accident(log: logging.Logger, request: web.BaseRequest) -> None:
    """Log the exception that is being handled; about Secrets and tokens without its message, which may quote them."""
    what = f"{request.method} {request.rel_url.raw_path} failed"
    kind, _, trace = sys.exc_info()
    if kind is None or not is_about_secrets(request.path):
        log.exception("%s", what)
        return
    frames = "".join(traceback.format_tb(trace))
    log.error("%s\nTraceback (most recent call last):\n%s%s: <message not shown>", what, frames, kind.__name__)


log = logging.getLogger(__name__)

Middleware = Callable[[Work], Work]
"""Wraps the handling of authorized resource requests. Runs before the in-flight limits and the request timeout."""


class AuditSink(Protocol):
    """Observes the outcome of resource requests, before middleware can delay or replace the response."""

    @property
    def enabled(self) -> bool:
        """Whether to call `record`. Checked when a request completes, so that requests in flight are not missed."""

    async def record(self, call: RequestContext, code: int, response: object) -> None:
        """Handle a completed request. `response` is None if the request was rejected."""


class _About:
    """What a request is about, once it is known that there is such a thing."""

    __slots__ = ("info",)

    def __init__(self) -> None:
        self.info: RequestInfo | None = None


def body_too_large(most: int) -> ApiError:
    """In upstream's words; where it is not upstream's bound, with the option that has set it."""
    option = flag("max_request_body_bytes")
    more = "" if most == DEFAULT_LIMITS.max_request_body_bytes else f" ({option})"
    return errors.too_large(f"Request entity too large: limit is {most}{more}", option)


class Handler:
    def __init__(
        self,
        registry: Registry,
        hub: WatchBroadcaster,
        authenticator: Authenticator,
        documents: Documents,
        limits: Limits = DEFAULT_LIMITS,
        refusals: RejectionCounter | None = None,
        traffic: Traffic | None = None,
        inflight: Inflight | None = None,
        *,
        middleware: Sequence[Middleware] = (),
        audit: AuditSink | None = None,
    ) -> None:
        """Build the handler chain. The first item of `middleware` is the outermost."""
        self._registry = registry
        self._authenticator = authenticator
        self._documents = documents
        self.refusals = refusals or RejectionCounter()
        self.streams = Streams(limits, self.refusals)
        self._verbs = Verbs(registry, hub, self.streams, authenticator.tokens)
        self.inflight = inflight or Inflight(limits)
        self._traffic = traffic or Traffic()
        self._audit = audit
        self._largest = limits.max_request_body_bytes
        self._chain: Work = lambda call, accept: self.inflight.run(call, accept, self._work)
        for wrap in reversed(middleware):
            self._chain = wrap(self._chain)

    async def __call__(self, request: web.BaseRequest) -> web.StreamResponse:
        accept, about, begun = request.headers.get("Accept", ""), _About(), stopwatch()
        try:
            try:
                response = await self._answer(request, accept, about)
            except ApiError as error:
                if request.writer.output_size:
                    raise
                response = self._failure(error, accept)
            except web.HTTPRequestEntityTooLarge:
                response = self._failure(body_too_large(self._largest), accept)
            if type(response) is web.Response:
                await finish(request, response)
        except (ConnectionError, asyncio.CancelledError):
            raise
        except Exception:
            tell_accident(log, request)
            if request.writer.output_size and request.transport is not None:
                # The response has started, so only a closed connection can show the client that it is incomplete.
                request.transport.abort()
            message = "the simulator failed on this request; its log says where"
            response = self._failure(ApiError(503, "ServiceUnavailable", message), "")
        self._traffic.note(about.info, request.method, response.status, stopwatch() - begun)
        return response

    def _failure(self, error: ApiError, accept: str) -> web.Response:
        self.refusals.note(error)
        form = negotiation.error_form(accept)
        return answer(status_body(error), error.code, form.content_type, (), error.headers)

    async def _answer(self, request: web.BaseRequest, accept: str, about: _About) -> web.StreamResponse:
        target = request.rel_url.raw_path_qs
        path, _, raw_query = target.partition("?")
        query = paths.parse_query(raw_query)
        info = paths.parse(request.method, path, query)
        if info.kind == "other" and is_page(path):
            self._authenticator.check_origin(request)
            return page(request, path)
        user = self._authenticator.user(request)
        authorizer, asked = self._registry.authorizer, attributes_of(info, query)
        if impersonation.wanted(request.headers):
            user = impersonation.impersonated(user, request.headers, authorizer, asked)
        demand(authorizer, user, asked)
        if info.kind != "resource":
            if info.kind != "other":
                about.info = info
            return self._document(request, info, query, accept)
        if request.method == "HEAD":
            return answer(b"", 405)
        if paths.not_found_is_plain(self._registry.table, info):
            refuse_aggregated(self._registry.store, info)
            return plain_not_found()
        call = RequestContext(request, info, query, user, paths.resolve(self._registry.table, info))
        about.info = info
        old = deprecation(call.row)
        told = [] if old is None else [old]
        for text in told:
            call.stream_headers.add(*warning(text))
        try:
            demand_creation(self._registry, call)
            response = await self._chain(call, accept)
        except ApiError as error:
            if call.info.verb not in READING and not isinstance(error, StoreUnavailableError):
                await self._registry.store.wait_until_durable(self._registry.store.revision)
            error.headers = (*error.headers, *map(warning, dict.fromkeys((*told, *call.warnings, *error.warnings))))
            raise
        if (told or call.stale) and not response.prepared:
            for text in filter(None, (*told, call.stale)):
                response.headers.add(*warning(text))
        return response

    async def _work(self, call: RequestContext, accept: str) -> web.StreamResponse:
        """Run the verb and wait until its result is durable. Repeat a read that saw a rolled-back write."""
        while True:
            try:
                response = await self._verbs(call, accept)
            except ApiError as error:
                if await self._verbs.refusal_kept(call, error):
                    if self._audit is not None and self._audit.enabled:
                        await self._audit.record(call, error.code, None)
                    raise
                continue
            if await self._verbs.kept(call, response):
                if self._audit is not None and self._audit.enabled:
                    await self._audit.record(call, response.status, response)
                return response

    # what is not about resources

    def _document(self, request: web.BaseRequest, info: RequestInfo, query: Query, accept: str) -> web.Response:
        address, key = self._documents.discovery.address, self._registry.signing_key
        found = openid.document(info.path, request.method, address, key)
        if found is not None:
            return found
        if info.kind == "other" or (info.kind == "discovery" and paths.not_found_is_plain(self._registry.table, info)):
            refuse_aggregated(self._registry.store, info)
            return plain_not_found()
        if request.method != "GET" and has_route(info):
            raise errors.method_not_allowed()
        page = self._documents.find(info._replace(verb="get"), query, accept, request.headers.get("If-None-Match", ""))
        if page is None:
            return plain_not_found()
        return answer(page.body, page.status, page.content_type, (), page.headers)
