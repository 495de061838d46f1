"""Warn about requests that a board accepts, but takes for something else.

A body is examined only after the handler has decoded it, so that a malformed request gets its usual error.
"""

from aiohttp import hdrs, web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import DEPLOYMENTS, LEASES, NODES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget, parse_bool_param
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.board_requests import is_body_unlabeled
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.warnings import read_with_warning
from kube32_sim.options.releases import USE_RELEASE_0_2

_DRY_RUN_WARNING = (
    "kube32 before 0.2 ignores dryRun in an Eviction's deleteOptions, so real boards would evict the pod; "
    f"drain with --dry-run=client, put dryRun=All in the query, or {USE_RELEASE_0_2}"
)


def wrap_with_dry_run_warning(handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
    """Wrap a request handler so that it warns about an Eviction that is a dry run here, but not on a board."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        if "dryRun" in context.query or surface.is_exempt(context.request, context.info):
            return await handler(context, accept)
        try:
            response = await handler(context, accept)
        except ApiError as error:
            # A board has no disruption budgets. A busy server also answers 429, but without reading the body.
            is_refused_by_budget = error.code == 429 and context.input_size > 0
            if is_refused_by_budget and await _has_dry_run_in_body(context.request):
                context.warnings.append(_DRY_RUN_WARNING)
            raise
        if response.status == 201 and await _has_dry_run_in_body(context.request):
            response.headers.add(*build_warning_header(_DRY_RUN_WARNING))
        return response

    return handle if endpoint.subresource == "eviction" else handler


async def _has_dry_run_in_body(request: web.BaseRequest) -> bool:
    data = await request.read()
    content_type = negotiation.JSON if is_body_unlabeled(request) else request.headers.get(hdrs.CONTENT_TYPE, "")
    encoding = negotiation.get_body_encoding(content_type)
    eviction = await run_step(bodies.decode_untyped, data, encoding, ("policy/v1", "Eviction"), size=len(data))
    return bool(get_nested(eviction, "deleteOptions.dryRun"))


def wrap_with_stream_warning(handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
    """Wrap a request handler so that it warns about a watch or a followed log that is a plain read on a board."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        parameter = "watch" if endpoint.verb == "watch" else "follow"
        values = context.query.get(parameter, ())
        is_misread = parse_bool_param(values) and values[0] not in ("true", "1")
        if not is_misread or surface.is_exempt(context.request, context.info):
            return await handler(context, accept)
        text = (
            f"kube32 understands only {parameter}=true and {parameter}=1, so real boards would answer once instead of "
            "streaming; in Python, use version 37 or later of the kubernetes package, because older versions and "
            f"kubernetes_asyncio send {parameter}=True"
        )
        return await read_with_warning(handler, context, accept, text)

    reads_log = endpoint.verb == "get" and endpoint.subresource == "log"
    return handle if endpoint.verb == "watch" or reads_log else handler


def wrap_with_put_warning(handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
    """Wrap a request handler so that it warns about a PUT that omits fields which Kubernetes takes from the path."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        # The strict filter sets `context.strict` inside the handler, unless the client is exempt.
        if context.strict and (missing := await _list_missing_fields(context)):
            text = (
                "kube32 before 0.2 stores the body of a PUT as it is, so on real boards the "
                f"{target.resource_type.kind} would lose these fields: {', '.join(missing)}; set them in the body, "
                f"use PATCH, or {USE_RELEASE_0_2}"
            )
            response.headers.add(*build_warning_header(text))
        return response

    return handle if endpoint.verb == "update" and _is_stored_verbatim(endpoint, target) else handler


def _is_stored_verbatim(endpoint: Endpoint, target: RequestTarget) -> bool:
    """Return whether a board replaces the whole object with the body of a PUT, and fills in nothing."""
    resource = target.resource_type.group_resource
    if endpoint.subresource:
        return endpoint.subresource == "status" and resource in (DEPLOYMENTS, NODES)
    return target.resource_type.is_stored and resource != LEASES


async def _list_missing_fields(context: RequestContext) -> list[str]:
    body = surface.parse_body(context, await context.request.read())
    required = ["apiVersion", "kind"]
    if context.resource_type.namespaced:
        required.append("metadata.namespace")
    return [path for path in required if not get_nested(body, path)]
