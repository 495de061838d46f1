"""Scale Deployments and roll out their templates.

There are no ReplicaSets. A Deployment owns its pods directly, and the `pod-template-hash` label identifies the template
of each pod.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from kube32_controllers.deployment.status import (
    REPLICA_FAILURE,
    DeploymentState,
    calculate_status,
    get_condition,
    max_unavailable,
    times_out_at,
    with_replica_failure,
)
from kube32_controllers.util.pod_control import (
    BURST,
    available_at,
    create_merge_patch,
    create_pod,
    creation_budget,
    creation_time,
    delete_orphaned_pods,
    delete_pod,
    filter_owned_pods,
    is_available,
    is_namespace_terminating,
    newest_first,
    object_key,
    owned_pods_query,
    owner_key,
    pod_from_template,
    template_hash,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, object_ref
from kube32_sim.apis.apps.rollouts import REVISION_ANNOTATION, TEMPLATE_HASH_ANNOTATION
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.client import DEPLOYMENTS, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    object_reference,
)

COMPONENT = "deployment-controller"
HASH_LABEL = "pod-template-hash"

MAX_BACKOFF = 300.0
MAX_FAILED_PODS = 10  # finished pods to retain for inspection
_NON_TEMPLATE_FIELDS = frozenset({"nodeName", "priority", "preemptionPolicy", "ephemeralContainers"})
"""Spec fields that are set during or after pod creation, and must not be copied into a new pod."""


@dataclass(frozen=True, slots=True)
class DeploymentPods:
    """A Deployment's pods, grouped by state.

    Active pods are `updated` if they have the current template, and `stale` otherwise. Finished pods are split by
    whether they have the template of `_target_hash`.
    """

    updated: list[JsonObject] = field(default_factory=list)
    stale: list[JsonObject] = field(default_factory=list)
    current_finished: list[JsonObject] = field(default_factory=list)
    stale_finished: list[JsonObject] = field(default_factory=list)
    terminating: list[JsonObject] = field(default_factory=list)

    @property
    def active(self) -> list[JsonObject]:
        return self.updated + self.stale


def reconcile_deployment(deployment: JsonObject, pods: Iterable[JsonObject], now: float) -> ReconcileResult:
    """Compute the actions for a Deployment, given the pods that it owns."""
    spec = deployment["spec"]
    current_hash = template_hash(spec["template"])
    metadata = deployment["metadata"]
    deleting = "deletionTimestamp" in metadata
    target_hash = _target_hash(deployment, current_hash)
    classified = classify_pods(filter_owned_pods(pods, "Deployment", metadata), current_hash, target_hash)
    started_hash = current_hash if target_hash == current_hash != _rolled_out_hash(deployment) and not deleting else ""
    observed = DeploymentState(
        deployment, classified.active, classified.updated, len(classified.terminating), started_hash
    )
    status = calculate_status(observed, now)
    actions: list[Action] = []
    resume_at: float | None = None
    if not deleting:
        actions, resume_at = _pod_actions(deployment, classified, current_hash, target_hash, now)
    creates_pods = any(isinstance(action, Create) for action in actions)
    actions += _status_actions(
        deployment, status, started_hash, with_replica_failure(observed, status, now) if creates_pods else None
    )
    requeue_times = [at for at in (resume_at, _requeue_time(spec, status, classified, now)) if at is not None]
    return ReconcileResult(tuple(actions), min(requeue_times, default=None))


def _status_actions(
    deployment: JsonObject, status: JsonObject, started_hash: str, failure_status: JsonObject | None
) -> list[Patch]:
    """Return the status patch, using `failure_status` as the fallback if creating a pod fails.

    The patch also sets the revision annotations, because a status write does not increment the generation.
    """
    metadata = deployment["metadata"]
    revision = _revision_annotations(deployment, started_hash) if started_hash else {}
    patch = _build_patch(deployment, status, revision)
    fallback = None if failure_status is None else _build_patch(deployment, failure_status, revision)
    if not patch and not fallback:
        return []
    return [Patch(DEPLOYMENTS, metadata["namespace"], metadata["name"], patch, "status", fallback)]


def _build_patch(deployment: JsonObject, status: JsonObject, annotations: dict[str, str]) -> JsonObject:
    uid = deployment["metadata"]["uid"]  # guards against a recreated Deployment of the same name
    patch: JsonObject = {"metadata": {"uid": uid, "annotations": annotations}} if annotations else {}
    changes = create_merge_patch(deployment.get("status", {}), status)
    return patch | {"status": changes} if changes else patch


def _rolled_out_hash(deployment: JsonObject) -> str:
    """Return the hash of the last template rolled out. Ignore annotations copied onto a new Deployment."""
    if not deployment.get("status", {}).get("observedGeneration"):
        return ""
    value: str = deployment["metadata"].get("annotations", {}).get(TEMPLATE_HASH_ANNOTATION, "")
    return value


def _target_hash(deployment: JsonObject, current_hash: str) -> str:
    """Return the template hash for new pods. A paused Deployment stays on its last rollout."""
    return _rolled_out_hash(deployment) if deployment["spec"].get("paused") else current_hash


def _revision_annotations(deployment: JsonObject, started_hash: str) -> dict[str, str]:
    annotations = deployment["metadata"].get("annotations", {})
    before = annotations.get(REVISION_ANNOTATION, "") if _rolled_out_hash(deployment) else ""
    number = int(before) if before.isascii() and before.isdecimal() and len(before) < 10 else 0
    return {REVISION_ANNOTATION: str(number + 1), TEMPLATE_HASH_ANNOTATION: started_hash}


def classify_pods(pods: Iterable[JsonObject], current_hash: str, target_hash: str) -> DeploymentPods:
    """Group pods by lifecycle state and template hash."""
    observed = DeploymentPods()
    for pod in pods:
        if is_terminating(pod):
            observed.terminating.append(pod)
        elif is_finished(pod):
            (observed.current_finished if _pod_hash(pod) == target_hash else observed.stale_finished).append(pod)
        else:
            (observed.updated if _pod_hash(pod) == current_hash else observed.stale).append(pod)
    return observed


def _pod_hash(pod: JsonObject) -> str:
    value: str = pod["metadata"].get("labels", {}).get(HASH_LABEL, "")
    return value


def _pod_actions(
    deployment: JsonObject, observed: DeploymentPods, current_hash: str, target_hash: str, now: float
) -> tuple[list[Action], float | None]:
    """Return this pass's pod actions and events, and the time to resume if pod creation is throttled."""
    spec = deployment["spec"]
    to_delete = _pods_to_delete(spec, observed, now)
    deleted_ids = {id(pod) for pod in to_delete}
    stale = [pod for pod in observed.stale if id(pod) not in deleted_ids]
    updated = [pod for pod in observed.updated if id(pod) not in deleted_ids]
    template = spec["template"] if target_hash == current_hash else _recover_template(observed, target_hash)
    missing = 0 if template is None else _count_missing(spec, observed, len(stale) + len(updated), current_hash, now)
    maximum, resume_at = creation_budget(observed.active, now) if missing else (0, None)
    create_count = min(missing, maximum)
    scaled = deployment["metadata"].get("generation", 0) != deployment.get("status", {}).get("observedGeneration", 0)
    reference = object_reference("apps/v1", "Deployment", deployment)
    events: list[Emit] = []
    if scaled or observed.stale:
        # Do not repeat the scale-up event while pod creation is failing.
        added = 0 if get_condition(deployment.get("status", {}), REPLICA_FAILURE) else missing
        if observed.stale:  # report a rollout step by step
            added = min(added, create_count)
        events += _scaling_events(deployment, reference, observed, len(stale), len(updated) + added)
    growing = _is_scaling_up(deployment, observed, missing)
    emit_events = not events and not growing
    new_pods = _build_pods(template, deployment, target_hash, create_count) if template is not None else ()
    creation = create_cause(deployment, observed, scaling_up=scaled or growing) if create_count else None
    creates = [create_pod(pod, reference, COMPONENT, emit_success=emit_events, cause=creation) for pod in new_pods]
    deletion = delete_cause(deployment, observed)
    deletes: list[Delete] = [delete_pod(pod, deletion) for pod in to_delete[:BURST]]
    deletes += [
        delete_pod(pod, cleanup_cause(deployment)) for pod in _pods_to_clean_up(observed)[: BURST - len(deletes)]
    ]
    return [*deletes, *creates, *events], resume_at


def _is_scaling_up(deployment: JsonObject, observed: DeploymentPods, missing: int) -> bool:
    """Return whether the missing pods belong to a scale-up that spans several passes."""
    before: int = deployment.get("status", {}).get("replicas", 0)
    return missing > BURST or len(observed.active) >= max(BURST, before + 1)


def _pods_to_delete(spec: JsonObject, observed: DeploymentPods, now: float) -> list[JsonObject]:
    """Return the surplus pods or, if there are none, the next pods to replace."""
    surplus = len(observed.active) - spec.get("replicas", 1)
    if surplus > 0:
        return removal_order(observed)[:surplus]
    if spec.get("paused") or not observed.stale:
        return []
    if spec.get("strategy", {}).get("type") == "Recreate":
        return observed.stale
    return _pods_to_replace(spec, observed, now)


def removal_order(observed: DeploymentPods) -> list[JsonObject]:
    """Sort active pods for deletion: unready before ready, stale before updated, then newest first."""
    old = {id(pod) for pod in observed.stale}
    return sorted(newest_first(observed.active), key=lambda pod: (is_ready(pod), id(pod) not in old))


def _pods_to_replace(spec: JsonObject, observed: DeploymentPods, now: float) -> list[JsonObject]:
    """Return at most one stale pod: an unready one, or a ready one if maxUnavailable allows it."""
    pod = removal_order(DeploymentPods(stale=observed.stale))[0]
    if not is_ready(pod):
        return [pod]
    min_ready = spec.get("minReadySeconds", 0)
    available = sum(is_available(other, min_ready, now) for other in observed.active if other is not pod)
    return [pod] if available >= spec.get("replicas", 1) - max_unavailable(spec) else []


def _count_missing(spec: JsonObject, observed: DeploymentPods, remaining: int, current_hash: str, now: float) -> int:
    """Return the number of pods to create in addition to the `remaining` ones."""
    missing: int = spec.get("replicas", 1) - remaining
    if now < backoff_until(observed.current_finished, now):
        missing -= len(_last_failed_pods(observed.current_finished))
    return 0 if _old_pods_running(spec, observed, current_hash) else max(0, missing)


def _build_pods(template: JsonObject, deployment: JsonObject, pod_hash: str, number: int) -> list[JsonObject]:
    reference = object_reference("apps/v1", "Deployment", deployment)
    prefix = f"{deployment['metadata']['name']}-{pod_hash}-"
    return [pod_from_template(template, reference, prefix, {HASH_LABEL: pod_hash}) for _ in range(number)]


def _old_pods_running(spec: JsonObject, observed: DeploymentPods, current_hash: str) -> bool:
    """Return whether a Recreate rollout must still wait for old pods to terminate."""
    if spec.get("strategy", {}).get("type") != "Recreate" or spec.get("paused"):
        return False
    return bool(observed.stale) or any(_pod_hash(pod) != current_hash for pod in observed.terminating)


def _recover_template(observed: DeploymentPods, target_hash: str) -> JsonObject | None:
    """Reconstruct an earlier template from one of its pods, or return None if no such pod exists."""
    candidates = (*observed.stale, *observed.current_finished, *observed.terminating)
    pod = next((pod for pod in candidates if _pod_hash(pod) == target_hash), None)
    if pod is None:
        return None
    metadata = {key: pod["metadata"][key] for key in ("labels", "annotations") if key in pod["metadata"]}
    spec = {key: value for key, value in pod["spec"].items() if key not in _NON_TEMPLATE_FIELDS}
    return {"metadata": metadata, "spec": spec}


def _last_failed_pods(finished: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the failed pods with the latest creation time."""
    failed = [pod for pod in finished if pod["status"]["phase"] == "Failed"]
    last = max((creation_time(pod) for pod in failed), default=0.0)
    return [pod for pod in failed if creation_time(pod) == last]


def backoff_until(finished: Sequence[JsonObject], now: float) -> float:
    """Return the time at which the most recently failed pods may be replaced.

    The delay equals the time for which pods have been failing, so it doubles on each attempt, up to five minutes.
    """
    since = now - 2 * MAX_BACKOFF
    attempts = [at for pod in finished if pod["status"]["phase"] == "Failed" and (at := creation_time(pod)) >= since]
    if not attempts:
        return 0.0
    return max(attempts) + min(MAX_BACKOFF, max(1.0, max(attempts) - min(attempts)))


def _pods_to_clean_up(observed: DeploymentPods) -> list[JsonObject]:
    """Return the finished pods of older templates, and those beyond `MAX_FAILED_PODS`."""
    return observed.stale_finished + newest_first(observed.current_finished)[MAX_FAILED_PODS:]


def _scaling_events(
    deployment: JsonObject, reference: JsonObject, observed: DeploymentPods, stale: int, updated: int
) -> list[Emit]:
    """Build ScalingReplicaSet events, separately for old and new pods during a rollout."""
    name = deployment["metadata"]["name"]
    if not observed.stale:
        return _scale_event(reference, f"deployment {name}", len(observed.updated), updated)
    old = _scale_event(reference, f"old pods of deployment {name}", len(observed.stale), stale)
    return old + _scale_event(reference, f"new pods of deployment {name}", len(observed.updated), updated)


def _scale_event(reference: JsonObject, subject: str, before: int, after: int) -> list[Emit]:
    if before == after:
        return []
    direction = "up" if after > before else "down"
    message = f"Scaled {direction} {subject} from {before} to {after}"
    return [Emit(reference, "Normal", "ScalingReplicaSet", message, COMPONENT)]


def _requeue_time(spec: JsonObject, status: JsonObject, observed: DeploymentPods, now: float) -> float | None:
    """Return the next time at which a pod becomes available, the deadline passes or a backoff ends."""
    min_ready = spec.get("minReadySeconds", 0)
    requeue_times = [at for pod in observed.active if (at := available_at(pod, min_ready)) is not None]
    due = times_out_at(spec, get_condition(status, "Progressing"))
    if due is not None:
        requeue_times.append(due + 1)
    requeue_times.append(backoff_until(observed.current_finished, now))
    return min((at for at in requeue_times if at > now), default=None)


class DeploymentController(Controller):
    """Reconciles Deployments when they or their pods change."""

    name = "deployment"
    watches = (DEPLOYMENTS, PODS)

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == DEPLOYMENTS:
            return (object_key(obj, DEPLOYMENTS, lister),)
        key = owner_key(obj, DEPLOYMENTS, "apps", "Deployment", lister)
        return (key,) if key is not None else ()

    def owned_by(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        return owned_pods_query(DEPLOYMENTS, key, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name, *deleted_uid = key.split("/")
        if deleted_uid:
            return delete_orphaned_pods(lister, "Deployment", key)
        deployment = lister.get(DEPLOYMENTS, namespace, name)
        if deployment is None or is_namespace_terminating(lister, namespace):
            return ReconcileResult()
        return reconcile_deployment(deployment, lister.owned(PODS, deployment["metadata"]["uid"]), now)


def create_cause(deployment: JsonObject, observed: DeploymentPods, *, scaling_up: bool) -> Cause:
    """Explain why pods are being created. `scaling_up` is true if a new or changed spec is the reason."""
    name, desired = deployment["metadata"]["name"], deployment["spec"].get("replicas", 1)
    reference, active = object_ref("Deployment", deployment), len(observed.active)
    if observed.stale:
        message = (
            f"Deployment {name} is rolling out a new template: {len(observed.stale)} of {active} pods are outdated"
        )
        return Cause(COMPONENT, "RolledOut", message, reference)
    finished = f", plus {len(observed.current_finished)} finished" if observed.current_finished else ""
    message = f"Deployment {name} wants {_format_pod_count(desired)} and has {active}{finished}"
    return Cause(COMPONENT, "ScaledUp" if scaling_up else "Missing", message, reference)


def delete_cause(deployment: JsonObject, observed: DeploymentPods) -> Cause:
    """Explain why active pods are being deleted: a scale-down or a rollout."""
    name, desired = deployment["metadata"]["name"], deployment["spec"].get("replicas", 1)
    reference, active = object_ref("Deployment", deployment), len(observed.active)
    if active > desired:
        message = f"Deployment {name} wants {_format_pod_count(desired)} and has {active}"
        return Cause(COMPONENT, "ScaledDown", message, reference)
    message = f"the pod has an outdated template, and Deployment {name} is replacing it"
    return Cause(COMPONENT, "OldTemplate", message, reference)


def cleanup_cause(deployment: JsonObject) -> Cause:
    """Explain why finished pods are being deleted."""
    name = deployment["metadata"]["name"]
    message = f"the pod has finished, and Deployment {name} retains only the latest finished pods of its template"
    return Cause(COMPONENT, "Cleared", message, object_ref("Deployment", deployment))


def _format_pod_count(number: int) -> str:
    return f"{number} pod" if number == 1 else f"{number} pods"
