"""Decide which pods a Linux node ends or rejects, as upstream's eviction and shutdown managers do. All are pure.

Pressure is injected instead of measured, so it lasts until the fault is removed, however many pods are evicted.
"""

from collections.abc import Callable, Iterable
from typing import Literal

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.resources import compute_pod_requests_and_limits, compute_qos_class
from kube32_sim.apis.core.pod.state import is_critical
from kube32_sim.apis.core.taints import is_tolerated
from kube32_sim.apis.sim.annotations import NodeFault
from kube32_sim.kubelet.node.objects import format_amount
from kube32_sim.kubelet.runtime.interface import DiskUsage, iter_containers
from kube32_sim.kubelet.runtime.usage import PodUsage
from kube32_sim.kubelet.state.pod import Termination
from kube32_sim.kubelet.state.rejection import Rejection, build_admission_rejection

StarvedResource = Literal["memory", "ephemeral-storage"]

EVICTED = "Evicted"
MONITORING_INTERVAL = 10.0  # seconds between two checks of the eviction manager
EVICTION_GRACE_SECONDS = 1.0
STARVED_RESOURCES: dict[str, StarvedResource] = {"memory-pressure": "memory", "disk-pressure": "ephemeral-storage"}
_MEMORY_THRESHOLD = 100 << 20
_DISK_THRESHOLD_PERCENT = 10


def check_node_condition(pod: JsonObject, fault: NodeFault) -> Rejection | None:
    """Return a rejection if a node with the given fault does not admit a new pod."""
    if fault.kind == "shutdown":
        return build_admission_rejection("NodeShutdown", "Pod was rejected as the node is shutting down.")
    if fault.kind not in STARVED_RESOURCES or is_critical(pod):
        return None
    if fault.kind == "disk-pressure":
        return build_admission_rejection(EVICTED, "The node had condition: [DiskPressure]. ")
    taint = {"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}
    if compute_qos_class(pod["spec"]) != "BestEffort" or is_tolerated(taint, pod["spec"].get("tolerations")):
        return None
    return build_admission_rejection(EVICTED, "The node had condition: [MemoryPressure]. ")


def measure_usage(pod: JsonObject, resource: StarvedResource, usage: PodUsage, disk: DiskUsage) -> int:
    """Return the bytes of a resource that a pod uses."""
    if resource == "memory":
        return sum(amounts["memory"] for amounts in usage.values())
    return sum(disk.containers.values()) + sum(disk.volumes.get(name, 0) for name, _ in _iter_disk_volumes(pod))


def rank_for_eviction(pod: JsonObject, resource: StarvedResource, usage: int) -> tuple[bool, int, int, bool, str]:
    """Return a sort key that puts the pod to evict first: by use beyond its request, then priority, then excess."""
    requests, _ = compute_pod_requests_and_limits(pod["spec"])
    request = requests[resource].nanos // quantity.NANO if resource in requests else 0
    excess = max(usage, 1) - request  # A real container always uses something, so it exceeds a request of 0.
    has_requests = compute_qos_class(pod["spec"]) != "BestEffort"
    return excess <= 0, pod["spec"].get("priority") or 0, -excess, has_requests, get_name(pod)


def build_pressure_eviction(
    pod: JsonObject, resource: StarvedResource, usage: PodUsage, node: JsonObject, now: float
) -> Termination:
    """Describe the eviction of a pod from a node that has half as much left as upstream's default threshold."""
    if resource == "memory":
        threshold = _MEMORY_THRESHOLD
    else:
        capacity = (get_nested(node, "status.capacity") or {}).get(resource, "0")
        threshold = quantity.parse_value(capacity) * _DISK_THRESHOLD_PERCENT // 100
    message = f"The node was low on resource: {resource}. "
    if threshold:
        message += (
            f"Threshold quantity: {format_amount(resource, threshold)}, "
            f"available: {format_amount(resource, threshold // 2)}. "
        )
    for spec, _ in iter_containers(pod):
        used = usage.get(spec["name"], {}).get(resource, 0)
        request = get_nested(spec, "resources.requests.memory") or "0"
        if used > quantity.parse_value(request):
            message += (
                f"Container {spec['name']} was using {format_amount(resource, used)}, request is {request}, "
                f"has larger consumption of {resource}. "
            )
    return Termination(EVICTED, message, now, EVICTION_GRACE_SECONDS, is_disruption=True)


def check_storage_limits(pod: JsonObject, measure: Callable[[], DiskUsage], now: float) -> Termination | None:
    """Return the eviction of a pod that exceeds a `sizeLimit` or a limit on ephemeral storage, or None.

    `measure` is called only if the pod has such a limit.
    """
    volume_limits = {name: limit for name, limit in _iter_disk_volumes(pod) if limit}
    container_limits = {
        spec["name"]: limit
        for spec, _ in iter_containers(pod)
        if (limit := get_nested(spec, "resources.limits.ephemeral-storage"))
    }
    if not (volume_limits or container_limits) or is_critical(pod):
        return None
    usage = measure()
    messages = [
        f'Usage of EmptyDir volume "{name}" exceeds the limit "{limit}". '
        for name, limit in volume_limits.items()
        if usage.volumes.get(name, 0) > quantity.parse_value(limit) > 0
    ]
    total = compute_pod_requests_and_limits(pod["spec"])[1].get("ephemeral-storage")
    if total is not None and measure_usage(pod, "ephemeral-storage", {}, usage) * quantity.NANO > total.nanos:
        messages.append(f"Pod ephemeral local storage usage exceeds the total limit of containers {total.text}. ")
    for name in (spec["name"] for spec in pod["spec"]["containers"]):
        if usage.containers.get(name, 0) > quantity.parse_value(container_limits.get(name, "0")) > 0:
            messages.append(f'Container {name} exceeded its local ephemeral storage limit "{container_limits[name]}". ')
    return Termination(EVICTED, messages[0], now, EVICTION_GRACE_SECONDS, is_disruption=False) if messages else None


def _iter_disk_volumes(pod: JsonObject) -> Iterable[tuple[str, str]]:
    """Yield the name and `sizeLimit` of each `emptyDir` volume on the disk. One in memory cannot exceed its limit."""
    for volume in pod["spec"].get("volumes") or ():
        if "emptyDir" in volume and not volume["emptyDir"].get("medium"):
            yield volume["name"], volume["emptyDir"].get("sizeLimit", "")
