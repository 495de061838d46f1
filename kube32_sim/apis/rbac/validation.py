"""Validate RBAC objects and PriorityClasses, with upstream's rules, error order and messages."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.validation import validate_label_selector

GROUP = "rbac.authorization.k8s.io"


def validate_rules(obj: JsonObject, namespaced: bool) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, rule in enumerate(obj.get("rules") or ()):
        errors += _validate_rule(rule, namespaced, f"rules[{index}]")
    return errors


def _validate_rule(rule: JsonObject, namespaced: bool, path: str) -> list[FieldError]:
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
    selectors, path = aggregation.get("clusterRoleSelectors") or [], "aggregationRule.clusterRoleSelectors"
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
    if kind not in kinds:
        errors.append(not_supported("roleRef.kind", kind, kinds))
    if not name:
        errors.append(required("roleRef.name"))
    else:
        errors += [invalid_value("roleRef.name", name, reason) for reason in names.validate_path_segment(name)]
    for index, subject in enumerate(obj.get("subjects") or ()):
        errors += _validate_subject(subject, namespaced, f"subjects[{index}]")
    return errors


def _validate_subject(subject: JsonObject, namespaced: bool, path: str) -> list[FieldError]:
    kind, name, group = subject.get("kind", ""), subject.get("name", ""), subject.get("apiGroup", "")
    errors = [] if name else [required(f"{path}.name")]
    if kind == "ServiceAccount":
        if name:
            errors += [invalid_value(f"{path}.name", name, reason) for reason in names.validate_dns1123_subdomain(name)]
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


def validate_reserved_name(name: str, value: int) -> list[FieldError]:
    """Reject PriorityClasses with the `system-` prefix, except for the two built-in ones."""
    if not name.startswith("system-") or (name, value) in _SYSTEM_PRIORITY_CLASSES:
        return []
    reason = "priority class names with 'system-' prefix are reserved for system use only. error: "
    expected = next((number for builtin, number in _SYSTEM_PRIORITY_CLASSES if builtin == name), None)
    if expected is None:
        return [forbidden_field("metadata.name", f"{reason}{name} is not a known system priority class")]
    return [forbidden_field("metadata.name", f"{reason}value of {name} PriorityClass must be {expected}")]


_SYSTEM_PRIORITY_CLASSES = (("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000))
_MAX_USER_PRIORITY = 1_000_000_000


def validate_priority_class(obj: JsonObject) -> list[FieldError]:
    name, value = obj["metadata"].get("name", ""), obj.get("value", 0)
    errors = validate_reserved_name(name, value)
    if not name.startswith("system-") and value > _MAX_USER_PRIORITY:
        reason = f"maximum allowed value of a user defined priority is {_MAX_USER_PRIORITY}"
        errors.append(forbidden_field("value", reason))
    policy = obj.get("preemptionPolicy")
    if policy not in ("Never", "PreemptLowerPriority"):
        supported = ("PreemptLowerPriority", "Never")
        errors.append(not_supported("preemptionPolicy", policy, supported) if policy else required("preemptionPolicy"))
    return errors
