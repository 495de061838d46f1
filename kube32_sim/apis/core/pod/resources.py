"""Compute a pod's total requests and limits as quantities, and its QoS class."""

from kube32_sim.apimachinery.quantity import Quantity, add, parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.resources import aggregate_resources, is_pod_level_resource

ResourceList = dict[str, Quantity]


def compute_pod_requests_and_limits(spec: JsonObject) -> tuple[ResourceList, ResourceList]:
    """Return the total `(requests, limits)` of a pod, including init containers, sidecars and overhead."""
    return compute_pod_total(spec, "requests"), compute_pod_total(spec, "limits")


def compute_pod_total(spec: JsonObject, kind: str) -> ResourceList:
    """Return a pod's total "requests" or "limits", as selected by `kind`."""
    total = aggregate_resources(spec, kind)
    for name, text in ((spec.get("resources") or {}).get(kind) or {}).items():
        if is_pod_level_resource(name):  # The pod-level value overrides the total of the containers.
            total[name] = parse(text)
    for name, text in (spec.get("overhead") or {}).items():
        if kind == "requests" or (name in total and total[name].nanos):  # An unlimited resource stays unlimited.
            total[name] = add(total[name], parse(text)) if name in total else parse(text)
    return total


QOS_RESOURCES = ("cpu", "memory")


def compute_qos_class(spec: JsonObject) -> str:
    """Return the QoS class of a pod: BestEffort, Burstable or Guaranteed.

    Only positive CPU and memory amounts count. If `spec.resources` is set, even to an empty object, the containers'
    resources are ignored.
    """
    if (pod_level := spec.get("resources")) is not None:
        parts = [pod_level]
    else:
        containers = [*(spec.get("containers") or ()), *(spec.get("initContainers") or ())]
        parts = [container.get("resources") or {} for container in containers]
    if not any(parts):
        return "BestEffort"
    requests = [_parse_positive_amounts(part.get("requests")) for part in parts]
    limits = [_parse_positive_amounts(part.get("limits")) for part in parts]
    if not any(requests) and not any(limits):
        return "BestEffort"
    if all(len(limit) == len(QOS_RESOURCES) for limit in limits) and _sum_amounts(requests) == _sum_amounts(limits):
        return "Guaranteed"
    return "Burstable"


def _parse_positive_amounts(resources: JsonObject | None) -> dict[str, int]:
    if not resources:
        return {}
    return {name: nanos for name in QOS_RESOURCES if name in resources and (nanos := parse(resources[name]).nanos) > 0}


def _sum_amounts(parts: list[dict[str, int]]) -> dict[str, int]:
    total: dict[str, int] = {}
    for part in parts:
        for name, amount in part.items():
            total[name] = total.get(name, 0) + amount
    return total
