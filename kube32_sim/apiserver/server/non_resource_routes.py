"""Route the requests that name no resource: discovery, OpenAPI, OpenID, health checks and metrics."""

from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from aiohttp import web

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apiserver.authentication import openid
from kube32_sim.apiserver.endpoints.aggregation import reject_aggregated
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler, has_route
from kube32_sim.apiserver.endpoints.responses import (
    build_plain_not_found_response,
    build_response,
)
from kube32_sim.apiserver.filters.inflight import parse_timeout
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.server.extensions import RequestFilter
from kube32_sim.storage.interface import StoreUnavailableError


@dataclass(frozen=True)
class NonResourceRouter:
    """Answers a request with the server's own document, or with the one that a filter selects."""

    registry: Registry
    documents: NonResourceHandler
    request_filter: RequestFilter | None

    async def handle(self, request: web.BaseRequest, info: RequestInfo, query: Query, accept: str) -> web.Response:
        parse_timeout(query)  # These requests need no deadline, but upstream rejects a malformed one on any path.
        address = self.documents.discovery.address
        document = openid.serve_document(info.path, request.method, address, self.registry.signing_key)
        if document is not None:
            return document
        if info.kind == "discovery" and not self.registry.store.health_error:
            # kubectl looks up a CRD right after creating it. As upstream, discovery still works while etcd is down.
            with suppress(StoreUnavailableError):
                await self.registry.store.catch_up()
        if info.kind == "other" or (
            info.kind == "discovery" and paths.uses_plain_text_not_found(self.registry.table, info)
        ):
            reject_aggregated(self.registry.store, info)
            return build_plain_not_found_response()
        if (
            info.kind == "discovery"
            and info.version
            and not self.registry.table.list_resource_types(info.group, info.version)
        ):
            raise errors.path_not_found()
        if request.method != "GET" and has_route(info):
            raise errors.method_not_allowed()
        documents = self.request_filter.select_documents(request, info) if self.request_filter else self.documents
        handle = partial(documents.handle, info, query, accept, request.headers.get("If-None-Match", ""))
        page = await offload(handle) if info.kind == "openapi" else handle()
        if page is None:
            return build_plain_not_found_response()
        return build_response(page.body, page.status, page.content_type, (), page.headers)
