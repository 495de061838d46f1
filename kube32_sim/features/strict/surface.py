"""Define the API that kube32 serves and the limits of a control plane on a board with PSRAM."""

from collections.abc import Mapping
from itertools import chain
from typing import Any, NamedTuple

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import (
    CHECKPOINTS,
    CONFIG_MAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    FIRMWARE_ROLLOUTS,
    INGRESSES,
    JOBS,
    LEASES,
    NAMESPACES,
    NETWORK_POLICIES,
    NODES,
    PODS,
    SECRETS,
    SERVICES,
)
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis import sim
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.request_context import RequestContext

MAX_HEAD_BYTES = 4 << 10
MAX_BODY_BYTES = 2 << 20
MAX_OBJECT_BYTES = 64 << 10
MAX_STORE_BYTES = 480 << 10
MAX_LOG_BYTES = 2 << 10
MAX_EVENTS = 64
MAX_STREAMS = 8
MAX_QUEUED_EVENTS = 16
WATCH_HISTORY = 32
WATCH_SECONDS = 1800
BOOKMARK_SECONDS = 30.0

BODY_VERBS = ("create", "update", "patch")
_READ_ONLY = ("get", "list")


class ServedResource(NamedTuple):
    """The verbs, subresources, encodings and persistence that kube32 supports for a resource.

    Attributes:
        protobuf: Request bodies can be in protobuf.
        persisted: Objects are written to flash, where the size limits apply.
    """

    subresources: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ("create", "delete", "get", "list", "patch", "update", "watch")
    protobuf: bool = False
    persisted: bool = True


SERVED_RESOURCES: Mapping[GroupResource, ServedResource] = {
    CONFIG_MAPS: ServedResource(protobuf=True),
    ENDPOINTS: ServedResource(verbs=_READ_ONLY, persisted=False),
    EVENTS: ServedResource(persisted=False),
    NAMESPACES: ServedResource(protobuf=True),
    NODES: ServedResource(("proxy", "status")),
    PODS: ServedResource(("eviction", "log", "status")),
    SECRETS: ServedResource(protobuf=True),
    SERVICES: ServedResource(protobuf=True),
    DAEMONSETS: ServedResource(),
    DEPLOYMENTS: ServedResource(("scale", "status"), protobuf=True),
    ("authorization.k8s.io", "selfsubjectaccessreviews"): ServedResource((), ("create",), True, persisted=False),
    ("authorization.k8s.io", "selfsubjectrulesreviews"): ServedResource((), ("create",), True, persisted=False),
    JOBS: ServedResource(protobuf=True),
    LEASES: ServedResource(persisted=False),
    ENDPOINT_SLICES: ServedResource(verbs=_READ_ONLY, persisted=False),
    ("events.k8s.io", "events"): ServedResource(persisted=False),
    CHECKPOINTS: ServedResource(("data", "status")),
    DEVICES: ServedResource(("activate", "status")),
    ("kube32.io", "firmware"): ServedResource(verbs=("deletecollection", "get", "list", "update"), persisted=False),
    FIRMWARE_ROLLOUTS: ServedResource(),
    ("kube32.io", "images"): ServedResource(verbs=("get",), persisted=False),
    ("metrics.k8s.io", "nodes"): ServedResource(verbs=("create", *_READ_ONLY), persisted=False),
    ("metrics.k8s.io", "pods"): ServedResource(verbs=_READ_ONLY, persisted=False),
    INGRESSES: ServedResource(),
    NETWORK_POLICIES: ServedResource(),
}
PERSISTED_RESOURCES = frozenset(
    group_resource for group_resource, served in SERVED_RESOURCES.items() if served.persisted
)
_CASCADING_OWNERS = {PODS: ("DaemonSet", "Deployment", "Device", "Job"), SERVICES: ("Device",)}


def is_deleted_with_owner(dependent: GroupResource, owner_kind: str) -> bool:
    """Return whether an object is deleted with its owner.

    kube32 has no garbage collector: each controller deletes the objects that it manages. Objects of the resources that
    kube32 does not serve are the simulator's own, and are always collected.
    """
    return dependent not in SERVED_RESOURCES or owner_kind in _CASCADING_OWNERS.get(dependent, ())


def is_exempt(request: web.BaseRequest, info: RequestInfo) -> bool:
    """Return whether a request is exempt from the checks against real kube32.

    Requests for the simulator's own API group are exempt, and so are requests from its CLI, kubelets and web page.
    """
    headers = request.headers
    return (
        info.group == sim.GROUP
        or headers.get(hdrs.USER_AGENT, "").endswith("(kube32-sim)")
        or "Sim-Kube32-Client" in headers
    )


def _is_file_upload(info: RequestInfo) -> bool:
    return info.plural == "firmware" or info.subresource in ("data", "proxy")


def check_request_size(request: web.BaseRequest, info: RequestInfo) -> ApiError | None:
    """Return kube32's error for the size of a request's head or its declared body, if any."""
    size = len(request.method) + len(request.raw_path) + len("  HTTP/1.1\r\n\r\n")
    size += len(b"".join(chain(*request.raw_headers))) + len(request.raw_headers) * len(": \r\n")
    if size > MAX_HEAD_BYTES:
        return ApiError(
            431, "RequestHeaderFieldsTooLarge", f"kube32 limits the request line and headers to {MAX_HEAD_BYTES} bytes"
        )
    return None if _is_file_upload(info) else check_body_size(request.content_length or 0)


def check_body_size(size: int) -> ApiError | None:
    """Return kube32's error for a request body of `size` bytes, if any."""
    if size > MAX_BODY_BYTES:
        return errors.request_entity_too_large(f"kube32 limits a request body to {MAX_BODY_BYTES} bytes")
    return None


def check_resource(info: RequestInfo) -> ApiError | None:
    """Return kube32's error for the path or verb of a resource request, if any."""
    served = SERVED_RESOURCES.get((info.group, info.plural))
    if served is None:
        return ApiError(404, "NotFound", f"kube32 does not serve {errors.qualify_resource(info.group, info.plural)}")
    if info.subresource and info.subresource not in served.subresources:
        return ApiError(404, "NotFound", f"kube32 does not serve {info.plural}/{info.subresource}")
    if info.legacy_watch:
        return ApiError(404, "NotFound", "kube32 does not serve /watch/ paths; use ?watch=true")
    if not info.subresource and info.verb not in served.verbs:
        return ApiError(405, "MethodNotAllowed", f"kube32 does not support {info.verb} on {info.plural}")
    return None


def check_route(request: web.BaseRequest, info: RequestInfo) -> ApiError | None:
    """Return kube32's error for the path, verb or media type of a resource request, if any."""
    if error := check_resource(info):
        return error
    if info.verb in BODY_VERBS:
        served = SERVED_RESOURCES[info.group, info.plural]
        content_type = request.headers.get(hdrs.CONTENT_TYPE, "").lower()
        if "apply-patch" in content_type:
            return errors.unsupported_media_type("kube32 does not support server-side apply")
        if "protobuf" in content_type and (not served.protobuf or info.subresource == "scale"):
            return errors.unsupported_media_type(f"kube32 accepts {info.plural} only in JSON, not in protobuf")
    return None


def has_object_body(context: RequestContext) -> bool:
    """Return whether the request body is a stored object or a patch of one."""
    info = context.info
    resource_type = context.resource_type
    return info.verb in BODY_VERBS and resource_type.is_stored and info.subresource in ("", "status")


def parse_body(context: RequestContext, data: bytes) -> Any:
    """Parse a body as the client sent it, without defaults. Return None if it is neither JSON nor protobuf."""
    expected = context.resource_type.api_version, context.resource_type.kind
    try:
        return bodies.decode_untyped(data, "protobuf", expected) if data.startswith(b"k8s\0") else orjson.loads(data)
    except ApiError, orjson.JSONDecodeError:
        return None


def check_body(info: RequestInfo, body: Any) -> ApiError | None:
    """Return the error with which kube32 would reject a parsed request body, or None if it is accepted."""
    if body is None:
        return errors.bad_request("kube32 requires the request body to be valid JSON")
    if info.verb != "create":
        return None
    if info.plural != "events" and not get_nested(body, "metadata.name"):
        return errors.bad_request("kube32 requires metadata.name and does not support generateName")
    if info.plural == "pods" and not isinstance(get_nested(body, "spec.containers"), list):
        return errors.bad_request("kube32 requires spec.containers to be an array")
    return None


def check_write(verb: str, resource_type: ResourceType, body: JsonObject, subresource: str = "") -> ApiError | None:
    """Return kube32's error for a write that does not arrive over HTTP, if any. The registry checks the sizes."""
    group, plural = resource_type.group, resource_type.plural
    if group == sim.GROUP:
        return None
    info = RequestInfo("resource", verb, path="", group=group, plural=plural, subresource=subresource)
    return check_resource(info) or (check_body(info, body) if resource_type.is_stored else None)


def estimate_stored_size(obj: JsonObject) -> int:
    """Return the approximate number of bytes that kube32 would need to store an object.

    This is the size of its JSON without managedFields, which kube32 lacks, and without resourceVersion, whose length
    varies.
    """
    metadata = {
        name: value for name, value in obj["metadata"].items() if name not in ("managedFields", "resourceVersion")
    }
    return len(orjson.dumps({**obj, "metadata": metadata}))


def check_object_size(size: int) -> ApiError | None:
    """Return kube32's error for a persisted object of `size` bytes, if any."""
    if size > MAX_OBJECT_BYTES:
        return ApiError(
            500, "InternalError", f"kube32 limits an object to {MAX_OBJECT_BYTES} bytes, but this one has {size}"
        )
    return None
