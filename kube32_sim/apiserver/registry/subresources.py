"""Dispatch subresource writes, and implement the scale subresource.

`status`, `finalize`, `ephemeralcontainers`, `resize` and `approval` are ordinary updates, which a strategy
distinguishes by `WriteContext.subresource`.
"""

from collections.abc import Callable
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.options import WriteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import check_name
from kube32_sim.apis.autoscaling import scale
from kube32_sim.apis.sim.annotations import without_preemption
from kube32_sim.apiserver.admission.request import CREATE
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.endpoints.bodies import build_body_type
from kube32_sim.apiserver.endpoints.patch import Patcher
from kube32_sim.apiserver.registry.binding import SUCCESS, bind
from kube32_sim.apiserver.registry.eviction import evict
from kube32_sim.apiserver.registry.identity import (
    build_conflict_error,
    build_precondition_error,
    ensure_namespace_matches,
)
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.lists import convert_stored
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.tokens import create_token
from kube32_sim.apiserver.registry.write import SubresourceView, TransformFunc


async def create(registry: Registry, request: WriteRequest, body: JsonObject) -> JsonObject:
    """Handle a POST to a subresource such as pods/binding, and return the response with apiVersion and kind."""
    if not request.resource_type.is_stored:
        return await registry.virtual.post(request, body)
    if request.subresource == "activate":
        return await activate(registry, request)
    ensure_namespace_matches(request, body.setdefault("metadata", {}))
    body = await _admit(registry, request, body)
    if request.subresource == "binding":
        return await bind(registry, request, body)
    if request.subresource == "eviction":
        await evict(registry, request, body)
        return dict(SUCCESS)
    if request.subresource == "token":
        return create_token(registry, request, body)
    raise errors.method_not_allowed()


async def activate(registry: Registry, request: WriteRequest) -> JsonObject:
    """Set a Device's `status.lastUsedAt` to the current time and return a success Status.

    The time is persisted so that the leader can see it.
    """
    used = {"lastUsedAt": format_rfc3339_micro(registry.clock.now())}
    await registry.update_without_strategy(request, lambda device: device | {"status": device["status"] | used})
    return SUCCESS | {"code": 200}


async def _admit(registry: Registry, request: WriteRequest, body: JsonObject) -> JsonObject:
    sub = request.resource_type.get_subresource(request.subresource)
    if sub is None:
        return body
    body_type = build_body_type(
        sub.group or request.resource_type.group, sub.version or request.resource_type.version, sub.kind
    )
    plain = {name: value for name, value in body.items() if name not in ("apiVersion", "kind")}
    return await registry.admit(request, CREATE, plain, body_type)


async def update(registry: Registry, request: WriteRequest, body: JsonObject) -> JsonObject:
    """Handle a PUT to a subresource and return the resulting object."""
    if request.subresource == "scale":
        ensure_namespace_matches(request, body.setdefault("metadata", {}))
        check_name(body["metadata"], request.name)
        if uid := body["metadata"].get("uid"):
            actual = registry.get(request).uid
            if uid != actual:
                raise build_precondition_error(request, "UID", uid, actual)
        return await put_scale(registry, request, lambda _: body)
    if request.subresource == "recreate":  # Like `unbind`, this is available only in process.
        return (await registry.recreate(request, body)).copy()
    if request.subresource == "unbind":
        return await unbind(registry, request, body)
    result = await registry.update(request, body)
    return {"kind": request.resource_type.kind, "apiVersion": request.resource_type.api_version, **result.get_object()}


async def get_scale(registry: Registry, request: WriteRequest) -> JsonObject:
    stored = await convert_stored(request.resource_type, registry.get(request))
    return _complete_scale(registry, scale.to_scale(request.resource_type, stored.get_object()))


def _complete_scale(registry: Registry, body: JsonObject) -> JsonObject:
    return body | {"spec": {"replicas": 0} | body["spec"]} if registry.rules.keeps_zero_scale else body


async def put_scale(
    registry: Registry, request: WriteRequest, transform: Callable[[JsonObject], JsonObject]
) -> JsonObject:
    """Update an object through its Scale. `transform` computes the new Scale from the current one."""
    resource_type = request.resource_type
    writer = registry.build_manager_info(request)

    def apply(shared: JsonObject) -> JsonObject:
        current: JsonObject = orjson.loads(orjson.dumps(shared))
        before = scale.to_scale(resource_type, current, scale.UNSET_REPLICAS)
        after = transform(_complete_scale(registry, scale.to_scale(resource_type, current, scale.UNSET_REPLICAS)))
        if request.strict and registry.rules.ignores_stale_versions:
            after["metadata"].pop("resourceVersion", None)
        registry.fields.update_scale(writer, current, before, after)
        return scale.apply_scale(resource_type, current, after)

    return await _write_scale(registry, request, apply)


async def patch_scale(
    registry: Registry,
    request: WriteRequest,
    patch: Patcher | ApplyConfiguration,
    options: WriteOptions,
) -> JsonObject:
    """Patch or server-side apply an object's Scale."""
    if isinstance(patch, Patcher):

        def apply_patch(current: JsonObject) -> JsonObject:
            obj, patch_warnings = patch.apply(current, options.field_validation)
            request.warn(patch_warnings)
            return obj

        return await put_scale(registry, request, apply_patch)
    request.warn(patch.warnings)
    resource_type = request.resource_type
    writer = registry.build_manager_info(request)

    def apply(shared: JsonObject) -> JsonObject:
        current: JsonObject = orjson.loads(orjson.dumps(shared))
        before = scale.to_scale(resource_type, current, scale.UNSET_REPLICAS)
        after = registry.fields.apply_scale(writer, current, before, patch.value, force=options.force)
        after = {name: value for name, value in after.items() if name not in ("apiVersion", "kind")}
        return scale.apply_scale(resource_type, current, patch.decode(after))

    return await _write_scale(registry, request, apply)


async def _write_scale(registry: Registry, request: WriteRequest, apply: TransformFunc) -> JsonObject:
    def to_parent(obj: JsonObject, after: JsonObject) -> JsonObject:
        return scale.apply_scale(request.resource_type, orjson.loads(orjson.dumps(obj)), after)

    view = SubresourceView(
        "scale",
        build_body_type("autoscaling", "v1", scale.KIND),
        partial(_strip_scale_type_meta, request.resource_type),
        to_parent,
    )
    result = await registry.patch(request._replace(subresource=""), apply, managed=True, view=view)
    return _complete_scale(registry, scale.to_scale(request.resource_type, result.get_object(), 0))


def _strip_scale_type_meta(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
    body = scale.to_scale(resource_type, obj, 0)
    return {name: value for name, value in body.items() if name not in ("apiVersion", "kind")}


async def unbind(registry: Registry, request: WriteRequest, pod: JsonObject) -> JsonObject:
    """Replace the stored pod's spec and status with those of `pod`, which the caller has already unbound.

    Return the updated pod, or raise a 409 ApiError if the resourceVersion of `pod` is out of date. Only in-process
    clients can call this, because no resource type lists `unbind` as a subresource.
    """
    resource_type = request.resource_type

    def transform(current: JsonObject) -> JsonObject:
        if current["metadata"]["resourceVersion"] != pod["metadata"]["resourceVersion"]:
            raise build_conflict_error(request)
        # The pod now waits for another reason than an earlier preemption, so it may preempt others again.
        return {**without_preemption(current), "spec": pod["spec"], "status": pod["status"]}

    result = await registry.update_without_strategy(request, transform)
    return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **result.get_object()}
