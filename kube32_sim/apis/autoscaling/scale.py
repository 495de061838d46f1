"""The scale subresource: a Scale (autoscaling/v1) made of a Deployment, ReplicaSet, StatefulSet,
ReplicationController or custom object, and put back into one.  Pure; the write itself is an ordinary update of the
object.
"""

from __future__ import annotations

from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    OPTIMISTIC_LOCK_MSG,
    bad_request,
    conflict,
    invalid,
    invalid_value,
    path_not_found,
    scale_missing,
)
from kube32_sim.apimachinery.meta import parse_revision
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import label_selector, selector_from_set
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.scale import AccessError, ScalePaths, nested_int, nested_string

API_VERSION, KIND = "autoscaling/v1", "Scale"
UNSET = -(1 << 31)
"""The replicas of a Scale that is about to be changed, where the custom object has none."""
_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def to_scale(resource_type: ResourceType, obj: JsonObject, unset: int | None = None) -> JsonObject:
    """The Scale of an object, with apiVersion and kind; `spec.replicas` is left out where it is 0, as Go does.

    unset: the replicas of a custom object that does not say how many it wants; None: its Scale is refused.
    """
    if resource_type.custom is not None:
        return _custom_scale(resource_type, obj, unset)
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
        "metadata": {key: metadata[key] for key in _METADATA if key in metadata},
        "spec": {"replicas": replicas} if replicas else {},
        "status": status,
    }


def _scale_paths(resource_type: ResourceType) -> ScalePaths | None:
    return (
        ScalePaths(*resource_type.custom.scale)
        if resource_type.custom is not None and resource_type.custom.scale is not None
        else None
    )


def replicas_path(resource_type: ResourceType) -> tuple[str, ...]:
    """The names of the fields that lead to the replicas of an object."""
    paths = _scale_paths(resource_type)
    return paths.replicas if paths is not None else ("spec", "replicas")


def _custom_scale(resource_type: ResourceType, obj: JsonObject, unset: int | None) -> JsonObject:
    """Of a custom object, by the paths that its definition gives; raises ApiError where that has no replicas."""
    paths = _scale_paths(resource_type)
    if paths is None:
        raise path_not_found()
    try:
        replicas = nested_int(obj, paths.replicas)
        status: JsonObject = {"replicas": nested_int(obj, paths.status) or 0}
        selector = nested_string(obj, paths.selector) if paths.selector else None
    except AccessError as error:
        raise bad_request(str(error)) from None
    if selector:
        status["selector"] = selector
    if replicas is None and unset is None:
        raise scale_missing(
            resource_type.group, resource_type.plural, obj["metadata"].get("name", ""), ".".join(("", *paths.replicas))
        )
    return _build_scale(obj["metadata"], (unset or 0) if replicas is None else replicas, status)


def _format_selector(resource_type: ResourceType, spec: JsonObject) -> str:
    selector = spec.get("selector")
    return (
        selector_from_set(selector).text
        if resource_type.kind == "ReplicationController"
        else label_selector(selector).text
    )


def apply_scale(resource_type: ResourceType, obj: JsonObject, scale: JsonObject) -> JsonObject:
    """`obj` (changed in place) with the replicas of a decoded Scale.

    Raises ApiError: 400 for another object's Scale and one without replicas, 409 for one of another state, 422 for a
    negative number.
    """
    metadata, asked = obj["metadata"], scale.get("metadata") or {}
    name = metadata.get("name", "")
    _check_identity(metadata, asked, name)
    replicas = (scale.get("spec") or {}).get("replicas", 0)
    if resource_type.custom is not None and replicas == UNSET:
        raise bad_request(f'the spec replicas field ".{".".join(replicas_path(resource_type))}" cannot be empty')
    if replicas < 0 and resource_type.custom is None:
        raise invalid("autoscaling", KIND, name, [invalid_value("spec.replicas", replicas, NON_NEGATIVE_MSG)])
    version, uid = asked.get("resourceVersion", ""), asked.get("uid", "")
    if uid not in ("", metadata.get("uid")):
        reason = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {metadata.get('uid', '')}"
        raise conflict(resource_type.group, f"{resource_type.plural}/scale", name, reason)
    if parse_revision(version) not in (0, parse_revision(metadata.get("resourceVersion", ""))):
        raise conflict(resource_type.group, resource_type.plural, name, OPTIMISTIC_LOCK_MSG)
    *above, last = replicas_path(resource_type)
    part = obj
    for field in above:
        part[field] = part.get(field) or {}
        part = part[field]
    part[last] = replicas
    return obj


def _check_identity(metadata: JsonObject, asked: JsonObject, name: str) -> None:
    given = asked.get("name", "")
    if not given:
        raise bad_request(f"the name of the object ({name} based on URL) was undeterminable: name must be provided")
    if given != name:
        raise bad_request(f"the name of the object ({given}) does not match the name on the URL ({name})")
    if asked.get("namespace", metadata.get("namespace")) != metadata.get("namespace"):
        raise bad_request("the namespace of the provided object does not match the namespace sent on the request")
