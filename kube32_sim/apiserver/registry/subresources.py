"""Subresources with rules of their own: scale here; `binding`, `eviction`, `tokens`, `logs`, `connections` beside it.

(`status`, `finalize`, `ephemeralcontainers`, `resize` and `approval` are ordinary updates: the kind's strategy sees
which one by `Context.subresource`.)
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.options import WriteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling import scale
from kube32_sim.apiserver.admission.request import CREATE
from kube32_sim.apiserver.endpoints.apply_configuration import Configuration
from kube32_sim.apiserver.endpoints.bodies import Patcher, expected
from kube32_sim.apiserver.registry.binding import SUCCESS, bind
from kube32_sim.apiserver.registry.dynamic_admission import SubresourceView
from kube32_sim.apiserver.registry.eviction import evict
from kube32_sim.apiserver.registry.identity import fit_namespace
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.steps import Change
from kube32_sim.apiserver.registry.tokens import token


async def create(registry: Registry, asked: WriteRequest, body: JsonObject) -> JsonObject:
    """POST to pods/binding, pods/eviction, serviceaccounts/token and the like: the answer, with apiVersion and kind."""
    if not asked.row.stored:
        return await registry.own.post(asked, body)
    fit_namespace(asked, body.setdefault("metadata", {}))
    body = await _admitted(registry, asked, body)
    if asked.subresource == "binding":
        return await bind(registry, asked, body)
    if asked.subresource == "eviction":
        await evict(registry, asked, body)
        return dict(SUCCESS)
    if asked.subresource == "token":
        return token(registry, asked, body)
    raise errors.method_not_allowed()


async def _admitted(registry: Registry, asked: WriteRequest, body: JsonObject) -> JsonObject:
    sub = asked.row.subresource(asked.subresource)
    if sub is None:
        return body
    kind = expected(sub.group or asked.row.group, sub.version or asked.row.version, sub.kind)
    plain = {name: value for name, value in body.items() if name not in ("apiVersion", "kind")}
    return await registry.admit(asked, CREATE, plain, kind)


async def update(registry: Registry, asked: WriteRequest, body: JsonObject) -> JsonObject:
    """PUT to a subresource that is not the object itself."""
    if asked.subresource == "scale":
        return await put_scale(registry, asked, lambda _: body)
    if asked.subresource == "unbind":
        return await unbind(registry, asked, body)
    result = await registry.update(asked, body)
    return {"kind": asked.row.kind, "apiVersion": asked.row.api_version, **result.object()}


# scale


def get_scale(registry: Registry, asked: WriteRequest) -> JsonObject:
    return scale.scale_of(asked.row, registry.get(asked).object())


async def put_scale(registry: Registry, asked: WriteRequest, change: Callable[[JsonObject], JsonObject]) -> JsonObject:
    """`change` makes the wanted Scale of the current one; the object is updated as by an ordinary update."""
    row, writer = asked.row, registry.writer(asked)

    def apply(shared: JsonObject) -> JsonObject:
        current: JsonObject = orjson.loads(orjson.dumps(shared))
        before = scale.scale_of(row, current, scale.UNSET)
        after = change(scale.scale_of(row, current, scale.UNSET))
        registry.fields.scaled(writer, current, before, after)
        return scale.apply_scale(row, current, after)

    return await _write_scale(registry, asked, apply)


async def patch_scale(
    registry: Registry, asked: WriteRequest, patch: Patcher | Configuration, wanted: WriteOptions, warnings: list[str]
) -> JsonObject:
    """The Scale is patched, or a configuration of it applied; `warnings` gets the patch's."""
    if isinstance(patch, Patcher):

        def patched(current: JsonObject) -> JsonObject:
            obj, found = patch.apply(current, wanted.field_validation)
            warnings.extend(found)
            return obj

        return await put_scale(registry, asked, patched)
    warnings.extend(patch.warnings)
    row, writer = asked.row, registry.writer(asked)

    def apply(shared: JsonObject) -> JsonObject:
        current: JsonObject = orjson.loads(orjson.dumps(shared))
        before = scale.scale_of(row, current, scale.UNSET)
        after = registry.fields.scale_applied(writer, current, before, patch.value, force=wanted.force)
        after = {name: value for name, value in after.items() if name not in ("apiVersion", "kind")}
        return scale.apply_scale(row, current, patch.decoded(after))

    return await _write_scale(registry, asked, apply)


async def _write_scale(registry: Registry, asked: WriteRequest, apply: Change) -> JsonObject:
    def back(obj: JsonObject, after: JsonObject) -> JsonObject:
        return scale.apply_scale(asked.row, orjson.loads(orjson.dumps(obj)), after)

    through = SubresourceView(
        "scale", expected("autoscaling", "v1", scale.KIND), partial(_plain_scale, asked.row), back
    )
    result = await registry.patch(asked._replace(subresource=""), apply, managed=True, through=through)
    return scale.scale_of(asked.row, result.object(), 0)


def _plain_scale(row: ResourceType, obj: JsonObject) -> JsonObject:
    return {name: value for name, value in scale.scale_of(row, obj, 0).items() if name not in ("apiVersion", "kind")}


async def unbind(registry: Registry, asked: WriteRequest, pod: JsonObject) -> JsonObject:
    """Replace a pod by its evicted form, provided it is still the one that was looked at (else 409).

    Only in-process clients can call this: no resource type lists `unbind` as a subresource.
    """
    row = asked.row

    def change(current: JsonObject) -> JsonObject:
        if current["metadata"]["resourceVersion"] != pod["metadata"]["resourceVersion"]:
            raise errors.conflict(row.group, row.plural, asked.name, errors.MODIFIED)
        return {**current, "spec": pod["spec"], "status": pod["status"]}

    result = await registry.finish(asked, change)
    return {"kind": row.kind, "apiVersion": row.api_version, **result.object()}
