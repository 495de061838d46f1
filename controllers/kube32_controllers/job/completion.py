"""How far a Job has come, and whether its end is decided.  Pure; `controller.py` acts on it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kube32_controllers.job.indexes import NO_INDEXES, IndexSet, format_indexes, parse_indexes, to_index_set
from kube32_controllers.job.pods import JobPods, completion_index, completions, is_indexed
from kube32_controllers.job.policies import (
    fail_job_message,
    failed_indexes,
    match_pod_failure_policy,
    match_success_policy,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time

COMPLETIONS_REACHED = ("CompletionsReached", "Reached expected number of succeeded pods")
BACKOFF_LIMIT_EXCEEDED = ("BackoffLimitExceeded", "Job has reached the specified backoff limit")
DEADLINE_EXCEEDED = ("DeadlineExceeded", "Job was active longer than specified deadline")
MAX_FAILED_INDEXES_EXCEEDED = (
    "MaxFailedIndexesExceeded",
    "Job has exceeded the specified maximal number of failed indexes",
)
FAILED_INDEXES = ("FailedIndexes", "Job has failed indexes")


def find_true_condition(status: JsonObject, kind: str) -> JsonObject | None:
    conditions = status.get("conditions", [])
    return next((one for one in conditions if one["type"] == kind and one["status"] == "True"), None)


# counting


@dataclass(frozen=True, slots=True)
class JobCounts:
    """A Job's ended pods.  noted_*: uids of those, among them, that the counters of the status do not include yet."""

    succeeded: int
    failed: int
    uncounted_succeeded: tuple[str, ...] = ()
    uncounted_failed: tuple[str, ...] = ()
    completed: IndexSet = NO_INDEXES
    """Indexes done, in an Indexed Job."""
    failed_indexes: IndexSet = NO_INDEXES
    """Indexes that are not tried again."""

    def index_status(self) -> JsonObject:
        """What the status says of them."""
        texts = {
            "completedIndexes": format_indexes(self.completed),
            "failedIndexes": format_indexes(self.failed_indexes),
        }
        return {name: text for name, text in texts.items() if text}

    def notes(self) -> JsonObject:
        """What the status says of pods that have ended before they are let go."""
        held = {"succeeded": list(self.uncounted_succeeded), "failed": list(self.uncounted_failed)}
        return {"uncountedTerminatedPods": {key: uids for key, uids in held.items() if uids}} | self.index_status()


def count_finished_pods(job: JsonObject, observed: JobPods, pods: Sequence[JsonObject]) -> JobCounts:
    """Add up what has ended: counted already, noted in the status, or new.  pods: all of the Job."""
    status = job.get("status", {})
    noted = status.get("uncountedTerminatedPods", {})
    real = [pod for pod in observed.failed if match_pod_failure_policy(job, pod)[0] != "Ignore"]
    failures = _merge_uids(noted.get("failed", []), real)
    failed = status.get("failed", 0) + len(failures)
    if is_indexed(job):
        known = parse_indexes(status.get("completedIndexes", ""))
        completed = (known | to_index_set(map(completion_index, observed.succeeded))).below(job["spec"]["completions"])
        return JobCounts(len(completed), failed, (), failures, completed, failed_indexes(job, pods))
    successes = _merge_uids(noted.get("succeeded", []), observed.succeeded)
    return JobCounts(status.get("succeeded", 0) + len(successes), failed, successes, failures)


def _merge_uids(noted: Sequence[str], pods: Iterable[JsonObject]) -> tuple[str, ...]:
    """uids noted before, and those of pods that have newly ended."""
    return tuple(dict.fromkeys([*noted, *(pod["metadata"]["uid"] for pod in pods)]))


# the verdict


@dataclass(frozen=True, slots=True)
class JobOutcome:
    """How the Job ends, where that is decided: kind is FailureTarget or SuccessCriteriaMet."""

    kind: str
    reason: str
    message: str


def determine_outcome(
    job: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> JobOutcome | None:
    """Once decided it stays, as the conditions tell; failure goes before success."""
    status = job.get("status", {})
    for kind in ("FailureTarget", "SuccessCriteriaMet"):
        decided = find_true_condition(status, kind)
        if decided is not None:
            return JobOutcome(kind, decided.get("reason", ""), decided.get("message", ""))
    failure = _failure_reason(job, observed, counts, pods, now)
    if failure is not None:
        return JobOutcome("FailureTarget", *failure)
    message = match_success_policy(job, counts.completed)
    if message:
        return JobOutcome("SuccessCriteriaMet", "SuccessPolicy", message)
    return (
        JobOutcome("SuccessCriteriaMet", *COMPLETIONS_REACHED) if _completions_reached(job, observed, counts) else None
    )


def _failure_reason(
    job: JsonObject, observed: JobPods, counts: JobCounts, pods: Sequence[JsonObject], now: float
) -> tuple[str, str] | None:
    """(reason, message) of what fails the Job."""
    spec = job["spec"]
    message = fail_job_message(job, pods)
    if message:
        return "PodFailurePolicy", message
    if counts.failed > spec.get("backoffLimit", 6):
        return BACKOFF_LIMIT_EXCEEDED
    due = active_deadline(job, job.get("status", {}))
    if due is not None and due <= now:
        return DEADLINE_EXCEEDED
    most = spec.get("maxFailedIndexes")
    if most is not None and len(counts.failed_indexes) > most:
        return MAX_FAILED_INDEXES_EXCEEDED
    done = len(counts.completed) + len(counts.failed_indexes)
    if counts.failed_indexes and not observed.active and done >= spec["completions"]:
        return FAILED_INDEXES
    return None


def active_deadline(job: JsonObject, status: JsonObject) -> float | None:
    """When activeDeadlineSeconds are over; None where nothing runs against them."""
    seconds = job["spec"].get("activeDeadlineSeconds")
    if seconds is None or job["spec"].get("suspend") or not status.get("startTime"):
        return None
    return parse_time(status["startTime"]) + float(seconds)


def _completions_reached(job: JsonObject, observed: JobPods, counts: JobCounts) -> bool:
    return not observed.active and counts.succeeded >= completions(job)
