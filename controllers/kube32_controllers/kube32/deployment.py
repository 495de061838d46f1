"""Scale Deployments as kube32 does, and replace one outdated pod per pass regardless of availability.

A Deployment owns its pods directly. Every pod that is not terminating counts as a replica, even if it has failed.
"""

from collections.abc import Sequence

from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion,
    build_pod_deletion_with_event,
    build_pod_from_template,
    compute_creation_budget,
    compute_template_hash,
    resolve_int_or_percent,
)
from kube32_controllers.common.util.pod_summaries import WorkloadPod
from kube32_controllers.kube32.workload_controller import (
    Kube32WorkloadController,
    build_status_patches,
    drop_zero_counts,
    has_hash,
    is_running_and_ready,
    resize_hash,
)
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import DEPLOYMENTS, PODS
from kube32_sim.client.runtime.controller import Action, Lister, ReconcileResult, build_object_reference

COMPONENT = "deployment-controller"
HASH_LABEL = "pod-template-hash"
MAX_EVENTS = 64  # per pass; kube32 retains no more than this in the whole cluster


def compute_pod_template_hash(deployment: JsonObject) -> str:
    return resize_hash(compute_template_hash(deployment["spec"]["template"]), 8)


def reconcile_deployment(deployment: JsonObject, pods: Sequence[WorkloadPod], now: float) -> ReconcileResult:
    """Compute the actions for a Deployment, given its pods in order of name."""
    current_hash = compute_pod_template_hash(deployment)
    active = [pod for pod in pods if not pod.is_terminating]
    stale = [pod for pod in active if not has_hash(pod.labels, HASH_LABEL, current_hash)]
    status = _calculate_status(deployment, active, len(active) - len(stale), now)
    if is_terminating(deployment):
        return ReconcileResult(tuple(build_status_patches(DEPLOYMENTS, deployment, status)))
    desired = deployment["spec"].get("replicas", 1)
    missing = desired - len(active)
    budget = compute_creation_budget(deployment, desired, pods=len(active), unbound=sum(not pod.node for pod in active))
    reference = build_object_reference("apps/v1", "Deployment", deployment)
    name = reference["name"]
    cause = _build_scaling_cause(deployment, len(active), len(stale))
    actions: list[Action] = []
    for number in range(min(missing, budget.pods)):
        new_pod = build_pod_from_template(
            deployment["spec"]["template"], reference, f"{name}-{current_hash}-", {HASH_LABEL: current_hash}
        )
        actions.append(
            build_pod_creation(
                new_pod, reference, COMPONENT, emit_success=number < MAX_EVENTS, cause=cause, rejection=budget.rejection
            )
        )
    created = len(actions)
    if missing < 0:
        order = active[::-1]  # The sort is stable, so ties are deleted in reverse name order.
        # Unready pods go first, then outdated ones.
        order.sort(key=lambda pod: (is_running_and_ready(pod), has_hash(pod.labels, HASH_LABEL, current_hash)))
        for number, pod in enumerate(order[: min(-missing, BURST)]):
            if number < MAX_EVENTS:
                actions.append(build_pod_deletion_with_event(pod.to_partial_object(), reference, COMPONENT, cause))
            else:
                actions.append(build_pod_deletion(pod.to_partial_object(), cause))
    elif stale:
        message = f"the pod has an outdated template, and Deployment {name} is replacing it"
        actions.append(
            build_pod_deletion(stale[0].to_partial_object(), Cause(COMPONENT, "OldTemplate", message, cause.trigger))
        )
    actions += build_status_patches(DEPLOYMENTS, deployment, status, counter="replicas", created=created)
    return ReconcileResult(tuple(actions))


def _build_scaling_cause(deployment: JsonObject, active: int, stale: int) -> Cause:
    """Return the `Cause` that explains why a Deployment is creating missing pods or deleting surplus pods."""
    trigger = build_cause_ref("Deployment", deployment)
    desired = deployment["spec"].get("replicas", 1)
    status = deployment.get("status", {})
    message = f"Deployment {trigger.name} wants {pluralize(desired, 'pod')} and has {active}"
    if active > desired:
        return Cause(COMPONENT, "ScaledDown", message, trigger)
    # The previous pass may have deleted the last outdated pod.
    was_updating = (
        status.get("observedGeneration", 0) > 1
        and status.get("updatedReplicas", 0) < status.get("replicas", 0) == desired
    )
    if stale or was_updating:
        message = (
            f"Deployment {trigger.name} is rolling out a new template: {active - stale} of {desired} pods are updated"
        )
        return Cause(COMPONENT, "RolledOut", message, trigger)
    return Cause(COMPONENT, "ScaledUp" if status.get("replicas", 0) < desired else "Missing", message, trigger)


def _compute_minimum_available(spec: JsonObject) -> int:
    desired: int = spec.get("replicas", 1)
    strategy = spec.get("strategy", {})
    if strategy.get("type") == "Recreate":
        return desired
    max_unavailable = strategy.get("rollingUpdate", {}).get("maxUnavailable", "25%")
    return desired - resolve_int_or_percent(max_unavailable, desired, up=False)


def _calculate_status(deployment: JsonObject, active: Sequence[WorkloadPod], updated: int, now: float) -> JsonObject:
    name = deployment["metadata"]["name"]
    desired = deployment["spec"].get("replicas", 1)
    ready = sum(map(is_running_and_ready, active))
    transitions = {
        (old["type"], old.get("status"), old.get("reason")): old.get("lastTransitionTime")
        for old in deployment.get("status", {}).get("conditions", ())
    }

    def build_condition(kind: str, value: str, reason: str, message: str) -> JsonObject:
        since = transitions.get((kind, value, reason)) or format_rfc3339(now)
        times = {"lastUpdateTime": since, "lastTransitionTime": since}
        return {"type": kind, "status": value, "reason": reason, "message": message, **times}

    if ready >= _compute_minimum_available(deployment["spec"]):
        available = build_condition(
            "Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability."
        )
    else:
        available = build_condition(
            "Available", "False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability."
        )
    if len(active) == updated == ready == desired:
        message = f'Deployment "{name}" has successfully progressed.'
        progressing = build_condition("Progressing", "True", "NewReplicaSetAvailable", message)
    else:
        counts = f"{updated} of {desired} pods updated, {ready} available"
        message = f'Deployment "{name}" is progressing: {counts}'
        progressing = build_condition("Progressing", "True", "PodsUpdating", message)
    # Unlike Kubernetes, kube32 writes zero counts, except for unavailableReplicas.
    status = {
        "observedGeneration": deployment["metadata"].get("generation", 0),
        "replicas": len(active),
        "updatedReplicas": updated,
        "readyReplicas": ready,
        "availableReplicas": ready,
        **drop_zero_counts(unavailableReplicas=max(0, desired - ready)),
    }
    return status | {"conditions": [available, progressing]}


class Kube32DeploymentController(Kube32WorkloadController):
    """Reconciles Deployments when they or their pods change."""

    resource = DEPLOYMENTS
    kind = "Deployment"
    watches = (DEPLOYMENTS, PODS)

    def sync(self, workload: JsonObject, pods: Sequence[WorkloadPod], lister: Lister, now: float) -> ReconcileResult:
        return reconcile_deployment(workload, pods, now)
