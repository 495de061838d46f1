"""Maintain the pods of ReplicaSets and ReplicationControllers.

Follows `pkg/controller/replicaset` and `pkg/controller/replication` of Kubernetes 1.36.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace

from kube32_controllers.common.util.ownership import MIN_AGE, PodSetController
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion_with_event,
    build_pod_from_template,
    compute_creation_budget,
    find_earliest_after,
    get_creation_time,
    get_workload,
)
from kube32_controllers.common.util.pod_states import PodState
from kube32_controllers.common.util.pod_summaries import WorkloadPod, list_available_times
from kube32_controllers.common.util.status import build_status_patch
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_active, is_terminating
from kube32_sim.client import REPLICA_SETS, REPLICATION_CONTROLLERS
from kube32_sim.client.runtime.controller import Action, Lister, Patch, ReconcileResult, build_object_reference
from kube32_sim.client.runtime.groups import Groups

REPLICA_FAILURE = "ReplicaFailure"  # condition type, set while the API rejects pod creations or deletions
MAX_BACKOFF = 300  # seconds
_PHASE_ORDER = {"Unknown": 1, "Running": 2}


class ReplicaSetController(PodSetController):
    """Reconciles ReplicaSets when they or their pods change."""

    component = "replicaset-controller"
    resource = REPLICA_SETS
    api_version = "apps/v1"
    kind = "ReplicaSet"

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        owner = get_workload(self.resource, key, lister)
        if owner is None:
            return ReconcileResult()
        pods = self.group_pods(owner, lister, now)
        unselected = self.select_pods(pods, lambda pod: pod.is_active and not pod.is_selected)
        orphans, mismatched = self.find_pod_ownership_changes(owner, unselected, lister)
        if claims := self.build_pod_ownership_patches(owner, list(filter(is_active, orphans)), mismatched, now):
            return ReconcileResult(claims)

        active = pods.count(lambda pod: pod.is_active)
        unavailable = self.select_pods(pods, lambda pod: pod.is_active and pod.awaits_availability)
        due = list_available_times(unavailable, owner["spec"].get("minReadySeconds", 0))
        due += [get_creation_time(pod) + MIN_AGE for pod in mismatched]  # when they can be released
        missing = 0 if is_terminating(owner) else owner["spec"]["replicas"] - active
        actions: list[Action] = []
        if missing > 0:
            finished = self.select_pods(pods, lambda pod: pod.is_finished and not pod.is_terminating)
            delayed, retry_at = _compute_replacement_backoff(finished, now)
            due.append(retry_at)
            unbound = pods.count(lambda pod: pod.is_active and not pod.is_bound)
            budget = compute_creation_budget(owner, owner["spec"]["replicas"], pods=active, unbound=unbound)
            # Subtract last, or a large ReplicaSet would replace rejected pods without ever backing off.
            count = min(missing, budget.pods) - delayed
            actions = self._plan_pod_creations(owner, active, count, budget.rejection)
        elif missing < 0:
            ranked = rank_for_deletion(
                _filter_active(self.list_pods(owner, lister)), self._list_related_pods(owner, lister), now
            )
            actions = self._plan_pod_deletions(owner, active, ranked[: min(-missing, BURST)])
        counts = self._count_pods(owner, pods)
        status = self._build_status_patch(owner, counts, "FailedCreate" if missing > 0 else "FailedDelete", now)
        if actions or status.patch:  # Even an empty patch is needed to report a failed action.
            actions.append(status)
        return self.pace_replacements(owner, ReconcileResult(tuple(actions), find_earliest_after(now, due)), now)

    def _plan_pod_creations(self, owner: JsonObject, active: int, count: int, rejection: str) -> list[Action]:
        metadata = owner["metadata"]
        reference = build_object_reference(self.api_version, self.kind, owner)
        status = owner.get("status", {})
        scaled = metadata.get("generation") != status.get("observedGeneration")
        # A large scale-up continues in later reconciliations, after the generation has been observed.
        next_burst = active >= status.get("replicas", 0) + BURST
        cause = self._build_cause(owner, "ScaledUp" if scaled or next_burst else "Missing", active)
        prefix = f"{metadata['name']}-"[:253]  # generateName has the same maximum length as a name
        pods = (build_pod_from_template(owner["spec"]["template"], reference, prefix) for _ in range(count))
        return [
            build_pod_creation(pod, reference, self.component, emit_success=True, cause=cause, rejection=rejection)
            for pod in pods
        ]

    def _plan_pod_deletions(self, owner: JsonObject, active: int, pods: Iterable[WorkloadPod]) -> list[Action]:
        reference = build_object_reference(self.api_version, self.kind, owner)
        cause = self._build_cause(owner, "ScaledDown", active)
        return [
            build_pod_deletion_with_event(pod.to_partial_object(), reference, self.component, cause) for pod in pods
        ]

    def _build_cause(self, owner: JsonObject, reason: str, active: int) -> Cause:
        name = owner["metadata"]["name"]
        desired = owner["spec"]["replicas"]
        message = f"{self.kind} {name} wants {desired} pod{'' if desired == 1 else 's'} and has {active}"
        return Cause(self.component, reason, message, build_cause_ref(self.kind, owner))

    def _list_related_pods(self, owner: JsonObject, lister: Lister) -> list[WorkloadPod]:
        """Return the active pods of all ReplicaSets that have the same controller as `owner`.

        The pods of `owner` itself are included. Return [] if `owner` has no controller.
        """
        parent = get_controller_of(owner)
        siblings = lister.list_owned(self.resource, parent["uid"]) if parent else ()
        return _filter_active(pod for sibling in siblings for pod in self.list_pods(sibling, lister))

    def _count_pods(self, owner: JsonObject, pods: Groups[PodState]) -> JsonObject:
        counts = {
            "observedGeneration": owner["metadata"].get("generation"),
            "replicas": pods.count(lambda pod: pod.is_active),
            "fullyLabeledReplicas": pods.count(lambda pod: pod.is_active and pod.is_fully_labeled) or None,
            "readyReplicas": pods.count(lambda pod: pod.is_active and pod.is_ready) or None,
            "availableReplicas": pods.count(lambda pod: pod.is_active and pod.is_available) or None,
        }
        if self.resource == REPLICA_SETS:
            counts["terminatingReplicas"] = pods.count(lambda pod: pod.is_terminating and not pod.is_finished)
        return counts

    def _build_status_patch(self, owner: JsonObject, counts: JsonObject, failure_reason: str, now: float) -> Patch:
        """Return the status patch, which sets ReplicaFailure if an earlier action fails and otherwise clears it."""
        conditions = owner.get("status", {}).get("conditions", [])
        others = [condition for condition in conditions if condition["type"] != REPLICA_FAILURE]
        if others == conditions:  # Keep an existing failure condition, so that retries do not rewrite the status.
            failure = {"type": REPLICA_FAILURE, "status": "True", "reason": failure_reason, "message": "{error}"}
            conditions = [*others, {**failure, "lastTransitionTime": format_rfc3339(now)}]
        return replace(
            build_status_patch(self.resource, owner, **counts, conditions=others or None),
            failure_patch=build_status_patch(self.resource, owner, **counts, conditions=conditions).patch,
        )


class ReplicationManager(ReplicaSetController):
    """Reconciles ReplicationControllers with the same logic as ReplicaSets."""

    component = "replication-controller"
    resource = REPLICATION_CONTROLLERS
    api_version = "v1"
    kind = "ReplicationController"


def rank_for_deletion(pods: Iterable[WorkloadPod], related: Iterable[WorkloadPod], now: float) -> list[WorkloadPod]:
    """Return the pods in the order in which a scale-down should delete them.

    Among pods with the same state and deletion cost, those on nodes with more `related` pods come first. Kubernetes
    breaks ties by UID; names are used here so that every run frees the same nodes.
    """
    per_node = Counter(pod.node for pod in related)

    def compute_log2_age(time: float | None) -> int:
        # Upstream compares the logarithms of ages in nanoseconds, so that pods of similar age rank equally.
        if time is None:
            return -1
        nanoseconds = int(max(0.0, now - time) * 1e9)
        return nanoseconds.bit_length()

    def rank(pod: WorkloadPod) -> tuple[int | str, ...]:
        return (
            bool(pod.node),
            _PHASE_ORDER.get(pod.phase, 0),
            pod.is_ready,
            pod.deletion_cost,
            -per_node[pod.node],
            compute_log2_age(pod.ready_since),
            -pod.restarts,
            -pod.sidecar_restarts,
            compute_log2_age(pod.created),
            pod.node,
            pod.name,
        )

    return sorted(pods, key=rank)


def _filter_active(pods: Iterable[WorkloadPod]) -> list[WorkloadPod]:
    return [pod for pod in pods if not pod.is_terminating and not pod.is_finished]


def _compute_replacement_backoff(finished: Iterable[WorkloadPod], now: float) -> tuple[int, float | None]:
    """Return how many replacements for finished pods must be delayed, and the Unix time at which the delay ends.

    Return (0, None) if there is no backoff. Kubernetes relies on its client's rate limit instead, but without a
    backoff, a kubelet that rejects every pod would stall a virtual clock.
    """
    attempts = Counter(pod.created for pod in finished)
    if not attempts:
        return 0, None
    latest = max(attempts)
    retry_at = latest + min(MAX_BACKOFF, 2 ** (len(attempts) - 1))
    return (attempts[latest], retry_at) if now < retry_at else (0, None)
