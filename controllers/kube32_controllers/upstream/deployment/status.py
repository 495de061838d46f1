"""Compute a Deployment's status and conditions from those of its ReplicaSets."""

from collections.abc import Sequence

from kube32_controllers.upstream.deployment.replica_sets import (
    compute_min_available,
    sum_desired_replicas,
    sum_status_field,
)
from kube32_controllers.upstream.replicaset import REPLICA_FAILURE
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.options import WorkloadRules

NO_DEADLINE = 2**31 - 1  # this progressDeadlineSeconds disables the deadline
PROGRESSING = "Progressing"
COMPLETE = "NewReplicaSetAvailable"
TIMED_OUT = "ProgressDeadlineExceeded"
PAUSED = "DeploymentPaused"


class StatusBuilder:
    """Builds the next status of a Deployment without modifying the Deployment."""

    def __init__(self, deployment: JsonObject, now: float, rules: WorkloadRules) -> None:
        self._deployment = deployment
        self._rules = rules
        self._now = now
        self._status: JsonObject = dict(deployment.get("status", {}))
        self._conditions: dict[str, JsonObject] = {item["type"]: item for item in self._status.pop("conditions", ())}
        self._deadline: int = deployment["spec"].get("progressDeadlineSeconds", NO_DEADLINE)
        if self._deadline == NO_DEADLINE:
            self._conditions.pop(PROGRESSING, None)

    @property
    def progressing_reason(self) -> str | None:
        """The reason of the Progressing condition, or None if the condition is absent."""
        return self._conditions.get(PROGRESSING, {}).get("reason")

    @property
    def is_complete(self) -> bool:
        """Whether all replicas are updated and available, and no old ones remain."""
        counters = ("replicas", "updatedReplicas", "availableReplicas")
        return all(self._status[counter] == sum_desired_replicas(self._deployment) for counter in counters)

    @property
    def times_out_at(self) -> float | None:
        """The Unix time at which the rollout times out, one second after its progress deadline.

        None if there is no Progressing condition, or if the rollout has already completed or timed out.
        """
        since = self._conditions.get(PROGRESSING, {}).get("lastUpdateTime")
        if not since or self.progressing_reason in (COMPLETE, TIMED_OUT):
            return None
        return parse_time(since) + self._deadline + 1

    def build(self) -> JsonObject:
        """Return the status, omitting empty fields and zero counts other than `terminatingReplicas`."""
        status = {**self._status, "conditions": list(self._conditions.values())}
        return {key: value for key, value in status.items() if value or key == "terminatingReplicas"}

    def set_progressing(self, value: str, reason: str, message: str, *, refresh: bool = False) -> None:
        """Set the Progressing condition, unless the Deployment has no progress deadline.

        A condition that already has this status and reason is updated only if `refresh` is true.
        """
        if self._deadline != NO_DEADLINE:
            self._set_condition(PROGRESSING, value, reason, message, refresh=refresh)

    def sync_paused_condition(self) -> None:
        """Record in the Progressing condition that the Deployment has been paused or resumed."""
        paused = self._deployment["spec"].get("paused")
        if paused and self.progressing_reason != TIMED_OUT:  # Pausing must not hide a timeout.
            self.set_progressing("Unknown", PAUSED, "Deployment is paused")
        elif not paused and self.progressing_reason == PAUSED:
            self.set_progressing("Unknown", "DeploymentResumed", "Deployment is resumed")

    def count_replicas(self, new: JsonObject | None, replica_sets: Sequence[JsonObject]) -> None:
        """Set the replica counts, `observedGeneration` and the Available condition in the status being built."""
        for counter in ("replicas", "readyReplicas", "availableReplicas", "terminatingReplicas"):
            self._status[counter] = sum_status_field(counter, *replica_sets)
        available = self._status["availableReplicas"]
        wanting = [self._deployment] if self._rules.deployments_own_pods else replica_sets
        self._status |= {
            "observedGeneration": self._deployment["metadata"].get("generation", 0),
            "updatedReplicas": sum_status_field("replicas", new or {}),
            "unavailableReplicas": min(max(0, sum_desired_replicas(*wanting) - available), MAX_INT32),
        }
        if available >= compute_min_available(self._deployment):
            self._set_condition("Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
        else:
            message = "Deployment does not have minimum availability."
            self._set_condition("Available", "False", "MinimumReplicasUnavailable", message)

    def observe_rollout(self, new: JsonObject | None, old: Sequence[JsonObject]) -> None:
        """Update the Progressing condition, and copy the ReplicaFailure condition from the ReplicaSets."""
        subject = f'ReplicaSet "{get_name(new)}"' if new else f'Deployment "{get_name(self._deployment)}"'
        # A completed rollout stays complete if pods fail later, so that it cannot time out.
        if self.progressing_reason != COMPLETE or _count_old_replicas(self._status):
            if self.is_complete:
                self.set_progressing("True", COMPLETE, f"{subject} has successfully progressed.")
            elif self._has_progressed():
                self.set_progressing("True", "ReplicaSetUpdated", f"{subject} is progressing.", refresh=True)
            elif self.times_out_at is not None and self.times_out_at <= self._now:
                self.set_progressing("False", TIMED_OUT, f"{subject} has timed out progressing.")
        conditions = (item for owned in (new or {}, *old) for item in owned.get("status", {}).get("conditions", ()))
        if failure := next((item for item in conditions if item["type"] == REPLICA_FAILURE), None):
            self._set_condition(
                REPLICA_FAILURE, failure["status"], failure.get("reason", ""), failure.get("message", "")
            )
        else:
            self._conditions.pop(REPLICA_FAILURE, None)

    def _has_progressed(self) -> bool:
        before = self._deployment.get("status", {})
        counters = ("updatedReplicas", "readyReplicas", "availableReplicas")
        grew = any(self._status[counter] > before.get(counter, 0) for counter in counters)
        return grew or _count_old_replicas(self._status) < _count_old_replicas(before)

    def _set_condition(
        self, condition_type: str, value: str, reason: str, message: str, *, refresh: bool = False
    ) -> None:
        current = self._conditions.get(condition_type, {})
        timestamp = format_rfc3339(self._now)
        same_value = current.get("status") == value
        if same_value and current.get("reason", "") == reason and not refresh:
            return
        self._conditions.pop(condition_type, None)  # A changed condition moves to the end.
        self._conditions[condition_type] = {
            "type": condition_type,
            "status": value,
            "lastUpdateTime": timestamp,
            "lastTransitionTime": current.get("lastTransitionTime", timestamp) if same_value else timestamp,
            "reason": reason,
            "message": message,
        }


def _count_old_replicas(status: JsonObject) -> int:
    return int(status.get("replicas", 0) - status.get("updatedReplicas", 0))
