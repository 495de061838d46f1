"""Validate LimitRanges and ResourceQuotas, following upstream's `pkg/apis/core/validation`."""

from collections.abc import Collection, Mapping
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    forbidden_field,
    invalid_value,
    required,
)
from kube32_sim.apimachinery.quantity import parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.core.pod.validation.resources import (
    OBJECT_COUNT_RESOURCES,
    is_huge_page,
    is_native_resource,
    validate_container_resource_name,
    validate_quantity,
    validate_resource_name,
)
from kube32_sim.apis.validation import record_unique, validate_format

_LIMIT_FIELDS = ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio")
COMPUTE_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_QUOTA_RESOURCES = OBJECT_COUNT_RESOURCES.union(
    COMPUTE_RESOURCES,
    (f"{kind}.{name}" for kind in ("requests", "limits") for name in COMPUTE_RESOURCES),
    ("requests.storage",),
)
"""Standard quota resource names, except huge pages."""

_POD_COUNT = frozenset(("pods",))
_POD_COMPUTE_RESOURCES = frozenset(("cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"))
_RESOURCES_BY_SCOPE = dict.fromkeys(
    ("CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating", "PriorityClass", "Terminating"),
    _POD_COUNT | _POD_COMPUTE_RESOURCES,
) | {"BestEffort": _POD_COUNT, "VolumeAttributesClass": frozenset(("persistentvolumeclaims", "requests.storage"))}


def _may_overcommit(name: str) -> bool:
    return is_native_resource(name) and not is_huge_page(name)


def validate_non_negative_quantity(value: Any, path: str) -> list[FieldError]:
    return [invalid_value(path, str(value), NON_NEGATIVE_MSG)] if parse_nanos(value) < 0 else []


def validate_limit_range(spec: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, limit in enumerate(spec.get("limits") or ()):
        path = f"spec.limits[{index}]"
        kind = limit.get("type", "")
        errors += _validate_limit_type(kind, f"{path}.type")
        errors += record_unique(kind, seen, f"{path}.type")
        errors += _validate_limit(limit, kind, path)
    return errors


def _validate_limit_type(kind: str, path: str) -> list[FieldError]:
    errors = validate_format(kind, names.validate_qualified_name, path)
    if not errors and "/" not in kind and kind not in ("Container", "PersistentVolumeClaim", "Pod"):
        errors.append(invalid_value(path, kind, "must be a standard limit type or fully qualified"))
    return errors


def _validate_limit(limit: JsonObject, kind: str, path: str) -> list[FieldError]:
    check = validate_container_resource_name if kind in ("Pod", "Container") else validate_resource_name

    def validate_names(*keys: str) -> list[FieldError]:
        return [
            error
            for key in keys
            for name in sorted(limit.get(key) or ())
            for error in check(name, f"{path}.{key}[{name}]")
        ]

    errors = validate_names("max", "min")
    defaults = ("default", "defaultRequest")
    if kind == "Pod":
        reason = "may not be specified when `type` is 'Pod'"
        errors += [forbidden_field(f"{path}.{field}", reason) for field in defaults if limit.get(field)]
    else:
        errors += validate_names(*defaults)
    if kind == "PersistentVolumeClaim" and not any("storage" in (limit.get(key) or {}) for key in ("min", "max")):
        reason = "either minimum or maximum storage value is required, but neither was provided"
        errors.append(required(f"{path}.limits", reason))
    errors += validate_names("maxLimitRequestRatio")
    keys = [key for key in _LIMIT_FIELDS if kind != "Pod" or key not in defaults]
    for name in sorted({name for key in keys for name in limit.get(key) or ()}):
        values = {key: limit[key][name] for key in keys if name in (limit.get(key) or {})}
        errors += (
            _validate_limit_order(name, values, path)
            + _validate_ratio(name, values, path)
            + _validate_no_overcommit(name, values, path)
        )
    return errors


_LIMIT_ORDERING_RULES = (
    ("min", "max", "min", "min"),
    ("min", "defaultRequest", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "max", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "default", "defaultRequest", "defaultRequest"),
    ("min", "default", "default", "min"),
    ("default", "max", "default", "max"),
)
"""Entries are (lower field, upper field, field in the error path, field whose value is reported)."""

_FIELD_LABELS = {"min": "min", "max": "max", "default": "default", "defaultRequest": "default request"}


def _validate_limit_order(name: str, values: Mapping[str, Any], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for low, high, field, reported in _LIMIT_ORDERING_RULES:
        if low in values and high in values and parse_nanos(values[low]) > parse_nanos(values[high]):
            label = "default limit" if (low, high) == ("defaultRequest", "default") else _FIELD_LABELS[high]
            reason = f"{_FIELD_LABELS[low]} value {values[low]} is greater than {label} value {values[high]}"
            errors.append(invalid_value(f"{path}.{field}[{name}]", str(values[reported]), reason))
    return errors


def _validate_ratio(name: str, values: Mapping[str, Any], path: str) -> list[FieldError]:
    ratio = values.get("maxLimitRequestRatio")
    subpath = f"{path}.maxLimitRequestRatio[{name}]"
    if ratio is None:
        return []
    errors: list[FieldError] = []
    if parse_nanos(ratio) < quantity.NANO:
        errors.append(invalid_value(subpath, str(ratio), f"ratio {ratio} is less than 1"))
    if "min" in values and "max" in values and parse_nanos(values["min"]) > 0:
        max_ratio = parse_nanos(values["max"]) / parse_nanos(values["min"])
        if parse_nanos(ratio) / quantity.NANO > max_ratio:
            errors.append(invalid_value(subpath, str(ratio), f"ratio {ratio} is greater than max/min = {max_ratio:f}"))
    return errors


def _validate_no_overcommit(name: str, values: Mapping[str, Any], path: str) -> list[FieldError]:
    """Require the default request to equal the default limit for resources that cannot be overcommitted."""
    default = values.get("default")
    request = values.get("defaultRequest")
    if default is None or request is None or _may_overcommit(name) or parse_nanos(default) == parse_nanos(request):
        return []
    reason = f"default value {default} must equal to defaultRequest value {request} in {name}"
    return [invalid_value(f"{path}.defaultRequest[{name}]", str(request), reason)]


def validate_quota(spec: JsonObject) -> list[FieldError]:
    hard = spec.get("hard") or {}
    errors = _validate_quantities(hard, "spec.hard")
    scopes = spec.get("scopes") or []
    selector = spec.get("scopeSelector")
    path = "spec.scopes"
    for scope in scopes:
        errors += _validate_scope(scope, scopes, hard, path, path, scopes)
    errors += _validate_scope_conflicts(scopes, scopes, path)
    return errors if selector is None else errors + _validate_scope_selector(selector, scopes, hard)


def _validate_scope(
    scope: str, reported: Any, hard: JsonObject, subpath: str, applied_path: str, applied: Any
) -> list[FieldError]:
    errors = [] if scope in _RESOURCES_BY_SCOPE else [invalid_value(subpath, reported, "unsupported scope")]
    for name in sorted(hard):
        is_standard = name in _QUOTA_RESOURCES or name.startswith(("hugepages-", "requests.hugepages-"))
        if is_standard and scope in _RESOURCES_BY_SCOPE and name not in _RESOURCES_BY_SCOPE[scope]:
            errors.append(invalid_value(applied_path, applied, "unsupported scope applied to resource"))
    return errors


def _validate_scope_conflicts(scopes: Collection[str], reported: Any, path: str) -> list[FieldError]:
    pairs = (("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating"))
    return [invalid_value(path, reported, "conflicting scopes") for pair in pairs if set(pair) <= set(scopes)]


_ONLY_EXISTS_MSG = (
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, "
    "ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
)


def _validate_scope_selector(selector: JsonObject, scopes: list[str], hard: JsonObject) -> list[FieldError]:
    """Validate `spec.scopeSelector`. As in upstream, error paths omit the index of the expression."""
    path = "spec.scopeSelector.matchExpressions"
    expressions = selector.get("matchExpressions") or []
    reported = {
        "MatchExpressions": [
            {"ScopeName": e.get("scopeName", ""), "Operator": e.get("operator", ""), "Values": e.get("values")}
            for e in expressions
        ]
    }
    errors: list[FieldError] = []
    for expr in expressions:
        scope = expr.get("scopeName", "")
        errors += _validate_scope(scope, scope, hard, f"{path}.scopeName", path, reported)
        errors += _validate_scope_expression(expr, scope, path)
    return errors + _validate_scope_conflicts([expr.get("scopeName", "") for expr in expressions], scopes or None, path)


def _validate_scope_expression(expr: JsonObject, scope: str, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    operator = expr.get("operator", "")
    values = expr.get("values") or []
    if (
        scope in _RESOURCES_BY_SCOPE
        and scope not in ("PriorityClass", "VolumeAttributesClass")
        and operator != "Exists"
    ):
        errors.append(invalid_value(f"{path}.operator", operator, _ONLY_EXISTS_MSG))
    if operator in ("In", "NotIn"):
        if not values:
            reason = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
            errors.append(required(f"{path}.values", reason))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            reason = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
            errors.append(invalid_value(f"{path}.values", values, reason))
    else:
        errors.append(invalid_value(f"{path}.operator", operator, "not a valid selector operator"))
    return errors


def validate_quota_status(status: JsonObject) -> list[FieldError]:
    errors = _validate_quantities(status.get("hard") or {}, "status.hard")
    return errors + _validate_quantities(status.get("used") or {}, "status.used")


def _validate_quantities(values: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for name in sorted(values):
        subpath = f"{path}[{name}]"
        errors += _validate_quota_name(name, subpath)
        errors += validate_quantity(name, quantity.parse(str(values[name])), subpath)
    return errors


def _validate_quota_name(name: str, path: str) -> list[FieldError]:
    """Validate a quota resource name. As in upstream, an unknown name produces two errors."""
    errors = validate_resource_name(name, path)
    if "/" not in name and name not in _QUOTA_RESOURCES and not name.startswith(("hugepages-", "requests.hugepages-")):
        errors.append(invalid_value(path, name, "must be a standard resource for quota"))
    return errors


def validate_quota_scopes_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    scopes = new.get("scopes")
    if set(scopes or ()) == set(old.get("scopes") or ()):
        return []
    return [invalid_value("spec.scopes", scopes, "field is immutable")]


def get_quota_warnings(spec: JsonObject) -> list[str]:
    """Return a warning if the quota for CPU, memory or ephemeral storage requests exceeds the quota for its limits."""
    hard = spec.get("hard") or {}
    warnings = []
    for name in COMPUTE_RESOURCES:
        request = f"requests.{name}"
        limit = f"limits.{name}"
        if request not in hard and name in ("cpu", "memory"):
            request = name
        if request in hard and limit in hard and parse_nanos(hard[request]) > parse_nanos(hard[limit]):
            warnings.append(f"ResourceQuota {request} ({hard[request]}) should be less than {limit} ({hard[limit]})")
    return warnings
