"""Compute a pod's effective resource requests, as used by both the scheduler and the simulated nodes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject

Amounts = dict[str, int]

DEFAULT_MEMORY = 16 * 1024  # bytes that a board reserves for a pod that declares no memory


def get_container_requests_or_limits(container: JsonObject) -> Mapping[str, Any]:
    """Return a container's request for each resource, falling back to its limit."""
    resources = container.get("resources")
    if not resources:
        return {}
    return {**(resources.get("limits") or {}), **(resources.get("requests") or {})}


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
