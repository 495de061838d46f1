"""Compute a pod's effective resource requests, as used by both the scheduler and the simulated nodes."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any

from kube32_sim.apimachinery.quantity import QuantityError, parse
from kube32_sim.apimachinery.types import JsonObject

Amounts = dict[str, int]

DEFAULT_MEMORY = 16 * 1024  # bytes that a board reserves for a pod that declares no memory


def get_container_requests_or_limits(container: JsonObject) -> Mapping[str, Any]:
    """Return a container's request for each resource, falling back to its limit."""
    resources = container.get("resources")
    if not resources:
        return {}
    return {**(resources.get("limits") or {}), **(resources.get("requests") or {})}


def get_resized_resources(container: JsonObject, container_status: JsonObject, status: JsonObject) -> JsonObject | None:
    """Return a container's effective `resources`, taking an in-place resize into account.

    During a resize, each request and limit is the maximum of the actual, allocated and desired amounts. The desired
    amount is ignored if the resize is infeasible. `status` is the pod's status.
    """
    actual = container_status.get("resources")
    desired = container.get("resources")
    allocated = container_status.get("allocatedResources")
    if actual is None or (actual == (desired or {}) and allocated in (None, actual.get("requests"))):
        return desired
    requests = [actual.get("requests"), allocated]
    limits = [actual.get("limits")]
    conditions = {(condition.get("type"), condition.get("reason")) for condition in status.get("conditions") or ()}
    if ("PodResizePending", "Infeasible") not in conditions:
        requests.insert(0, get_container_requests_or_limits(container))
        limits.insert(0, (desired or {}).get("limits"))
    return {"requests": _select_largest(requests), "limits": _select_largest(limits)}


def _select_largest(resource_lists: Iterable[Mapping[str, Any] | None]) -> dict[str, Any]:
    """Return the largest quantity of each resource, ignoring invalid ones."""
    largest: dict[str, Any] = {}
    for resources in filter(None, resource_lists):
        for name, text in resources.items():
            with suppress(QuantityError):
                if parse(str(text)).nanos > parse(str(largest.get(name, -1))).nanos:
                    largest[name] = text
    return largest


def compute_effective_pod_requests(
    spec: JsonObject, amounts_of: Callable[[JsonObject], Amounts], defaults: Mapping[str, int] | None = None
) -> Amounts:
    """Return a pod's effective requests, including sidecars, pod-level resources and overhead.

    Args:
        spec: The pod spec.
        amounts_of: Converts the resources of one container to numbers.
        defaults: Amounts for resources that the pod does not declare. If None, only memory has a default.
    """
    totals: Amounts = {}
    init_peak: Amounts = {}
    for container in spec.get("initContainers") or ():
        for name, value in amounts_of(container).items():
            with_sidecars = totals.get(name, 0) + value
            init_peak[name] = max(init_peak.get(name, 0), with_sidecars)
            if container.get("restartPolicy") == "Always":
                totals[name] = with_sidecars
    for container in spec.get("containers") or ():
        for name, value in amounts_of(container).items():
            totals[name] = totals.get(name, 0) + value
    for name, value in init_peak.items():
        totals[name] = max(totals.get(name, 0), value)
    if resources := spec.get("resources"):  # Precedence: pod-level requests, container totals, pod-level limits.
        totals = amounts_of(spec) | totals | amounts_of({"resources": {"requests": resources.get("requests")}})
    totals = {"memory": DEFAULT_MEMORY, **totals} if defaults is None else {**defaults, **totals}
    if overhead := spec.get("overhead"):
        for name, value in amounts_of({"resources": {"requests": overhead}}).items():
            totals[name] = totals.get(name, 0) + value
    return totals
