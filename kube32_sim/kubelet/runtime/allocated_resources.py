"""Read the resources that a pod's containers have now, which differ from its spec while a resize is pending."""

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses

RESIZE_PENDING = "PodResizePending"


def get_resizable_resources(spec: JsonObject) -> JsonObject:
    """Return a container's requests and limits."""
    resources = spec.get("resources") or {}
    return {field: resources[field] for field in ("limits", "requests") if resources.get(field)}


def get_allocated_resources(pod: JsonObject) -> dict[str, JsonObject]:
    """Return the requests and limits in the status of each container that reports any, by container name."""
    statuses = list_container_statuses(pod.get("status") or {})
    return {entry["name"]: get_resizable_resources(entry) for entry in statuses if entry.get("resources") is not None}


def build_allocated_pod(pod: JsonObject) -> JsonObject:
    """Return the pod with the resources that it and its containers have now in its spec."""
    allocated = get_allocated_resources(pod)
    spec = dict(pod["spec"])
    for field in spec.keys() & ("initContainers", "containers"):
        spec[field] = [
            {**container, "resources": allocated[container["name"]]} if container["name"] in allocated else container
            for container in spec[field]
        ]
    if "resources" in spec:
        spec["resources"] = get_nested(pod, "status.resources") or spec["resources"]
    return {**pod, "spec": spec}


def is_resize_pending(pod: JsonObject) -> bool:
    return any(condition.get("type") == RESIZE_PENDING for condition in get_nested(pod, "status.conditions") or ())
