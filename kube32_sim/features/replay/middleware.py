"""Requests on their way into a recording."""

from __future__ import annotations

from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer import field_validation, jsontext, negotiation, yamltext
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.request_context import RequestContext, sanitize_text
from kube32_sim.features.replay.audit import METHODS, AuditEntry
from kube32_sim.features.replay.buffer import RecordingBuffer


async def record(
    buffer: RecordingBuffer, context: RequestContext, code: int, answer: object, now: float, revision: int
) -> None:
    """Note a write that was answered.  What is about the simulator itself (group `sim.kube32.io`) is no part of it."""
    info = context.info
    if info.verb not in METHODS or info.group == GROUP or not context.resource_type.stored:
        return
    body, content_type = await _read_body(context)
    buffer.record(
        AuditEntry(
            time=now,
            verb=info.verb,
            uri=context.request.rel_url.raw_path_qs,
            user=context.user.info(),
            agent=sanitize_text(context.request.headers.get("User-Agent", "")),
            body=body,
            content_type=content_type,
            code=code,
            created_name=_created_name(answer) if info.verb == "create" and code == 201 and not info.name else "",
            revision=revision,
        )
    )


async def _read_body(context: RequestContext) -> tuple[Any, str]:
    """(the body as JSON has it, how it was meant): it was read before, so it is at hand."""
    data = await context.request.read()
    if not data:
        return None, ""
    content_type = sanitize_text(context.request.headers.get("Content-Type", ""))
    try:
        if context.info.verb == "patch":
            return _decode_patch(data), content_type.partition(";")[0].strip()
        kind = negotiation.body_encoding(content_type)
        if kind == "protobuf" and context.info.verb in ("create", "update"):
            sub = context.resource_type.subresource(context.info.subresource)
            resource_type = (
                context.resource_type
                if sub is None
                else bodies.get_subresource_body_type(context.resource_type, sub, data)
            )
            obj, _ = bodies.decode_body(data, kind, resource_type, field_validation.IGNORE)
            return {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **obj}, negotiation.JSON
        return bodies.decode_untyped(data, kind), negotiation.JSON
    except (ApiError, ValueError):  # which was refused for that
        return None, ""


def _decode_patch(data: bytes) -> Any:
    """A patch as a value that can be written as JSON.  Raises JsonError, YamlError."""
    try:
        value = jsontext.loads(data)
    except jsontext.JsonError:
        value = yamltext.loads(data)[0]
    jsontext.check_limits(value)
    return value


def _created_name(answer: object) -> str:
    """The name of what was created."""
    body = answer.body if isinstance(answer, web.Response) else None
    try:
        obj = orjson.loads(body) if isinstance(body, bytes) else {}
    except orjson.JSONDecodeError:
        return ""
    return str((obj.get("metadata") or {}).get("name") or "") if isinstance(obj, dict) else ""
