"""Bodies of requests, from bytes to decoded objects: JSON, YAML or protobuf, with the checks that come with them.

`decode_body` is for creates and updates, `decode_untyped` for the options of a delete, `patcher` for patches (the work
is done in `patch`).  Objects leave here without apiVersion and kind: a type's row says them.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cache
from typing import Any

from kube32_sim.apimachinery import groupkinds, schema
from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.redaction import REDACTED, is_sensitive, redact_message
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.serializer import field_validation as strictness
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.decode import DecodeError, InexactNumberError, decode_error, decode_value
from kube32_sim.apimachinery.serializer.decode.diagnose import json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.decoding import decode_custom
from kube32_sim.apiserver.endpoints.patch import Patcher

__all__ = ["Patcher", "build_body_type", "create_patcher", "decode_body", "decode_untyped"]

#: Kinds that a path takes in every version there is.
_ANY_VERSION_KINDS = ("Eviction",)
_TYPE_META = 'struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string "json:\\"kind,omitempty\\"" }'
_MAX_SUMMARY_BYTES = 30


@cache
def build_body_type(group: str, version: str, kind: str) -> ResourceType:
    """A row for a kind that is only a body, such as Binding or Scale."""
    key = schema.key_for(group, version, kind) or ""
    return ResourceType(group, version, kind, plural="", singular="", namespaced=True, schema=key, verbs=())


def get_subresource_body_type(resource_type: ResourceType, sub: Subresource, data: bytes) -> ResourceType:
    """A row for what is posted or put to a subresource.  data: the body; it says which version of an Eviction it is."""
    version = sub.version or resource_type.version
    if sub.kind == "Eviction" and b"policy/v1beta1" in data:
        version = "v1beta1"  # old clients evict by the version that was served before
    return build_body_type(sub.group or resource_type.group, version, sub.kind)


def create_patcher(data: bytes, content_type: str, resource_type: ResourceType) -> Patcher:
    """What a PATCH body does to an object; raises ApiError 415 for a kind of patch that the type does not take."""
    return Patcher(data, content_type, resource_type)


def decode_body(
    data: bytes, media: str, resource_type: ResourceType, field_validation: str
) -> tuple[JsonObject, list[str]]:
    """The object that a body holds, and texts of warnings.

    media: `json`, `yaml` or `protobuf`.  resource_type: the type expected.  field_validation: what to do about unknown
    and repeated fields: Strict (refuse, 400), Warn or Ignore.  Raises ApiError.
    """
    try:
        body = _read(data, media, (resource_type.api_version, resource_type.kind))
    except _UnreadableBodyError as error:
        raise _unrecognized_error(data, resource_type, str(error)) from None
    try:
        _check_type(body, resource_type)
    except ApiError as error:
        if resource_type.custom is not None and field_validation != strictness.IGNORE:
            error.warnings = _find_unknown_fields(body, resource_type)
        raise
    obj, unknown = _decode(body, resource_type)
    if field_validation == strictness.IGNORE:
        return obj, []
    faults = _collect_strict_errors(body, unknown)
    if faults and field_validation == strictness.STRICT:
        raise decode_error(
            resource_type.kind, resource_type.version, resource_type.kind, strictness.format_strict_error(faults)
        )
    return obj, faults


def decode_untyped(data: bytes, media: str) -> JsonObject:
    """The JSON object that the body of a delete holds, of whatever kind and content; raises ApiError 400."""
    try:
        body = _read(data, media, ("v1", "DeleteOptions"))
    except _UnreadableBodyError as error:
        raise bad_request(str(error)) from None
    named = {"apiVersion": body.api_version, "kind": body.kind}
    return {**{name: text for name, text in named.items() if text}, **body.value}


@dataclass(slots=True)
class _Body:
    """A body as a JSON object.  may_have_duplicates: a key may occur twice in the JSON text; repeated: keys that do in
    YAML."""

    data: bytes
    value: JsonObject
    api_version: str = ""
    kind: str = ""
    exact: bool = False
    may_have_duplicates: bool = False
    duplicate_keys: list[str] = field(default_factory=list)


class _UnreadableBodyError(ValueError):
    """A body that is no object with a version and a kind; the message is upstream's."""


def _read(data: bytes, media: str, named: tuple[str, str]) -> _Body:
    """named: apiVersion and kind that the request is about."""
    if media == "protobuf":
        return _read_protobuf(data, named)
    try:
        body = _read_yaml(data) if media == "yaml" else _read_json(data)
        body.api_version = _pop_type_field(body.value, "apiVersion")
        body.kind = _pop_type_field(body.value, "kind")
    except jsontext.JsonError as error:
        raise _UnreadableBodyError(f"couldn't get version/kind; json parse error: {error}") from None
    return body


def _read_json(data: bytes) -> _Body:
    value = jsontext.loads(data)
    may_repeat = jsontext.may_have_duplicate_keys(data, jsontext.check_limits(value))
    if may_repeat:
        value = jsontext.loads_exact(data)
    return _Body(data, _require_object(value), exact=may_repeat, may_have_duplicates=may_repeat)


def _read_yaml(data: bytes) -> _Body:
    from kube32_sim.apimachinery.serializer import yamltext

    try:
        value, repeated = yamltext.loads(data)
    except yamltext.YamlError as error:
        raise _UnreadableBodyError(str(error)) from None
    jsontext.check_limits(value)
    return _Body(data, _require_object(value), exact=True, duplicate_keys=repeated)


def _read_protobuf(data: bytes, named: tuple[str, str]) -> _Body:
    from kube32_sim.apimachinery.serializer import protobuf

    api_version, kind, value = protobuf.decode(data, named)
    value.pop("apiVersion", None)
    value.pop("kind", None)
    return _Body(data, value, api_version, kind, exact=True)


def _require_object(value: Any) -> JsonObject:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise jsontext.JsonError(f"json: cannot unmarshal {json_type_name(value)} into Go value of type {_TYPE_META}")
    return value


def _pop_type_field(value: JsonObject, name: str) -> str:
    """Take apiVersion or kind out of the object; "" where it says none."""
    text = value.pop(name, None)
    if text is None or isinstance(text, str):
        return text or ""
    raise jsontext.JsonError(
        f"json: cannot unmarshal {json_type_name(text)} into Go struct field .{name} of type string"
    )


def _unrecognized_error(data: bytes, resource_type: ResourceType, reason: str) -> ApiError:
    shown = _summarize(data)
    if is_sensitive(resource_type):
        reason, shown = redact_message(reason), REDACTED
    return bad_request(
        f"the object provided is unrecognized (must be of type {resource_type.kind}): {reason} ({shown})"
    )


def _summarize(data: bytes) -> str:
    """The start of a body: as it is where it looks like JSON, else in hexadecimal."""
    if not data:
        return "<empty>"
    start = data[:_MAX_SUMMARY_BYTES]
    text = start.decode("utf-8", "replace") if start.startswith(b"{") else start.hex()
    return f"{text} ..." if len(data) > _MAX_SUMMARY_BYTES else text


def _check_type(body: _Body, resource_type: ResourceType) -> None:
    """Refuse a body of another kind or version than the path's; what it leaves out is taken from there."""
    if resource_type.names_in_list:
        _require_type_meta(body, resource_type)
    api_version, kind = body.api_version or resource_type.api_version, body.kind or resource_type.kind
    if api_version == resource_type.api_version and kind == resource_type.kind:
        return
    if not resource_type.names_in_list:
        reason = groupkinds.kind_mismatch_message(api_version, kind, resource_type.group, resource_type.kind)
        if reason is not None:
            raise decode_error(kind, api_version, resource_type.kind, reason)
    if api_version != resource_type.api_version and resource_type.kind not in _ANY_VERSION_KINDS:
        raise groupkinds.version_mismatch_error(api_version, resource_type.api_version)


def _find_unknown_fields(body: _Body, resource_type: ResourceType) -> list[str]:
    """What the version of a body does not know, as upstream tells beside its refusal; an unknown one knows nothing."""
    if resource_type.custom is None or not body.kind or body.api_version in ("", resource_type.api_version):
        return []
    other = resource_type.custom.sibling(body.api_version)
    if other is None:
        return [strictness.unknown_field(name) for name in sorted(body.value) if name != "metadata"]
    try:
        return [strictness.unknown_field(path) for path in other.prune(body.value)[1]]
    except DecodeError:
        return []


def _require_type_meta(body: _Body, resource_type: ResourceType) -> None:
    """A custom resource must say what it is."""
    for name, value in (("Kind", body.kind), ("apiVersion", body.api_version)):
        if not value:
            text = body.data.decode("utf-8", "replace")
            raise _unrecognized_error(body.data, resource_type, f"Object '{name}' is missing in '{text}'")


def _decode(body: _Body, resource_type: ResourceType) -> tuple[JsonObject, list[str]]:
    if not resource_type.schema:
        return decode_custom(body.value, body.kind, resource_type)
    try:
        return decode_value(body.value, resource_type.schema, exact=not body.exact)
    except InexactNumberError:
        body.value = jsontext.loads_exact(body.data)
        body.value.pop("apiVersion", None)
        body.value.pop("kind", None)
        body.exact = True
        return _decode(body, resource_type)
    except DecodeError as error:
        raise decode_error(resource_type.kind, resource_type.version, resource_type.kind, str(error)) from None


def _collect_strict_errors(body: _Body, unknown: list[str]) -> list[str]:
    if body.may_have_duplicates:
        return strictness.find_strict_errors(body.data, unknown)
    return [*body.duplicate_keys, *map(strictness.unknown_field, unknown)][: strictness.MAX_STRICT_ERRORS]
