"""Define the resource types, schemas and table columns of the Metrics API (`metrics.k8s.io`).

Follows `staging/src/k8s.io/metrics/pkg/apis/metrics/v1beta1` of Kubernetes 1.36.
"""

from collections.abc import Sequence
from functools import reduce

from kube32_sim.apimachinery import quantity, schema
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.strategy import Strategy
from kube32_sim.apimachinery.tables import Cell
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.printers.helpers import NAME, build_columns, build_string_column
from kube32_sim.apis.sim.schema_helpers import META, describe_object, describe_ref, describe_string

GROUP = "metrics.k8s.io"
VERSION = "v1beta1"
_PREFIX = "io.k8s.metrics.pkg.apis.metrics.v1beta1"


def _build_metrics_cells(obj: JsonObject) -> Sequence[Cell]:
    def format_total_usage(resource: str) -> str:
        amounts = (quantity.parse(part["usage"].get(resource, "0")) for part in obj.get("containers", [obj]))
        return reduce(quantity.add, amounts, quantity.parse("0")).text

    return get_name(obj), format_total_usage("cpu"), format_total_usage("memory"), obj["window"]


def _build_resource_type(kind: str, plural: str, *, namespaced: bool) -> ResourceType:
    columns = build_columns(
        _build_metrics_cells,
        NAME,
        build_string_column("CPU", "CPU usage."),
        build_string_column("Memory", "Memory usage."),
        build_string_column("Window", "The duration of the measurement."),
    )
    key = f"{_PREFIX}.{kind}"
    verbs = ("get", "list")
    return ResourceType(
        GROUP, VERSION, kind, plural, "", namespaced, key, verbs=verbs, strategy=Strategy(), columns=columns
    )


NODE_METRICS = _build_resource_type("NodeMetrics", "nodes", namespaced=False)
POD_METRICS = _build_resource_type("PodMetrics", "pods", namespaced=True)


def _build_definitions() -> dict[str, JsonObject]:
    def array_schema(name: str) -> JsonObject:
        return {"description": f"A list of {name}.", "items": {"$ref": f"#/$defs/{_PREFIX}.{name}"}, "type": "array"}

    amount = {"$ref": "#/$defs/io.k8s.apimachinery.pkg.api.resource.Quantity"}
    usage = {"additionalProperties": amount, "description": "Usage by resource name.", "type": "object"}
    type_meta = {
        "apiVersion": describe_string("API group and version of the object."),
        "kind": describe_string("Kind of the object."),
    }
    list_meta = describe_ref(f"{META}.ListMeta", "Standard list metadata.")
    sample = {
        "metadata": describe_ref(f"{META}.ObjectMeta", "Standard metadata."),
        "timestamp": describe_ref(f"{META}.Time", "The end of the measurement."),
        "window": describe_string("The duration of the measurement."),
    }
    container = describe_object(
        "Resource usage of a container.", {"name": describe_string("Container name."), "usage": usage}
    )
    definitions = {f"{_PREFIX}.ContainerMetrics": container}
    for kind, subject, fields in (
        ("NodeMetrics", "a node", {**sample, "usage": usage}),
        ("PodMetrics", "a pod", {**sample, "containers": array_schema("ContainerMetrics")}),
        ("NodeMetricsList", "nodes", {"metadata": list_meta, "items": array_schema("NodeMetrics")}),
        ("PodMetricsList", "pods", {"metadata": list_meta, "items": array_schema("PodMetrics")}),
    ):
        definitions[f"{_PREFIX}.{kind}"] = {
            **describe_object(f"Resource usage of {subject}.", type_meta | fields),
            "x-kubernetes-group-version-kind": [{"group": GROUP, "kind": kind, "version": VERSION}],
        }
    return definitions


schema.register(_build_definitions)
