"""Table columns for ConfigMaps, Secrets, ServiceAccounts, ResourceQuotas, ComponentStatuses and Events."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Age, Cell, ColumnDefinition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_name_and_age_cells,
    build_string_column,
    get_nested_map,
)


def _build_config_map_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), len(get_nested_map(obj, "data")) + len(get_nested_map(obj, "binaryData")), build_age_cell(obj)


def _build_secret_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), obj.get("type", ""), len(get_nested_map(obj, "data")), build_age_cell(obj)


def _build_resource_quota_cells(obj: JsonObject) -> Sequence[Cell]:
    hard = get_nested_map(obj, "status", "hard")
    used = get_nested_map(obj, "status", "used")
    texts = {resource: f"{resource}: {used.get(resource, '0')}/{hard[resource]}" for resource in sorted(hard)}
    requests = [text for resource, text in texts.items() if not resource.startswith("limits.")]
    limits = [text for resource, text in texts.items() if resource.startswith("limits.")]
    return get_name(obj), ", ".join(requests), ", ".join(limits), build_age_cell(obj)


def _build_component_status_cells(obj: JsonObject) -> Sequence[Cell]:
    for condition in obj.get("conditions") or ():
        if condition.get("type") == "Healthy":
            status = "Healthy" if condition.get("status") == "True" else "Unhealthy"
            return get_name(obj), status, condition.get("message", ""), condition.get("error", "")
    return get_name(obj), "Unknown", "", ""


def _format_event_source(component: str, instance: str) -> str:
    return f"{component}, {instance}" if instance else component


def _build_event_cells(obj: JsonObject) -> Sequence[Cell]:
    """Return the cells of an Event in either its core/v1 or its events.k8s.io form."""
    first = obj.get("firstTimestamp") or obj.get("deprecatedFirstTimestamp") or obj.get("eventTime") or ""
    last = obj.get("lastTimestamp") or obj.get("deprecatedLastTimestamp") or first
    count = obj.get("count") or obj.get("deprecatedCount") or 1
    if (series := obj.get("series")) is not None:
        last = series.get("lastObservedTime") or ""
        count = series.get("count") or 0
    involved = get_nested_map(obj, "involvedObject") or get_nested_map(obj, "regarding")
    kind = involved.get("kind", "").lower()
    name = involved.get("name")
    source = get_nested_map(obj, "source") or get_nested_map(obj, "deprecatedSource")
    component = source.get("component") or obj.get("reportingComponent") or obj.get("reportingController") or ""
    return (
        Age(last),
        obj.get("type", ""),
        obj.get("reason", ""),
        f"{kind}/{name}" if name else kind,
        involved.get("fieldPath", ""),
        _format_event_source(component, source.get("host") or obj.get("reportingInstance") or ""),
        (obj.get("message") or obj.get("note") or "").strip(),
        Age(first),
        count,
        get_name(obj),
    )


_EVENT_COLUMNS = build_columns(
    _build_event_cells,
    build_string_column("Last Seen", "Time since the event last occurred."),
    build_string_column("Type", "The type of the event: Normal or Warning."),
    build_string_column("Reason", "A short, machine-readable reason for the event."),
    build_string_column("Object", "The object that the event is about."),
    build_string_column("Subobject", "The field path within the object.", wide=True),
    build_string_column("Source", "The component that reported the event.", wide=True),
    build_string_column("Message", "A human-readable description of the event."),
    build_string_column("First Seen", "Time since the event first occurred.", wide=True),
    build_string_column("Count", "The number of occurrences.", wide=True),
    ColumnDefinition("Name", NAME.description, format="name", priority=1),
)

COLUMNS = {
    ("", "ConfigMap"): build_columns(
        _build_config_map_cells, NAME, build_string_column("Data", "The number of data keys."), AGE
    ),
    ("", "Secret"): build_columns(
        _build_secret_cells,
        NAME,
        build_string_column("Type", "The type of the secret."),
        build_string_column("Data", "The number of data keys."),
        AGE,
    ),
    ("", "ServiceAccount"): build_columns(build_name_and_age_cells, NAME, AGE),
    ("", "ResourceQuota"): build_columns(
        _build_resource_quota_cells,
        NAME,
        build_string_column("Request", "Usage and quota for object counts and resource requests."),
        build_string_column("Limit", "Usage and quota for resource limits."),
        AGE,
    ),
    ("", "ComponentStatus"): build_columns(
        _build_component_status_cells,
        NAME,
        build_string_column("Status", "Whether the component is healthy."),
        build_string_column("Message", "The message from the health check."),
        build_string_column("Error", "The error from the health check."),
    ),
    ("", "Event"): _EVENT_COLUMNS,
    ("events.k8s.io", "Event"): _EVENT_COLUMNS,
}
