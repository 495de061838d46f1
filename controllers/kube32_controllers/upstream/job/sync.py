"""Run a Job's pods until enough have succeeded or too many have failed.

As in Kubernetes, FailureTarget or SuccessCriteriaMet is set as soon as the outcome is known. Failed or Complete follows
once all pods have terminated and been counted.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from kube32_controllers.common.job import (
    COMPONENT,
    build_remove_finalizer_patch,
    ensure_condition,
    find_finished_condition,
    find_true_condition,
    has_tracking_finalizer,
    is_managed,
)
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion_with_event,
    compute_creation_budget,
    create_merge_patch,
    filter_owned_pods,
    find_earliest_after,
)
from kube32_controllers.upstream.job.completion import (
    JobCounts,
    JobOutcome,
    compute_active_deadline,
    count_finished_pods,
    determine_outcome,
)
from kube32_controllers.upstream.job.pods import (
    JobPods,
    build_job_pod,
    classify_pods,
    find_surplus_indexed_pods,
    get_completion_index,
    is_indexed,
    plan_uncounted_deletions,
    replaces_only_failed_pods,
    sort_for_deletion,
)
from kube32_controllers.upstream.job.policies import (
    FAILURE_COUNT_ANNOTATION,
    IGNORED_COUNT_ANNOTATION,
    WHOLE_JOB,
    compute_backoff_deadlines,
    count_index_failures,
    find_pods_awaiting_replacement,
    has_backoff_limit_per_index,
)
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.batch.indexes import IndexSet, to_index_set
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.client import JOBS
from kube32_sim.client.runtime.controller import (
    Action,
    Emit,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules


def reconcile_job(
    job: JsonObject,
    pods: Iterable[JsonObject],
    now: float,
    failed_pods: dict[str, JsonObject] | None = None,
    *,
    rules: WorkloadRules = UPSTREAM_WORKLOADS,
) -> ReconcileResult:
    """Compute the actions for a Job, given the pods that it owns.

    Newly failed pods are added to `failed_pods` by UID, so that they still cause a backoff after their deletion.
    """
    if not is_managed(job):
        return ReconcileResult()
    owned = filter_owned_pods(pods, "Job", job["metadata"])
    if find_finished_condition(job) is not None:
        return ReconcileResult(tuple(build_remove_finalizer_patch(pod) for pod in owned if has_tracking_finalizer(pod)))
    if rules.forgives_deleted_job_pods:
        # A pod without the finalizer is never counted. Its removal triggers the next reconciliation.
        if cancelled := [pod for pod in owned if _is_cancelled(pod)]:
            return ReconcileResult(tuple(map(build_remove_finalizer_patch, cancelled)))
        job = {**job, "spec": {**job["spec"], "podReplacementPolicy": "Failed"}}
    failing = find_true_condition(job.get("status", {}), "FailureTarget") is not None
    observed = classify_pods(job, owned, failing=failing)
    if failed_pods is not None:
        failed_pods.update((pod["metadata"]["uid"], pod) for pod in observed.failed)
        owned = [*(pod for pod in owned if pod["metadata"]["uid"] not in failed_pods), *failed_pods.values()]
    counts = count_finished_pods(job, observed, owned)
    reference = build_object_reference("batch/v1", "Job", job)
    outcome = determine_outcome(job, observed, counts, owned, now)
    if outcome is None and "deletionTimestamp" not in job["metadata"] and has_backoff_limit_per_index(job):
        # Such a pod holds the failure count of its index, so it stays uncounted and keeps its finalizer.
        held = find_pods_awaiting_replacement(job, observed, counts.completed | counts.failed_indexes)
        observed.failed = [pod for pod in observed.failed if pod["metadata"]["uid"] not in held]
        counts = count_finished_pods(job, observed, owned)
    status, events = _calculate_status(job, reference, observed, counts, outcome, now=now, rules=rules)
    actions = _plan_status_and_finalizer_patches(job, reference, observed, counts, status)
    if "deletionTimestamp" in job["metadata"] and not observed.finished:
        # A Job that is being deleted counts no more pods, and their finalizers would block its deletion.
        tracked = filter(has_tracking_finalizer, observed.active + observed.terminating)
        actions += map(build_remove_finalizer_patch, tracked)
    requeue_times: list[float | None] = []
    if outcome is not None:
        actions += _plan_active_pod_deletions(job, reference, observed, outcome)
    else:
        requeue_times.append(compute_active_deadline(job, status))
        if "deletionTimestamp" not in job["metadata"]:
            pod_actions, resume_at = _plan_pod_actions(job, reference, observed, counts, owned, now)
            actions += pod_actions
            requeue_times += resume_at
    return ReconcileResult((*actions, *events), find_earliest_after(now, requeue_times))


def _is_cancelled(pod: JsonObject) -> bool:
    """Return whether a pod was deleted before it finished, and would still be counted."""
    return is_terminating(pod) and not is_finished(pod) and has_tracking_finalizer(pod)


def _plan_status_and_finalizer_patches(
    job: JsonObject, reference: JsonObject, observed: JobPods, counts: JobCounts, status: JsonObject
) -> list[Action]:
    """Return the patches that update the Job's status and remove the finalizers of its finished pods.

    To count each pod exactly once, the patches first record the pods as uncounted, then remove their finalizers, and
    finally update the counters.
    """
    old = job.get("status", {})
    actions: list[Action] = []
    if observed.finished:
        interim = {**old, **counts.build_tracking_status()}
        actions += _build_status_patches(reference, old, interim)
        actions += map(build_remove_finalizer_patch, observed.finished)
        old = interim
    return [*actions, *_build_status_patches(reference, old, status)]


def _build_status_patches(reference: JsonObject, old: JsonObject, new: JsonObject) -> list[Patch]:
    patch = create_merge_patch(old, new)
    return [Patch(JOBS, reference["namespace"], reference["name"], {"status": patch}, "status")] if patch else []


def _plan_active_pod_deletions(
    job: JsonObject, reference: JsonObject, observed: JobPods, outcome: JobOutcome
) -> Iterator[Action]:
    """Yield the actions that delete up to `BURST` active pods of a Job whose outcome is known.

    The deleted pods count as failed unless the Job succeeded. Yield nothing if the Job itself is being deleted.
    """
    if "deletionTimestamp" in job["metadata"]:
        return
    result = "has already succeeded" if outcome.kind == "SuccessCriteriaMet" else f"has failed ({outcome.reason})"
    cause = _build_job_cause(job, "JobEnded", f"Job {reference['name']} {result}")
    if outcome.kind == "SuccessCriteriaMet":
        yield from plan_uncounted_deletions(observed.active, reference, cause)
        return
    for pod in observed.active[:BURST]:
        yield build_pod_deletion_with_event(pod, reference, COMPONENT, cause)


def _plan_pod_actions(
    job: JsonObject, reference: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> tuple[list[Action], list[float | None]]:
    """Return the actions that create missing pods and delete surplus ones, and the times at which any delays end."""
    if job["spec"].get("suspend"):
        cause = _build_job_cause(job, "Suspended", f"Job {reference['name']} is suspended")
        return list(plan_uncounted_deletions(observed.active, reference, cause)), []
    done = counts.completed | counts.failed_indexes
    surplus = find_surplus_indexed_pods(job, observed.active, done) if is_indexed(job) else []
    surplus_ids = {id(pod) for pod in surplus}
    running = [pod for pod in observed.active if id(pod) not in surplus_ids]
    desired = _compute_desired_active_count(job, counts, len(running))
    if len(running) > desired:
        surplus += sort_for_deletion(running)[: len(running) - desired]
    existing = running + (observed.terminating if replaces_only_failed_pods(job) else [])
    missing = max(0, desired - len(existing))
    unbound = sum(not pod["spec"].get("nodeName") for pod in observed.active)
    budget = compute_creation_budget(job, desired, pods=len(observed.active), unbound=unbound)
    backoffs = compute_backoff_deadlines(job, pods, now) if missing else {}
    if WHOLE_JOB in backoffs:
        missing = 0
    pending = _find_first_pending_indexes(job, existing, number=min(budget.pods, missing), done=done)
    # As upstream does, leave the slot of an index that is backing off empty instead of starting a later index.
    indexes = [index for index in pending if index not in backoffs]
    summary = f"Job {reference['name']} wants {desired} pod{'s' if desired != 1 else ''} to run and has {len(running)}"
    details = f"{summary} ({counts.succeeded} succeeded, {counts.failed} failed)"
    create_cause = _build_job_cause(job, "Missing", details)
    creates = [
        build_pod_creation(pod, reference, COMPONENT, emit_success=True, cause=create_cause, rejection=budget.rejection)
        for pod in _build_pods(job, reference, indexes, pods)
    ]
    deletes = plan_uncounted_deletions(surplus, reference, _build_job_cause(job, "ScaledDown", summary))
    return [*deletes, *creates], list(backoffs.values())


def _build_job_cause(job: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, message, build_cause_ref("Job", job))


def _build_pods(
    job: JsonObject, reference: JsonObject, indexes: Iterable[int], pods: Sequence[JsonObject]
) -> Iterator[JsonObject]:
    # Each pod carries the failure counts of its index, because the failed pods themselves may be deleted.
    per_index = has_backoff_limit_per_index(job)
    failures = count_index_failures(pods, job) if per_index else {}
    ignored = count_index_failures(pods, job, ignored=True) if per_index else {}
    for index in indexes:
        annotations = {FAILURE_COUNT_ANNOTATION: str(failures.get(index, 0))} if per_index else {}
        if ignored.get(index):
            annotations[IGNORED_COUNT_ANNOTATION] = str(ignored[index])
        yield build_job_pod(job, reference, index, annotations)


def _compute_desired_active_count(job: JsonObject, counts: JobCounts, active: int) -> int:
    """Return how many pods should be active: the parallelism, capped at the remaining completions.

    For a Job without `spec.completions`, return the parallelism until a pod has succeeded, and `active` afterwards.
    """
    parallelism: int = job["spec"].get("parallelism", 1)
    if "completions" not in job["spec"]:  # A work queue starts no more pods after its first success.
        return active if counts.succeeded else parallelism
    completions: int = job["spec"]["completions"]
    return min(parallelism, max(0, completions - counts.succeeded - len(counts.failed_indexes)))


def _find_first_pending_indexes(
    job: JsonObject, existing: Sequence[JsonObject], number: int, done: IndexSet
) -> list[int]:
    """Return up to `number` of the lowest completion indexes that are neither in `done` nor used by `existing` pods.

    If the Job is not Indexed, return a list that contains -1 `number` times.
    """
    if not is_indexed(job):
        return [-1] * number
    unavailable = done | to_index_set(map(get_completion_index, existing))
    return list(islice(unavailable.iter_missing(job["spec"]["completions"]), number))


def _calculate_status(
    job: JsonObject,
    reference: JsonObject,
    observed: JobPods,
    tally: JobCounts,
    outcome: JobOutcome | None,
    *,
    now: float,
    rules: WorkloadRules,
) -> tuple[JsonObject, list[Emit]]:
    """Compute the Job's status and the events for its condition changes."""
    old = job.get("status", {})
    status: JsonObject = {
        "ready": sum(is_ready(pod) for pod in observed.active),
        "terminating": len(observed.terminating),
        "uncountedTerminatedPods": {},
    }
    counts = {"active": len(observed.active), "succeeded": tally.succeeded, "failed": tally.failed}
    status |= {name: number for name, number in counts.items() if number}
    status |= tally.build_index_status()
    if has_backoff_limit_per_index(job):
        status.setdefault("failedIndexes", "")
    conditions = list(old.get("conditions", []))
    events: list[Emit] = []
    if outcome is None:
        conditions, events = _update_suspended_condition(job, reference, conditions, now)
    elif outcome.kind == "FailureTarget" or rules.announces_job_success:
        conditions = ensure_condition(conditions, outcome.kind, "True", outcome.reason, outcome.message, now)
    if outcome is not None and not observed.active and not observed.terminating:
        final = "Failed" if outcome.kind == "FailureTarget" else "Complete"
        conditions = ensure_condition(conditions, final, "True", outcome.reason, outcome.message, now)
        if final == "Failed":
            events.append(Emit(reference, "Warning", outcome.reason, outcome.message, COMPONENT))
        else:
            if tally.succeeded > job["spec"].get("completions", tally.succeeded):
                message = "Too many succeeded pods running after completion count reached"
                events.append(Emit(reference, "Warning", "TooManySucceededPods", message, COMPONENT))
            events.append(Emit(reference, "Normal", "Completed", "Job completed", COMPONENT))
            status["completionTime"] = format_rfc3339(now)
    if conditions:
        status["conditions"] = conditions
    # A suspended Job has no start time, so activeDeadlineSeconds starts again when it is resumed.
    if outcome is not None or not job["spec"].get("suspend"):
        status["startTime"] = old.get("startTime", format_rfc3339(now))
    return status, events


def _update_suspended_condition(
    job: JsonObject, reference: JsonObject, conditions: list[JsonObject], now: float
) -> tuple[list[JsonObject], list[Emit]]:
    suspended = any(condition["type"] == "Suspended" and condition["status"] == "True" for condition in conditions)
    if bool(job["spec"].get("suspend")) == suspended:
        return conditions, []
    if suspended:
        conditions = ensure_condition(conditions, "Suspended", "False", "JobResumed", "Job resumed", now)
        return conditions, [Emit(reference, "Normal", "Resumed", "Job resumed", COMPONENT)]
    conditions = ensure_condition(conditions, "Suspended", "True", "JobSuspended", "Job suspended", now)
    return conditions, [Emit(reference, "Normal", "Suspended", "Job suspended", COMPONENT)]
