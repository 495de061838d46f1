"""Validate autoscaling/v2 HorizontalPodAutoscalers, following upstream's `pkg/apis/autoscaling/validation`."""

from collections.abc import Callable

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.autoscaling.conversion import SOURCE_FIELDS
from kube32_sim.apis.core.pod.validation.resources import validate_container_resource_name
from kube32_sim.apis.validation import (
    validate_each,
    validate_optional_enum,
    validate_path_segment_fields,
    validate_required,
)

_MAX_WINDOW_SECONDS = 3600
_MAX_PERIOD_SECONDS = 1800


def validate_autoscaler(obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Validate an autoscaler's spec. `old` is None on create."""
    spec = obj["spec"]
    path = "spec"
    old_spec: JsonObject = (old or {}).get("spec") or {}
    min_replicas = spec.get("minReplicas")
    max_replicas = spec.get("maxReplicas", 0)
    lower_limit = 0 if old_spec.get("minReplicas") == 0 else 1
    errors: list[FieldError] = []
    if min_replicas is not None and min_replicas < lower_limit:
        errors.append(
            invalid_value(f"{path}.minReplicas", min_replicas, f"must be greater than or equal to {lower_limit}")
        )
    if max_replicas == 0:
        errors.append(required(f"{path}.maxReplicas", "must be set and greater than 0"))
    elif max_replicas < 0:
        errors.append(invalid_value(f"{path}.maxReplicas", max_replicas, "must be greater than or equal to 1"))
    if min_replicas is not None and max_replicas < min_replicas:
        errors.append(
            invalid_value(f"{path}.maxReplicas", max_replicas, "must be greater than or equal to `minReplicas`")
        )
    target = spec.get("scaleTargetRef") or {}
    errors += validate_path_segment_fields(target, f"{path}.scaleTargetRef", "kind", "name")
    if old is None or _get_version_and_kind(target) != _get_version_and_kind(old_spec.get("scaleTargetRef") or {}):
        allow_core_group = target.get("kind") == "ReplicationController"
        errors += _validate_api_version(target, f"{path}.scaleTargetRef", allow_core_group=allow_core_group)
    errors += _validate_metrics(spec, min_replicas, f"{path}.metrics")
    behavior = spec.get("behavior") or {}
    for field in ("scaleUp", "scaleDown"):
        if behavior.get(field) is not None:
            errors += _validate_scaling_rules(behavior[field], f"{path}.behavior.{field}")
    return errors


def _get_version_and_kind(reference: JsonObject) -> tuple[str, str]:
    return reference.get("apiVersion", ""), reference.get("kind", "")


def _validate_api_version(reference: JsonObject, path: str, *, allow_core_group: bool) -> list[FieldError]:
    version = reference.get("apiVersion", "")
    if version.count("/") > 1:
        reason = f"unexpected GroupVersion string: {version}"
    elif not allow_core_group and not version.rpartition("/")[0]:
        reason = "apiVersion must specify API group"
    else:
        return []
    return [invalid_value(f"{path}.apiVersion", version, reason)]


def _validate_metrics(spec: JsonObject, min_replicas: int | None, path: str) -> list[FieldError]:
    metrics = spec.get("metrics") or ()
    errors = validate_each(metrics, _validate_metric, path)
    if min_replicas == 0 and not any(metric.get("type") in ("Object", "External") for metric in metrics):
        reason = "must specify at least one Object or External metric to support scaling to zero replicas"
        errors.append(forbidden_field(path, reason))
    return errors


def _validate_metric(metric: JsonObject, path: str) -> list[FieldError]:
    kind = metric.get("type", "")
    errors: list[FieldError] = []
    if not kind:
        errors.append(required(f"{path}.type", "must specify a metric source type"))
    if kind not in SOURCE_FIELDS:
        errors.append(not_supported(f"{path}.type", kind, sorted(SOURCE_FIELDS)))
    populated = [field for field, _ in _SOURCE_VALIDATORS if metric.get(field) is not None]
    for field, validate in _SOURCE_VALIDATORS:
        if populated[:1] == [field]:
            errors += validate(metric[field], f"{path}.{field}")
    if kind in SOURCE_FIELDS:
        field = SOURCE_FIELDS[kind]
        if field not in populated:
            errors.append(required(f"{path}.{field}", "must populate information for the given metric source"))
    else:
        field = ""
        errors.append(not_supported(f"{path}.type", kind, sorted(SOURCE_FIELDS)))
    if len(populated) != 1:
        reason = "must populate the given metric source only"
        errors += [forbidden_field(f"{path}.{other}", reason) for other in populated if other != field]
    return errors


def _validate_object_source(source: JsonObject, path: str) -> list[FieldError]:
    described = source.get("describedObject") or {}
    target = source.get("target") or {}
    errors = validate_path_segment_fields(described, f"{path}.describedObject", "kind", "name")
    errors += _validate_api_version(described, f"{path}.describedObject", allow_core_group=True)
    errors += _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "value" not in target and "averageValue" not in target:
        errors.append(required(f"{path}.target.averageValue", "must set either a target value or averageValue"))
    return errors


def _validate_external_source(source: JsonObject, path: str) -> list[FieldError]:
    target = source.get("target") or {}
    errors = _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "value" not in target and "averageValue" not in target:
        reason = "must set either a target value for metric or a per-pod target"
        errors.append(required(f"{path}.target.averageValue", reason))
    if "value" in target and "averageValue" in target:
        reason = "may not set both a target value for metric and a per-pod target"
        errors.append(forbidden_field(f"{path}.target.value", reason))
    return errors


def _validate_pods_source(source: JsonObject, path: str) -> list[FieldError]:
    target = source.get("target") or {}
    errors = _validate_identifier(source, path) + _validate_target(target, f"{path}.target")
    if "averageValue" not in target:
        errors.append(required(f"{path}.target.averageValue", "must specify a positive target averageValue"))
    return errors


def _validate_container_resource(source: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_resource_name(source, path)
    errors = errors or validate_container_resource_name(source["name"], f"{path}.name")
    container = source.get("container", "")
    errors += validate_required(
        container, names.validate_dns1123_label, f"{path}.container", "must specify a container"
    )
    return errors + _validate_resource_target(source.get("target") or {}, f"{path}.target")


def _validate_resource_source(source: JsonObject, path: str) -> list[FieldError]:
    return _validate_resource_name(source, path) + _validate_resource_target(
        source.get("target") or {}, f"{path}.target"
    )


def _validate_resource_name(source: JsonObject, path: str) -> list[FieldError]:
    return [] if source.get("name") else [required(f"{path}.name", "must specify a resource name")]


def _validate_resource_target(target: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_target(target, path)
    utilization = target.get("averageUtilization")
    amount = target.get("averageValue")
    if utilization is None and amount is None:
        reason = "must set either a target raw value or a target utilization"
        errors.append(required(f"{path}.averageUtilization", reason))
    if utilization is not None and amount is not None:
        reason = "may not set both a target raw value and a target utilization"
        errors.append(forbidden_field(f"{path}.averageValue", reason))
    return errors


def _validate_identifier(source: JsonObject, path: str) -> list[FieldError]:
    name = (source.get("metric") or {}).get("name")
    return validate_required(name, names.validate_path_segment, f"{path}.metric.name", "must specify a metric name")


def _validate_target(target: JsonObject, path: str) -> list[FieldError]:
    kind = target.get("type", "")
    errors: list[FieldError] = []
    if not kind:
        errors.append(required(f"{path}.type", "must specify a metric target type"))
    if kind not in ("AverageValue", "Utilization", "Value"):
        reason = "must be either Utilization, Value, or AverageValue"
        errors.append(invalid_value(f"{path}.type", kind, reason))
    for field in ("value", "averageValue"):
        if field in target and parse(target[field]).nanos <= 0:
            errors.append(invalid_value(f"{path}.{field}", target[field], "must be positive"))
    utilization = target.get("averageUtilization")
    if utilization is not None and utilization < 1:
        errors.append(invalid_value(f"{path}.averageUtilization", utilization, "must be greater than 0"))
    return errors


_SOURCE_VALIDATORS: tuple[tuple[str, Callable[[JsonObject, str], list[FieldError]]], ...] = (
    ("object", _validate_object_source),
    ("external", _validate_external_source),
    ("pods", _validate_pods_source),
    ("resource", _validate_resource_source),
    ("containerResource", _validate_container_resource),
)
"""Metric sources in validation order. Only the first one that is set is validated."""


def _validate_scaling_rules(rules: JsonObject, path: str) -> list[FieldError]:
    seconds = rules.get("stabilizationWindowSeconds")
    errors = []
    window_path = f"{path}.stabilizationWindowSeconds"
    if seconds is not None and seconds < 0:
        errors.append(invalid_value(window_path, seconds, "must be greater than or equal to zero"))
    if seconds is not None and seconds > _MAX_WINDOW_SECONDS:
        errors.append(invalid_value(window_path, seconds, f"must be less than or equal to {_MAX_WINDOW_SECONDS}"))
    errors += validate_optional_enum(rules.get("selectPolicy"), ("Disabled", "Max", "Min"), f"{path}.selectPolicy")
    if not rules.get("policies"):
        errors.append(required(f"{path}.policies", "must specify at least one Policy"))
    errors += validate_each(rules.get("policies"), _validate_scaling_policy, f"{path}.policies")
    tolerance = rules.get("tolerance")
    if tolerance is not None and parse(tolerance).nanos < 0:
        errors.append(invalid_value(f"{path}.tolerance", tolerance, "must be greater than or equal to 0"))
    return errors


def _validate_scaling_policy(policy: JsonObject, path: str) -> list[FieldError]:
    kind = policy.get("type", "")
    value = policy.get("value", 0)
    seconds = policy.get("periodSeconds", 0)
    errors = validate_optional_enum(kind, ("Percent", "Pods"), f"{path}.type")
    if value <= 0:
        errors.append(invalid_value(f"{path}.value", value, "must be greater than zero"))
    if seconds <= 0:
        errors.append(invalid_value(f"{path}.periodSeconds", seconds, "must be greater than zero"))
    if seconds > _MAX_PERIOD_SECONDS:
        reason = f"must be less than or equal to {_MAX_PERIOD_SECONDS}"
        errors.append(invalid_value(f"{path}.periodSeconds", seconds, reason))
    return errors
