"""Validation of LimitRange and ResourceQuota.  Rules, order and words are upstream's core validation."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names

_LIMIT_FIELDS = ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio")
_INTEGER_MSG = "must be an integer"
_OBJECT_COUNT_RESOURCES = frozenset(
    (
        "pods",
        "resourcequotas",
        "services",
        "replicationcontrollers",
        "secrets",
        "persistentvolumeclaims",
        "configmaps",
        "services.nodeports",
        "services.loadbalancers",
    )
)
_COMPUTE_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_QUOTA_RESOURCES = _OBJECT_COUNT_RESOURCES.union(
    _COMPUTE_RESOURCES,
    (f"{kind}.{name}" for kind in ("requests", "limits") for name in _COMPUTE_RESOURCES),
    ("requests.storage",),
)
"""What a quota may name without a domain (apart from huge pages)."""

_POD_COUNT = frozenset(("pods",))
_POD_COMPUTE_RESOURCES = frozenset(("cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"))
_RESOURCES_BY_SCOPE = dict.fromkeys(
    ("CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating", "PriorityClass", "Terminating"),
    _POD_COUNT | _POD_COMPUTE_RESOURCES,
) | {"BestEffort": _POD_COUNT, "VolumeAttributesClass": frozenset(("persistentvolumeclaims", "requests.storage"))}
"""Scope -> the standard resources that it can be about."""


def to_nanos(text: Any) -> int:
    """A decoded quantity as a number that can be compared."""
    return quantity.parse(str(text)).nanos


def validate_resource_name(name: str, path: str) -> list[FieldError]:
    """A resource is one of Kubernetes' own or carries a domain."""
    found = [invalid_value(path, name, reason) for reason in names.validate_qualified_name(name)]
    huge = name.startswith(("hugepages-", "requests.hugepages-"))
    if found or "/" in name or name in _QUOTA_RESOURCES or name == "storage" or huge:
        return found
    return [invalid_value(path, name, "must be a standard resource type or fully qualified")]


def _validate_container_resource(name: str, path: str) -> list[FieldError]:
    """(As upstream, an unknown name is told of twice.)"""
    found = validate_resource_name(name, path)
    if "/" not in name:
        if name not in _COMPUTE_RESOURCES and not name.startswith("hugepages-"):
            found.append(invalid_value(path, name, "must be a standard resource for containers"))
    elif "kubernetes.io/" not in name and not _is_extended(name):
        found.append(invalid_value(path, name, "doesn't follow extended resource name standard"))
    return found


def _is_extended(name: str) -> bool:
    if "/" not in name or "kubernetes.io/" in name or name.startswith("requests."):
        return False
    return not names.validate_qualified_name(f"requests.{name}")


def _is_integer_resource(name: str) -> bool:
    return name in _OBJECT_COUNT_RESOURCES or _is_extended(name)


def _may_overcommit(name: str) -> bool:
    return ("/" not in name or "kubernetes.io/" in name) and not name.startswith("hugepages-")


def validate_non_negative_quantity(value: Any, path: str) -> list[FieldError]:
    return [invalid_value(path, str(value), NON_NEGATIVE_MSG)] if to_nanos(value) < 0 else []


# limit ranges


def validate_limit_range(spec: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, limit in enumerate(spec.get("limits") or ()):
        path, kind = f"spec.limits[{index}]", limit.get("type", "")
        found += _validate_limit_type(kind, f"{path}.type")
        if kind in seen:
            found.append(duplicate(f"{path}.type", kind))
        seen.add(kind)
        found += _validate_limit(limit, kind, path)
    return found


def _validate_limit_type(kind: str, path: str) -> list[FieldError]:
    found = [invalid_value(path, kind, reason) for reason in names.validate_qualified_name(kind)]
    if not found and "/" not in kind and kind not in ("Container", "PersistentVolumeClaim", "Pod"):
        found.append(invalid_value(path, kind, "must be a standard limit type or fully qualified"))
    return found


def _validate_limit(limit: JsonObject, kind: str, path: str) -> list[FieldError]:
    check = _validate_container_resource if kind in ("Pod", "Container") else validate_resource_name

    def names_of(*bounds: str) -> list[FieldError]:
        return [
            error
            for bound in bounds
            for name in sorted(limit.get(bound) or ())
            for error in check(name, f"{path}.{bound}[{name}]")
        ]

    found = names_of("max", "min")
    defaults = ("default", "defaultRequest")
    if kind == "Pod":
        reason = "may not be specified when `type` is 'Pod'"
        found += [forbidden_field(f"{path}.{field}", reason) for field in defaults if limit.get(field)]
    else:
        found += names_of(*defaults)
    if kind == "PersistentVolumeClaim" and not any("storage" in (limit.get(bound) or {}) for bound in ("min", "max")):
        reason = "either minimum or maximum storage value is required, but neither was provided"
        found.append(required(f"{path}.limits", reason))
    found += names_of("maxLimitRequestRatio")
    bounds = [bound for bound in _LIMIT_FIELDS if kind != "Pod" or bound not in defaults]
    for name in sorted({name for bound in bounds for name in limit.get(bound) or ()}):
        given = {bound: limit[bound][name] for bound in bounds if name in (limit.get(bound) or {})}
        found += (
            _validate_limit_order(name, given, path)
            + _validate_ratio(name, given, path)
            + _validate_no_overcommit(name, given, path)
        )
    return found


_ORDER = (
    ("min", "max", "min", "min"),
    ("min", "defaultRequest", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "max", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "default", "defaultRequest", "defaultRequest"),
    ("min", "default", "default", "min"),
    ("default", "max", "default", "max"),
)
"""What may not be greater than what; the field that is told of, and the bound whose value is shown."""

_FIELD_LABELS = {"min": "min", "max": "max", "default": "default", "defaultRequest": "default request"}


def _validate_limit_order(name: str, given: Mapping[str, Any], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for low, high, at, shown in _ORDER:
        if low in given and high in given and to_nanos(given[low]) > to_nanos(given[high]):
            called = "default limit" if (low, high) == ("defaultRequest", "default") else _FIELD_LABELS[high]
            reason = f"{_FIELD_LABELS[low]} value {given[low]} is greater than {called} value {given[high]}"
            found.append(invalid_value(f"{path}.{at}[{name}]", str(given[shown]), reason))
    return found


def _validate_ratio(name: str, given: Mapping[str, Any], path: str) -> list[FieldError]:
    ratio, at = given.get("maxLimitRequestRatio"), f"{path}.maxLimitRequestRatio[{name}]"
    if ratio is None:
        return []
    found: list[FieldError] = []
    if to_nanos(ratio) < quantity.NANO:
        found.append(invalid_value(at, str(ratio), f"ratio {ratio} is less than 1"))
    if "min" in given and "max" in given and to_nanos(given["min"]) > 0:
        most = to_nanos(given["max"]) / to_nanos(given["min"])
        if to_nanos(ratio) / quantity.NANO > most:
            found.append(invalid_value(at, str(ratio), f"ratio {ratio} is greater than max/min = {most:f}"))
    return found


def _validate_no_overcommit(name: str, given: Mapping[str, Any], path: str) -> list[FieldError]:
    """What cannot be given out more often than it is there is asked for as it is limited."""
    default, request = given.get("default"), given.get("defaultRequest")
    if default is None or request is None or _may_overcommit(name) or to_nanos(default) == to_nanos(request):
        return []
    reason = f"default value {default} must equal to defaultRequest value {request} in {name}"
    return [invalid_value(f"{path}.defaultRequest[{name}]", str(request), reason)]


# quotas


def validate_quota(spec: JsonObject) -> list[FieldError]:
    hard = spec.get("hard") or {}
    found = _validate_quantities(hard, "spec.hard")
    scopes, selector = spec.get("scopes") or [], spec.get("scopeSelector")
    path = "spec.scopes"
    for scope in scopes:
        found += _validate_scope(scope, scopes, hard, path, path, scopes)
    found += _validate_scope_conflicts(scopes, scopes, path)
    return found if selector is None else found + _validate_scope_selector(selector, scopes, hard)


def _validate_scope(
    scope: str, shown: Any, hard: JsonObject, at: str, applied_at: str, applied: Any
) -> list[FieldError]:
    found = [] if scope in _RESOURCES_BY_SCOPE else [invalid_value(at, shown, "unsupported scope")]
    for name in sorted(hard):
        known = name in _QUOTA_RESOURCES or name.startswith(("hugepages-", "requests.hugepages-"))
        if known and scope in _RESOURCES_BY_SCOPE and name not in _RESOURCES_BY_SCOPE[scope]:
            found.append(invalid_value(applied_at, applied, "unsupported scope applied to resource"))
    return found


def _validate_scope_conflicts(scopes: Collection[str], shown: Any, path: str) -> list[FieldError]:
    pairs = (("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating"))
    return [invalid_value(path, shown, "conflicting scopes") for pair in pairs if set(pair) <= set(scopes)]


_ONLY_EXISTS_MSG = (
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, "
    "ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
)


def _validate_scope_selector(selector: JsonObject, scopes: list[str], hard: JsonObject) -> list[FieldError]:
    """(Upstream's paths leave out which expression it is.)"""
    path, expressions = "spec.scopeSelector.matchExpressions", selector.get("matchExpressions") or []
    shown = {
        "MatchExpressions": [
            {"ScopeName": e.get("scopeName", ""), "Operator": e.get("operator", ""), "Values": e.get("values")}
            for e in expressions
        ]
    }
    found: list[FieldError] = []
    for each in expressions:
        scope = each.get("scopeName", "")
        found += _validate_scope(scope, scope, hard, f"{path}.scopeName", path, shown)
        found += _validate_scope_expression(each, scope, path)
    return found + _validate_scope_conflicts([each.get("scopeName", "") for each in expressions], scopes or None, path)


def _validate_scope_expression(each: JsonObject, scope: str, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    operator, values = each.get("operator", ""), each.get("values") or []
    if (
        scope in _RESOURCES_BY_SCOPE
        and scope not in ("PriorityClass", "VolumeAttributesClass")
        and operator != "Exists"
    ):
        found.append(invalid_value(f"{path}.operator", operator, _ONLY_EXISTS_MSG))
    if operator in ("In", "NotIn"):
        if not values:
            reason = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
            found.append(required(f"{path}.values", reason))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            reason = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
            found.append(invalid_value(f"{path}.values", values, reason))
    else:
        found.append(invalid_value(f"{path}.operator", operator, "not a valid selector operator"))
    return found


def validate_quota_status(status: JsonObject) -> list[FieldError]:
    return _validate_quantities(status.get("hard") or {}, "status.hard") + _validate_quantities(
        status.get("used") or {}, "status.used"
    )


def _validate_quantities(values: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for name in sorted(values):
        at, value = f"{path}[{name}]", values[name]
        found += _validate_quota_name(name, at) + validate_non_negative_quantity(value, at)
        if _is_integer_resource(name) and to_nanos(value) % quantity.NANO:
            found.append(invalid_value(at, str(value), _INTEGER_MSG))
    return found


def _validate_quota_name(name: str, path: str) -> list[FieldError]:
    """(As upstream, an unknown name is told of twice.)"""
    found = validate_resource_name(name, path)
    if "/" not in name and name not in _QUOTA_RESOURCES and not name.startswith(("hugepages-", "requests.hugepages-")):
        found.append(invalid_value(path, name, "must be a standard resource for quotas"))
    return found


def validate_quota_scopes_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    scopes = new.get("scopes")
    if set(scopes or ()) == set(old.get("scopes") or ()):
        return []
    return [invalid_value("spec.scopes", scopes, "field is immutable")]
