"""Define the limits of a control plane on a board with PSRAM, and the other rules that every version of kube32 has."""

from itertools import chain
from typing import Any, Literal

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.options.releases import USE_RELEASE_0_2

type BodyForm = Literal["create", "replace", "apply", "merge", "strategic", "json", "protobuf"]
"""What a body is: a new or a whole object in JSON, one of the four kinds of patch, or an object in protobuf."""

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
_PATCH_FORMS: dict[str, BodyForm] = {
    "application/apply-patch+yaml": "apply",
    "application/json-patch+json": "json",
    "application/strategic-merge-patch+json": "strategic",
}
_CONTROLLER_USER_PREFIX = "system:serviceaccount:kube-system:"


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


def is_from_controller(request: WriteRequest) -> bool:
    """Return whether one of the simulator's controllers makes a write."""
    return request.http_request is None and request.user.name.startswith(_CONTROLLER_USER_PREFIX)


class OlderFirmwareError(ApiError):
    """A refusal of something that kube32 0.2 has. `problem` is the message without its remedy."""

    def __init__(self, error: ApiError) -> None:
        self.problem = error.message.replace("kube32", "kube32 before 0.2", 1)
        super().__init__(error.code, error.reason, f"{self.problem}; {USE_RELEASE_0_2}", error.details)


def describe_rejection(error: ApiError) -> str:
    """Return the warning for a request that is not strict, and that kube32 would answer with `error`.

    For an `OlderFirmwareError`, the caller adds the remedy.
    """
    problem = error.problem if isinstance(error, OlderFirmwareError) else error.message
    return f"{problem}, so real boards would reject this request"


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


def get_body_form(context: RequestContext, data: bytes) -> BodyForm:
    """Return the form of a write's body. kube32 takes any patch that names no other type for a merge patch."""
    if context.info.verb == "patch":
        media_type = context.request.headers.get(hdrs.CONTENT_TYPE, "").partition(";")[0]
        return _PATCH_FORMS.get(media_type.strip(), "merge")
    if data.startswith(b"k8s\0"):
        return "protobuf"
    return "create" if context.info.verb == "create" else "replace"


def estimate_stored_size(obj: JsonObject) -> int:
    """Return the approximate number of bytes that kube32 would need to store an object.

    This is the size of its JSON without managedFields, which kube32 lacks or keeps small, and without resourceVersion,
    whose length varies.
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
