"""Reject malformed pin annotations on pods and pod templates."""

from __future__ import annotations

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.pin_annotations import is_pin_annotation, parse_pins
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_ANNOTATION_PATHS = {
    key: (*path, "metadata", "annotations") for key, path in {("", "pods"): (), **POD_TEMPLATE_PATHS}.items()
}


def validate(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Raise a 422 ApiError if a new or changed pin annotation on a pod or pod template is malformed.

    Unchanged annotations are not checked, so that objects imported with malformed values can still be updated.
    """
    resource_type = context.resource_type
    path = _ANNOTATION_PATHS.get(resource_type.group_resource)
    if path is None:
        return
    causes = []
    for name, text in _get_nested_map(obj, path).items():
        if is_pin_annotation(name) and _get_nested_map(old or {}, path).get(name) != text:
            try:
                parse_pins(name, text)
            except ValueError as error:
                causes.append(errors.invalid_value(f"{'.'.join(path)}[{name}]", text, str(error)))
    if causes:
        raise errors.invalid(resource_type.group, resource_type.kind, obj["metadata"].get("name", ""), causes)


def _get_nested_map(obj: JsonObject, path: tuple[str, ...]) -> JsonObject:
    for key in path:
        obj = obj.get(key) or {}
    return obj
