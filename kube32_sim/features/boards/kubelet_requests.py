"""Serve the requests of a kubelet whose firmware `guards_kubelet_requests`.

Such a kubelet names its node and the pod's UID in each write, so that it cannot touch a pod that has moved or has been
replaced. It also asks for small responses, to save memory. Follows `src/api/route_handler.cpp` of kube32 0.2.0.
"""

from dataclasses import replace

import orjson
from aiohttp import web
from kube32_controllers.common.job import TRACKING_FINALIZER

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_conditions, get_nested
from kube32_sim.apimachinery.options import parse_delete_options
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_response
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.write import KindHook, Write

_MINIMAL = "return=minimal"


def wrap_with_minimal_responses(handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
    """Wrap a request handler so that a successful write has no body if its client prefers that."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        is_preferred = context.request.headers.get("Prefer", "").lower() == _MINIMAL
        # A client that asks for a token has no other way to get it.
        is_echo = response.status in (200, 201) and endpoint.subresource != "token"
        if is_preferred and is_echo and isinstance(response, web.Response):
            response.body = b""
            response.headers["Preference-Applied"] = _MINIMAL
        return response

    return handler if endpoint.verb in READ_VERBS else handle


def wrap_with_annotation_reads(
    registry: Registry, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap a request handler so that `?kube32Annotation=KEY` gets only a Node's name and that annotation."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        if "kube32Annotation" not in context.query or "as=Table" in accept:
            return await handler(context, accept)
        node = registry.get(context.to_write_request())
        key = context.query["kube32Annotation"][0]
        if not key:
            raise errors.bad_request("kube32Annotation needs the key of an annotation")
        annotations = {name: value for name, value in get_annotations(node.get_object()).items() if name == key}
        metadata = {"name": node.name, "annotations": annotations}
        answer = {"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": metadata}
        return build_response(orjson.dumps(answer))

    reads_node = target.resource_type.group_resource == NODES and endpoint.verb == "get"
    return handle if reads_node and endpoint.subresource in ("", "status") else handler


class KubeletGuardHook(KindHook):
    """Hook that checks the node and the UID of a kubelet's status report, and of its final deletion of a pod."""

    resources = (PODS,)

    def prepare(self, write: Write) -> None:
        request = write.request
        if request.subresource != "status" or request.http_request is None or write.old is None:
            return
        uid = get_nested(write.obj, "metadata.uid")
        if uid and uid != write.old["metadata"]["uid"]:
            raise _build_conflict(write, f"the pod with the UID {uid} has been replaced")
        if (node := request.http_request.query.get("nodeName")) is not None:
            _check_node(write, write.old, node)
        if is_terminating(write.old) and is_finished(write.old):
            raise _build_conflict(write, "the pod has been deleted and has ended, so its status is final")
        _date_readiness(write.obj, write.old, write.context.now)

    def prepare_deletion(self, write: Write) -> None:
        http_request = write.request.http_request
        if http_request is None or write.request.subresource:
            return
        pod, options = write.old, write.delete_options
        assert pod is not None
        assert options is not None
        # Kubernetes ignores the query of a request that has a body, but a kubelet sends a part in each.
        if (seconds := http_request.query.get("gracePeriodSeconds")) is not None:
            in_query = parse_delete_options({"gracePeriodSeconds": (seconds,)})
            options = write.delete_options = replace(options, grace_period_seconds=in_query.grace_period_seconds)
        node = http_request.query.get("nodeName")
        if node is None:
            return
        if not node or options.grace_period_seconds != 0 or not options.uid:
            message = "a deletion with nodeName needs a node, gracePeriodSeconds=0 and preconditions.uid in its body"
            raise ApiError(422, "Invalid", message)
        _check_node(write, pod, node)
        if not is_terminating(pod):
            raise _build_conflict(write, "nodeName confirms that a pod has stopped, but nobody has deleted this one")
        if pod["metadata"].get("finalizers") and not is_finished(pod):
            write.obj = _build_stopped_pod(pod)


def _check_node(write: Write, pod: JsonObject, node: str) -> None:
    if pod["spec"].get("nodeName") != node:
        raise _build_conflict(write, f"the pod is not bound to the node {node!r}")


def _build_conflict(write: Write, reason: str) -> ApiError:
    return errors.conflict("", "pods", write.request.name, reason)


def _date_readiness(pod: JsonObject, old: JsonObject, now: str) -> None:
    """Set the time of a pod's Ready condition by the server's clock, because a board may have none."""
    ready, previous = find_condition(pod, "Ready"), find_condition(old, "Ready")
    if not ready:
        return
    since = previous.get("lastTransitionTime") if previous.get("status") == ready.get("status") else None
    dated = ready | {"lastTransitionTime": since or now}
    # A patched pod shares its unchanged parts with the stored one.
    pod["status"] = pod["status"] | {"conditions": [dated if each is ready else each for each in get_conditions(pod)]}


def _build_stopped_pod(pod: JsonObject) -> JsonObject:
    """Return a pod that its kubelet has stopped on request. That is no result for a Job to count."""
    finalizers = [name for name in pod["metadata"]["finalizers"] if name != TRACKING_FINALIZER]
    status = {"phase": "Failed", "reason": "Terminated"}
    return {**pod, "metadata": pod["metadata"] | {"finalizers": finalizers}, "status": status}
