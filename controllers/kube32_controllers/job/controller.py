"""Jobs: pods are started until enough of them have succeeded, or too many have failed.  Pure.

Conditions come in two steps, as Kubernetes has it: FailureTarget or SuccessCriteriaMet as soon as the end is decided,
Failed or Complete when all pods have ended and are counted.  `pods.py` knows the pods, `completion.py` how far
things have come.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from kube32_controllers.job.completion import (
    JobCounts,
    JobOutcome,
    active_deadline,
    count_finished_pods,
    determine_outcome,
    find_true_condition,
)
from kube32_controllers.job.indexes import IndexSet, to_index_set
from kube32_controllers.job.pods import (
    COMPONENT,
    JobPods,
    build_job_pod,
    classify_pods,
    clean_up_orphans,
    completion_index,
    completions,
    delete_uncounted,
    has_tracking_finalizer,
    is_indexed,
    only_replace_failed_pods,
    removal_order,
    remove_finalizer_patch,
    surplus_indexed_pods,
)
from kube32_controllers.job.policies import (
    FAILURE_COUNT_ANNOTATION,
    WHOLE_JOB,
    backoff_deadlines,
    count_index_failures,
    has_backoff_limit_per_index,
)
from kube32_controllers.util.pod_control import (
    BURST,
    create_merge_patch,
    create_pod,
    creation_budget,
    delete_pod_with_event,
    filter_owned_pods,
    get_controller_ref,
    is_namespace_terminating,
    object_key,
    orphaned_pods,
    owned_pods_query,
    owner_deleted_cause,
    owner_key,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, object_ref
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.client import JOBS, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    object_reference,
)

ReasonAndMessage = tuple[str, str]
"""(reason, message) of a condition."""

CONTROLLER_NAME = "kubernetes.io/job-controller"


def reconcile_job(job: JsonObject, pods: Iterable[JsonObject], now: float) -> ReconcileResult:
    """Everything to do for one Job.  pods: those that name it as their owner."""
    if job["spec"].get("managedBy", CONTROLLER_NAME) != CONTROLLER_NAME:
        return ReconcileResult()
    mine = filter_owned_pods(pods, "Job", job["metadata"])
    if finished_condition(job) is not None:
        return _reconcile_finished(job, mine, now)
    observed = classify_pods(job, mine)
    counts = count_finished_pods(job, observed, mine)
    about = object_reference("batch/v1", "Job", job)
    decided = determine_outcome(job, observed, counts, mine, now)
    status, events = _calculate_status(job, about, observed, counts, decided, now)
    actions = _track_status_and_remove_finalizers(job, about, observed, counts, status)
    moments: list[float | None] = []
    if decided is not None:
        actions += _delete_active_pods(job, about, observed, decided)
    else:
        moments.append(active_deadline(job, status))
        if "deletionTimestamp" not in job["metadata"]:
            started, later = _pod_actions(job, about, observed, counts, mine, now)
            actions += started
            moments += later
    return ReconcileResult(
        (*actions, *events), min((at for at in moments if at is not None and at > now), default=None)
    )


def _track_status_and_remove_finalizers(
    job: JsonObject, about: JsonObject, observed: JobPods, counts: JobCounts, status: JsonObject
) -> list[Action]:
    """Note the ended pods in the status, let them go, then count them: whatever fails in between, each counts once."""
    old = job.get("status", {})
    actions: list[Action] = []
    if observed.finished:
        noted = {**old, **counts.notes()}
        actions += [*_status_patch(about, old, noted), *(remove_finalizer_patch(pod) for pod in observed.finished)]
        old = noted
    return [*actions, *_status_patch(about, old, status)]


def _status_patch(about: JsonObject, old: JsonObject, new: JsonObject) -> list[Patch]:
    patch = create_merge_patch(old, new)
    return [Patch(JOBS, about["namespace"], about["name"], {"status": patch}, "status")] if patch else []


# the end


def finished_condition(job: JsonObject) -> JsonObject | None:
    """Condition Complete or Failed, once it is True."""
    status = job.get("status", {})
    return find_true_condition(status, "Complete") or find_true_condition(status, "Failed")


def _reconcile_finished(job: JsonObject, pods: Sequence[JsonObject], now: float) -> ReconcileResult:
    """Nothing is started any more; pods are let go, and the Job itself goes when its time to live is over."""
    actions: list[Action] = [remove_finalizer_patch(pod) for pod in pods if has_tracking_finalizer(pod)]
    seconds = job["spec"].get("ttlSecondsAfterFinished")
    end = finished_condition(job)
    metadata = job["metadata"]
    if seconds is None or end is None or "deletionTimestamp" in metadata:
        return ReconcileResult(tuple(actions))
    if not end.get("lastTransitionTime"):
        return ReconcileResult(tuple(actions))  # somebody else has set the condition: nobody knows since when
    due = parse_time(end["lastTransitionTime"]) + seconds
    if now < due:
        return ReconcileResult(tuple(actions), due)
    cause = _job_cause(job, "TTLAfterFinished", f"it has ended, and its ttlSecondsAfterFinished of {seconds} s is over")
    name, uid = metadata["name"], metadata["uid"]
    deletion = Delete(JOBS, metadata["namespace"], name, uid, propagation="Foreground", cause=cause)
    return ReconcileResult((*actions, deletion))


# pods that come and go


def _delete_active_pods(job: JsonObject, about: JsonObject, observed: JobPods, decided: JobOutcome) -> Iterator[Action]:
    """The end is decided: what still runs goes, and counts as failed unless the Job has succeeded without it."""
    if "deletionTimestamp" in job["metadata"]:
        return
    end = "has succeeded without it" if decided.kind == "SuccessCriteriaMet" else f"has failed ({decided.reason})"
    cause = _job_cause(job, "JobEnded", f"Job {about['name']} {end}")
    if decided.kind == "SuccessCriteriaMet":
        yield from delete_uncounted(observed.active, about, cause)
        return
    for pod in observed.active[:BURST]:
        yield from delete_pod_with_event(pod, about, COMPONENT, cause)


def _pod_actions(
    job: JsonObject, about: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> tuple[list[Action], list[float | None]]:
    """Bring the number of active pods to what it should be, or nearer, and when to look again for more."""
    if job["spec"].get("suspend"):
        cause = _job_cause(job, "Suspended", f"Job {about['name']} is suspended")
        return list(delete_uncounted(observed.active, about, cause)), []
    done = counts.completed | counts.failed_indexes
    surplus = surplus_indexed_pods(job, observed.active, done) if is_indexed(job) else []
    doubled = {id(pod) for pod in surplus}
    running = [pod for pod in observed.active if id(pod) not in doubled]
    wanted = _desired_active(job, counts)
    if len(running) > wanted:
        surplus += removal_order(running)[: len(running) - wanted]
    taken = running + (observed.terminating if only_replace_failed_pods(job) else [])
    missing = max(0, wanted - len(taken))
    maximum, later = creation_budget(observed.active, now)
    waiting = backoff_deadlines(job, pods, now) if missing else {}
    if WHOLE_JOB in waiting:
        missing = 0
    births = _first_pending_indexes(job, taken, min(maximum, missing), done | to_index_set(waiting))
    wants = f"Job {about['name']} wants {wanted} pod{'s' if wanted != 1 else ''} to run and has {len(running)}"
    counted = f"{wants} ({counts.succeeded} succeeded, {counts.failed} failed)"
    arriving = _job_cause(job, "Missing", counted)
    creates = [
        create_pod(pod, about, COMPONENT, tell=True, cause=arriving) for pod in _build_pods(job, about, births, pods)
    ]
    return [*delete_uncounted(surplus, about, _job_cause(job, "ScaledDown", wants)), *creates], [
        later,
        *waiting.values(),
    ]


def _job_cause(job: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, message, object_ref("Job", job))


def _build_pods(
    job: JsonObject, about: JsonObject, births: Iterable[int], pods: Sequence[JsonObject]
) -> Iterator[JsonObject]:
    if not has_backoff_limit_per_index(job):
        yield from (build_job_pod(job, about, index, {}) for index in births)
        return
    failures = count_index_failures(pods, job)
    yield from (
        build_job_pod(job, about, index, {FAILURE_COUNT_ANNOTATION: str(failures.get(index, 0))}) for index in births
    )


def _desired_active(job: JsonObject, counts: JobCounts) -> int:
    """How many pods may run: parallelism, but no more than completions are still to come."""
    parallelism: int = job["spec"].get("parallelism", 1)
    return min(parallelism, max(0, completions(job) - counts.succeeded - len(counts.failed_indexes)))


def _first_pending_indexes(job: JsonObject, taken: Sequence[JsonObject], number: int, done: IndexSet) -> list[int]:
    """The completion indexes of the pods to start (-1 each, where the Job is not Indexed)."""
    if not is_indexed(job):
        return [-1] * number
    unavailable = done | to_index_set(map(completion_index, taken))
    return list(islice(unavailable.missing(completions(job)), number))


# status


def _calculate_status(
    job: JsonObject, about: JsonObject, observed: JobPods, tally: JobCounts, decided: JobOutcome | None, now: float
) -> tuple[JsonObject, list[Emit]]:
    """The whole status, and events of what has newly been decided."""
    old = job.get("status", {})
    status: JsonObject = {
        "ready": sum(is_ready(pod) for pod in observed.active),
        "terminating": len(observed.terminating),
        "uncountedTerminatedPods": {},
    }
    counts = {"active": len(observed.active), "succeeded": tally.succeeded, "failed": tally.failed}
    status |= {name: number for name, number in counts.items() if number} | tally.index_status()
    conditions, events = list(old.get("conditions", [])), list[Emit]()
    if decided is None:
        conditions, events = _update_suspended_condition(job, about, conditions, now)
    else:
        conditions = _ensure_condition(conditions, decided.kind, "True", decided.reason, decided.message, now)
    if decided is not None and not observed.active and not observed.terminating:
        final = "Failed" if decided.kind == "FailureTarget" else "Complete"
        conditions = _ensure_condition(conditions, final, "True", decided.reason, decided.message, now)
        events.append(_finished_event(about, decided))
        if final == "Complete":
            status["completionTime"] = rfc3339(now)
    if conditions:
        status["conditions"] = conditions
    if decided is not None or not job["spec"].get("suspend"):
        status["startTime"] = old.get("startTime", rfc3339(now))
    return status, events


def _ensure_condition(
    conditions: list[JsonObject], kind: str, value: str, reason: str, message: str, now: float
) -> list[JsonObject]:
    """Set a condition; one that has the same status already stays as it is."""
    current = next((one for one in conditions if one["type"] == kind), None)
    if current is not None and current["status"] == value:
        return conditions
    moment = rfc3339(now)
    added = {
        "type": kind,
        "status": value,
        "lastProbeTime": moment,
        "lastTransitionTime": moment,
        "reason": reason,
        "message": message,
    }
    return [added if one["type"] == kind else one for one in conditions] + ([added] if current is None else [])


def _update_suspended_condition(
    job: JsonObject, about: JsonObject, conditions: list[JsonObject], now: float
) -> tuple[list[JsonObject], list[Emit]]:
    suspended = any(one["type"] == "Suspended" and one["status"] == "True" for one in conditions)
    if bool(job["spec"].get("suspend")) == suspended:
        return conditions, []
    value, word = ("False", "resumed") if suspended else ("True", "suspended")
    event = Emit(about, "Normal", word.capitalize(), f"Job {word}", COMPONENT)
    return _ensure_condition(conditions, "Suspended", value, f"Job{word.capitalize()}", f"Job {word}", now), [event]


def _finished_event(about: JsonObject, decided: JobOutcome) -> Emit:
    if decided.kind == "FailureTarget":
        return Emit(about, "Warning", decided.reason, decided.message, COMPONENT)
    return Emit(about, "Normal", "Completed", "Job completed", COMPONENT)


class JobController(Controller):
    """A key `namespace//pod` is a pod that is tracked though no Job controls it."""

    name = "job"
    watches = (JOBS, PODS)

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == JOBS:
            return (object_key(obj, JOBS, lister),)
        key = owner_key(obj, JOBS, "batch", "Job", lister)
        if key is not None:
            return (key,)
        metadata = obj["metadata"]
        return (f"{metadata['namespace']}//{metadata['name']}",) if has_tracking_finalizer(obj) else ()

    def owned_by(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        return owned_pods_query(JOBS, key, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name, *rest = key.split("/")
        if not name:
            return self._reconcile_orphan(lister.get(PODS, namespace, rest[0]))
        if rest:
            return ReconcileResult(
                tuple(clean_up_orphans(orphaned_pods(lister, "Job", key), owner_deleted_cause("Job", key)))
            )
        job = lister.get(JOBS, namespace, name)
        if job is None:
            return ReconcileResult()
        pods = lister.owned(PODS, job["metadata"]["uid"])
        if is_namespace_terminating(lister, namespace):
            return ReconcileResult(
                tuple(
                    remove_finalizer_patch(pod)
                    for pod in pods
                    if has_tracking_finalizer(pod) and "deletionTimestamp" in pod["metadata"]
                )
            )
        return reconcile_job(job, pods, now)

    @staticmethod
    def _reconcile_orphan(pod: JsonObject | None) -> ReconcileResult:
        if pod is None or not has_tracking_finalizer(pod):
            return ReconcileResult()
        owner = get_controller_ref(pod)
        return (
            ReconcileResult()
            if owner is not None and owner.get("kind") == "Job"
            else ReconcileResult((remove_finalizer_patch(pod),))
        )
