"""Reject the requests that real kube32 rejects."""

from aiohttp import web

from kube32_sim.apimachinery import errors, options
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.bare_responses import BareResponses
from kube32_sim.features.strict.documents import Kube32DocumentHandler
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.watches import StreamLimiter
from kube32_sim.options import Firmware


class StrictFilter:
    """The request filter for `--strict`, which rejects requests that real kube32 does not accept.

    `documents` serves the health and metrics endpoints, and the non-resource requests that are exempt from the filter.
    """

    def __init__(self, registry: Registry, documents: NonResourceHandler, firmware: Firmware) -> None:
        self._served = get_served_api(firmware)
        self._full_documents = documents
        self._documents = Kube32DocumentHandler(registry.table, firmware)
        self._streams = StreamLimiter(registry.store, firmware)
        self._bare = BareResponses(registry.table, registry.store) if firmware.api.has_bare_responses else None
        self._deferred_writes = registry.clock.deferred_writes

    def check(self, request: web.BaseRequest, info: RequestInfo, user: User) -> None:
        if surface.is_exempt(request, info):
            return
        if error := surface.check_request_size(request, info):
            raise error
        if user.is_anonymous and info.kind not in ("health", "version"):
            raise errors.unauthorized()
        if info.kind in ("index", "other"):
            raise errors.path_not_found()
        if info.kind == "discovery" and request.method not in ("GET", "HEAD"):
            raise errors.method_not_allowed()
        if info.kind == "resource" and (error := self._served.check_route(request, info)):
            raise error

    def select_documents(self, request: web.BaseRequest, info: RequestInfo) -> NonResourceHandler:
        if info.kind in ("health", "metrics") or surface.is_exempt(request, info):
            return self._full_documents
        self._documents.discovery.address = self._full_documents.discovery.address
        return self._documents

    async def handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        if surface.is_exempt(context.request, info):
            return await handler(context, accept)
        context.strict = True
        if self._bare is not None:
            context.codec = self._bare.select_codec(context)
        if not info.subresource:
            accept = _replace_unknown_accept(accept)
        if info.verb == "watch" or (
            info.subresource == "log" and options.parse_log_options(context.query, info.name).follow
        ):
            self._deferred_writes.flush()  # These writes count toward the history of every resource.
            return await self._streams.run(handler, context, accept)
        if surface.has_object_body(context):
            data = await read_body(context.request)
            # The size of a chunked body is known only now.
            if error := surface.check_body_size(len(data)) or self._served.check_body(
                info, surface.parse_body(context, data), surface.get_body_form(context, data)
            ):
                raise error
        response = await handler(context, accept)
        if self._bare is not None and info.verb == "delete":
            self._bare.report_deletion(context, response)
        return response


def _replace_unknown_accept(accept: str) -> str:
    """Return an Accept header that can be served. kube32 never returns 406, and sends a Table if one is mentioned."""
    try:
        negotiation.negotiate(accept)
    except errors.ApiError:
        return "application/json;as=Table;v=v1;g=meta.k8s.io" if "as=Table" in accept else "application/json"
    return accept
