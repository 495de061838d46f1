"""PodResizeValidator admission: reject a resize that the pod's node could never grant."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.scheduler.kubernetes.requests import compute_pod_requests, parse_amounts


def validate(pod: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Reject the resize of a bound pod whose node is missing, does not run Linux, or is smaller than the pod."""
    name = pod["spec"].get("nodeName")
    if not name or old is None or old["spec"] == pod["spec"]:
        return
    node = context.cluster.get(NODES, "", name)
    if node is None:
        raise build_forbidden_error(context, pod, f'node "{name}" not found')
    # A board's `allocatable` is what is still free, so it says nothing about the largest pod that the board can hold.
    if reports_free_resources(node):
        return
    if (system := get_labels(node).get("kubernetes.io/os", "linux")) != "linux":
        problem = f'pod resize is only supported on linux nodes, node "{name}" is "{system}"'
        raise _build_error(context, pod, "UnsupportedPlatform", problem)
    requests = compute_pod_requests(pod["spec"])
    allocatable = parse_amounts(get_nested(node, "status.allocatable") or {})
    shortages = [
        f"{resource}, requested: {requests[resource]}, allocatable: {allocatable.get(resource, 0)}"
        for resource in ("cpu", "memory")
        if requests.get(resource, 0) > allocatable.get(resource, 0)
    ]
    if shortages:
        problem = f"node didn't have enough allocatable resources: {'; '.join(shortages)}"
        raise _build_error(context, pod, "NodeCapacity", problem)


def _build_error(context: WriteContext, pod: JsonObject, cause: str, problem: str) -> ApiError:
    """Build a 403 with a cause, by which a client can tell that it must replace the pod instead."""
    return build_forbidden_error(context, pod, problem, cause={"reason": cause})
