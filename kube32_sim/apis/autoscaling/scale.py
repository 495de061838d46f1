"""Convert between scalable objects and the autoscaling/v1 Scale of their `scale` subresource."""

from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    OPTIMISTIC_LOCK_MSG,
    bad_request,
    build_scale_missing_error,
    conflict,
    invalid,
    invalid_value,
    path_not_found,
)
from kube32_sim.apimachinery.meta import parse_revision
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import compile_label_selector, compile_map_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import check_name, validate_finalizer_names, validate_object_metadata
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain
from kube32_sim.apis.apiextensions.scale import FieldTypeError, ScalePaths, get_nested_int, get_nested_string

API_VERSION = "autoscaling/v1"
KIND = "Scale"
UNSET_REPLICAS = -(1 << 31)
"""Placeholder replica count for updating the Scale of a custom resource whose replicas field is unset."""
_COPIED_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def to_scale(resource_type: ResourceType, obj: JsonObject, default_replicas: int | None = None) -> JsonObject:
    """Return the Scale of an object. As in Go, `spec.replicas` is omitted if it is 0.

    Raises:
        ApiError: Only for a custom resource. 404 if it has no scale subresource, or if its replicas field is unset and
            `default_replicas` is None. 400 if a field has the wrong type.
    """
    if resource_type.custom is not None:
        return _build_custom_scale(resource_type, obj, default_replicas)
    spec = obj.get("spec") or {}
    status = {
        "replicas": (obj.get("status") or {}).get("replicas", 0),
        "selector": _format_selector(resource_type, spec),
    }
    return _build_scale(obj["metadata"], spec.get("replicas", 1), status)


def _build_scale(metadata: JsonObject, replicas: int, status: JsonObject) -> JsonObject:
    return {
        "kind": KIND,
        "apiVersion": API_VERSION,
        "metadata": {key: metadata[key] for key in _COPIED_METADATA if key in metadata},
        "spec": {"replicas": replicas} if replicas else {},
        "status": status,
    }


def _get_scale_paths(resource_type: ResourceType) -> ScalePaths | None:
    if resource_type.custom is not None and resource_type.custom.scale is not None:
        return ScalePaths(*resource_type.custom.scale)
    return None


def get_replicas_path(resource_type: ResourceType) -> tuple[str, ...]:
    """Return the field path of the desired replica count."""
    paths = _get_scale_paths(resource_type)
    return paths.replicas if paths is not None else ("spec", "replicas")


def _build_custom_scale(resource_type: ResourceType, obj: JsonObject, default_replicas: int | None) -> JsonObject:
    """Build the Scale of a custom resource, reading the fields that the CRD's `scale` subresource specifies."""
    paths = _get_scale_paths(resource_type)
    if paths is None:
        raise path_not_found()
    try:
        replicas = get_nested_int(obj, paths.replicas)
        status: JsonObject = {"replicas": get_nested_int(obj, paths.status) or 0}
        selector = get_nested_string(obj, paths.selector) if paths.selector else None
    except FieldTypeError as error:
        raise bad_request(str(error)) from None
    if selector:
        status["selector"] = selector
    if replicas is None and default_replicas is None:
        raise build_scale_missing_error(
            resource_type.group, resource_type.plural, obj["metadata"].get("name", ""), ".".join(("", *paths.replicas))
        )
    return _build_scale(obj["metadata"], (default_replicas or 0) if replicas is None else replicas, status)


def _format_selector(resource_type: ResourceType, spec: JsonObject) -> str:
    selector = spec.get("selector")
    if resource_type.kind == "ReplicationController":
        return compile_map_selector(selector).text
    return compile_label_selector(selector).text


def apply_scale(resource_type: ResourceType, obj: JsonObject, scale: JsonObject) -> JsonObject:
    """Copy the replica count from a Scale to `obj` in place, and return `obj`.

    Raises:
        ApiError: 400 for a wrong name or namespace or missing replicas, 409 for a UID or resourceVersion mismatch, or
            422 for invalid metadata or a negative count in the Scale of a built-in kind.
    """
    metadata = obj["metadata"]
    scale_metadata = scale.get("metadata") or {}
    name = metadata.get("name", "")
    _check_identity(metadata, scale_metadata, name)
    replicas = (scale.get("spec") or {}).get("replicas", 0)
    if resource_type.custom is not None and replicas == UNSET_REPLICAS:
        raise bad_request(f'the spec replicas field ".{".".join(get_replicas_path(resource_type))}" cannot be empty')
    if resource_type.custom is None:
        with_namespace = {"namespace": metadata.get("namespace"), **scale_metadata}
        field_errors = validate_object_metadata(with_namespace, True, validate_dns1123_subdomain, "metadata")
        field_errors += validate_finalizer_names(
            scale_metadata.get("finalizers") or [], resource_type, "metadata.finalizers"
        )
        if replicas < 0:
            field_errors.append(invalid_value("spec.replicas", replicas, NON_NEGATIVE_MSG))
        if field_errors:
            raise invalid("autoscaling", KIND, name, field_errors)
    version = scale_metadata.get("resourceVersion", "")
    uid = scale_metadata.get("uid", "")
    if uid not in ("", metadata.get("uid")):
        reason = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {metadata.get('uid', '')}"
        raise conflict(resource_type.group, f"{resource_type.plural}/scale", name, reason)
    if parse_revision(version) not in (0, parse_revision(metadata.get("resourceVersion", ""))):
        raise conflict(resource_type.group, resource_type.plural, name, OPTIMISTIC_LOCK_MSG)
    *parents, last = get_replicas_path(resource_type)
    parent = obj
    for field in parents:
        parent[field] = parent.get(field) or {}
        parent = parent[field]
    parent[last] = replicas
    return obj


def _check_identity(metadata: JsonObject, scale_metadata: JsonObject, name: str) -> None:
    check_name(scale_metadata, name)
    if scale_metadata.get("namespace", metadata.get("namespace")) != metadata.get("namespace"):
        raise bad_request("the namespace of the provided object does not match the namespace sent on the request")
