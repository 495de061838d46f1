"""Decode custom resources from request bodies."""

from kube32_sim.apimachinery.errors import bad_request, invalid, invalid_value
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import OBJECT_META
from kube32_sim.apimachinery.serializer.decode import DecodeError, build_undecodable_body_error, decode_value
from kube32_sim.apimachinery.types import JsonObject


def decode_custom_resource(
    value: JsonObject, kind: str, resource_type: ResourceType, *, keep_nulls: bool = False
) -> tuple[JsonObject, list[str]]:
    """Decode a custom resource like `coerce_custom_resource`, but raise a 400 ApiError instead of a DecodeError."""
    try:
        return coerce_custom_resource(value, kind, resource_type, keep_nulls=keep_nulls)
    except DecodeError as error:
        raise build_undecodable_body_error(
            resource_type.kind, resource_type.version, resource_type.kind, str(error)
        ) from None


def coerce_custom_resource(
    value: JsonObject, kind: str, resource_type: ResourceType, *, keep_nulls: bool = False
) -> tuple[JsonObject, list[str]]:
    """Decode a custom resource's metadata and prune its other fields.

    `keep_nulls` leaves nulls in non-nullable fields for validation to reject, as server-side apply does.

    Returns:
        The object without apiVersion and kind, and the paths of its unknown fields.

    Raises:
        DecodeError: The metadata or an embedded resource cannot be decoded, or the object is nested too deeply.
        ApiError: 400 if the metadata is not an object, or 422 if `kind` is set and differs from the resource's kind.
    """
    metadata = value.get("metadata")
    if metadata is not None and not isinstance(metadata, dict):
        raise bad_request("metadata must be an object")
    typed, unknown = decode_value(metadata or {}, OBJECT_META)
    if kind and kind != resource_type.kind:
        field_error = invalid_value("kind", kind, f"must be {resource_type.kind}")
        raise invalid(resource_type.group, kind, str(typed.get("name", "")), [field_error])
    content = {name: item for name, item in value.items() if name not in ("apiVersion", "kind", "metadata")}
    obj = {"metadata": typed, **content}
    paths = [f"metadata.{path}" for path in unknown]
    if resource_type.custom is None:
        return obj, paths
    obj, dropped = resource_type.custom.prune(obj, keep_nulls=keep_nulls)
    return obj, [*paths, *dropped]
