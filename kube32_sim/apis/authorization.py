"""Validate SubjectAccessReview and its variants, following upstream's `pkg/apis/authorization/validation`."""

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.formatting import to_go_struct
from kube32_sim.apis.validation import validate_requirement

_SYSTEM_METADATA_FIELDS = frozenset(("uid", "creationTimestamp", "deletionTimestamp", "selfLink", "managedFields"))
"""Fields that are ignored when checking that a review's metadata is empty."""


def validate_self_access_review(obj: JsonObject) -> list[FieldError]:
    spec = obj.get("spec") or {}
    return [*_validate_attributes(spec), *_validate_selectors(spec), *_validate_metadata(obj, "must be empty")]


def validate_subject_access_review(obj: JsonObject) -> list[FieldError]:
    spec = obj.get("spec") or {}
    errors = [*_validate_attributes(spec), *_validate_subject(spec), *_validate_selectors(spec)]
    return errors + _validate_metadata(obj, "must be empty")


def validate_local_access_review(obj: JsonObject) -> list[FieldError]:
    spec = obj.get("spec") or {}
    namespace = obj["metadata"].get("namespace", "")
    without_namespace = {"metadata": {**obj["metadata"], "namespace": ""}}
    errors = [*_validate_attributes(spec), *_validate_subject(spec), *_validate_selectors(spec)]
    if _validate_metadata(without_namespace, ""):
        errors += _validate_metadata(obj, "must be empty except for namespace")
    resource = spec.get("resourceAttributes")
    non_resource = spec.get("nonResourceAttributes")
    if resource is not None and resource.get("namespace", "") != namespace:
        field_path = "spec.resourceAttributes.namespace"
        errors.append(invalid_value(field_path, resource.get("namespace", ""), "must match metadata.namespace"))
    if non_resource is not None:
        reason = "disallowed on this kind of request"
        errors.append(
            invalid_value("spec.nonResourceAttributes", _format_non_resource_attributes(non_resource), reason)
        )
    return errors


def _format_non_resource_attributes(attributes: JsonObject) -> JsonObject | None:
    return to_go_struct(attributes, "Path Verb")


def _validate_attributes(spec: JsonObject) -> list[FieldError]:
    resource = spec.get("resourceAttributes")
    non_resource = spec.get("nonResourceAttributes")
    if resource is not None and non_resource is not None:
        reason = "cannot be specified in combination with resourceAttributes"
        return [invalid_value("spec.nonResourceAttributes", _format_non_resource_attributes(non_resource), reason)]
    if resource is None and non_resource is None:
        reason = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        return [invalid_value("spec.resourceAttributes", None, reason)]
    return []


def _validate_subject(spec: JsonObject) -> list[FieldError]:
    if spec.get("user") or spec.get("groups"):
        return []
    return [invalid_value("spec.user", "", "at least one of user or group must be specified")]


def _validate_metadata(obj: JsonObject, reason: str) -> list[FieldError]:
    populated = {key: value for key, value in obj["metadata"].items() if value and key not in _SYSTEM_METADATA_FIELDS}
    return [invalid_value("metadata", populated, reason)] if populated else []


def _validate_selectors(spec: JsonObject) -> list[FieldError]:
    attributes = spec.get("resourceAttributes") or {}
    errors = []
    for kind in ("fieldSelector", "labelSelector"):
        selector = attributes.get(kind)
        if selector is not None:
            errors += _validate_selector(
                selector, f"spec.resourceAttributes.{kind}", is_label_selector=kind == "labelSelector"
            )
    return errors


def _validate_selector(selector: JsonObject, path: str, *, is_label_selector: bool) -> list[FieldError]:
    errors = []
    raw = selector.get("rawSelector", "")
    requirements = selector.get("requirements") or []
    if raw and requirements:
        errors.append(invalid_value(f"{path}.rawSelector", raw, "may not specified at the same time as requirements"))
    if not raw and not requirements:
        reason = f"when {path} is specified, requirements or rawSelector is required"
        errors.append(required(f"{path}.requirements", reason))
    for index, requirement in enumerate(requirements):
        errors += _validate_requirement(
            requirement, f"{path}.requirements[{index}]", is_label_selector=is_label_selector
        )
    return errors


def _validate_requirement(requirement: JsonObject, path: str, *, is_label_selector: bool) -> list[FieldError]:
    """Validate a selector requirement. Unknown operators are allowed, to support newer clients."""
    errors = [error for error in validate_requirement(requirement, path) if error.field != f"{path}.operator"]
    if is_label_selector:
        return errors
    # The keys and values of a field selector have no required format.
    missing_key = [] if requirement.get("key") else [required(f"{path}.key", "must be specified")]
    return missing_key + [error for error in errors if error.field == f"{path}.values"]
