"""Decode and validate the apiVersion, kind and metadata of `x-kubernetes-embedded-resource` values."""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required
from kube32_sim.apimachinery.schema import OBJECT_META
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_object_metadata
from kube32_sim.apimachinery.validation.names import validate_path_segment
from kube32_sim.apis.apiextensions.structural.values import to_go_json
from kube32_sim.apis.apiextensions.structural.visitor import build_child_path
from kube32_sim.apis.string_formats import can_parse
from kube32_sim.apis.validation import validate_format, validate_kind

_NOT_STRING_MSG = "must be a string"


class MalformedMetadataError(DecodeError):
    """An embedded resource that cannot be decoded."""

    def __init__(self, field_error: FieldError) -> None:
        super().__init__(str(field_error))
        self.field_error = field_error


def is_embedded(schema: JsonObject) -> bool:
    return bool(schema.get("x-kubernetes-embedded-resource"))


def coerce_metadata(value: Any, path: str) -> list[str]:
    """Decode an embedded resource's metadata in place, and return the paths of the unknown fields that were dropped.

    Raise `MalformedMetadataError` if the apiVersion, kind or metadata cannot be decoded.
    """
    if not isinstance(value, dict):
        return []
    for name in ("apiVersion", "kind"):
        if name in value and not isinstance(value[name], str):
            raise MalformedMetadataError(
                invalid_value(build_child_path(path, name), to_go_json(value[name]), _NOT_STRING_MSG)
            )
    if "metadata" not in value:
        return []
    metadata_path = build_child_path(path, "metadata")
    try:
        value["metadata"], unknown = decode_value(value["metadata"], OBJECT_META)
    except DecodeError as error:
        raise MalformedMetadataError(invalid_value(metadata_path, to_go_json(value["metadata"]), str(error))) from None
    return [f"{metadata_path}.{field}" for field in unknown]


def drop_malformed_metadata(value: Any) -> None:
    """Remove the fields that `coerce_metadata` would reject, for objects stored under an earlier schema."""
    if not isinstance(value, dict):
        return
    for name in ("apiVersion", "kind"):
        if not isinstance(value.get(name, ""), str):
            del value[name]
    metadata = value.get("metadata")
    if isinstance(metadata, dict):
        value["metadata"] = {name: item for name, item in metadata.items() if _is_decodable({name: item})}
    elif metadata is not None:
        del value["metadata"]


def _is_decodable(metadata: JsonObject) -> bool:
    return can_parse(decode_value, metadata, OBJECT_META)


def validate_embedded_resource(value: Any, path: str) -> list[FieldError]:
    """Validate the apiVersion, kind and metadata of an embedded resource."""
    if not isinstance(value, dict):
        return []
    errors = [required(build_child_path(path, name)) for name in ("apiVersion", "kind") if name not in value]
    for name, item in value.items():
        if name == "apiVersion":
            errors += _validate_string_field(item, build_child_path(path, name), _validate_api_version)
        elif name == "kind":
            errors += _validate_string_field(item, build_child_path(path, name), validate_kind)
        elif name == "metadata":
            errors += _validate_metadata(item, build_child_path(path, name))
    return errors


def _validate_string_field(value: Any, path: str, rule: Callable[[str], list[str]]) -> list[FieldError]:
    if not isinstance(value, str):
        return [invalid_value(path, to_go_json(value), _NOT_STRING_MSG)]
    if not value:
        return [invalid_value(path, value, "must not be empty")]
    return validate_format(value, rule, path)


def _validate_api_version(version: str) -> list[str]:
    return [f"unexpected GroupVersion string: {version}"] if version.count("/") > 1 else []


def _validate_metadata(value: Any, path: str) -> list[FieldError]:
    try:
        typed, _ = decode_value(value, OBJECT_META)
    except DecodeError as error:
        return [invalid_value(path, to_go_json(value), str(error))]
    named = {**typed, "name": typed.get("name") or "fakename"}
    return validate_object_metadata(named, bool(typed.get("namespace")), validate_path_segment, path)
