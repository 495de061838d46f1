"""The Deployment loop: as many pods as `spec.replicas`, all made from the current template in the end.

There are no ReplicaSets: a Deployment owns its pods, and their `pod-template-hash` label tells from which template each
was made.  `reconcile_deployment` decides; `status.py` says how things stand; `util/pod_control.py` knows pods.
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
MAX_FAILED_PODS = 10
"""Finished pods that a Deployment keeps for people to look at."""
_NON_TEMPLATE_FIELDS = frozenset({"nodeName", "priority", "preemptionPolicy", "ephemeralContainers"})
"""What a pod has got since it was made, and may not be made with."""


@dataclass(frozen=True, slots=True)
class DeploymentPods:
    """The Deployment's pods, sorted out.

    fresh (of the current template) and stale are active: neither finished nor terminating.  ended and outdated are
    finished ones, of the template that pods are made from (see `_target_hash`) and of others.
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
    """Everything to do for one Deployment.  pods: those that name it as their owner."""
    spec = deployment["spec"]
    current = template_hash(spec["template"])
    metadata = deployment["metadata"]
    going = "deletionTimestamp" in metadata
    goal = _target_hash(deployment, current)
    seen = classify_pods(filter_owned_pods(pods, "Deployment", metadata), current, goal)
    started = current if goal == current != _rolled_out_hash(deployment) and not going else ""
    observed = DeploymentState(deployment, seen.active, seen.updated, len(seen.terminating), started)
    status = calculate_status(observed, now)
    actions: list[Action] = []
    later: float | None = None
    if not going:
        actions, later = _pod_actions(deployment, seen, current, goal, now)
    grows = any(isinstance(action, Create) for action in actions)
    actions += _status_actions(
        deployment, status, started, with_replica_failure(observed, status, now) if grows else None
    )
    moments = [at for at in (later, _requeue_time(spec, status, seen, now)) if at is not None]
    return ReconcileResult(tuple(actions), min(moments, default=None))


def _status_actions(
    deployment: JsonObject, status: JsonObject, started: str, failing: JsonObject | None
) -> list[Patch]:
    """Write the status, and with it the revision that a new template makes: so it is no new generation.

    failing: the status to write instead where a pod is refused.
    """
    metadata = deployment["metadata"]
    revision = _revision_annotations(deployment, started) if started else {}
    patch = _build_patch(deployment, status, revision)
    instead = None if failing is None else _build_patch(deployment, failing, revision)
    if not patch and not instead:
        return []
    return [Patch(DEPLOYMENTS, metadata["namespace"], metadata["name"], patch, "status", instead)]


def _build_patch(deployment: JsonObject, status: JsonObject, annotations: dict[str, str]) -> JsonObject:
    uid = deployment["metadata"]["uid"]  # what another one of this name is not to be told
    patch: JsonObject = {"metadata": {"uid": uid, "annotations": annotations}} if annotations else {}
    changes = create_merge_patch(deployment.get("status", {}), status)
    return patch | {"status": changes} if changes else patch


def _rolled_out_hash(deployment: JsonObject) -> str:
    """The hash of the template that was rolled out last.

    A Deployment that has no status yet has rolled out nothing, whatever annotations it was copied with.
    """
    if not deployment.get("status", {}).get("observedGeneration"):
        return ""
    found: str = deployment["metadata"].get("annotations", {}).get(TEMPLATE_HASH_ANNOTATION, "")
    return found


def _target_hash(deployment: JsonObject, current: str) -> str:
    """The hash of the template that pods are made from; while paused that of what was rolled out before."""
    return _rolled_out_hash(deployment) if deployment["spec"].get("paused") else current


def _revision_annotations(deployment: JsonObject, started: str) -> dict[str, str]:
    before = (
        deployment["metadata"].get("annotations", {}).get(REVISION_ANNOTATION, "")
        if _rolled_out_hash(deployment)
        else ""
    )
    number = int(before) if before.isascii() and before.isdecimal() and len(before) < 10 else 0
    return {REVISION_ANNOTATION: str(number + 1), TEMPLATE_HASH_ANNOTATION: started}


def classify_pods(pods: Iterable[JsonObject], current: str, goal: str) -> DeploymentPods:
    observed = DeploymentPods()
    for pod in pods:
        if is_terminating(pod):
            observed.terminating.append(pod)
        elif is_finished(pod):
            (observed.current_finished if _pod_hash(pod) == goal else observed.stale_finished).append(pod)
        else:
            (observed.updated if _pod_hash(pod) == current else observed.stale).append(pod)
    return observed


def _pod_hash(pod: JsonObject) -> str:
    found: str = pod["metadata"].get("labels", {}).get(HASH_LABEL, "")
    return found


# which pods come and go


def _pod_actions(
    deployment: JsonObject, observed: DeploymentPods, current: str, goal: str, now: float
) -> tuple[list[Action], float | None]:
    """As much as one plan may do; and when to go on, where pods still missing are to wait."""
    spec = deployment["spec"]
    doomed = _pods_to_delete(spec, observed, now)
    gone = {id(pod) for pod in doomed}
    stale = [pod for pod in observed.stale if id(pod) not in gone]
    fresh = [pod for pod in observed.updated if id(pod) not in gone]
    template = deployment["spec"]["template"] if goal == current else _recover_template(observed, goal)
    missing = 0 if template is None else _count_missing(spec, observed, len(stale) + len(fresh), current, now)
    maximum, later = creation_budget(observed.active, now) if missing else (0, None)
    births = min(missing, maximum)
    scaled = deployment["metadata"].get("generation", 0) != deployment.get("status", {}).get("observedGeneration", 0)
    about = object_reference("apps/v1", "Deployment", deployment)
    events: list[Emit] = []
    if scaled or observed.stale:
        # while pods are refused, that they were to come has been told already
        coming = 0 if get_condition(deployment.get("status", {}), REPLICA_FAILURE) else missing
        if observed.stale:  # a rollout is told step by step
            coming = min(coming, births)
        events += _scaling_events(deployment, about, observed, len(stale), len(fresh) + coming)
    growing = _is_scaling_up(deployment, observed, missing)
    tell = not events and not growing
    born = _build_pods(template, deployment, goal, births) if template is not None else ()
    arriving = create_cause(deployment, observed, grows=scaled or growing) if births else None
    creates = [create_pod(pod, about, COMPONENT, tell=tell, cause=arriving) for pod in born]
    leaving = delete_cause(deployment, observed)
    deletes: list[Delete] = [delete_pod(pod, leaving) for pod in doomed[:BURST]]
    deletes += [
        delete_pod(pod, cleanup_cause(deployment)) for pod in _pods_to_clean_up(observed)[: BURST - len(deletes)]
    ]
    return [*deletes, *creates, *events], later


def _is_scaling_up(deployment: JsonObject, observed: DeploymentPods, missing: int) -> bool:
    """Whether the missing pods are the rest of a scaling that took more than one plan, and has been told as a whole."""
    before: int = deployment.get("status", {}).get("replicas", 0)
    return missing > BURST or len(observed.active) >= max(BURST, before + 1)


def _pods_to_delete(spec: JsonObject, observed: DeploymentPods, now: float) -> list[JsonObject]:
    """Surplus pods, or else those whose turn it is to be replaced."""
    surplus = len(observed.active) - spec.get("replicas", 1)
    if surplus > 0:
        return removal_order(observed)[:surplus]
    if spec.get("paused") or not observed.stale:
        return []
    if spec.get("strategy", {}).get("type") == "Recreate":
        return observed.stale
    return _pods_to_replace(spec, observed, now)


def removal_order(observed: DeploymentPods) -> list[JsonObject]:
    """Not-ready pods before ready ones, stale ones before fresh ones, then the newest first."""
    old = {id(pod) for pod in observed.stale}
    return sorted(newest_first(observed.active), key=lambda pod: (is_ready(pod), id(pod) not in old))


def _pods_to_replace(spec: JsonObject, observed: DeploymentPods, now: float) -> list[JsonObject]:
    """The one stale pod that may be replaced in this pass: a not-ready one, or one that availability can spare."""
    pod = removal_order(DeploymentPods(stale=observed.stale))[0]
    if not is_ready(pod):
        return [pod]
    seconds = spec.get("minReadySeconds", 0)
    left = sum(is_available(other, seconds, now) for other in observed.active if other is not pod)
    return [pod] if left >= spec.get("replicas", 1) - max_unavailable(spec) else []


def _count_missing(spec: JsonObject, observed: DeploymentPods, staying: int, current: str, now: float) -> int:
    """How many pods are to be made beside those that stay."""
    missing: int = spec.get("replicas", 1) - staying
    if now < backoff_until(observed.current_finished, now):
        missing -= len(_last_failed_pods(observed.current_finished))
    return 0 if _old_pods_running(spec, observed, current) else max(0, missing)


def _build_pods(template: JsonObject, deployment: JsonObject, mark: str, number: int) -> list[JsonObject]:
    about = object_reference("apps/v1", "Deployment", deployment)
    prefix = f"{deployment['metadata']['name']}-{mark}-"
    return [pod_from_template(template, about, prefix, {HASH_LABEL: mark}) for _ in range(number)]


def _old_pods_running(spec: JsonObject, observed: DeploymentPods, current: str) -> bool:
    """Strategy Recreate waits until the pods of older templates have left their nodes."""
    if spec.get("strategy", {}).get("type") != "Recreate" or spec.get("paused"):
        return False
    return bool(observed.stale) or any(_pod_hash(pod) != current for pod in observed.terminating)


def _recover_template(observed: DeploymentPods, goal: str) -> JsonObject | None:
    """A template that is no longer in the Deployment, as one of its pods shows it; None where there is no such pod."""
    known = (*observed.stale, *observed.current_finished, *observed.terminating)
    pod = next((pod for pod in known if _pod_hash(pod) == goal), None)
    if pod is None:
        return None
    metadata = {key: pod["metadata"][key] for key in ("labels", "annotations") if key in pod["metadata"]}
    return {
        "metadata": metadata,
        "spec": {key: value for key, value in pod["spec"].items() if key not in _NON_TEMPLATE_FIELDS},
    }


# pods that fail at once, such as those a board refuses to run


def _last_failed_pods(ended: Sequence[JsonObject]) -> list[JsonObject]:
    """Failed pods of the last attempt."""
    failed = [pod for pod in ended if pod["status"]["phase"] == "Failed"]
    last = max((creation_time(pod) for pod in failed), default=0.0)
    return [pod for pod in failed if creation_time(pod) == last]


def backoff_until(ended: Sequence[JsonObject], now: float) -> float:
    """When the pods of the last failed attempt may be replaced.

    It waits as long as the attempts have been failing so far, which doubles the wait each time, up to five minutes.
    """
    since = now - 2 * MAX_BACKOFF
    attempts = [at for pod in ended if pod["status"]["phase"] == "Failed" and (at := creation_time(pod)) >= since]
    if not attempts:
        return 0.0
    return max(attempts) + min(MAX_BACKOFF, max(1.0, max(attempts) - min(attempts)))


def _pods_to_clean_up(observed: DeploymentPods) -> list[JsonObject]:
    """Finished pods that nobody needs any more: those of older templates, and all but the last few."""
    return observed.stale_finished + newest_first(observed.current_finished)[MAX_FAILED_PODS:]


# telling


def _scaling_events(
    deployment: JsonObject, about: JsonObject, observed: DeploymentPods, stale: int, fresh: int
) -> list[Emit]:
    """ScalingReplicaSet events; during a rollout the old and the new pods are told apart."""
    name = deployment["metadata"]["name"]
    if not observed.stale:
        return _scale_event(about, f"deployment {name}", len(observed.updated), fresh)
    old = _scale_event(about, f"old pods of deployment {name}", len(observed.stale), stale)
    return old + _scale_event(about, f"new pods of deployment {name}", len(observed.updated), fresh)


def _scale_event(about: JsonObject, what: str, before: int, after: int) -> list[Emit]:
    if before == after:
        return []
    direction = "up" if after > before else "down"
    message = f"Scaled {direction} {what} from {before} to {after}"
    return [Emit(about, "Normal", "ScalingReplicaSet", message, COMPONENT)]


def _requeue_time(spec: JsonObject, status: JsonObject, observed: DeploymentPods, now: float) -> float | None:
    """When time alone changes something: a pod becomes available, a deadline passes, a back-off ends."""
    seconds = spec.get("minReadySeconds", 0)
    moments = [at for pod in observed.active if (at := available_at(pod, seconds)) is not None]
    due = times_out_at(spec, get_condition(status, "Progressing"))
    if due is not None:
        moments.append(due + 1)
    moments.append(backoff_until(observed.current_finished, now))
    return min((at for at in moments if at > now), default=None)


class DeploymentController(Controller):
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
        namespace, name, *gone = key.split("/")
        if gone:
            return delete_orphaned_pods(lister, "Deployment", key)
        deployment = lister.get(DEPLOYMENTS, namespace, name)
        if deployment is None or is_namespace_terminating(lister, namespace):
            return ReconcileResult()
        return reconcile_deployment(deployment, lister.owned(PODS, deployment["metadata"]["uid"]), now)


def create_cause(deployment: JsonObject, observed: DeploymentPods, *, grows: bool) -> Cause:
    """Of pods that are missing.  grows: the Deployment was made or changed since it was last looked at, or is still
    growing since.
    """
    name, wanted = deployment["metadata"]["name"], deployment["spec"].get("replicas", 1)
    about, there = object_ref("Deployment", deployment), len(observed.active)
    if observed.stale:
        message = (
            f"Deployment {name} replaces the pods of its older templates: {len(observed.stale)} of {there} are left"
        )
        return Cause(COMPONENT, "RolledOut", message, about)
    ended = f", and {len(observed.current_finished)} that have ended" if observed.current_finished else ""
    message = f"Deployment {name} wants {_format_pod_count(wanted)} and has {there}{ended}"
    return Cause(COMPONENT, "ScaledUp" if grows else "Missing", message, about)


def delete_cause(deployment: JsonObject, observed: DeploymentPods) -> Cause:
    """Of the pods that are too many, or whose turn it is to be replaced."""
    name, wanted = deployment["metadata"]["name"], deployment["spec"].get("replicas", 1)
    about, there = object_ref("Deployment", deployment), len(observed.active)
    if there > wanted:
        message = f"Deployment {name} wants {_format_pod_count(wanted)} and has {there}"
        return Cause(COMPONENT, "ScaledDown", message, about)
    message = f"it is of an older template of Deployment {name}, and it is its turn to be replaced"
    return Cause(COMPONENT, "OldTemplate", message, about)


def cleanup_cause(deployment: JsonObject) -> Cause:
    """Of finished pods that nobody needs to look at any more."""
    name = deployment["metadata"]["name"]
    message = f"it has ended, and Deployment {name} keeps only the last ended pods of its template"
    return Cause(COMPONENT, "Cleared", message, object_ref("Deployment", deployment))


def _format_pod_count(number: int) -> str:
    return f"{number} pod" if number == 1 else f"{number} pods"
