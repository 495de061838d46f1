"""Derive the resource usage of simulated nodes and their pods from requests and annotations."""

from __future__ import annotations

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_name
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.sim.annotations import CPU_USAGE, MEMORY_USAGE, is_non_negative_quantity
from kube32_sim.storage.interface import Store

_ANNOTATIONS = {"cpu": CPU_USAGE, "memory": MEMORY_USAGE}


def simulate_usage(store: Store, resource: GroupResource, obj: JsonObject) -> dict[str, dict[str, int]]:
    """Return the simulated resource usage of a node or pod.

    The result maps the node's name, or the name of each running container of the pod, to amounts by resource.
    CPU is in nanocores, and memory and PSRAM are in bytes. The result is empty unless the node is simulated and Ready.
    """
    if resource == PODS:
        node = store.get(NODES, obj["spec"].get("nodeName", ""))
        return simulate_pod_usage(obj) if node is not None and is_reporting_usage(node.get_object()) else {}
    if not is_reporting_usage(obj):
        return {}
    pods = store.list_by_field(PODS, "spec.nodeName", get_name(obj))
    containers = [usage for pod in pods for usage in simulate_pod_usage(pod.get_object()).values()]
    return {
        get_name(obj): {name: sum(usage[name] for usage in containers) for name in _ANNOTATIONS} | _parse_overrides(obj)
    }


def is_reporting_usage(node: JsonObject) -> bool:
    """Return whether a node is simulated and Ready."""
    ready = any(item["type"] == "Ready" and item["status"] == "True" for item in get_conditions(node))
    return ready and has_simulated_kubelet(node)


def simulate_pod_usage(pod: JsonObject) -> dict[str, dict[str, int]]:
    """Return the usage of a pod's running containers by name, regardless of the state of its node."""
    spec = pod["spec"]
    status = pod.get("status") or {}
    statuses = (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ()))
    running = {item["name"] for item in statuses if "running" in item.get("state", ())}
    containers = {}
    overrides = _parse_overrides(pod)
    for container in (*spec["containers"], *spec.get("initContainers", ())):
        if container["name"] in running:
            resources = container.get("resources", {})
            amounts = resources.get("limits", {}) | resources.get("requests", {})
            usage = {name: _parse_amount(name, amounts.get(name, "0")) for name in _ANNOTATIONS}
            if psram := amounts.get("esp32.io/psram") or amounts.get("esp.io/psram"):
                usage["esp32.io/psram"] = quantity.parse_value(psram)
            containers[container["name"]] = usage | overrides
            overrides = dict.fromkeys(overrides, 0)  # The annotation is the pod's total, so count it only once.
    return containers


def _parse_overrides(obj: JsonObject) -> dict[str, int]:
    values = get_annotations(obj)
    return {
        name: _parse_amount(name, values[key])
        for name, key in _ANNOTATIONS.items()
        if key in values and is_non_negative_quantity(values[key])
    }


def _parse_amount(resource: str, text: str) -> int:
    return quantity.parse(text).nanos if resource == "cpu" else quantity.parse_value(text)
