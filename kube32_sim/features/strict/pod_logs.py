"""Refuse the requests for a pod's log that kube32 0.2.0 refuses, with and without `--strict`."""

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.serializer.jsontext import try_loads_object
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.strict.surface import is_exempt


def wrap_with_log_checks(
    registry: Registry, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap a request handler so that it refuses another pod's log lines, and a read of an unscheduled pod's log."""

    async def handle_upload(context: RequestContext, accept: str) -> web.StreamResponse:
        # The first record names the pod for the whole batch. Older kubelets name none.
        line = (await read_body(context.request)).lstrip().partition(b"\n")[0]
        record = try_loads_object(line.decode(errors="replace")) or {}
        if "uid" in record and record["uid"] != registry.get(context.to_write_request()).uid:
            raise errors.conflict("", "pods", context.info.name, "the log belongs to a pod with another UID")
        return await handler(context, accept)

    async def handle_read(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        if response.status == 204 and not is_exempt(context.request, context.info):
            raise errors.bad_request(f'pod "{context.info.name}" is waiting to start: it is not bound to a node')
        return response

    if target.resource_type.group_resource != PODS or endpoint.subresource != "log":
        return handler
    return handle_read if endpoint.verb in READ_VERBS else handle_upload
