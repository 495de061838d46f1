"""Convert completed HTTP write requests into recording entries."""

from __future__ import annotations

from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation, jsontext, negotiation, yamltext
from kube32_sim.apis.sim import GROUP, container_behaviors
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.request_context import RequestContext, sanitize_text
from kube32_sim.features.replay.audit import METHODS, AuditEntry
from kube32_sim.features.replay.buffer import RecordingBuffer


async def record(
    buffer: RecordingBuffer, context: RequestContext, code: int, response: object, now: float, revision: int
) -> None:
    """Record a completed write, unless it targets data that is not stored.

    Of the simulator's own types, only ContainerBehaviors are recorded, because they decide what pods do.
    """
    info = context.info
    if (
        info.verb not in METHODS
        or (info.group == GROUP and info.plural != container_behaviors.PLURAL)
        or not context.resource_type.is_stored
        or info.subresource in ("log", "exec", "attach")
    ):
        return
    data = await context.request.read()
    content_type = context.request.headers.get("Content-Type", "")
    body, content_type = decode_request_body(data, content_type, info, context.resource_type)
    buffer.record(
        AuditEntry(
            time=now,
            verb=info.verb,
            uri=context.request.rel_url.raw_path_qs,
            user=context.user.to_user_info(),
            user_agent=sanitize_text(context.request.headers.get("User-Agent", "")),
            body=body,
            content_type=content_type,
            code=code,
            created_name=_get_created_name(response) if info.verb == "create" and code == 201 and not info.name else "",
            revision=revision,
        )
    )


def decode_request_body(
    data: bytes, content_type: str, info: RequestInfo, resource_type: ResourceType
) -> tuple[Any, str]:
    """Return a request body as a JSON value, and the content type to replay it with. Return None if it is malformed."""
    if not data:
        return None, ""
    content_type = sanitize_text(content_type)
    try:
        if info.verb == "patch":
            return _decode_patch(data), content_type.partition(";")[0].strip()
        encoding = negotiation.get_body_encoding(content_type)
        if encoding == "protobuf" and info.verb in ("create", "update"):
            if (subresource := resource_type.get_subresource(info.subresource)) is not None:
                resource_type = bodies.get_subresource_body_type(resource_type, subresource, data)
            obj, _ = bodies.decode_body(data, encoding, resource_type, field_validation.IGNORE)
            return {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **obj}, negotiation.JSON
        return bodies.decode_untyped(data, encoding), negotiation.JSON
    except (ApiError, ValueError):  # the server rejected the malformed body too
        return None, ""


def _decode_patch(data: bytes) -> Any:
    """Decode a JSON or YAML patch into a JSON-serializable value. Raises JsonError or YamlError."""
    try:
        value = jsontext.loads(data)
    except jsontext.JsonError:
        value = yamltext.loads(data)[0]
    jsontext.encode_within_limits(value)
    return value


def _get_created_name(response: object) -> str:
    body = response.body if isinstance(response, web.Response) else None
    try:
        obj = orjson.loads(body) if isinstance(body, bytes) else {}
    except orjson.JSONDecodeError:
        return ""
    return str((obj.get("metadata") or {}).get("name") or "") if isinstance(obj, dict) else ""
