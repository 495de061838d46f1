"""Validation of HorizontalPodAutoscaler, in its autoscaling/v2 form.

Rules, order and words are upstream's `pkg/apis/autoscaling/validation`.
"""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.validation import validate_non_negative

_MAX_WINDOW_SECONDS, _MAX_PERIOD_SECONDS = 3600, 1800


def validate_autoscaler(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Failures of an autoscaler; old is None for a new one."""
    spec, path = obj["spec"], "spec"
    before: JsonObject = (old or {}).get("spec") or {}
    least, most = spec.get("minReplicas"), spec.get("maxReplicas", 0)
    lowest = 0 if before.get("minReplicas") == 0 else 1
    found: list[FieldError] = []
    if least is not None and least < lowest:
        found.append(invalid_value(f"{path}.minReplicas", least, f"must be greater than or equal to {lowest}"))
    if most == 0:
        found.append(required(f"{path}.maxReplicas", "must be set and greater than 0"))
    elif most < 0:
        found.append(invalid_value(f"{path}.maxReplicas", most, "must be greater than 0"))
    if least is not None and most < least:
        found.append(invalid_value(f"{path}.maxReplicas", most, "must be greater than or equal to `minReplicas`"))
    target = spec.get("scaleTargetRef") or {}
    found += _validate_reference(target, f"{path}.scaleTargetRef")
    if old is None or _version_and_kind(target) != _version_and_kind(before.get("scaleTargetRef") or {}):
        core = target.get("kind") == "ReplicationController"
        found += _validate_api_version(target, f"{path}.scaleTargetRef", core=core)
    found += _validate_metrics(spec, least, f"{path}.metrics")
    behavior = spec.get("behavior") or {}
    for field in ("scaleUp", "scaleDown"):
        if behavior.get(field) is not None:
            found += _validate_scaling_rules(behavior[field], f"{path}.behavior.{field}")
    return found


def _version_and_kind(reference: JsonObject) -> tuple[str, str]:
    return reference.get("apiVersion", ""), reference.get("kind", "")


def _validate_reference(reference: JsonObject, path: str) -> list[FieldError]:
    return [failure for field in ("kind", "name") for failure in _validate_segment(reference, path, field, "")]


def _validate_segment(owner: JsonObject, path: str, field: str, missing: str) -> list[FieldError]:
    """A required name that can stand in a path."""
    value = owner.get(field, "")
    if not value:
        return [required(f"{path}.{field}", missing)]
    return [invalid_value(f"{path}.{field}", value, reason) for reason in names.validate_path_segment(value)]


def _validate_api_version(reference: JsonObject, path: str, *, core: bool) -> list[FieldError]:
    """core: the kind may be one of the group without a name."""
    version = reference.get("apiVersion", "")
    if version.count("/") > 1:
        reason = f"unexpected GroupVersion string: {version}"
    elif not core and not version.rpartition("/")[0]:
        reason = "apiVersion must specify API group"
    else:
        return []
    return [invalid_value(f"{path}.apiVersion", version, reason)]


def _validate_metrics(spec: JsonObject, minimum: int | None, path: str) -> list[FieldError]:
    metrics = spec.get("metrics") or ()
    found: list[FieldError] = []
    for index, metric in enumerate(metrics):
        found += _validate_metric(metric, f"{path}[{index}]")
    if minimum == 0 and not any(metric.get("type") in ("Object", "External") for metric in metrics):
        reason = "must specify at least one Object or External metric to support scaling to zero replicas"
        found.append(forbidden_field(path, reason))
    return found


def _validate_metric(metric: JsonObject, path: str) -> list[FieldError]:
    kind = metric.get("type", "")
    found: list[FieldError] = []
    if not kind:
        found.append(required(f"{path}.type", "must specify a metric source type"))
    if kind not in _SOURCES:
        found.append(not_supported(f"{path}.type", kind, sorted(_SOURCES)))
    given = [field for field, _ in _SOURCE_ORDER if metric.get(field) is not None]
    for field, validate in _SOURCE_ORDER:
        if given[:1] == [field]:
            found += validate(metric[field], f"{path}.{field}")
    if kind in _SOURCES:
        field = _SOURCES[kind]
        if field not in given:
            found.append(required(f"{path}.{field}", "must populate information for the given metric source"))
    else:
        field = ""
        found.append(not_supported(f"{path}.type", kind, sorted(_SOURCES)))
    if len(given) != 1:
        reason = "must populate the given metric source only"
        found += [forbidden_field(f"{path}.{other}", reason) for other in given if other != field]
    return found


def _validate_object_source(source: JsonObject, path: str) -> list[FieldError]:
    described, target = source.get("describedObject") or {}, source.get("target") or {}
    found = _validate_reference(described, f"{path}.describedObject")
    found += _validate_api_version(described, f"{path}.describedObject", core=True)
    found += _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "value" not in target and "averageValue" not in target:
        found.append(required(f"{path}.target.averageValue", "must set either a target value or averageValue"))
    return found


def _validate_external_source(source: JsonObject, path: str) -> list[FieldError]:
    target = source.get("target") or {}
    found = _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "value" not in target and "averageValue" not in target:
        reason = "must set either a target value for metric or a per-pod target"
        found.append(required(f"{path}.target.averageValue", reason))
    if "value" in target and "averageValue" in target:
        reason = "may not set both a target value for metric and a per-pod target"
        found.append(forbidden_field(f"{path}.target.value", reason))
    return found


def _validate_pods_source(source: JsonObject, path: str) -> list[FieldError]:
    target = source.get("target") or {}
    found = _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "averageValue" not in target:
        found.append(required(f"{path}.target.averageValue", "must specify a positive target averageValue"))
    return found


def _validate_container_resource(source: JsonObject, path: str) -> list[FieldError]:
    found = _validate_resource_name(source, path)
    container = source.get("container", "")
    if not container:
        found.append(required(f"{path}.container", "must specify a container"))
    else:
        found += [
            invalid_value(f"{path}.container", container, reason) for reason in names.validate_dns1123_label(container)
        ]
    return found + _validate_resource_target(source.get("target") or {}, f"{path}.target")


def _validate_resource_source(source: JsonObject, path: str) -> list[FieldError]:
    return _validate_resource_name(source, path) + _validate_resource_target(
        source.get("target") or {}, f"{path}.target"
    )


def _validate_resource_name(source: JsonObject, path: str) -> list[FieldError]:
    return [] if source.get("name") else [required(f"{path}.name", "must specify a resource name")]


def _validate_resource_target(target: JsonObject, path: str) -> list[FieldError]:
    found = _validate_target(target, path)
    share, amount = target.get("averageUtilization"), target.get("averageValue")
    if share is None and amount is None:
        reason = "must set either a target raw value or a target utilization"
        found.append(required(f"{path}.averageUtilization", reason))
    if share is not None and amount is not None:
        reason = "may not set both a target raw value and a target utilization"
        found.append(forbidden_field(f"{path}.averageValue", reason))
    return found


def _validate_identifier(source: JsonObject, path: str) -> list[FieldError]:
    return _validate_segment(source.get("metric") or {}, f"{path}.metric", "name", "must specify a metric name")


def _validate_target(target: JsonObject, path: str) -> list[FieldError]:
    kind = target.get("type", "")
    found: list[FieldError] = []
    if not kind:
        found.append(required(f"{path}.type", "must specify a metric target type"))
    if kind not in ("AverageValue", "Utilization", "Value"):
        reason = "must be either Utilization, Value, or AverageValue"
        found.append(invalid_value(f"{path}.type", kind, reason))
    for field in ("value", "averageValue"):
        if field in target and parse(target[field]).nanos <= 0:
            found.append(invalid_value(f"{path}.{field}", target[field], "must be positive"))
    share = target.get("averageUtilization")
    if share is not None and share < 1:
        found.append(invalid_value(f"{path}.averageUtilization", share, "must be greater than 0"))
    return found


_SOURCES = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}
_SOURCE_ORDER: tuple[tuple[str, Callable[[JsonObject, str], list[FieldError]]], ...] = (
    ("object", _validate_object_source),
    ("external", _validate_external_source),
    ("pods", _validate_pods_source),
    ("resource", _validate_resource_source),
    ("containerResource", _validate_container_resource),
)
"""The sources in the order they are looked at; only the first that is there is."""


def _validate_scaling_rules(rules: JsonObject, path: str) -> list[FieldError]:
    seconds, select, found = rules.get("stabilizationWindowSeconds"), rules.get("selectPolicy"), []
    at = f"{path}.stabilizationWindowSeconds"
    if seconds is not None and seconds < 0:
        found.append(invalid_value(at, seconds, "must be greater than or equal to zero"))
    if seconds is not None and seconds > _MAX_WINDOW_SECONDS:
        found.append(invalid_value(at, seconds, f"must be less than or equal to {_MAX_WINDOW_SECONDS}"))
    if select is not None and select not in ("Disabled", "Max", "Min"):
        found.append(not_supported(f"{path}.selectPolicy", select, ("Disabled", "Max", "Min")))
    if not rules.get("policies"):
        found.append(required(f"{path}.policies", "must specify at least one Policy"))
    for index, policy in enumerate(rules.get("policies") or ()):
        found += _validate_scaling_policy(policy, f"{path}.policies[{index}]")
    tolerance = rules.get("tolerance")
    if tolerance is not None and parse(tolerance).nanos < 0:
        found.append(invalid_value(f"{path}.tolerance", tolerance, "must be greater or equal to zero"))
    return found


def _validate_scaling_policy(policy: JsonObject, path: str) -> list[FieldError]:
    kind, value, seconds = policy.get("type", ""), policy.get("value", 0), policy.get("periodSeconds", 0)
    found: list[FieldError] = []
    if kind not in ("Percent", "Pods"):
        found.append(not_supported(f"{path}.type", kind, ("Percent", "Pods")))
    if value <= 0:
        found.append(invalid_value(f"{path}.value", value, "must be greater than zero"))
    if seconds <= 0:
        found.append(invalid_value(f"{path}.periodSeconds", seconds, "must be greater than zero"))
    if seconds > _MAX_PERIOD_SECONDS:
        reason = f"must be less than or equal to {_MAX_PERIOD_SECONDS}"
        found.append(invalid_value(f"{path}.periodSeconds", seconds, reason))
    return found


def validate_autoscaler_status(status: JsonObject) -> list[FieldError]:
    return validate_non_negative(status, "status", "currentReplicas", "desiredReplicas")
