"""Log why the server refuses a status report, and keep the reason for `why`. Kubelets rarely print the response."""

from __future__ import annotations

import re

from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError, shorten_message
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.registry.registry import Registry

_MAX_REASON_LENGTH = 700
_MISTAKE_CODES = (400, 415, 422)  # A correct kubelet also gets 404 and 409, so those are not logged.
# Like upstream's, this error quotes the whole patched object, which buries the reason and may hold credentials.
_QUOTED_OBJECT = re.compile(r'^ "" is invalid: patch: Invalid value: ".*[}\]]": ')


def wrap_with_refusal_log(
    registry: Registry, log: WarningLog, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap the handler of writes to a status, or to a Node itself, where kube32's kubelet sends its status."""
    resource = target.resource_type.group_resource

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        try:
            return await handler(context, accept)
        except ApiError as error:
            if error.code in _MISTAKE_CODES and (endpoint.subresource or await _mentions_status(context.request)):
                message = shorten_message(_QUOTED_OBJECT.sub("", error.message), _MAX_REASON_LENGTH)
                reason = f"the server refused a status report with {error.code}: {message}"
                log.warn(reason, subject=f"{context.request.method} {context.request.rel_url.raw_path}")
                key = f"{context.info.namespace}/{context.info.name}".removeprefix("/")
                if stored := registry.store.get(resource, key):
                    registry.refused_reports.record(stored.get_object(), reason)
            raise

    takes_status = endpoint.subresource == "status" or (resource == NODES and not endpoint.subresource)
    return handle if takes_status and endpoint.verb in ("create", "update", "patch") else handler


async def _mentions_status(request: web.BaseRequest) -> bool:
    # The body may be malformed, so it is not parsed. After an early refusal it may never arrive, so do not wait for it.
    return request.content.is_eof() and b'"status"' in await read_body(request)
