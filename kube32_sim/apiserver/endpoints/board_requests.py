"""Handle requests from kube32's kubelet that Kubernetes would reject or interpret differently.

The special cases for writes apply only to resource types that set `lenient` or `upload_subresource`. Object writes
still go through admission and validation.
"""

import hashlib
from copy import deepcopy
from dataclasses import replace

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.errors import ignore_api_error
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.serializer.jsontext import try_loads_object
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.authorization import authorize
from kube32_sim.apiserver.endpoints.request_context import RequestContext, read_body
from kube32_sim.apiserver.endpoints.responses import build_response
from kube32_sim.apiserver.filters.origins import is_from_browser
from kube32_sim.apiserver.registry.identity import is_board_lease
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteResult, WriteRules
from kube32_sim.apiserver.registry.lists import Page
from kube32_sim.apiserver.registry.log_uploads import upload_log
from kube32_sim.apiserver.registry.registry import Registry

MAX_UPLOAD_BYTES = 512 * 1024
MISPLACED_STATUS_WARNING = (
    "a patch of the pod itself cannot change its status; send it to /api/v1/namespaces/NAMESPACE/pods/NAME/status"
)
_USER_AGENT = "kubelet/v1.33.0"
_MAX_WARNING_BYTES = 512  # half of the buffer into which a board reads the response head
_JSON_PATCH_TARGETS = frozenset((("Lease", ""), ("Node", ""), ("Node", "status"), ("Pod", "status")))
# What curl, urllib, fetch and aiohttp send by default. aiohttp also reports a missing header as an octet stream.
_DEFAULT_MEDIA_TYPES = frozenset(("application/x-www-form-urlencoded", "text/plain", "application/octet-stream"))
_CHUNK_BYTES = 512  # the size of the buffer through which kube32 writes a list


def is_from_board(request: web.BaseRequest) -> bool:
    """Return whether a request comes from kube32's kubelet, or from a script that sends the same User-Agent."""
    return request.headers.get(hdrs.USER_AGENT) == _USER_AGENT


def is_list_chunked(context: RequestContext, page: Page) -> bool:
    """Return whether `--strict` sends a list in chunks, as kube32 does unless `limit` has cut it short."""
    # kube32 streams what it reads from its store, whereas it computes endpoints.
    is_streamed_kind = context.resource_type.group_resource not in (ENDPOINTS, ENDPOINT_SLICES)
    return context.strict and is_streamed_kind and not page.continue_token and not context.request.secure


class ChunkedResponse(web.StreamResponse):
    """Sends an encoded response in small chunks. Like kube32, it does so even for an HTTP/1.0 client."""

    def __init__(self, response: web.Response) -> None:
        super().__init__(headers=response.headers)
        self.headers[hdrs.TRANSFER_ENCODING] = "chunked"
        assert isinstance(response.body, bytes)
        self._unsent = response.body

    async def write_eof(self, data: bytes = b"") -> None:
        body, self._unsent = self._unsent, b""
        for start in range(0, len(body), _CHUNK_BYTES):
            await self.write(body[start : start + _CHUNK_BYTES])
        await super().write_eof(data)


def is_body_unlabeled(request: web.BaseRequest) -> bool:
    """Return whether a body has no media type, or one that its sender's HTTP library has chosen.

    A browser's body never counts, because a page can post a form or plain text to any site without its consent.
    """
    return request.content_type in _DEFAULT_MEDIA_TYPES and not is_from_browser(request)


def get_patch_content_type(context: RequestContext, data: bytes, rules: WriteRules) -> str:
    """Return the effective media type of a PATCH request.

    With `assumes_json`, a request that names no type of patch is a merge patch, as on kube32. Boards themselves
    send `application/json`.

    Raises:
        ApiError: 415 for a board's request without `assumes_json`, or for a pod's status in such a patch of the pod.
    """
    request = context.request
    resource_type = context.resource_type
    is_json = request.content_type == negotiation.JSON
    names_no_type = is_json or is_body_unlabeled(request)
    if rules.assumes_json:
        _check_misplaced_pod_status(context, data, refuse=names_no_type and not rules.drops_misplaced_status)
        if names_no_type:
            return "application/merge-patch+json"
    elif is_json and resource_type.schema and (resource_type.kind, context.info.subresource) in _JSON_PATCH_TARGETS:
        message = (
            "415: Unsupported Media Type; only the kube32 profile accepts a board's PATCH with application/json; "
            "send Content-Type: application/merge-patch+json, or use --profile kube32"
        )
        raise errors.ApiError(415, "UnsupportedMediaType", message, {})
    return request.headers.get(hdrs.CONTENT_TYPE, "")


def _check_misplaced_pod_status(context: RequestContext, data: bytes, *, refuse: bool) -> None:
    """Warn about a patch that reports a status to the pod itself, where it is dropped.

    With `refuse`, raise a 415 ApiError instead. That is for hand-written clients, which do not show warnings.
    """
    if not context.resource_type.lenient or context.resource_type.kind != "Pod" or context.info.subresource:
        return
    patch = parse_json_object(data)
    if not patch.get("status"):
        return
    if refuse:
        raise errors.ApiError(
            415, "UnsupportedMediaType", f"415: Unsupported Media Type; {MISPLACED_STATUS_WARNING}", {}
        )
    # A client that edits a pod often sends back the status that it has read, and does not mean to change it.
    if patch.keys().isdisjoint(("metadata", "spec")):
        context.warnings.append(MISPLACED_STATUS_WARNING)


def parse_json_object(data: bytes) -> JsonObject:
    """Return a body that is a JSON object, or else {}. The decoder or the patcher reports any error."""
    return try_loads_object(data) or {}


def route_node_status_patch(registry: Registry, request: WriteRequest, data: bytes) -> WriteRequest:
    """Return the request, adjusted so that a Node patch that contains `status` also writes the status.

    Other requests are returned unchanged.

    Raises:
        ApiError: The patch contains a status, but the user may not patch `nodes/status`.
    """
    if request.resource_type.kind != "Node" or request.subresource:
        return request
    patch = parse_json_object(data)
    if not patch.get("status"):
        return request
    authorize(registry.authorizer, request.user, _build_attributes(request, "patch", "status"))
    return request._replace(subresource="status") if len(patch) == 1 else request._replace(with_status=True)


async def update(registry: Registry, request: WriteRequest, obj: JsonObject) -> WriteResult:
    """Update an object, applying kube32's special cases for Leases and Nodes.

    A node Lease without a renewTime gets the current time. A Node update also writes the status if it has conditions,
    capacity or allocatable and the user may update `nodes/status`. A status update needs no metadata.
    """
    if request.subresource == "status" and not obj.get("metadata"):
        # The stored metadata is used because a status update would otherwise remove the labels and annotations.
        stored = registry.get(request).copy()
        del stored["metadata"]["resourceVersion"]
        del stored["metadata"]["uid"]  # This shows the hooks that the client has not sent an object that it has read.
        obj = stored | {"status": obj.get("status", {})}
    if is_board_lease(request):
        _default_renew_time(registry, obj)
        result = await registry.update(request, obj)
        result.created = False
        return result
    if request.resource_type.kind == "Node" and obj["status"].keys() & {"conditions", "capacity", "allocatable"}:
        decision = registry.authorizer.decide(request.user, _build_attributes(request, "update", "status"))
        request = request._replace(
            with_status=decision.allowed and obj["status"] != registry.get(request).get_object()["status"]
        )
    return await registry.update(request, obj)


async def create(registry: Registry, request: WriteRequest, obj: JsonObject) -> WriteResult:
    """Create an object, applying kube32's special cases for Events and Leases.

    An Event without a name or generateName is named after its content, and repeating it increments the existing Event's
    count. A node Lease that already exists is replaced instead of causing a conflict, unless the firmware checks
    versions.
    """
    metadata = obj["metadata"]
    if request.resource_type.kind == "Event" and not metadata.get("name") and not metadata.get("generateName"):
        return await _record_event(registry, request, obj)
    if is_board_lease(request):
        _default_renew_time(registry, obj)
        named = request._replace(name=metadata.get("name", ""))
        exists = registry.store.get(request.resource_type.group_resource, named.key) is not None
        if exists and registry.rules.replaces_node_leases:
            authorize(registry.authorizer, request.user, _build_attributes(named, "update"))
            return replace(await registry.update(named, obj), created=True)
    return await registry.create(request, obj)


def _default_renew_time(registry: Registry, lease: JsonObject) -> None:
    if "renewTime" not in lease["spec"]:
        lease["spec"]["renewTime"] = format_rfc3339_micro(registry.clock.now())


def _build_attributes(request: WriteRequest, verb: str, subresource: str = "") -> AuthorizationAttributes:
    target = request.resource_type
    return AuthorizationAttributes(
        verb, target.group, target.version, target.plural, subresource, request.namespace, request.name
    )


async def _record_event(registry: Registry, request: WriteRequest, event: JsonObject) -> WriteResult:
    """Create an Event, or increment the count of an equivalent existing Event.

    The name includes a hash of the identifying fields, so that all server replicas derive the same name.
    """
    involved = event["involvedObject"]
    now = registry.clock.now_rfc3339()
    if not involved.get("name"):
        raise errors.invalid(
            "", "Event", "", [errors.required("involvedObject.name", "set involvedObject.name or metadata.name")]
        )
    component = event.get("reportingComponent") or event.get("source", {}).get("component")
    identity = (involved.get("kind"), involved["name"], event.get("reason"), event.get("message"), component)
    name = f"{involved['name'][:236]}.{hashlib.sha256(orjson.dumps(identity)).hexdigest()[:16]}"
    event["metadata"]["name"] = name
    event.setdefault("type", "Normal")
    event |= {"count": 1, "firstTimestamp": now, "lastTimestamp": now}
    with ignore_api_error("AlreadyExists"):
        return await registry.create(request, event)

    def increment_count(old: JsonObject) -> JsonObject:
        total = min(old.get("count", 1) + 1, 2**31 - 1)
        return deepcopy(old) | {"count": total, "lastTimestamp": now, "involvedObject": involved}

    return replace(await registry.patch(request._replace(name=name), increment_count), created=True)


async def handle_upload(registry: Registry, context: RequestContext) -> web.Response:
    """Store the log lines of a pod or the metrics of a node."""
    if "dryRun" in context.query:
        raise errors.bad_request("dryRun is not supported for uploads")
    data = await read_body(context.request)
    if len(data) > MAX_UPLOAD_BYTES:
        raise errors.request_entity_too_large(
            f"Request entity too large: limit is {MAX_UPLOAD_BYTES} bytes for log and metrics uploads"
        )
    response: JsonObject = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    if context.info.subresource:
        pod = registry.get(context.to_write_request()).get_object()
        response = upload_log(registry.logs, pod, data, registry.clock.now())
    elif registry.metrics is not None:
        registry.metrics.upload(context.info.name, data)
    return build_response(orjson.dumps(response))


def limit_warnings(request: web.BaseRequest, response: web.StreamResponse) -> None:
    """Drop excess Warning headers from a response to kube32's kubelet, whose header buffer is small."""
    if not is_from_board(request):
        return
    size = 0
    for text in response.headers.popall("Warning"):
        size += len(f"Warning: {text}\r\n".encode())
        if size <= _MAX_WARNING_BYTES:
            response.headers.add("Warning", text)
