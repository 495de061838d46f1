"""Compute a Deployment's status and conditions.

Reasons match Kubernetes. Messages refer to the Deployment instead of a ReplicaSet, because kube32 has none.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from kube32_controllers.util.pod_control import int_or_percent, is_available
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339
from kube32_sim.apis.core.pod.state import is_ready

REPLICA_FAILURE = "ReplicaFailure"  # condition type, set while the API rejects new pods
NO_DEADLINE = 2**31 - 1  # this progressDeadlineSeconds disables the deadline


@dataclass(frozen=True, slots=True)
class DeploymentState:
    """The inputs to a Deployment's status. `pods` excludes finished and terminating pods."""

    deployment: JsonObject
    pods: Sequence[JsonObject]
    updated: Sequence[JsonObject]  # pods that have the current template
    terminating: int
    started_hash: str = ""  # template hash of a rollout that starts in this pass

    @property
    def spec(self) -> JsonObject:
        spec: JsonObject = self.deployment["spec"]
        return spec

    @property
    def status(self) -> JsonObject:
        status: JsonObject = self.deployment.get("status", {})
        return status

    @property
    def name(self) -> str:
        name: str = self.deployment["metadata"]["name"]
        return name

    @property
    def replicas(self) -> int:
        replicas: int = self.spec.get("replicas", 1)
        return replicas


def max_unavailable(spec: JsonObject) -> int:
    """Return maxUnavailable, rounded down but at least 1 because rollouts never surge."""
    return max(1, _rolling_update_value(spec, "maxUnavailable", up=False))


def _rolling_update_value(spec: JsonObject, field: str, *, up: bool) -> int:
    rolling = spec.get("strategy", {}).get("rollingUpdate", {})
    return int_or_percent(rolling.get(field, "25%"), spec.get("replicas", 1), up=up)


def minimum_available(spec: JsonObject) -> int:
    """Return the number of available pods that the Available condition requires.

    As in kube-controller-manager, a maxUnavailable that rounds to 0 becomes 1 only if maxSurge is also 0.
    """
    replicas: int = spec.get("replicas", 1)
    if spec.get("strategy", {}).get("type") == "Recreate" or replicas == 0:
        return replicas
    unavailable = _rolling_update_value(spec, "maxUnavailable", up=False)
    if unavailable == 0 and _rolling_update_value(spec, "maxSurge", up=True) == 0:
        unavailable = 1
    return max(0, replicas - unavailable)


def calculate_status(observed: DeploymentState, now: float) -> JsonObject:
    """Compute the Deployment's status, omitting zero counts as the API does."""
    min_ready = observed.spec.get("minReadySeconds", 0)
    available = sum(is_available(pod, min_ready, now) for pod in observed.pods)
    counts = {
        "observedGeneration": observed.deployment["metadata"].get("generation", 0),
        "replicas": len(observed.pods),
        "updatedReplicas": len(observed.updated),
        "readyReplicas": sum(is_ready(pod) for pod in observed.pods),
        "availableReplicas": available,
        "unavailableReplicas": max(0, observed.replicas - available),
    }
    status: JsonObject = {name: count for name, count in counts.items() if count}
    status["terminatingReplicas"] = observed.terminating
    if "collisionCount" in observed.status:
        status["collisionCount"] = observed.status["collisionCount"]
    conditions = _with_available(observed, available, now)
    conditions = _with_rollout(observed, conditions, now)
    conditions = _with_progress(observed, conditions, status, now)
    if conditions:
        status["conditions"] = conditions
    return status


def with_replica_failure(observed: DeploymentState, status: JsonObject, now: float) -> JsonObject:
    """Return `status` with a ReplicaFailure condition whose message is the placeholder `{error}`.

    An existing failure condition retains its original message.
    """
    existing = get_condition(observed.status, REPLICA_FAILURE)
    conditions = [*status.get("conditions", []), *([existing] if existing is not None else [])]
    return {**status, "conditions": _set_condition(conditions, REPLICA_FAILURE, "True", "FailedCreate", "{error}", now)}


def get_condition(status: JsonObject, condition_type: str) -> JsonObject | None:
    return _find_condition(status.get("conditions", []), condition_type)


def _find_condition(conditions: Sequence[JsonObject], condition_type: str) -> JsonObject | None:
    return next((condition for condition in conditions if condition["type"] == condition_type), None)


def _set_condition(
    conditions: list[JsonObject], condition_type: str, value: str, reason: str, message: str, now: float
) -> list[JsonObject]:
    """Set a condition, unless it already has the same status and reason."""
    current = _find_condition(conditions, condition_type)
    if current is not None and current["status"] == value and current.get("reason") == reason:
        return conditions
    return _replace_condition(conditions, condition_type, value, reason, message, now)


def _replace_condition(
    conditions: list[JsonObject], condition_type: str, value: str, reason: str, message: str, now: float
) -> list[JsonObject]:
    current = _find_condition(conditions, condition_type)
    since = timestamp = rfc3339(now)
    if current is not None and current["status"] == value:
        since = current.get("lastTransitionTime", timestamp)
    changed = {
        "lastTransitionTime": since,
        "lastUpdateTime": timestamp,
        "message": message,
        "reason": reason,
        "status": value,
        "type": condition_type,
    }
    return [condition for condition in conditions if condition["type"] != condition_type] + [changed]


def _with_available(observed: DeploymentState, available: int, now: float) -> list[JsonObject]:
    conditions = [
        condition for condition in observed.status.get("conditions", []) if condition["type"] != REPLICA_FAILURE
    ]
    if available >= minimum_available(observed.spec):
        message = "Deployment has minimum availability."
        return _set_condition(conditions, "Available", "True", "MinimumReplicasAvailable", message, now)
    message = "Deployment does not have minimum availability."
    return _set_condition(conditions, "Available", "False", "MinimumReplicasUnavailable", message, now)


def progress_deadline(spec: JsonObject) -> int | None:
    seconds: int | None = spec.get("progressDeadlineSeconds")
    return None if seconds is None or seconds >= NO_DEADLINE else seconds


def _with_rollout(observed: DeploymentState, conditions: list[JsonObject], now: float) -> list[JsonObject]:
    """Update the Progressing condition when a rollout starts, pauses or resumes."""
    if progress_deadline(observed.spec) is None:
        return [condition for condition in conditions if condition["type"] != "Progressing"]
    current = _find_condition(conditions, "Progressing")
    reason = current.get("reason") if current is not None else None
    paused = observed.spec.get("paused", False)
    if paused and reason not in ("DeploymentPaused", "ProgressDeadlineExceeded"):
        return _set_condition(conditions, "Progressing", "Unknown", "DeploymentPaused", "Deployment is paused", now)
    if not paused and reason == "DeploymentPaused":
        conditions = _set_condition(
            conditions, "Progressing", "Unknown", "DeploymentResumed", "Deployment is resumed", now
        )
    if observed.started_hash:
        message = f'Created new pod template "{observed.name}-{observed.started_hash}"'
        return _replace_condition(conditions, "Progressing", "True", "NewReplicaSetCreated", message, now)
    return conditions


def _with_progress(
    observed: DeploymentState, conditions: list[JsonObject], status: JsonObject, now: float
) -> list[JsonObject]:
    """Mark an unfinished rollout as complete, progressing or past its deadline."""
    current = _find_condition(conditions, "Progressing")
    if progress_deadline(observed.spec) is None or observed.spec.get("paused"):
        return conditions
    replicas, updated = status.get("replicas", 0), status.get("updatedReplicas", 0)
    if current is not None and current.get("reason") == "NewReplicaSetAvailable" and replicas == updated:
        return conditions
    if updated == replicas == observed.replicas == status.get("availableReplicas", 0):
        message = f'Deployment "{observed.name}" has successfully progressed.'
        return _set_condition(conditions, "Progressing", "True", "NewReplicaSetAvailable", message, now)
    if _has_progressed(observed.status, status):
        message = f'Deployment "{observed.name}" is progressing.'
        return _replace_condition(conditions, "Progressing", "True", "ReplicaSetUpdated", message, now)
    due = times_out_at(observed.spec, current)
    if due is not None and due < now:
        message = f'Deployment "{observed.name}" has timed out progressing.'
        return _set_condition(conditions, "Progressing", "False", "ProgressDeadlineExceeded", message, now)
    return conditions


def _has_progressed(old: JsonObject, new: JsonObject) -> bool:
    """Return whether there are more updated, ready or available pods, or fewer old ones."""
    counters = ("updatedReplicas", "readyReplicas", "availableReplicas")
    if any(new.get(count, 0) > old.get(count, 0) for count in counters):
        return True
    return _old_replicas(new) < _old_replicas(old)


def _old_replicas(status: JsonObject) -> int:
    stale: int = status.get("replicas", 0) - status.get("updatedReplicas", 0)
    return stale


def times_out_at(spec: JsonObject, progressing: JsonObject | None) -> float | None:
    """Return the time of the progress deadline, or None if no deadline is running."""
    seconds = progress_deadline(spec)
    if seconds is None or progressing is None or spec.get("paused"):
        return None
    if progressing.get("reason") in ("NewReplicaSetAvailable", "ProgressDeadlineExceeded"):
        return None
    since = progressing.get("lastUpdateTime") or progressing.get("lastTransitionTime")
    return parse_time(since) + seconds if since else None
