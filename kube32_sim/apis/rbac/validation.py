"""Validate RBAC objects with upstream's rules, error order and messages."""

from functools import partial

from kube32_sim.apimachinery.errors import FieldError, invalid_value, not_supported, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.rbac import GROUP
from kube32_sim.apis.validation import (
    validate_each,
    validate_label_selector,
    validate_optional_enum,
    validate_optional_subdomain,
    validate_required,
)


def validate_rules(obj: JsonObject, namespaced: bool) -> list[FieldError]:
    return validate_each(obj.get("rules"), partial(_validate_rule, namespaced=namespaced), "rules")


def _validate_rule(rule: JsonObject, path: str, *, namespaced: bool) -> list[FieldError]:
    errors: list[FieldError] = []
    if not rule.get("verbs"):
        errors.append(required(f"{path}.verbs", "verbs must contain at least one value"))
    urls = rule.get("nonResourceURLs") or []
    if urls:
        if namespaced:
            reason = "namespaced rules cannot apply to non-resource URLs"
            errors.append(invalid_value(f"{path}.nonResourceURLs", urls, reason))
        if any(rule.get(field) for field in ("apiGroups", "resources", "resourceNames")):
            reason = "rules cannot apply to both regular resources and non-resource URLs"
            errors.append(invalid_value(f"{path}.nonResourceURLs", urls, reason))
        return errors
    if not rule.get("apiGroups"):
        errors.append(required(f"{path}.apiGroups", "resource rules must supply at least one api group"))
    if not rule.get("resources"):
        errors.append(required(f"{path}.resources", "resource rules must supply at least one resource"))
    return errors


def validate_aggregation(obj: JsonObject) -> list[FieldError]:
    """Validate the aggregationRule of a ClusterRole."""
    aggregation = obj.get("aggregationRule")
    if aggregation is None:
        return []
    selectors = aggregation.get("clusterRoleSelectors") or []
    path = "aggregationRule.clusterRoleSelectors"
    if not selectors:
        return [required(path, "at least one clusterRoleSelector required if aggregationRule is non-nil")]
    errors: list[FieldError] = []
    for index, selector in enumerate(selectors):
        selector_errors = validate_label_selector(selector, f"{path}[{index}]")
        errors += selector_errors
        if selector_errors:
            errors.append(invalid_value(f"{path}[{index}]", None, "invalid label selector."))
    return errors


def validate_binding(obj: JsonObject, namespaced: bool) -> list[FieldError]:
    """Validate the roleRef and subjects of a binding."""
    reference = obj.get("roleRef") or {}
    group, kind, name = (reference.get(field, "") for field in ("apiGroup", "kind", "name"))
    errors: list[FieldError] = []
    if group != GROUP:
        errors.append(not_supported("roleRef.apiGroup", group, (GROUP,)))
    kinds = ("Role", "ClusterRole") if namespaced else ("ClusterRole",)
    errors += validate_optional_enum(kind, kinds, "roleRef.kind")
    errors += validate_required(name, names.validate_path_segment, "roleRef.name")
    for index, subject in enumerate(obj.get("subjects") or ()):
        errors += _validate_subject(subject, namespaced, f"subjects[{index}]")
    return errors


def _validate_subject(subject: JsonObject, namespaced: bool, path: str) -> list[FieldError]:
    kind = subject.get("kind", "")
    name = subject.get("name", "")
    group = subject.get("apiGroup", "")
    errors = [] if name else [required(f"{path}.name")]
    if kind == "ServiceAccount":
        errors += validate_optional_subdomain(name, f"{path}.name")
        if group:
            errors.append(not_supported(f"{path}.apiGroup", group, ("",)))
        if not namespaced and not subject.get("namespace"):
            errors.append(required(f"{path}.namespace"))
    elif kind in ("User", "Group"):
        if group != GROUP:
            errors.append(not_supported(f"{path}.apiGroup", group, (GROUP,)))
    else:
        errors.append(not_supported(f"{path}.kind", kind, ("ServiceAccount", "User", "Group")))
    return errors


def validate_role_ref_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    if new.get("roleRef") == old.get("roleRef"):
        return []
    reference = new.get("roleRef") or {}
    go_struct = {
        "APIGroup": reference.get("apiGroup", ""),
        "Kind": reference.get("kind", ""),
        "Name": reference.get("name", ""),
    }
    return [invalid_value("roleRef", go_struct, "cannot change roleRef")]
