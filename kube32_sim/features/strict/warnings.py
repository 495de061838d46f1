"""Add one Warning header to a successful write that real kube32 would reject or partly ignore."""

from __future__ import annotations

from collections.abc import Awaitable
from functools import lru_cache

import orjson
from aiohttp import web

from kube32_sim.apis.unreconciled_kinds import WARNING_PREFIX
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.endpoints.responses import warning_header
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.filters.inflight import HandlerFunc
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.ignored_fields import IGNORED_FIELDS, describe_ignored

_build_header = lru_cache(maxsize=64)(warning_header)


def with_warnings(handler: HandlerFunc) -> HandlerFunc:
    """Wrap a request handler so that it warns about differences from real kube32."""

    async def write(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        if isinstance(response, web.Response) and isinstance(response.body, bytes):
            data = await context.request.read() if surface.has_object_body(context) else b""
            if messages := _find_differences(context, data, response.body):
                _add_warning(response, messages)
        return response

    # Not a coroutine function, so that reads pay for no extra coroutine.
    def handle(context: RequestContext, accept: str) -> Awaitable[web.StreamResponse]:
        info = context.info
        if info.verb in READ_VERBS or not context.resource_type.stored or surface.is_exempt(context.request, info):
            return handler(context, accept)
        return write(context, accept)

    return handle


def _find_differences(context: RequestContext, data: bytes, result: bytes) -> list[str]:
    request, info, group_resource = context.request, context.info, context.resource_type.group_resource
    error = surface.check_route(request, info) or surface.check_head(request, info)
    messages = []
    if data.startswith(b"k8s\0"):  # Decoding protobuf again is expensive.
        needs_body = error is None and (group_resource in IGNORED_FIELDS or b'"generateName"' in result)
    else:
        needs_body = group_resource in IGNORED_FIELDS or b'"generateName"' in data or not data.startswith(b"{")
    if data and needs_body:
        body = surface.parse_body(context, data)
        error = error or surface.check_body(info, body)
        if group_resource in IGNORED_FIELDS:
            messages = describe_ignored(group_resource, body)
    if error is None and data and len(result) > surface.MAX_OBJECT_BYTES and group_resource in surface.PERSISTED:
        error = surface.check_object_size(surface.stored_size(orjson.loads(result)))
    return messages if error is None else [f"{error.message}, so real boards would reject this request", *messages]


def _add_warning(response: web.Response, messages: list[str]) -> None:
    """Add the warning, and merge into it the one about a kind that the simulator only stores."""
    messages.append("use --profile kubernetes to simulate Kubernetes")
    for header in response.headers.popall("Warning", ()):
        text = header.partition('"')[2][:-1]
        if text.startswith(WARNING_PREFIX):
            messages.append(text)
        else:
            response.headers.add("Warning", header)
    response.headers.add(*_build_header("; ".join(messages)))
