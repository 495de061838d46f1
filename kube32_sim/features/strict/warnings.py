"""Warn about a request that real kube32 would reject or partly ignore, or that takes a Lease for a lock."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import LEASES, NODES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apis.kube32 import WASM_SHA256, WASM_SIZE, is_sha256
from kube32_sim.apis.unreconciled_kinds import KIND_CONTROLLERS, WARNING_PREFIX
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore
from kube32_sim.features.strict import surface
from kube32_sim.features.strict.ignored_fields import (
    Differences,
    WarningRules,
    describe_ignored_fields,
    get_ignored_fields,
)
from kube32_sim.features.strict.refused_bodies import may_have_refused_values
from kube32_sim.features.strict.served import ServedApi, get_served_api
from kube32_sim.options.releases import USE_RELEASE_0_2

_HARDWARE_RESOURCE = re.compile(rb'"(?:requests|limits)":\{[^{}]*"(?:esp32\.io|esp\.io|hardware\.kube32\.io)/')
_NO_LOCK_WARNING = (
    "kube32 before 0.2 accepts a second create and a stale update of a Lease, so on real boards it is no lock, and "
    f"several clients can win; run one copy of the program without the Lease, {USE_RELEASE_0_2}, or use "
    "--profile kubernetes to simulate Kubernetes"
)


def wrap_with_lock_warning(handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
    """Wrap a request handler so that it warns a client that creates a Lease which is not a node's."""

    async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
        if context.info.namespace == LEASE_NAMESPACE or surface.is_exempt(context.request, context.info):
            return await handler(context, accept)
        try:
            response = await handler(context, accept)
        except ApiError as error:
            if error.reason == "AlreadyExists":  # This client has lost here, but it would have won on a board.
                context.warnings.append(_NO_LOCK_WARNING)
            raise
        if response.status == 201:  # An update or a server-side apply can create a Lease too.
            response.headers.add(*build_warning_header(_NO_LOCK_WARNING))
        return response

    may_create_lease = target.resource_type.group_resource == LEASES and endpoint.verb in surface.BODY_VERBS
    return handle if may_create_lease else handler


def wrap_with_read_warning(
    served: ServedApi, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap a request handler so that it warns about a read that real kube32 would reject.

    Kinds that kube32 does not serve at all are left out, because `kubectl get all` and `describe` list them unasked.
    """
    if endpoint.verb not in READ_VERBS or target.resource_type.group_resource not in served.resources:
        return handler

    async def handle_read(context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        error = served.check_resource(info) or surface.check_request_size(context.request, info)
        if error is None or surface.is_exempt(context.request, info):
            return await handler(context, accept)
        (text,) = _describe_rejection(error)
        if info.subresource == "status" and error.code == 404:
            text += "; read the object itself, which includes its status"
        if isinstance(error, surface.OlderFirmwareError):
            text += f"; {USE_RELEASE_0_2}"
        return await read_with_warning(handler, context, accept, text)

    return handle_read


async def read_with_warning(
    handler: HandlerFunc, context: RequestContext, accept: str, text: str
) -> web.StreamResponse:
    """Handle a read and add a warning to its response, even if that is a stream, which sends its headers early."""
    header = build_warning_header(text)
    context.stream_headers.add(*header)
    response = await handler(context, accept)
    if header not in response.headers.items():  # Only lists and streams start from the stream headers.
        response.headers.add(*header)
    return response


def wrap_with_warnings(
    blobs: BlobStore, rules: WarningRules, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget
) -> HandlerFunc:
    """Wrap a request handler so that it warns about a write that real kube32 would treat differently."""
    # A Binding is not stored, but changes a pod. A review changes nothing, and tests use one to check a Role.
    changes_objects = target.resource_type.is_stored or target.resource_type.kind == "Binding"
    if endpoint.verb in READ_VERBS or not changes_objects:
        return handler
    has_pod_spec = not endpoint.subresource and target.resource_type.group_resource in get_ignored_fields(
        rules.firmware
    )

    async def handle_write(context: RequestContext, accept: str) -> web.StreamResponse:
        response = await handler(context, accept)
        if surface.is_exempt(context.request, context.info):
            return response
        if isinstance(response, web.Response) and isinstance(response.body, bytes):
            data = await context.request.read() if surface.has_object_body(context) else b""
            differences = _find_differences(context, data, response.body, rules)
            if data and has_pod_spec and b"wasm" in response.body:
                differences.messages.extend(
                    _find_wasm_config_errors(None if "dryRun" in context.query else blobs, response.body)
                )
            if differences.messages:
                _add_warning(response, differences, response.body)
        return response

    return handle_write


def add_board_warning(
    warnings: Sequence[str],
    verb: str,
    resource_type: ResourceType,
    body: JsonObject,
    stored: JsonObject,
    *,
    blobs: BlobStore | None,
    rules: WarningRules,
) -> list[str]:
    """Return the registry's `warnings` about an in-process write, with the one that it would also get over HTTP."""
    group_resource = resource_type.group_resource
    result = orjson.dumps(stored)
    served = get_served_api(rules.firmware)
    error = served.check_manifest(verb, resource_type, body) or _check_stored_size(served, group_resource, result)
    messages = _describe_rejection(error)
    is_served_later = isinstance(error, surface.OlderFirmwareError)
    if error is None and verb == "create" and (error := served.check_write(verb, resource_type, body, form="create")):
        messages.append(f"{error.message}, so real boards would reject this object from Helm 3, which sends nulls")
    ignored = Differences([], is_ignored_here=_lacks_controller(served, group_resource))
    if group_resource in get_ignored_fields(rules.firmware):
        ignored = _describe_ignored_fields(group_resource, body, result, rules)
        messages += (*ignored.messages, *_find_wasm_config_errors(blobs, result))
    differences = ignored._replace(messages=messages, needs_release_0_2=ignored.needs_release_0_2 or is_served_later)
    return _merge_warnings(warnings, differences, result) if messages else list(warnings)


def list_ignored_field_warnings(
    group_resource: GroupResource, body: JsonObject, stored: JsonObject, rules: WarningRules
) -> list[str]:
    """Return only the part of a write's warning that names ignored fields, with its remedies.

    A field that has its default value is left out, because the caller may have copied it from a stored object.
    """
    if group_resource not in get_ignored_fields(rules.firmware):
        return []
    result = orjson.dumps(stored)
    rules = rules._replace(checks_quantities=False, checks_defaults=False)
    ignored = _describe_ignored_fields(group_resource, body, result, rules)
    return _merge_warnings([], ignored, result) if ignored.messages else []


def _find_differences(context: RequestContext, data: bytes, result: bytes, rules: WarningRules) -> Differences:
    request = context.request
    info = context.info
    group_resource = context.resource_type.group_resource
    served = get_served_api(rules.firmware)
    error = served.check_route(request, info) or surface.check_request_size(request, info)
    ignored = Differences([], is_ignored_here=_lacks_controller(served, group_resource))
    has_ignored_fields = group_resource in get_ignored_fields(rules.firmware)
    if data.startswith(b"k8s\0"):  # Decoding protobuf again is expensive.
        needs_body = error is None and (has_ignored_fields or b'"generateName"' in result)
    else:
        needs_body = has_ignored_fields or b'"generateName"' in data or not data.startswith(b"{")
        if rules.firmware.api.refuses_unsupported_fields and not needs_body:
            needs_body = may_have_refused_values(group_resource, data)
    if data and needs_body:
        body = surface.parse_body(context, data)
        error = error or served.check_body(info, body, surface.get_body_form(context, data))
        if has_ignored_fields:
            ignored = _describe_ignored_fields(group_resource, body, result, rules)
    if error is None and data:
        error = _check_stored_size(served, group_resource, result)
    if error is None:
        return ignored
    return ignored._replace(
        messages=_describe_rejection(error) + ignored.messages,
        needs_release_0_2=ignored.needs_release_0_2 or isinstance(error, surface.OlderFirmwareError),
    )


def _lacks_controller(served: ServedApi, group_resource: GroupResource) -> bool:
    """Return whether only the `kubernetes` profile reconciles a kind."""
    return group_resource in KIND_CONTROLLERS and group_resource not in served.resources


def _describe_ignored_fields(
    group_resource: GroupResource, body: Any, result: bytes, rules: WarningRules
) -> Differences:
    """Call `describe_ignored_fields`, but recommend Kestrel only if it has no warning about the stored `result`."""
    ignored = describe_ignored_fields(group_resource, body, rules)
    if not ignored.needs_kestrel or group_resource == NODES:
        return ignored
    from kube32_sim.features.boards.kestrel_warnings import describe_pods

    # A client can ask for a response without the spec, such as a Table.
    stored = orjson.loads(result) if result.startswith(b"{") else {}
    if rules.cache is None or "spec" not in stored:
        return ignored._replace(needs_kestrel=False)
    stored["spec"].pop("nodeName", None)  # kube32's scheduler binds a pod while it is being created.
    return ignored._replace(needs_kestrel=not describe_pods(rules.cache, group_resource, stored, rules.firmware.traits))


def _check_stored_size(served: ServedApi, group_resource: GroupResource, result: bytes) -> ApiError | None:
    if len(result) <= surface.MAX_OBJECT_BYTES or group_resource not in served.persisted:
        return None
    return surface.check_object_size(surface.estimate_stored_size(orjson.loads(result)))


def _describe_rejection(error: ApiError | None) -> list[str]:
    return [] if error is None else [surface.describe_rejection(error)]


def _find_wasm_config_errors(blobs: BlobStore | None, result: bytes) -> Iterator[str]:
    """Yield warnings about a pod's or workload's invalid Wasm module annotations.

    `result` is the response body of the write. These mistakes are not errors, because kube32 accepts them.
    `blobs` is None for a dry run, which does not store its module.
    """
    if not result.startswith(b"{") or b'"kube32.io/wasm-s' not in result:
        return
    obj = orjson.loads(result)
    pod = get_nested(obj, "spec.template") or obj
    annotations = get_nested(pod, "metadata.annotations") or {}
    if annotations.keys() & (WASM_SHA256, WASM_SIZE) and blobs is not None:
        digest = annotations.get(WASM_SHA256, "")
        size = len(blobs.read(digest)) if is_sha256(digest) else 0
        if not size:
            yield f"{WASM_SHA256} names no stored module, so a board cannot download it; set kube32.io/wasm-base64"
        elif annotations.get(WASM_SIZE, str(size)) != str(size):
            yield f"{WASM_SIZE} should be {size}, the size of the stored module"


def _add_warning(response: web.Response, differences: Differences, result: bytes) -> None:
    warnings = parse_warning_headers(response.headers.popall("Warning", ()))
    response.headers.extend([build_warning_header(text) for text in _merge_warnings(warnings, differences, result)])


def _merge_warnings(warnings: Sequence[str], differences: Differences, result: bytes) -> list[str]:
    """Return `warnings` and one more, which joins the messages of `differences`.

    A warning that no controller reconciles the kind becomes part of the new one. The `kubernetes` profile is advised
    only if this server ignores a field, or lacks the kind's controller, and never for an object that uses pins.
    """
    merged = [text for text in warnings if text.startswith(WARNING_PREFIX)]
    remedies = [USE_RELEASE_0_2] if differences.needs_release_0_2 else []
    if differences.needs_kestrel:
        remedies.append("use --profile kestrel to apply such scheduling rules")
    if differences.is_ignored_here and not _HARDWARE_RESOURCE.search(result):
        remedies.append("use --profile kubernetes to simulate Kubernetes")
    advice = [", or ".join(remedies)] if remedies else []
    unreconciled = [text.removesuffix(f"; {USE_RELEASE_0_2}") for text in merged]  # The advice has that remedy.
    return [*(text for text in warnings if text not in merged), "; ".join(differences.messages + advice + unreconciled)]
