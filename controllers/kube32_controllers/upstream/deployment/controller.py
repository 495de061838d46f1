"""Roll out and scale Deployments through ReplicaSets.

Follows `pkg/controller/deployment` of Kubernetes 1.36.

Each reconciliation takes one step. The resulting change to a ReplicaSet triggers the next.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from kube32_controllers.common.util.ownership import MIN_AGE, AdoptingController
from kube32_controllers.common.util.pod_control import (
    create_merge_patch,
    get_creation_time,
    get_workload,
)
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.upstream.deployment import scaling
from kube32_controllers.upstream.deployment.replica_sets import (
    DESIRED_REPLICAS,
    REVISION,
    build_replica_set,
    build_revision_annotations,
    build_size_annotations,
    get_revision,
    is_scaled_to_zero,
    strip_hash_label,
    sum_desired_replicas,
    sum_status_field,
)
from kube32_controllers.upstream.deployment.status import StatusBuilder
from kube32_sim.apimachinery.meta import get_annotations, get_name, parse_int_annotation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import DEPLOYMENTS, REPLICA_SETS
from kube32_sim.client.runtime.controller import (
    Action,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

COMPONENT = "deployment-controller"


class DeploymentController(AdoptingController):
    """Reconciles Deployments when they or their ReplicaSets change."""

    component = COMPONENT
    resource = DEPLOYMENTS
    dependents = REPLICA_SETS
    api_version = "apps/v1"
    kind = "Deployment"

    def __init__(self, rules: WorkloadRules = UPSTREAM_WORKLOADS) -> None:
        super().__init__()
        self._rules = rules

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        deployment = get_workload(DEPLOYMENTS, key, lister)
        if deployment is None:
            return ReconcileResult()
        replica_sets = self.list_controlled(deployment, lister)
        orphans, mismatched = self.find_ownership_changes(deployment, replica_sets, lister)
        if claims := orphans + mismatched:
            return ReconcileResult(tuple(self.build_ownership_patch(deployment, item) for item in claims))
        result = _DeploymentSync(deployment, replica_sets, now, self._rules).run(lister)
        return self.reject_mismatched_creations(deployment, result)


class _DeploymentSync:
    """A single reconciliation of a Deployment, which computes the next scaling or rollout step."""

    def __init__(
        self, deployment: JsonObject, replica_sets: Iterable[JsonObject], now: float, rules: WorkloadRules
    ) -> None:
        self._deployment = deployment
        self._rules = rules
        self._now = now
        self._namespace: str = deployment["metadata"]["namespace"]
        self._all = sorted(replica_sets, key=lambda item: (get_creation_time(item), get_revision(item), get_name(item)))
        template = strip_hash_label(deployment["spec"]["template"])
        # If several ReplicaSets have the current template, upstream uses the oldest. The revision must not break a tie,
        # because the chosen one gets the highest revision, and so they would take turns without end.
        current = (item for item in self._all if strip_hash_label(item["spec"]["template"]) == template)
        self._new = min(current, key=lambda item: (get_creation_time(item), get_name(item)), default=None)
        self._old = [item for item in self._all if item is not self._new]
        self._status = StatusBuilder(deployment, now, rules)

    def run(self, lister: Lister) -> ReconcileResult:
        deployment = self._deployment
        new = self._new
        old = self._old
        status = self._status
        if is_terminating(deployment):
            status.count_replicas(new, self._all)
            return self._build_result([])
        # Bring the new ReplicaSet's revision up to date first, because the Deployment's revision is copied from it.
        if new and (update := self._build_new_replica_set_patch(new)):
            return ReconcileResult((update,))
        status.sync_paused_condition()
        if new and status.progressing_reason is None:
            status.set_progressing("True", "FoundNewReplicaSet", f'Found new replica set "{get_name(new)}"')
        paused = deployment["spec"].get("paused")
        if paused and self._rules.deployments_own_pods:
            status.count_replicas(new, self._all)
            return self._build_result([])
        if paused or self._scales_before_rolling_out():
            status.count_replicas(new, self._all)
            sizes = scaling.compute_scaled_sizes(deployment, new, self._all)
            actions = list(self._plan_scaling(sizes, rollout=False))
            return self._build_result(actions or self._plan_history_cleanup())
        if new is None and not scaling.waits_for_old_pods(deployment, old):
            return self._plan_new_replica_set(lister)
        status.count_replicas(new, self._all)
        status.observe_rollout(new, old)
        # `was_scaled` ignores empty ReplicaSets, so scaling up from zero arrives here although it is not a rollout.
        from_zero = new is not None and parse_int_annotation(new, DESIRED_REPLICAS) == 0
        sizes = scaling.compute_rollout_sizes(deployment, new, old, self._rules)
        actions = list(self._plan_scaling(sizes, rollout=not from_zero))
        if status.is_complete:
            actions += self._plan_history_cleanup()
        return self._build_result(actions, requeue_at=status.times_out_at)

    def _scales_before_rolling_out(self) -> bool:
        """Return whether `spec.replicas` has changed, and the existing ReplicaSets must follow it first."""
        if not scaling.was_scaled(self._deployment, self._all):
            return False
        # Where old ReplicaSets may not grow, the steps of the rollout lead to the new size.
        is_rolling_out = self._new is None or sum_desired_replicas(*self._old) > 0
        return not (is_rolling_out and self._rules.deployments_own_pods)

    def _build_result(self, actions: list[Action], requeue_at: float | None = None) -> ReconcileResult:
        patch = self._build_status_patch(self._status, self._new)
        if patch.patch:
            actions = [*actions, patch]
        return ReconcileResult(tuple(actions), requeue_at)

    def _build_status_patch(self, status: StatusBuilder, new: JsonObject | None) -> Patch:
        """Return the patch that updates the Deployment's status and revision annotation.

        Writing the annotation through the status subresource avoids incrementing the generation.
        """
        deployment = self._deployment
        patch = create_merge_patch({"status": deployment.get("status", {})}, {"status": status.build()})
        if new and get_revision(new) != get_revision(deployment):
            patch["metadata"] = {
                "uid": deployment["metadata"]["uid"],
                "annotations": {REVISION: str(get_revision(new))},
            }
        return Patch(DEPLOYMENTS, self._namespace, get_name(deployment), patch, "status")

    def _build_new_replica_set_patch(self, new: JsonObject) -> Patch | None:
        annotations = build_revision_annotations(self._deployment, new, self._old)
        min_ready = self._deployment["spec"].get("minReadySeconds", 0)
        if min_ready == new["spec"].get("minReadySeconds", 0):
            if annotations == get_annotations(new):
                return None
            return self._build_replica_set_patch(new, annotations, spec={})
        cause = self._build_cause("Changed", f"set minReadySeconds of ReplicaSet {get_name(new)} to {min_ready}")
        return self._build_replica_set_patch(new, annotations, {"minReadySeconds": min_ready or None}, cause)

    def _build_replica_set_patch(
        self, replica_set: JsonObject, annotations: dict[str, str], spec: JsonObject, cause: Cause | None = None
    ) -> Patch:
        patch = {"metadata": {"uid": replica_set["metadata"]["uid"], "annotations": annotations}, "spec": spec}
        return Patch(REPLICA_SETS, self._namespace, get_name(replica_set), patch, cause=cause)

    def _plan_new_replica_set(self, lister: Lister) -> ReconcileResult:
        deployment = self._deployment
        status = self._status
        size = scaling.compute_new_replica_set_size(deployment, 0, self._old)
        new = build_replica_set(deployment, size, self._old)
        name = get_name(new)
        if existing := lister.get(REPLICA_SETS, self._namespace, name):
            # Another ReplicaSet has this name. Counting the collision changes the hash. The wait prevents a busy
            # loop if admission modifies every new ReplicaSet so that none matches the template.
            retry_at = get_creation_time(existing) + MIN_AGE
            if self._now < retry_at:
                return ReconcileResult(requeue_at=retry_at)
            collisions = sum_status_field("collisionCount", deployment) + 1
            return ReconcileResult((build_status_patch(DEPLOYMENTS, deployment, collisionCount=collisions),))
        # Prepare the status for both outcomes. The runner chooses one after it has tried to create the ReplicaSet.
        failure_reason = "ReplicaSetCreateError"
        failure_message = f'Failed to create new replica set "{name}": {{error}}'
        failed = StatusBuilder(deployment, self._now, self._rules)
        failed.set_progressing("False", failure_reason, failure_message)
        status.set_progressing("True", "NewReplicaSetCreated", f'Created new replica set "{name}"', refresh=True)
        status.count_replicas(new, [*self._old, new])
        create = Create(
            REPLICA_SETS,
            self._namespace,
            new,
            success_event=self._build_scaling_event(name, 0, size) if size else None,
            failure_event=self._build_event("Warning", failure_reason, failure_message),
            cause=self._build_cause("RolledOut", f"created ReplicaSet {name} for revision {get_revision(new)}"),
        )
        failure_patch = self._build_status_patch(failed, None).patch
        patch = replace(self._build_status_patch(status, new), failure_patch=failure_patch)
        return ReconcileResult((create, patch))

    def _plan_scaling(self, sizes: scaling.Sizes, *, rollout: bool) -> Iterator[Action]:
        annotations = build_size_annotations(self._deployment)
        by_name = {get_name(item): item for item in self._all}
        for name, size in sizes.items():
            replica_set = by_name[name]
            before = sum_desired_replicas(replica_set)
            if size != before:
                if size > before:
                    reason = "RolledOut" if rollout else "ScaledUp"
                else:
                    reason = "OldTemplate" if rollout else "ScaledDown"
                cause = self._build_cause(reason, f"scaled ReplicaSet {name} from {before} to {size}")
                yield self._build_replica_set_patch(replica_set, annotations, {"replicas": size}, cause)
                yield self._build_scaling_event(name, before, size)
            elif not annotations.items() <= get_annotations(replica_set).items():
                # Otherwise, `was_scaled` would remain true and the rollout would never continue.
                yield self._build_replica_set_patch(replica_set, annotations, spec={})

    def _plan_history_cleanup(self) -> list[Action]:
        history = sorted((item for item in self._old if not is_terminating(item)), key=get_revision)
        excess = max(0, len(history) - self._deployment["spec"].get("revisionHistoryLimit", 10))
        cause = self._build_cause("Cleared", "has more old ReplicaSets than its revisionHistoryLimit")
        return [
            Delete(REPLICA_SETS, self._namespace, get_name(item), item["metadata"]["uid"], cause=cause)
            for item in filter(is_scaled_to_zero, history[:excess])
        ]

    def _build_scaling_event(self, name: str, before: int, after: int) -> Emit:
        message = f"Scaled {'up' if after > before else 'down'} replica set {name} from {before} to {after}"
        return self._build_event("Normal", "ScalingReplicaSet", message)

    def _build_event(self, event_type: str, reason: str, message: str) -> Emit:
        return Emit(
            build_object_reference("apps/v1", "Deployment", self._deployment), event_type, reason, message, COMPONENT
        )

    def _build_cause(self, reason: str, predicate: str) -> Cause:
        message = f"Deployment {get_name(self._deployment)} {predicate}"
        return Cause(COMPONENT, reason, message, build_cause_ref("Deployment", self._deployment))
