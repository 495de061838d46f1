"""Maintain the pods of ReplicaSets and ReplicationControllers.

Follows `pkg/controller/replicaset` and `pkg/controller/replication` of Kubernetes 1.36.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace

from kube32_controllers.common.util.backoff import REPLICA_DELAYS, Backoffs, compute_backoff_from_kept_pods
from kube32_controllers.common.util.ownership import MIN_AGE, PodSetController, is_controlled_by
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
from kube32_controllers.upstream.deployment.replica_sets import compute_max_total_replicas, has_current_template
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name, omit_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_active, is_terminating
from kube32_sim.client import DEPLOYMENTS, PODS, REPLICA_SETS, REPLICATION_CONTROLLERS, Resource
from kube32_sim.client.runtime.controller import Action, Lister, Patch, ReconcileResult, build_object_reference
from kube32_sim.client.runtime.groups import Groups
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

REPLICA_FAILURE = "ReplicaFailure"  # condition type, set while the API rejects pod creations or deletions
_PHASE_ORDER = {"Unknown": 1, "Running": 2}


class ReplicaSetController(PodSetController):
    """Reconciles ReplicaSets when they or their pods change."""

    component = "replicaset-controller"
    resource = REPLICA_SETS
    api_version = "apps/v1"
    kind = "ReplicaSet"

    def __init__(self, rules: WorkloadRules = UPSTREAM_WORKLOADS) -> None:
        super().__init__()
        self._rules = rules
        self._backoffs: dict[str, Backoffs[tuple[str, int]]] = {}  # A place is a ReplicaSet's UID and generation.
        self._follows_deployment = rules.counts_terminating_pods or rules.deployments_own_pods
        if self._follows_deployment:
            self.watches += (DEPLOYMENTS,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource != DEPLOYMENTS:
            return super().map_to_keys(resource, obj, lister)
        # The Deployment also changes when a pod of another of its ReplicaSets is gone, because its status counts them.
        replica_sets = lister.list_owned(self.resource, obj["metadata"]["uid"])
        return [
            get_namespaced_name(item)
            for item in replica_sets
            # A ReplicaSet that was scaled to 0 during a pause still has its pods.
            if item["spec"]["replicas"] or lister.select_owned(PODS, item["metadata"]["uid"])
        ]

    def get_backoff_ends(self, key: str) -> dict[str, float]:
        """Return `Backoffs.get_ends` for one workload."""
        return self._backoffs[key].get_ends() if key in self._backoffs else {}

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        owner = get_workload(self.resource, key, lister)
        if owner is None:
            self._backoffs.pop(key, None)
            return ReconcileResult()
        pods = self.group_pods(owner, lister, now)
        unselected = self.select_pods(pods, lambda pod: pod.is_active and not pod.is_selected)
        if self._rules.deployments_own_pods and _get_deployment_reference(owner):
            unselected = []  # kube32 finds a Deployment's pods by their second owner, and never releases one.
        orphans, mismatched = self.find_pod_ownership_changes(owner, unselected, lister)
        if claims := self.build_pod_ownership_patches(owner, list(filter(is_active, orphans)), mismatched, now):
            return ReconcileResult(claims)

        unavailable = self.select_pods(pods, lambda pod: pod.is_active and pod.awaits_availability)
        due = list_available_times(unavailable, owner["spec"].get("minReadySeconds", 0))
        due += [get_creation_time(pod) + MIN_AGE for pod in mismatched]  # when they can be released
        missing = 0 if is_terminating(owner) else owner["spec"]["replicas"] - pods.count(lambda pod: pod.is_active)
        actions, retry_at = self._plan_pod_changes(owner, pods, missing, lister, now)
        due.append(retry_at)
        counts = self._count_pods(owner, pods)
        status = self._build_status_patch(owner, counts, "FailedCreate" if missing > 0 else "FailedDelete", now)
        if actions or status.patch:  # Even an empty patch is needed to report a failed action.
            actions.append(status)
        return self.pace_replacements(owner, ReconcileResult(tuple(actions), find_earliest_after(now, due)), now)

    def _plan_pod_changes(
        self, owner: JsonObject, pods: Groups[PodState], missing: int, lister: Lister, now: float
    ) -> tuple[list[Action], float | None]:
        """Return the creations and deletions for a number of missing pods, and the time at which a backoff ends."""
        deployment = _find_deployment(owner, lister) if self._follows_deployment else None
        if self._rules.deployments_own_pods and deployment and deployment["spec"].get("paused"):
            return [], None
        may_be_outdated = missing > 0 and self._rules.deployments_own_pods
        if may_be_outdated and deployment and not has_current_template(owner, deployment):
            missing = 0  # The Deployment gives these places to its new ReplicaSet.
        active = pods.count(lambda pod: pod.is_active)
        actions: list[Action] = []
        delayed = 0
        retry_at = None
        if self._rules.deletes_finished_replicas:
            finished = self._select_finished(pods)
            retry_at = self._hold_finished_pods(owner, pods, finished if missing > 0 else (), now)
            delayed = 0 if retry_at is None else min(len(finished), missing)
            actions += self._plan_pod_deletions(owner, "Finished", active, finished[delayed:][:BURST])
        elif missing > 0:
            delayed, retry_at = compute_backoff_from_kept_pods(self._select_finished(pods), now)
        if missing > 0:
            unbound = pods.count(lambda pod: pod.is_active and not pod.is_bound)
            budget = compute_creation_budget(owner, owner["spec"]["replicas"], pods=active, unbound=unbound)
            count = min(missing, budget.pods)
            if self._rules.counts_terminating_pods:
                count = min(count, self._count_free_places(owner, deployment, lister, now))
            # Subtract last, or a large ReplicaSet would replace rejected pods without ever backing off.
            actions += self._plan_pod_creations(owner, active, count - delayed, budget.rejection)
        elif missing < 0:
            ranked = self._rank_surplus(owner, lister, now)
            actions += self._plan_pod_deletions(owner, "ScaledDown", active, ranked[: min(-missing, BURST)])
        return actions, retry_at

    def _rank_surplus(self, owner: JsonObject, lister: Lister, now: float) -> list[WorkloadPod]:
        active = _filter_active(self.list_pods(owner, lister))
        if not self._rules.removes_newest_pods_first:
            return rank_for_deletion(active, self._list_related_pods(owner, lister), now)
        min_ready_seconds = owner["spec"].get("minReadySeconds", 0)
        is_standalone = _get_deployment_reference(owner) is None
        return _rank_newest_first(active, min_ready_seconds, now, evens_out_nodes=is_standalone)

    def _select_finished(self, pods: Groups[PodState]) -> list[WorkloadPod]:
        return self.select_pods(pods, lambda pod: pod.is_finished and not pod.is_terminating)

    def _hold_finished_pods(
        self, owner: JsonObject, pods: Groups[PodState], held: Sequence[WorkloadPod], now: float
    ) -> float | None:
        """Return until when the finished pods in `held` keep their places, or None if they do not."""
        key = get_namespaced_name(owner)
        if not held:
            if pods.count(lambda pod: pod.is_active and pod.is_available) >= owner["spec"]["replicas"]:
                self._backoffs.pop(key, None)
            return None
        generation = owner["metadata"]["uid"], owner["metadata"].get("generation", 0)
        backoffs = self._backoffs.setdefault(key, Backoffs(REPLICA_DELAYS))
        backoffs.retain(lambda place: place == generation)
        return backoffs.hold(generation, held, now)

    def _count_free_places(self, owner: JsonObject, deployment: JsonObject | None, lister: Lister, now: float) -> int:
        """Return how many more pods may exist, given that a terminating pod still holds its board's memory and pins."""
        if deployment is None:
            places = owner["spec"]["replicas"]
            replica_sets: Iterable[JsonObject] = (owner,)
        else:
            places = compute_max_total_replicas(deployment)
            replica_sets = lister.list_owned(self.resource, deployment["metadata"]["uid"])
        groups = (self.group_pods(item, lister, now) for item in replica_sets)
        return int(places - sum(pods.count(lambda pod: not pod.is_finished) for pods in groups))

    def _plan_pod_creations(self, owner: JsonObject, active: int, count: int, rejection: str) -> list[Action]:
        metadata = owner["metadata"]
        reference = build_object_reference(self.api_version, self.kind, owner)
        status = owner.get("status", {})
        scaled = metadata.get("generation") != status.get("observedGeneration")
        # A large scale-up continues in later reconciliations, after the generation has been observed.
        next_burst = active >= status.get("replicas", 0) + BURST
        cause = self._build_cause(owner, "ScaledUp" if scaled or next_burst else "Missing", active)
        prefix = f"{metadata['name']}-"[:253]  # generateName has the same maximum length as a name
        pods = [build_pod_from_template(owner["spec"]["template"], reference, prefix) for _ in range(count)]
        if self._rules.deployments_own_pods and (parent := _get_deployment_reference(owner)):
            for pod in pods:
                pod["metadata"]["ownerReferences"].append(omit_fields(parent, ("controller", "blockOwnerDeletion")))
        return [
            build_pod_creation(pod, reference, self.component, emit_success=True, cause=cause, rejection=rejection)
            for pod in pods
        ]

    def _plan_pod_deletions(
        self, owner: JsonObject, reason: str, active: int, pods: Iterable[WorkloadPod]
    ) -> list[Action]:
        reference = build_object_reference(self.api_version, self.kind, owner)
        cause = self._build_cause(owner, reason, active)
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


def _rank_newest_first(
    pods: Iterable[WorkloadPod], min_ready_seconds: int, now: float, *, evens_out_nodes: bool
) -> list[WorkloadPod]:
    """Return the pods in the order in which kube32 deletes them.

    Follows `src/controller/deployment_controller.cpp` and `replica_set.cpp` of kube32 0.2.0.
    """

    def rate(pod: WorkloadPod) -> tuple[int, ...]:
        return bool(pod.node), pod.is_available(min_ready_seconds, now), pod.is_ready, pod.deletion_cost

    newest_first = sorted(pods, key=lambda pod: (pod.created, pod.name), reverse=True)
    ranked = sorted(newest_first, key=rate)
    if not evens_out_nodes:
        return ranked
    # Each node loses its pods in the order above, so it is known how many it has left when a pod's turn comes.
    left = Counter(pod.node for pod in ranked)
    crowding = {}
    for pod in ranked:
        crowding[pod.name] = left[pod.node]
        left[pod.node] -= 1
    return sorted(ranked, key=lambda pod: (rate(pod), -crowding[pod.name]))


def _get_deployment_reference(replica_set: JsonObject) -> JsonObject | None:
    reference = get_controller_of(replica_set)
    return reference if reference is not None and reference["kind"] == "Deployment" else None


def _find_deployment(replica_set: JsonObject, lister: Lister) -> JsonObject | None:
    """Return the Deployment that controls a ReplicaSet, if that still exists."""
    reference = _get_deployment_reference(replica_set)
    if reference is None:
        return None
    deployment = lister.get(DEPLOYMENTS, replica_set["metadata"]["namespace"], reference["name"])
    return deployment if deployment is not None and is_controlled_by(replica_set, deployment) else None


def _filter_active(pods: Iterable[WorkloadPod]) -> list[WorkloadPod]:
    return [pod for pod in pods if not pod.is_terminating and not pod.is_finished]
