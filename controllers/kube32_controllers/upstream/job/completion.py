"""Count a Job's finished pods and determine whether it has succeeded or failed."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kube32_controllers.common.job import BACKOFF_LIMIT_EXCEEDED, COMPLETIONS_REACHED, find_true_condition
from kube32_controllers.upstream.job.pods import JobPods, get_completion_index, is_indexed
from kube32_controllers.upstream.job.policies import (
    find_fail_job_message,
    find_failed_indexes,
    match_pod_failure_policy,
    match_success_policy,
)
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.batch.indexes import NO_INDEXES, IndexSet, format_indexes, parse_indexes, to_index_set

# The (reason, message) of the outcomes that only Kubernetes has.
DEADLINE_EXCEEDED = ("DeadlineExceeded", "Job was active longer than specified deadline")
MAX_FAILED_INDEXES_EXCEEDED = (
    "MaxFailedIndexesExceeded",
    "Job has exceeded the specified maximal number of failed indexes",
)
FAILED_INDEXES = ("FailedIndexes", "Job has failed indexes")


@dataclass(frozen=True, slots=True)
class JobCounts:
    """The numbers of a Job's succeeded and failed pods.

    The totals include the pods whose UIDs are in `uncounted_succeeded` and `uncounted_failed`, which the Job's status
    does not count yet. For an Indexed Job, `succeeded` is the number of completed indexes.
    """

    succeeded: int
    failed: int
    uncounted_succeeded: tuple[str, ...] = ()
    uncounted_failed: tuple[str, ...] = ()
    completed: IndexSet = NO_INDEXES  # for Indexed Jobs
    failed_indexes: IndexSet = NO_INDEXES  # never retried

    def build_index_status(self) -> JsonObject:
        """Return the non-empty completedIndexes and failedIndexes status fields."""
        texts = {
            "completedIndexes": format_indexes(self.completed),
            "failedIndexes": format_indexes(self.failed_indexes),
        }
        return {name: text for name, text in texts.items() if text}

    def build_tracking_status(self) -> JsonObject:
        """Return the status fields that record finished pods before their finalizers are removed."""
        uncounted = {"succeeded": list(self.uncounted_succeeded), "failed": list(self.uncounted_failed)}
        nonempty = {key: uids for key, uids in uncounted.items() if uids}
        return {"uncountedTerminatedPods": nonempty, **self.build_index_status()}


def count_finished_pods(job: JsonObject, observed: JobPods, pods: Sequence[JsonObject]) -> JobCounts:
    """Return a Job's succeeded and failed totals, including pods that its status does not count yet."""
    status = job.get("status", {})
    recorded = status.get("uncountedTerminatedPods", {})
    not_ignored = [pod for pod in observed.failed if match_pod_failure_policy(job, pod)[0] != "Ignore"]
    failures = _merge_uids(recorded.get("failed", []), not_ignored)
    failed = status.get("failed", 0) + len(failures)
    if is_indexed(job):
        previous = parse_indexes(status.get("completedIndexes", ""))
        added = to_index_set(map(get_completion_index, observed.succeeded))
        completed = (previous | added).select_below(job["spec"]["completions"])  # The Job may have been scaled down.
        # Once the Job has failed, its remaining pods are deleted. Their indexes must not count as failed.
        indexes = find_failed_indexes(job, () if find_true_condition(status, "FailureTarget") else pods)
        return JobCounts(
            succeeded=len(completed),
            failed=failed,
            uncounted_failed=failures,
            completed=completed,
            failed_indexes=indexes,
        )
    successes = _merge_uids(recorded.get("succeeded", []), observed.succeeded)
    return JobCounts(
        succeeded=status.get("succeeded", 0) + len(successes),
        failed=failed,
        uncounted_succeeded=successes,
        uncounted_failed=failures,
    )


def _merge_uids(recorded: Sequence[str], pods: Iterable[JsonObject]) -> tuple[str, ...]:
    """Return the UIDs in `recorded` followed by the UIDs of `pods`, without duplicates."""
    return tuple(dict.fromkeys([*recorded, *(pod["metadata"]["uid"] for pod in pods)]))


@dataclass(frozen=True, slots=True)
class JobOutcome:
    """The outcome of a Job. `kind` is the condition type, FailureTarget or SuccessCriteriaMet."""

    kind: str
    reason: str
    message: str


def determine_outcome(
    job: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> JobOutcome | None:
    """Return the Job's outcome, or None if the Job has neither succeeded nor failed yet.

    An outcome recorded in the conditions is final. Failure takes precedence over success.
    """
    status = job.get("status", {})
    for kind in ("FailureTarget", "SuccessCriteriaMet"):
        condition = find_true_condition(status, kind)
        if condition is not None:
            return JobOutcome(kind, condition.get("reason", ""), condition.get("message", ""))
    failure = _find_failure_reason(job, observed, counts, pods, now)
    if failure is not None:
        reason, message = failure
        return JobOutcome("FailureTarget", reason, message)
    message = match_success_policy(job, counts.completed)
    if message:
        return JobOutcome("SuccessCriteriaMet", "SuccessPolicy", message)
    if _has_reached_completions(job, observed, counts):
        reason, message = COMPLETIONS_REACHED
        return JobOutcome("SuccessCriteriaMet", reason, message)
    return None


def _find_failure_reason(
    job: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> tuple[str, str] | None:
    """Return the (reason, message) for failing the Job, or None."""
    spec = job["spec"]
    message = find_fail_job_message(job, pods)
    if message:
        return "PodFailurePolicy", message
    unfinished = observed.active + observed.terminating
    if counts.failed > spec.get("backoffLimit", 6) or _has_too_many_restarts(spec, unfinished):
        return BACKOFF_LIMIT_EXCEEDED
    due = compute_active_deadline(job, job.get("status", {}))
    if due is not None and due <= now:
        return DEADLINE_EXCEEDED
    limit = spec.get("maxFailedIndexes")
    if limit is not None and len(counts.failed_indexes) > limit:
        return MAX_FAILED_INDEXES_EXCEEDED
    done = len(counts.completed) + len(counts.failed_indexes)
    if counts.failed_indexes and not observed.active and done >= spec["completions"]:
        return FAILED_INDEXES
    return None


def _has_too_many_restarts(spec: JsonObject, pods: Iterable[JsonObject]) -> bool:
    """Return whether the pods' total container restarts have reached the Job's backoffLimit.

    A limit of 0 is treated as 1. The result is always false unless the restart policy is OnFailure.
    """
    if spec["template"]["spec"].get("restartPolicy") != "OnFailure":
        return False
    restarts = sum(
        container.get("restartCount", 0)
        for pod in pods
        for field in ("initContainerStatuses", "containerStatuses")
        for container in pod.get("status", {}).get(field, ())
    )
    return bool(restarts >= max(1, spec.get("backoffLimit", 6)))


def compute_active_deadline(job: JsonObject, status: JsonObject) -> float | None:
    """Return the Unix time at which the Job's activeDeadlineSeconds expires.

    Return None if the Job has no deadline, is suspended or has not started.
    """
    seconds = job["spec"].get("activeDeadlineSeconds")
    if seconds is None or job["spec"].get("suspend") or not status.get("startTime"):
        return None
    return parse_time(status["startTime"]) + float(seconds)


def _has_reached_completions(job: JsonObject, observed: JobPods, counts: JobCounts) -> bool:
    # A Job without `spec.completions` (a work queue) needs only one successful pod.
    return not observed.active and counts.succeeded >= job["spec"].get("completions", 1)
