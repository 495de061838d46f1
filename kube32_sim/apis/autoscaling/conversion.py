"""Convert HorizontalPodAutoscalers between autoscaling/v2 (the storage version) and autoscaling/v1.

The only metric in v1 is average CPU utilization. As in upstream, all other v2 fields are stored in annotations, so that
they survive a round trip through a v1 client.
"""

from typing import Any

import orjson

from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject

_PREFIX = "autoscaling.alpha.kubernetes.io/"
METRICS = f"{_PREFIX}metrics"
CURRENT_METRICS = f"{_PREFIX}current-metrics"
CONDITIONS = f"{_PREFIX}conditions"
BEHAVIOR = f"{_PREFIX}behavior"
_ANNOTATIONS = (METRICS, CURRENT_METRICS, CONDITIONS, BEHAVIOR)

_TARGET_TYPES = {"averageUtilization": "Utilization", "averageValue": "AverageValue", "value": "Value"}
SOURCE_FIELDS = {
    "Resource": "resource",
    "ContainerResource": "containerResource",
    "Pods": "pods",
    "Object": "object",
    "External": "external",
}
_V1_FIELD_MAPPINGS: dict[str, tuple[dict[str, str], dict[str, str], dict[str, str]]] = {
    # Metric type -> (source fields, target fields, current fields). Each maps a v2 path to a v1 name.
    "Resource": (
        {"name": "name"},
        {"averageUtilization": "targetAverageUtilization", "averageValue": "targetAverageValue"},
        {"averageUtilization": "currentAverageUtilization", "averageValue": "currentAverageValue"},
    ),
    "ContainerResource": (
        {"name": "name", "container": "container"},
        {"averageUtilization": "targetAverageUtilization", "averageValue": "targetAverageValue"},
        {"averageUtilization": "currentAverageUtilization", "averageValue": "currentAverageValue"},
    ),
    "Pods": (
        {"metric.name": "metricName", "metric.selector": "selector"},
        {"averageValue": "targetAverageValue"},
        {"averageValue": "currentAverageValue"},
    ),
    "Object": (
        {"describedObject": "target", "metric.name": "metricName", "metric.selector": "selector"},
        {"value": "targetValue", "averageValue": "averageValue"},
        {"value": "currentValue", "averageValue": "averageValue"},
    ),
    "External": (
        {"metric.name": "metricName", "metric.selector": "metricSelector"},
        {"value": "targetValue", "averageValue": "targetAverageValue"},
        {"value": "currentValue", "averageValue": "currentAverageValue"},
    ),
}


def _get_cpu_utilization(metric: JsonObject, section: str) -> int | None:
    """Return `averageUtilization` from a CPU Resource metric, or None if it is unset or the metric is another kind.

    `section` is "target" for a metric in the spec and "current" for one in the status.
    """
    source = metric.get("resource") or {}
    if metric.get("type") != "Resource" or source.get("name") != "cpu":
        return None
    value: int | None = (source.get(section) or {}).get("averageUtilization")
    return value


_V1_FIELD_ORDER = (
    "name",
    "target",
    "metricName",
    "metricSelector",
    "targetAverageUtilization",
    "currentAverageUtilization",
    "targetValue",
    "currentValue",
    "targetAverageValue",
    "currentAverageValue",
    "container",
    "selector",
    "averageValue",
)
"""Field order of the v1 Go structs, which determines the order of the JSON keys in annotations."""

_V1_REQUIRED_QUANTITIES = {
    ("Object", "target"): "targetValue",
    ("Object", "current"): "currentValue",
    ("Pods", "target"): "targetAverageValue",
    ("Pods", "current"): "currentAverageValue",
    ("Resource", "current"): "currentAverageValue",
    ("ContainerResource", "current"): "currentAverageValue",
    ("External", "current"): "currentValue",
}
"""Quantities that are not optional in v1, and are therefore serialized as "0" when unset."""


def _convert_metric_to_v1(metric: JsonObject, section: str) -> JsonObject:
    kind = metric.get("type", "")
    key = SOURCE_FIELDS.get(kind, "")
    if not key:
        return metric
    fields, targets, currents = _V1_FIELD_MAPPINGS[kind]
    source = metric.get(key) or {}
    values = source.get(section) or {}
    flat = {**source, **{f"metric.{name}": value for name, value in (source.get("metric") or {}).items()}}
    v1_source = {new: flat[old] for old, new in fields.items() if old in flat}
    v1_source.update(
        (new, values[old]) for old, new in (targets if section == "target" else currents).items() if old in values
    )
    if required_field := _V1_REQUIRED_QUANTITIES.get((kind, section)):
        v1_source.setdefault(required_field, "0")
    return {"type": kind, key: {field: v1_source[field] for field in _V1_FIELD_ORDER if field in v1_source}}


def _convert_metric_to_v2(metric: Any, section: str) -> JsonObject | None:
    """Convert a v1 metric from an annotation to v2. Return None if the metric is malformed."""
    kind = metric.get("type") if isinstance(metric, dict) else None
    if not isinstance(kind, str) or kind not in _V1_FIELD_MAPPINGS:
        return None
    key = SOURCE_FIELDS[kind]
    v1_source = metric.get(key)
    if not isinstance(v1_source, dict):
        return None
    fields, targets, currents = _V1_FIELD_MAPPINGS[kind]
    source: JsonObject = {}
    for old, new in fields.items():
        if new in v1_source:
            parent = source.setdefault("metric", {}) if old.startswith("metric.") else source
            parent[old.removeprefix("metric.")] = v1_source[new]
    names = {new: old for old, new in (targets if section == "target" else currents).items() if new in v1_source}
    required_field = _V1_REQUIRED_QUANTITIES.get((kind, section), "")
    if len(names) > 1 and v1_source.get(required_field) == "0":
        del names[required_field]  # The zero is only present because v1 cannot omit the field.
    values = {old: v1_source[new] for new, old in names.items()}
    if section == "target":
        target_type = next((_TARGET_TYPES[name] for name in _TARGET_TYPES if name in values), "")
        source[section] = {"type": target_type, **values}
    else:
        source[section] = values
    return _try_decode({"type": kind, key: source}, "MetricSpec" if section == "target" else "MetricStatus")


def _encode_behavior(behavior: JsonObject) -> str:
    """Encode `behavior` like a Go struct without JSON tags: capitalized keys, and null for unset fields."""
    return _to_json(
        {"ScaleUp": _encode_rules(behavior.get("scaleUp")), "ScaleDown": _encode_rules(behavior.get("scaleDown"))}
    )


def _encode_rules(rules: JsonObject | None) -> JsonObject | None:
    if rules is None:
        return None
    policies = [
        {
            "Type": policy.get("type", ""),
            "Value": policy.get("value", 0),
            "PeriodSeconds": policy.get("periodSeconds", 0),
        }
        for policy in rules.get("policies") or ()
    ]
    return {
        "StabilizationWindowSeconds": rules.get("stabilizationWindowSeconds"),
        "SelectPolicy": rules.get("selectPolicy"),
        "Policies": policies or None,
        "Tolerance": rules.get("tolerance"),
    }


def _uncapitalize_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {key[:1].lower() + key[1:]: _uncapitalize_keys(item) for key, item in value.items() if item is not None}
    return [_uncapitalize_keys(item) for item in value] if isinstance(value, list) else value


def _to_json(value: Any) -> str:
    return orjson.dumps(value).decode()


_V2_SCHEMA_PREFIX = "io.k8s.api.autoscaling.v2."


def _try_decode(value: Any, kind: str) -> JsonObject | None:
    """Decode an unvalidated annotation value as a v2 type. Return None if it does not match the schema."""
    try:
        return decode_value(value, f"{_V2_SCHEMA_PREFIX}{kind}")[0] if isinstance(value, dict) else None
    except DecodeError:
        return None


def _try_parse_json(text: Any) -> Any:
    """Parse a JSON annotation. Return None if it is missing or invalid; upstream also ignores invalid JSON."""
    try:
        return orjson.loads(text) if isinstance(text, str) else None
    except orjson.JSONDecodeError:
        return None


def convert_hpa_v2_to_v1(hpa: JsonObject) -> JsonObject:
    annotations: dict[str, str] = {}
    result = {**hpa, "metadata": dict(hpa["metadata"])}
    if "spec" in hpa:
        result["spec"] = _convert_spec_to_v1(hpa["spec"], annotations)
    if "status" in hpa:
        result["status"] = _convert_status_to_v1(hpa["status"], annotations)
    if annotations:
        result["metadata"]["annotations"] = {**(result["metadata"].get("annotations") or {}), **annotations}
    return result


def _convert_spec_to_v1(spec: JsonObject, annotations: dict[str, str]) -> JsonObject:
    others = []
    result = {key: value for key, value in spec.items() if key not in ("metrics", "behavior")}
    for metric in spec.get("metrics") or ():
        utilization = _get_cpu_utilization(metric, "target")
        if utilization is None:
            others.append(_convert_metric_to_v1(metric, "target"))
        else:
            result["targetCPUUtilizationPercentage"] = utilization
    if others:
        annotations[METRICS] = _to_json(others)
    if spec.get("behavior"):
        annotations[BEHAVIOR] = _encode_behavior(spec["behavior"])
    return result


def _convert_status_to_v1(status: JsonObject, annotations: dict[str, str]) -> JsonObject:
    result = {key: value for key, value in status.items() if key not in ("currentMetrics", "conditions")}
    result.setdefault("currentReplicas", 0)
    metrics = status.get("currentMetrics") or ()
    for metric in metrics:
        utilization = _get_cpu_utilization(metric, "current")
        if utilization is not None:
            result["currentCPUUtilizationPercentage"] = utilization
    if metrics:
        annotations[CURRENT_METRICS] = _to_json([_convert_metric_to_v1(metric, "current") for metric in metrics])
    if status.get("conditions"):
        order = ("type", "status", "lastTransitionTime", "reason", "message")
        ordered = [
            {field: condition[field] for field in order if field in condition} for condition in status["conditions"]
        ]
        annotations[CONDITIONS] = _to_json(ordered)
    return result


def convert_hpa_v1_to_v2(hpa: JsonObject) -> JsonObject:
    metadata = dict(hpa.get("metadata") or {})
    annotations: JsonObject = metadata.get("annotations") or {}
    remaining = {key: value for key, value in annotations.items() if key not in _ANNOTATIONS}
    if len(remaining) != len(annotations):
        metadata["annotations"] = remaining
        if not remaining:
            del metadata["annotations"]
    result = {**hpa, "metadata": metadata}
    if "spec" in hpa:
        result["spec"] = _convert_spec_to_v2(hpa["spec"], annotations)
    if "status" in hpa:
        result["status"] = _convert_status_to_v2(hpa["status"], annotations)
    return result


def _convert_metrics_to_v2(text: Any, section: str) -> list[JsonObject]:
    parsed = _try_parse_json(text)
    converted = [_convert_metric_to_v2(metric, section) for metric in parsed] if isinstance(parsed, list) else []
    return [metric for metric in converted if metric is not None]


def _build_cpu_metric(section: str, values: JsonObject) -> JsonObject:
    return {"type": "Resource", "resource": {"name": "cpu", section: values}}


def _convert_spec_to_v2(spec: JsonObject, annotations: JsonObject) -> JsonObject:
    result = {key: value for key, value in spec.items() if key != "targetCPUUtilizationPercentage"}
    metrics = _convert_metrics_to_v2(annotations.get(METRICS), "target")
    utilization = spec.get("targetCPUUtilizationPercentage")
    if utilization is not None:
        metrics.append(_build_cpu_metric("target", {"type": "Utilization", "averageUtilization": utilization}))
    if metrics:
        result["metrics"] = metrics
    behavior = _try_decode(
        _uncapitalize_keys(_try_parse_json(annotations.get(BEHAVIOR))), "HorizontalPodAutoscalerBehavior"
    )
    if behavior:
        result["behavior"] = behavior
    return result


def _convert_status_to_v2(status: JsonObject, annotations: JsonObject) -> JsonObject:
    result = {key: value for key, value in status.items() if key != "currentCPUUtilizationPercentage"}
    metrics = _convert_metrics_to_v2(annotations.get(CURRENT_METRICS), "current")
    utilization = status.get("currentCPUUtilizationPercentage")
    if utilization is not None and not metrics:
        metrics.append(_build_cpu_metric("current", {"averageUtilization": utilization}))
    result["currentMetrics"] = metrics or None
    if result.get("currentReplicas") == 0:  # v2 omits a zero count, whereas v1 includes it.
        del result["currentReplicas"]
    parsed = _try_parse_json(annotations.get(CONDITIONS))
    decoded = (
        [_try_decode(item, "HorizontalPodAutoscalerCondition") for item in parsed] if isinstance(parsed, list) else []
    )
    conditions = [condition for condition in decoded if condition]
    if conditions:
        result["conditions"] = conditions
    return result
