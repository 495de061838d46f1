"""Table columns for HorizontalPodAutoscalers and Scales."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell, ColumnDefinition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling.conversion import SOURCE_FIELDS
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_integer_column,
    build_string_column,
    get_int_or_zero,
    get_nested_map,
)

_MAX_METRICS_SHOWN = 2


def _format_metric(spec: JsonObject, status: JsonObject) -> str:
    """Format a metric as `current/target`."""
    kind = spec.get("type", "")
    if kind not in SOURCE_FIELDS:
        return "<unknown type>"
    source = get_nested_map(spec, SOURCE_FIELDS[kind])
    target = get_nested_map(source, "target")
    current = get_nested_map(status, SOURCE_FIELDS[kind], "current")
    average = target.get("averageValue")
    missing = "<nil>" if SOURCE_FIELDS[kind] in status else "<unknown>"
    if kind == "Pods":
        return f"{current.get('averageValue', missing)}/{average or '0'}"
    if kind in ("Resource", "ContainerResource"):
        if average is not None:
            return f"{source.get('name', '')}: {current.get('averageValue', missing)}/{average}"
        return f"{source.get('name', '')}: {_format_percent(current, '<unknown>')}/{_format_percent(target, '<auto>')}"
    if average is not None:
        return f"{current.get('averageValue', '<unknown>')}/{average} (avg)"
    return f"{current.get('value', missing)}/{target.get('value', '0')}"


def _format_percent(value: JsonObject, placeholder: str) -> str:
    utilization = value.get("averageUtilization")
    return placeholder if utilization is None else f"{utilization}%"


def _format_targets(spec: JsonObject, status: JsonObject) -> str:
    metrics = spec.get("metrics") or ()
    if not metrics:
        return _format_v1_target(spec, status)
    current = status.get("currentMetrics") or ()
    texts = [_format_metric(metric, current[i] if i < len(current) else {}) for i, metric in enumerate(metrics)]
    if len(texts) > _MAX_METRICS_SHOWN:
        return f"{', '.join(texts[:_MAX_METRICS_SHOWN])} + {len(texts) - _MAX_METRICS_SHOWN} more..."
    return ", ".join(texts)


def _format_v1_target(spec: JsonObject, status: JsonObject) -> str:
    """Format the CPU utilization metric of an autoscaling/v1 autoscaler."""
    target = spec.get("targetCPUUtilizationPercentage")
    if target is None:
        return "<none>"
    current = status.get("currentCPUUtilizationPercentage")
    return f"cpu: {'<unknown>' if current is None else f'{current}%'}/{target}%"


def _build_autoscaler_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    reference = get_nested_map(spec, "scaleTargetRef")
    return (
        get_name(obj),
        f"{reference.get('kind', '')}/{reference.get('name', '')}",
        _format_targets(spec, status),
        str(spec.get("minReplicas", "<unset>")),
        get_int_or_zero(spec.get("maxReplicas")),
        get_int_or_zero(status.get("currentReplicas")),
        build_age_cell(obj),
    )


def _build_scale_cells(obj: JsonObject) -> Sequence[Cell]:
    desired = get_nested_map(obj, "spec").get("replicas")
    available = get_nested_map(obj, "status").get("replicas")
    return get_name(obj), get_int_or_zero(desired), get_int_or_zero(available), build_age_cell(obj)


COLUMNS = {
    ("autoscaling", "HorizontalPodAutoscaler"): build_columns(
        _build_autoscaler_cells,
        NAME,
        build_string_column("Reference", "The object that is scaled."),
        build_string_column("Targets", "The current and target value of each metric."),
        build_string_column("MinPods", "The minimum number of replicas."),
        build_string_column("MaxPods", "The maximum number of replicas."),
        build_string_column("Replicas", "The current number of replicas."),
        AGE,
    ),
    ("autoscaling", "Scale"): build_columns(
        _build_scale_cells,
        ColumnDefinition("Name", NAME.description),
        build_integer_column("Desired", "The desired number of replicas."),
        build_integer_column("Available", "The current number of replicas."),
        AGE,
    ),
}
