"""Generate the status of a pod on a Linux node, as the upstream kubelet does."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.resources import compute_pod_total
from kube32_sim.kubelet.linux.images import build_image_status
from kube32_sim.kubelet.pods.status import build_addresses, build_base_status, build_conditions, build_container_lists
from kube32_sim.kubelet.runtime.allocated_resources import get_allocated_resources, get_resizable_resources
from kube32_sim.kubelet.runtime.interface import START_ERROR
from kube32_sim.kubelet.state.pod import PodState


def generate_pod_status(pod: JsonObject, state: PodState, host_ip: str, pod_ip: str) -> JsonObject:
    """Return the pod's full status with the kubelet's fields updated from `state`."""
    status = build_base_status(pod, state)
    if state.failure is not None and state.stopping_since is None and not pod_ip:
        # As upstream, a pod that was rejected at admission gets no addresses, container statuses or conditions.
        return status
    status |= build_addresses(host_ip, pod_ip if pod_ip == host_ip or _has_seen_sandbox(state) else "")
    for field, entries in build_container_lists(pod, state).items():
        status[field] = entries
        for entry in entries:
            _add_runtime_details(entry)
    _add_resources(status, pod, state)
    status["conditions"] = build_conditions(pod, state)
    return status


def _add_runtime_details(entry: JsonObject) -> None:
    """Change the status of a container that has been created to what containerd reports about it."""
    if "containerID" not in entry:
        return
    entry.update(build_image_status(entry["image"]))
    for state in (entry["state"], entry["lastState"]):
        if "terminated" in state and state["terminated"]["reason"] == START_ERROR:
            state["terminated"]["startedAt"] = "1970-01-01T00:00:00Z"  # containerd has recorded no start time.


def _add_resources(status: JsonObject, pod: JsonObject, state: PodState) -> None:
    """Add the resources of the pod and its containers. While a resize is pending, they stay as last reported."""
    spec = pod["spec"]
    containers = (*(spec.get("initContainers") or ()), *spec["containers"])
    resources = {container["name"]: get_resizable_resources(container) for container in containers}
    if state.pending_resize is not None:
        resources |= get_allocated_resources(pod)
    elif "resources" in spec:
        status["resources"] = get_resizable_resources(spec)
    if state.pending_resize is None and (total := compute_pod_total(spec, "requests")):
        status["allocatedResources"] = {name: amount.text for name, amount in total.items()}
    init_statuses = status["initContainerStatuses"] if state.init_containers else ()
    for entry in (*init_statuses, *status["containerStatuses"]):
        entry["resources"] = resources[entry["name"]]
        if requests := entry["resources"].get("requests"):
            entry["allocatedResources"] = requests


def _has_seen_sandbox(state: PodState) -> bool:
    """Return whether the kubelet knows the pod's address. It reads it only after trying to start a container."""
    return any(
        container.running
        or container.last_terminated
        or (container.waiting and container.waiting.reason)
        or (container.terminated and container.terminated.container_id)
        for container in state.all_containers
    )
