"""Evaluate a Job's failure and success policies, and the backoff before failed pods are replaced."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kube32_controllers.job.indexes import NO_INDEXES, IndexSet, parse_indexes, to_index_set
from kube32_controllers.job.pods import completion_index, has_tracking_finalizer, is_indexed
from kube32_controllers.util.pod_control import creation_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.core.pod.state import is_terminating

FAILURE_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-failure-count"
"""Annotation of a pod: how often its index had failed before it."""


# which failures count how


def match_pod_failure_policy(job: JsonObject, pod: JsonObject) -> tuple[str, str]:
    """(action, message) of the first rule of the podFailurePolicy that a failed pod matches; ("Count", "") by none."""
    if pod.get("status", {}).get("phase") != "Failed":
        return "Count", ""
    for place, rule in enumerate(job["spec"].get("podFailurePolicy", {}).get("rules") or ()):
        what = _match_on_exit_codes(rule, pod) or _match_on_pod_conditions(rule, pod)
        if what:
            return rule["action"], f"{what} matching {rule['action']} rule at index {place}"
    return "Count", ""


def _match_on_exit_codes(rule: JsonObject, pod: JsonObject) -> str:
    wanted = rule.get("onExitCodes")
    if wanted is None:
        return ""
    metadata = pod["metadata"]
    for name, code in _exit_codes(pod):
        listed = code in wanted.get("values", [])
        if wanted.get("containerName", name) == name and listed == (wanted["operator"] == "In"):
            return f"Container {name} for pod {metadata['namespace']}/{metadata['name']} failed with exit code {code}"
    return ""


def _exit_codes(pod: JsonObject) -> Iterator[tuple[str, int]]:
    """Containers that ended with a code other than 0."""
    status = pod.get("status", {})
    for container in (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ())):
        code = container.get("state", {}).get("terminated", {}).get("exitCode", 0)
        if code:
            yield container["name"], code


def _match_on_pod_conditions(rule: JsonObject, pod: JsonObject) -> str:
    states = {one["type"]: one.get("status") for one in pod.get("status", {}).get("conditions", [])}
    for wanted in rule.get("onPodConditions", []):
        if states.get(wanted["type"]) == wanted.get("status", "True"):
            metadata = pod["metadata"]
            return f"Pod {metadata['namespace']}/{metadata['name']} has condition {wanted['type']}"
    return ""


def fail_job_message(job: JsonObject, pods: Iterable[JsonObject]) -> str:
    """The message of the rule by which one of the failed pods fails the whole Job; "" where none does."""
    matches = (match_pod_failure_policy(job, pod) for pod in pods)
    return next((message for action, message in matches if action == "FailJob"), "")


# indexes that fail


def has_backoff_limit_per_index(job: JsonObject) -> bool:
    return is_indexed(job) and job["spec"].get("backoffLimitPerIndex") is not None


def count_index_failures(pods: Iterable[JsonObject], job: JsonObject) -> dict[int, int]:
    """How often each index has failed, as its pods tell; a failure that the policy ignores is none."""
    counts: dict[int, int] = {}
    for pod in pods:
        index = completion_index(pod)
        phase = pod.get("status", {}).get("phase")
        # A pod that is let go and still stopping was withdrawn, or told its successor of its failure.
        lost = phase == "Failed" or (phase != "Succeeded" and is_terminating(pod) and has_tracking_finalizer(pod))
        if index is None or not lost:
            continue
        ignored = match_pod_failure_policy(job, pod)[0] == "Ignore"
        counts[index] = max(counts.get(index, 0), prior_failure_count(pod) + (not ignored))
    return counts


def prior_failure_count(pod: JsonObject) -> int:
    text = pod["metadata"].get("annotations", {}).get(FAILURE_COUNT_ANNOTATION, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 10 else 0


def failed_indexes(job: JsonObject, pods: Sequence[JsonObject]) -> IndexSet:
    """Indexes that have failed for good, before or by these pods."""
    if not has_backoff_limit_per_index(job):
        return NO_INDEXES
    known = parse_indexes(job.get("status", {}).get("failedIndexes", ""))
    limit = job["spec"]["backoffLimitPerIndex"]
    worn = {index for index, count in count_index_failures(pods, job).items() if count > limit}
    cut = {completion_index(pod) for pod in pods if match_pod_failure_policy(job, pod)[0] == "FailIndex"}
    return (known | to_index_set(worn | cut)).below(job["spec"]["completions"])


# successes that are enough


def match_success_policy(job: JsonObject, completed: IndexSet) -> str:
    """The message of the first rule of the successPolicy that holds; "" where none does."""
    if not is_indexed(job):
        return ""
    for place, rule in enumerate(job["spec"].get("successPolicy", {}).get("rules", [])):
        wanted = parse_indexes(rule["succeededIndexes"]) if "succeededIndexes" in rule else None
        reached = completed if wanted is None else completed & wanted
        count = rule.get("succeededCount")
        if len(reached) >= (count if count is not None else len(wanted or NO_INDEXES)):
            return f"Matched rules at index {place}"
    return ""


# How long a Job waits before it replaces pods that fail again and again. Pure; `controller.py` acts on it. The first
# failures in a row are replaced in the next pass, as many as the default backoffLimit forgives. After that the wait
# doubles from 10 s to 10 min, which in Kubernetes it does from the first failure on: a Job that may fail very often, or
# whose failures a policy ignores, must not keep everybody busy.

IMMEDIATE_RETRIES = 6
"""Failures in a row that are replaced without a wait."""
INITIAL_BACKOFF, MAX_BACKOFF = 10.0, 600.0
WHOLE_JOB = -1


def backoff_deadlines(job: JsonObject, pods: Sequence[JsonObject], now: float) -> dict[int, float]:
    """Completion indexes that wait, and until when (seconds since 1970).

    Without backoffLimitPerIndex all pods of a Job wait together, as index `WHOLE_JOB`.  pods: all of the Job.
    """
    failed = [pod for pod in pods if _phase(pod) == "Failed"]
    if len(failed) <= IMMEDIATE_RETRIES:
        return {}
    succeeded = [pod for pod in pods if _phase(pod) == "Succeeded"]
    alone = has_backoff_limit_per_index(job)
    last_success = _last_finish_times(succeeded, alone)
    failures: dict[int, list[float]] = {}
    for pod in failed:
        index, at = _backoff_key(pod, alone), finished_at(pod)
        if at > last_success.get(index, 0.0):
            failures.setdefault(index, []).append(at)
    until = {index: max(moments) + _backoff_delay(len(moments)) for index, moments in failures.items()}
    return {index: at for index, at in until.items() if at > now}


def _backoff_delay(failures: int) -> float:
    if failures <= IMMEDIATE_RETRIES:
        return 0.0
    return min(MAX_BACKOFF, INITIAL_BACKOFF * 2.0 ** min(failures - IMMEDIATE_RETRIES - 1, 10))


def _last_finish_times(pods: Iterable[JsonObject], alone: bool) -> dict[int, float]:
    latest: dict[int, float] = {}
    for pod in pods:
        index = _backoff_key(pod, alone)
        latest[index] = max(latest.get(index, 0.0), finished_at(pod))
    return latest


def _backoff_key(pod: JsonObject, alone: bool) -> int:
    index = completion_index(pod) if alone else None
    return WHOLE_JOB if index is None else index


def _phase(pod: JsonObject) -> str:
    return str(pod.get("status", {}).get("phase", ""))


def finished_at(pod: JsonObject) -> float:
    """When the last container of a finished pod ended; of one that never ran, when it was created."""
    return max(_container_finish_times(pod), default=creation_time(pod))


def _container_finish_times(pod: JsonObject) -> Iterator[float]:
    for container in pod.get("status", {}).get("containerStatuses", ()):
        ended = container.get("state", {}).get("terminated", {}).get("finishedAt")
        if ended:
            yield parse_time(ended)
