"""Decide whether a running pod's containers get the resources that a resize has put in its spec.

The resources that a container has now are those in its status, so a pending resize survives a restart.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, compute_effective_pod_requests, get_container_requests_or_limits
from kube32_sim.kubelet.interface import NodeContext
from kube32_sim.kubelet.linux import pod_lifecycle
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.allocated_resources import (
    build_allocated_pod,
    get_allocated_resources,
    get_resizable_resources,
)
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, PodState
from kube32_sim.kubelet.state.rejection import RESIZE_DEFERRED, RESIZE_INFEASIBLE, Rejection

# Dividing a quantity's `nanos` by these gives bytes and millicores. The resources are listed in the order in which
# upstream checks them.
_NANOS_PER_UNIT = {"memory": 10**9, "cpu": 10**6}


def resize_pod(worker: PodWorker, state: PodState, context: NodeContext, now: float) -> AdvanceResult:
    """Give a pod's containers the resources in its spec if they fit, and otherwise record why they do not."""
    entry = worker.entry
    entry.needs_resize = False
    pod = worker.pod
    pending = None
    if is_resize_requested(pod):
        others = (other for other in context.state.live_pods.values() if other is not entry and other.grant is not None)
        pending = check_resize(pod, map(_get_allocated_pod, others), context.status.node or {})
        if pending is None or pending != state.pending_resize:
            entry.outbox.events += (build_resize_event(pod, pending),)
    state = state._replace(pending_resize=pending)
    if pending is not None:
        return AdvanceResult(state)
    # The status still has the old amounts. A ledger would count the larger ones, and a shrunk pod would free nothing.
    context.pods.set_grant(worker, context.pods.ledger.restore({**pod, "status": {}}))
    return pod_lifecycle.restart_containers(pod, state, worker.runtime, list_containers_to_restart(pod), now)


def _get_allocated_pod(entry: PodEntry) -> JsonObject:
    """Return a pod with the resources that it holds in its spec."""
    pod = entry.cached.peek_object()
    is_pending = entry.needs_resize or (entry.state is not None and entry.state.pending_resize is not None)
    return build_allocated_pod(pod) if is_pending else pod


def is_resize_requested(pod: JsonObject) -> bool:
    if "resources" in pod["spec"]:
        current = get_nested(pod, "status.resources")
        if current and current != get_resizable_resources(pod["spec"]):
            return True
    return any(changed for _, changed in _iter_changes(pod))


def list_containers_to_restart(pod: JsonObject) -> list[str]:
    """Return the containers whose `resizePolicy` requires a restart for a resource that the resize changes."""
    return [
        spec["name"]
        for spec, changed in _iter_changes(pod)
        if any(
            policy.get("resourceName") in changed and policy.get("restartPolicy") == "RestartContainer"
            for policy in spec.get("resizePolicy") or ()
        )
    ]


def check_resize(pod: JsonObject, other_pods: Iterable[JsonObject], node: JsonObject) -> Rejection | None:
    """Return why a pod's new requests do not fit on its node, or None if they do.

    The reason is Infeasible if they exceed what the node can allocate, and Deferred if `other_pods` are in the way.
    """
    allocatable = _parse_amounts(get_nested(node, "status.allocatable") or {})
    requested = _compute_requests(pod)
    current = _compute_requests(build_allocated_pod(pod))
    increased = [name for name in allocatable if requested.get(name, 0) > current.get(name, 0)]
    for name in increased:
        if requested[name] > allocatable[name]:
            numbers = f"requested: {requested[name]}, capacity: {allocatable[name]}"
            return Rejection(RESIZE_INFEASIBLE, f"Node didn't have enough capacity: {name}, {numbers}")
    used: Counter[str] = Counter()
    for other in other_pods if increased else ():
        used.update(_compute_requests(other))
    for name in increased:
        if requested[name] + used[name] > allocatable[name]:
            numbers = f"requested: {requested[name]}, used: {used[name]}, capacity: {allocatable[name]}"
            return Rejection(RESIZE_DEFERRED, f"Node didn't have enough resource: {name}, {numbers}")
    return None


def build_resize_event(pod: JsonObject, pending: Rejection | None) -> PodLifecycleEvent:
    """Return the Event for a resize that has completed, or that is pending for the given reason."""
    containers = [
        {"name": spec["name"], "resources": get_resizable_resources(spec)} for spec in pod["spec"]["containers"]
    ]
    summary = {"containers": containers, "generation": pod["metadata"].get("generation", 0)}
    if pending is None:
        return PodLifecycleEvent("Normal", "ResizeCompleted", f"Pod resize completed: {orjson.dumps(summary).decode()}")
    details = orjson.dumps(summary | {"error": pending.message}).decode()
    return PodLifecycleEvent("Warning", f"Resize{pending.reason}", f"Pod resize {pending.reason.lower()}: {details}")


def _iter_changes(pod: JsonObject) -> Iterator[tuple[JsonObject, set[str]]]:
    """Yield the spec of each container whose status differs from it, and the resizable resources that differ."""
    allocated = get_allocated_resources(pod)
    for spec in (*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"]):
        desired = get_resizable_resources(spec)
        current = allocated.get(spec["name"], desired)
        if current != desired:
            changed = set()
            for field in ("limits", "requests"):
                before = _parse_amounts(current.get(field) or {})
                after = _parse_amounts(desired.get(field) or {})
                changed |= {name for name in _NANOS_PER_UNIT if before.get(name) != after.get(name)}
            yield spec, changed


def _compute_requests(pod: JsonObject) -> Amounts:
    return compute_effective_pod_requests(
        pod["spec"], lambda container: _parse_amounts(dict(get_container_requests_or_limits(container))), {}
    )


def _parse_amounts(resources: JsonObject) -> Amounts:
    """Return memory in bytes and CPU in millicores, rounded up. Quantities that only kube32 accepts are left out."""
    return {
        name: -(-quantity.parse(str(resources[name])).nanos // nanos)
        for name, nanos in _NANOS_PER_UNIT.items()
        if name in resources and quantity.is_quantity(str(resources[name]))
    }
