"""Embedded resources (`x-kubernetes-embedded-resource`): typed metadata, and an apiVersion and a kind."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required
from kube32_sim.apimachinery.schema import OBJECT_META
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_object_metadata
from kube32_sim.apimachinery.validation.names import validate_dns1035_label, validate_path_segment
from kube32_sim.apis.apiextensions.structural.values import to_go_json
from kube32_sim.apis.apiextensions.structural.visitor import child_path

_NOT_STRING_MSG = "must be a string"


class MalformedMetadataError(DecodeError):
    """An embedded resource that cannot be decoded."""

    def __init__(self, fault: FieldError) -> None:
        super().__init__(str(fault))
        self.field_error = fault


def is_embedded(schema: JsonObject) -> bool:
    return bool(schema.get("x-kubernetes-embedded-resource"))


def coerce_metadata(value: Any, path: str) -> list[str]:
    """Types the metadata of an embedded resource, in place; answers the paths of unknown fields; raises Malformed."""
    if not isinstance(value, dict):
        return []
    for name in ("apiVersion", "kind"):
        if name in value and not isinstance(value[name], str):
            raise MalformedMetadataError(
                invalid_value(child_path(path, name), to_go_json(value[name]), _NOT_STRING_MSG)
            )
    if "metadata" not in value:
        return []
    at = child_path(path, "metadata")
    try:
        value["metadata"], unknown = decode_value(value["metadata"], OBJECT_META)
    except DecodeError as error:
        raise MalformedMetadataError(invalid_value(at, to_go_json(value["metadata"]), str(error))) from None
    return [f"{at}.{each}" for each in unknown]


def drop_malformed_metadata(value: Any) -> None:
    """Drops what `coerce_metadata` would refuse, in place: from objects that were stored when nobody looked."""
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
    try:
        decode_value(metadata, OBJECT_META)
    except DecodeError:
        return False
    return True


def validate_embedded(value: Any, path: str) -> list[FieldError]:
    """Failures of apiVersion, kind and metadata."""
    if not isinstance(value, dict):
        return []
    found = [required(child_path(path, name)) for name in ("apiVersion", "kind") if name not in value]
    for name, item in value.items():
        if name == "apiVersion":
            found += _validate_string_field(item, child_path(path, name), _version_error)
        elif name == "kind":
            found += _validate_string_field(item, child_path(path, name), _kind_error)
        elif name == "metadata":
            found += _validate_metadata(item, child_path(path, name))
    return found


def _validate_string_field(value: Any, path: str, fault_of: Callable[[str], str]) -> list[FieldError]:
    if not isinstance(value, str):
        return [invalid_value(path, to_go_json(value), _NOT_STRING_MSG)]
    if not value:
        return [required(path)]
    reason = fault_of(value)
    return [invalid_value(path, value, reason)] if reason else []


def _version_error(version: str) -> str:
    return f"unexpected GroupVersion string: {version}" if version.count("/") > 1 else ""


def _kind_error(kind: str) -> str:
    why = validate_dns1035_label(kind.lower())
    return f"may have mixed case, but should otherwise match: {','.join(why)}" if why else ""


def _validate_metadata(value: Any, path: str) -> list[FieldError]:
    try:
        typed, _ = decode_value(value, OBJECT_META)
    except DecodeError as error:
        return [invalid_value(path, to_go_json(value), str(error))]
    named = {**typed, "name": typed.get("name") or "fakename"}
    return validate_object_metadata(named, bool(typed.get("namespace")), validate_path_segment, path)
