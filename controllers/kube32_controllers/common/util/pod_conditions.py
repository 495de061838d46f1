"""Build and set pod status conditions."""

from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.meta import find_condition, set_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Update

TAINT_EVICTION = "DeletionByTaintManager"


def with_condition(status: JsonObject, condition: JsonObject) -> JsonObject:
    """Return a copy of the status with the condition added or replaced.

    lastTransitionTime is preserved if the condition's status is unchanged.
    """
    updated = dict(status)
    set_condition(updated, condition)
    return updated


def build_pod_condition_update(pod: JsonObject, condition: JsonObject, cause: Cause | None = None) -> Update:
    status = with_condition(pod.get("status") or {}, condition)
    return Update(PODS, pod["metadata"]["namespace"], {**pod, "status": status}, "status", cause)


def build_disruption_condition(reason: str, message: str, now: str, generation: int | None = None) -> JsonObject:
    """Build the DisruptionTarget condition for a generation of a pod. `reason` must be one that Kubernetes defines."""
    condition = {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": now,
    }
    return {**condition, "observedGeneration": generation} if generation else condition


def get_taint_eviction_time(pod: JsonObject) -> float | None:
    """Return the Unix time at which a NoExecute taint evicted a pod, or None if none has."""
    condition = find_condition(pod, "DisruptionTarget")
    is_evicted = condition.get("reason") == TAINT_EVICTION
    return parse_optional_time(condition.get("lastTransitionTime")) if is_evicted else None
