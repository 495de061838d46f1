"""What state a pod is in, by its own account.  Pure questions about plain objects, shared by loops and Endpoints."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject

SCHEDULER_NAMES = frozenset(("", "default-scheduler"))
"""Values of spec.schedulerName that mean the simulator's scheduler; other pods are left to others, as upstream does."""


def is_terminating(pod: JsonObject) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def is_finished(pod: JsonObject) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def is_unsettled(status: JsonObject) -> bool:
    """Whether a pod is Pending, or has a container that waits: no report of its node can include it."""
    if status.get("phase", "Pending") == "Pending":
        return True
    statuses: list[JsonObject] = [
        *(status.get("containerStatuses") or ()),
        *(status.get("initContainerStatuses") or ()),
    ]
    return any("waiting" in (container.get("state") or ()) for container in statuses)


def is_active(pod: JsonObject) -> bool:
    return not is_terminating(pod) and not is_finished(pod)


def ready_condition(pod: JsonObject) -> JsonObject | None:
    """Condition Ready, if it is True."""
    for condition in pod.get("status", {}).get("conditions", ()):
        if condition["type"] == "Ready":
            return condition if condition.get("status") == "True" else None
    return None


def is_ready(pod: JsonObject) -> bool:
    return ready_condition(pod) is not None
