"""Decode and check JSON, YAML and protobuf request bodies.

Decoded resource objects omit apiVersion and kind, which their resource type supplies.
"""

from collections.abc import Container
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from kube32_sim.apimachinery import groupkinds, schema
from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.redaction import REDACTED, is_sensitive, redact_message
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.serializer import field_validation as strictness
from kube32_sim.apimachinery.serializer import jsontext, yamltext
from kube32_sim.apimachinery.serializer.decode import (
    DecodeError,
    InexactNumberError,
    build_undecodable_body_error,
    decode_value,
)
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.serializer.decode.scalars import strip_exact_numbers
from kube32_sim.apimachinery.strategy import Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource

# Kinds that are accepted in any API version.
_ANY_VERSION_KINDS = ("Eviction",)
_TYPE_META = 'struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string "json:\\"kind,omitempty\\"" }'
_MAX_SUMMARY_BYTES = 30


@cache
def build_body_type(group: str, version: str, kind: str) -> ResourceType:
    """Build a ResourceType for a kind that appears only in request bodies, such as Binding or Scale."""
    key = schema.find_definition_key(group, version, kind) or ""
    return ResourceType(
        group, version, kind, plural="", singular="", namespaced=True, schema=key, verbs=(), strategy=Strategy()
    )


def get_subresource_body_type(resource_type: ResourceType, sub: Subresource, data: bytes) -> ResourceType:
    """Return the type of a subresource's body. For an Eviction, `data` determines the version."""
    version = sub.version or resource_type.version
    if sub.kind == "Eviction" and b"policy/v1beta1" in data:
        version = "v1beta1"  # older clients still send this version
    return build_body_type(sub.group or resource_type.group, version, sub.kind)


def decode_body(
    data: bytes, media: str, resource_type: ResourceType, field_validation: str, *, ignored_fields: Container[str] = ()
) -> tuple[JsonObject, list[str]]:
    """Decode the body of a create or update, and return the object and any warnings.

    Args:
        media: `json`, `yaml` or `protobuf`.
        field_validation: How to treat unknown and duplicate fields: Strict, Warn or Ignore.
        ignored_fields: The paths of unknown fields that are dropped without a warning or an error.

    Raises:
        ApiError: The body is malformed, has the wrong type, or fails strict validation.
    """
    try:
        body = _parse_body(data, media, (resource_type.api_version, resource_type.kind))
    except _UnreadableBodyError as error:
        raise _build_unrecognized_body_error(data, resource_type, str(error)) from None
    try:
        _check_type(body, resource_type)
    except ApiError as error:
        if resource_type.custom is not None and field_validation != strictness.IGNORE:
            error.warnings = _find_unknown_fields(body, resource_type)
        raise
    obj, unknown = _decode(body, resource_type)
    resource_type.strategy.after_decode(obj, body.value)
    if field_validation == strictness.IGNORE:
        return obj, body.warnings
    strict_errors = _collect_strict_errors(body, [path for path in unknown if path not in ignored_fields])
    if strict_errors and field_validation == strictness.STRICT:
        raise build_undecodable_body_error(
            resource_type.kind, resource_type.version, resource_type.kind, strictness.format_strict_error(strict_errors)
        )
    return obj, strict_errors + body.warnings


def decode_untyped(data: bytes, media: str, expected: tuple[str, str] = ("v1", "DeleteOptions")) -> JsonObject:
    """Decode a body without a schema, or raise a 400 ApiError.

    `expected` is the (apiVersion, kind) to assume if a protobuf body does not specify its type.
    """
    try:
        body = _parse_body(data, media, expected)
    except _UnreadableBodyError as error:
        raise bad_request(str(error)) from None
    type_meta = {"apiVersion": body.api_version, "kind": body.kind}
    return {**{name: text for name, text in type_meta.items() if text}, **body.value}


@dataclass(slots=True)
class _ParsedBody:
    """A request body that has been parsed, but not yet decoded against a schema.

    For JSON, `may_have_duplicates` is true if a key might be repeated. For YAML, `duplicate_keys` holds a message for
    each repeated key. `exact` is false if parsing may have lost the original text of a number.
    """

    data: bytes
    value: JsonObject
    api_version: str = ""
    kind: str = ""
    exact: bool = False
    may_have_duplicates: bool = False
    duplicate_keys: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class _UnreadableBodyError(ValueError):
    """The body cannot be parsed as an API object. The message matches upstream's."""


def _parse_body(data: bytes, media: str, type_meta: tuple[str, str]) -> _ParsedBody:
    """Parse a body. `type_meta` is the (apiVersion, kind) that the request path implies."""
    if media == "protobuf":
        return _read_protobuf(data, type_meta)
    try:
        body = _read_yaml(data) if media == "yaml" else _read_json(data)
        body.api_version = _pop_type_field(body.value, "apiVersion")
        body.kind = _pop_type_field(body.value, "kind")
    except jsontext.JsonError as error:
        raise _UnreadableBodyError(f"couldn't get version/kind; json parse error: {error}") from None
    return body


def _read_json(data: bytes) -> _ParsedBody:
    value = jsontext.loads(data)
    may_repeat = jsontext.may_have_duplicate_keys(data, jsontext.encode_within_limits(value))
    if may_repeat:
        value = strip_exact_numbers(jsontext.loads_exact(data))  # Fields without a type are stored as parsed.
    return _ParsedBody(data, _require_object(value), may_have_duplicates=may_repeat)


def _read_yaml(data: bytes) -> _ParsedBody:
    try:
        value, duplicates = yamltext.loads(data)
    except yamltext.YamlError as error:
        raise _UnreadableBodyError(str(error)) from None
    jsontext.encode_within_limits(value)
    return _ParsedBody(data, _require_object(value), exact=True, duplicate_keys=duplicates)


def _read_protobuf(data: bytes, type_meta: tuple[str, str]) -> _ParsedBody:
    from kube32_sim.apimachinery.serializer import protobuf

    api_version, kind, value = protobuf.decode(data, type_meta)
    value.pop("apiVersion", None)
    value.pop("kind", None)
    return _ParsedBody(data, value, api_version, kind, exact=True)


def _require_object(value: Any) -> JsonObject:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise jsontext.JsonError(
            f"json: cannot unmarshal {get_json_type_name(value)} into Go value of type {_TYPE_META}"
        )
    return value


def _pop_type_field(value: JsonObject, name: str) -> str:
    """Remove the field `name` (apiVersion or kind) and return its value, or "" if it is absent."""
    text = value.pop(name, None)
    if text is None or isinstance(text, str):
        return text or ""
    raise jsontext.JsonError(
        f"json: cannot unmarshal {get_json_type_name(text)} into Go struct field .{name} of type string"
    )


def _build_unrecognized_body_error(data: bytes, resource_type: ResourceType, reason: str) -> ApiError:
    summary = _summarize_body(data)
    if is_sensitive(resource_type):
        reason = redact_message(reason)
        summary = REDACTED
    return bad_request(
        f"the object provided is unrecognized (must be of type {resource_type.kind}): {reason} ({summary})"
    )


def _summarize_body(data: bytes) -> str:
    """Return the start of a body for an error message: as text if it looks like JSON, otherwise in hex."""
    if not data:
        return "<empty>"
    start = data[:_MAX_SUMMARY_BYTES]
    text = start.decode("utf-8", "replace") if start.startswith(b"{") else start.hex()
    return f"{text} ..." if len(data) > _MAX_SUMMARY_BYTES else text


def _check_type(body: _ParsedBody, resource_type: ResourceType) -> None:
    """Check a body's apiVersion and kind against the request path, raising an ApiError on a mismatch.

    Built-in resources may omit both fields, and an Eviction may use another API version. Custom resources must set both
    fields, but only their apiVersion is compared here.
    """
    if resource_type.unstructured:
        _require_type_meta(body, resource_type)
    api_version = body.api_version or resource_type.api_version
    kind = body.kind or resource_type.kind
    if api_version == resource_type.api_version and kind == resource_type.kind:
        return
    if not resource_type.unstructured:
        reason = groupkinds.describe_kind_mismatch(api_version, kind, resource_type.group, resource_type.kind)
        if reason is not None:
            raise build_undecodable_body_error(kind, api_version, resource_type.kind, reason)
    if api_version != resource_type.api_version and resource_type.kind not in _ANY_VERSION_KINDS:
        raise groupkinds.build_version_mismatch_error(api_version, resource_type.api_version)


def _find_unknown_fields(body: _ParsedBody, resource_type: ResourceType) -> list[str]:
    """Return the unknown-field warnings that upstream adds when it rejects a custom resource's version."""
    if resource_type.custom is None or not body.kind or body.api_version in ("", resource_type.api_version):
        return []
    other = resource_type.custom.get_sibling(body.api_version)
    if not body.api_version.startswith(f"{resource_type.group}/"):
        return []
    if other is None:
        return [strictness.format_unknown_field(name) for name in sorted(body.value) if name != "metadata"]
    try:
        return [strictness.format_unknown_field(path) for path in other.prune(body.value)[1]]
    except DecodeError:
        return []


def _require_type_meta(body: _ParsedBody, resource_type: ResourceType) -> None:
    """Require the explicit apiVersion and kind that a custom resource must have."""
    if not body.kind:
        text = body.data.decode("utf-8", "replace")
        raise _build_unrecognized_body_error(body.data, resource_type, f"Object 'Kind' is missing in '{text}'")
    if not body.api_version:
        raise groupkinds.build_version_mismatch_error("", resource_type.api_version)


def _decode(body: _ParsedBody, resource_type: ResourceType) -> tuple[JsonObject, list[str]]:
    if not resource_type.schema:
        return decode_custom_resource(body.value, body.kind, resource_type)
    try:
        return decode_value(
            body.value,
            resource_type.schema,
            exact=not body.exact,
            warnings=body.warnings,
            lenient=resource_type.lenient,
        )
    except InexactNumberError:
        body.value = jsontext.loads_exact(body.data)
        body.value.pop("apiVersion", None)
        body.value.pop("kind", None)
        body.exact = True
        return _decode(body, resource_type)
    except DecodeError as error:
        raise build_undecodable_body_error(
            resource_type.kind, resource_type.version, resource_type.kind, str(error)
        ) from None


def _collect_strict_errors(body: _ParsedBody, unknown: list[str]) -> list[str]:
    if body.may_have_duplicates:
        return strictness.find_strict_errors(body.data, unknown)
    return [*body.duplicate_keys, *map(strictness.format_unknown_field, unknown)][: strictness.MAX_STRICT_ERRORS]
