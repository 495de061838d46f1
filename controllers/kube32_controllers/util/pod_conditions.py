"""Build and set pod status conditions."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject


def with_condition(status: JsonObject, condition: JsonObject) -> JsonObject:
    """Return a copy of the status with the condition added or replaced.

    lastTransitionTime is preserved if the condition's status is unchanged.
    """
    conditions = list(status.get("conditions") or ())
    for index, old in enumerate(conditions):
        if old.get("type") == condition["type"]:
            if old.get("status") == condition["status"] and "lastTransitionTime" in old:
                condition = {**condition, "lastTransitionTime": old["lastTransitionTime"]}
            conditions[index] = condition
            break
    else:
        conditions.append(condition)
    return {**status, "conditions": conditions}


def build_disruption_condition(reason: str, message: str, now: str) -> JsonObject:
    """Build a DisruptionTarget condition. `reason` must be one that Kubernetes defines."""
    return {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": now,
    }
