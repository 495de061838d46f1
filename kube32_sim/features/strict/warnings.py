"""Add one Warning header to a successful write that real kube32 would reject or partly ignore."""

from __future__ import annotations

import re
from collections.abc import Iterator

import orjson
from aiohttp import web

from kube32_sim.apimachinery.leniency import omits_probe_handler
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apis.core.pod.validation.containers import PROBES
from kube32_sim.apis.kube32 import WASM_SHA256, WASM_SIZE, is_sha256
from kube32_sim.apis.unreconciled_kinds import WARNING_PREFIX
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.ignored_fields import IGNORED_FIELDS, describe_ignored_fields

_HARDWARE_RESOURCE = re.compile(rb'"(?:requests|limits)":\{[^{}]*"(?:esp32\.io|esp\.io|hardware\.kube32\.io)/')


def wrap_with_warnings(
    blobs: BlobStore, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap a request handler so that it warns about differences from real kube32."""
    if endpoint.verb in READ_VERBS or not target.resource_type.is_stored:
        return handler
    has_pod_spec = not endpoint.subresource and target.resource_type.group_resource in IGNORED_FIELDS

    async def handle_write(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        if surface.is_exempt(context.request, context.info):
            return response
        if isinstance(response, web.Response) and isinstance(response.body, bytes):
            data = await context.request.read() if surface.has_object_body(context) else b""
            messages = _find_differences(context, data, response.body)
            if data and has_pod_spec and b"wasm" in response.body:
                messages += _find_wasm_config_errors(blobs, response.body, "dryRun" in context.query)
            if messages:
                _add_warning(response, messages, uses_hardware=_HARDWARE_RESOURCE.search(response.body) is not None)
        return response

    return handle_write


def _find_differences(context: RequestContext, data: bytes, result: bytes) -> list[str]:
    request = context.request
    info = context.info
    group_resource = context.resource_type.group_resource
    error = surface.check_route(request, info) or surface.check_request_size(request, info)
    messages = []
    if data.startswith(b"k8s\0"):  # Decoding protobuf again is expensive.
        needs_body = error is None and (group_resource in IGNORED_FIELDS or b'"generateName"' in result)
    else:
        needs_body = group_resource in IGNORED_FIELDS or b'"generateName"' in data or not data.startswith(b"{")
    if data and needs_body:
        body = surface.parse_body(context, data)
        error = error or surface.check_body(info, body)
        if group_resource in IGNORED_FIELDS:
            messages = describe_ignored_fields(group_resource, body)
    if (
        error is None
        and data
        and len(result) > surface.MAX_OBJECT_BYTES
        and group_resource in surface.PERSISTED_RESOURCES
    ):
        error = surface.check_object_size(surface.estimate_stored_size(orjson.loads(result)))
    return messages if error is None else [f"{error.message}, so real boards would reject this request", *messages]


def _find_wasm_config_errors(blobs: BlobStore, result: bytes, dry_run: bool) -> Iterator[str]:
    """Yield warnings about a pod's or workload's invalid probes and Wasm module annotations.

    `result` is the response body of the write. These mistakes are not errors, because kube32 accepts them.
    """
    has_wasm_probe = b'"wasm://' in result and b'Probe"' in result
    if not result.startswith(b"{") or not (has_wasm_probe or b'"kube32.io/wasm-s' in result):
        return
    obj = orjson.loads(result)
    pod = get_nested(obj, "spec.template") or obj
    for container in get_nested(pod, "spec.containers") or ():
        if kinds := ", ".join(kind for kind in PROBES if omits_probe_handler(container, kind)):
            yield f"container {container['name']} has no handler in {kinds}; accepted because kube32 runs no probes"
    annotations = get_nested(pod, "metadata.annotations") or {}
    if annotations.keys() & (WASM_SHA256, WASM_SIZE) and not dry_run:  # A dry run does not store its module.
        digest = annotations.get(WASM_SHA256, "")
        size = len(blobs.read(digest)) if is_sha256(digest) else 0
        if not size:
            yield f"{WASM_SHA256} names no stored module, so a board cannot download it; set kube32.io/wasm-base64"
        elif annotations.get(WASM_SIZE, str(size)) != str(size):
            yield f"{WASM_SIZE} should be {size}, the size of the stored module"


def _add_warning(response: web.Response, messages: list[str], *, uses_hardware: bool) -> None:
    """Add one Warning header that joins `messages` and, unless the object uses pins, suggests another profile.

    If the response already warns that no controller reconciles the kind, that warning is merged into the new header.
    """
    if not uses_hardware:
        messages.append("use --profile kubernetes to simulate Kubernetes")
    for header in response.headers.popall("Warning", ()):
        text = header.partition('"')[2][:-1]
        if text.startswith(WARNING_PREFIX):
            messages.append(text)
        else:
            response.headers.add("Warning", header)
    response.headers.add(*build_warning_header("; ".join(messages)))
