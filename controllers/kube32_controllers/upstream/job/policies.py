"""Evaluate a Job's failure and success policies, and the backoff before failed pods are replaced."""

from collections.abc import Iterable, Iterator, Sequence

from kube32_controllers.common.util.pod_control import get_creation_time
from kube32_controllers.upstream.job.pods import JobPods, classify_pods, get_completion_index, is_indexed
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import (
    get_conditions,
    get_namespaced_name,
    get_nested,
    get_phase,
    parse_int_annotation,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apis.batch.indexes import NO_INDEXES, IndexSet, parse_indexes, to_index_set
from kube32_sim.apis.core.pod.state import is_terminating

FAILURE_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-failure-count"  # earlier failures of the pod's index
IGNORED_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-ignored-failure-count"


def match_pod_failure_policy(job: JsonObject, pod: JsonObject) -> tuple[str, str]:
    """Return the (action, message) of the first podFailurePolicy rule that matches a failed pod.

    Return ("Count", "") if no rule matches or the pod's phase is not Failed.
    """
    if pod.get("status", {}).get("phase") != "Failed":
        return "Count", ""
    for position, rule in enumerate(job["spec"].get("podFailurePolicy", {}).get("rules") or ()):
        description = _match_on_exit_codes(rule, pod) or _match_on_pod_conditions(rule, pod)
        if description:
            return rule["action"], f"{description} matching {rule['action']} rule at index {position}"
    return "Count", ""


def _match_on_exit_codes(rule: JsonObject, pod: JsonObject) -> str:
    required = rule.get("onExitCodes")
    if required is None:
        return ""
    metadata = pod["metadata"]
    for name, code in _iter_nonzero_exit_codes(pod):
        listed = code in required.get("values", [])
        if required.get("containerName", name) == name and listed == (required["operator"] == "In"):
            return f"Container {name} for pod {metadata['namespace']}/{metadata['name']} failed with exit code {code}"
    return ""


def _iter_nonzero_exit_codes(pod: JsonObject) -> Iterator[tuple[str, int]]:
    """Yield (name, exit code) for each container that exited with a non-zero code."""
    status = pod.get("status", {})
    for container in (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ())):
        code = container.get("state", {}).get("terminated", {}).get("exitCode", 0)
        if code:
            yield container["name"], code


def _match_on_pod_conditions(rule: JsonObject, pod: JsonObject) -> str:
    states = {condition["type"]: condition.get("status") for condition in pod.get("status", {}).get("conditions", [])}
    for required in rule.get("onPodConditions", []):
        if states.get(required["type"]) == required.get("status", "True"):
            return f"Pod {get_namespaced_name(pod)} has condition {required['type']}"
    return ""


def find_fail_job_message(job: JsonObject, pods: Iterable[JsonObject]) -> str:
    """Return the message for the first pod that matches a FailJob rule, or ""."""
    matches = (match_pod_failure_policy(job, pod) for pod in pods)
    return next((message for action, message in matches if action == "FailJob"), "")


def has_backoff_limit_per_index(job: JsonObject) -> bool:
    return is_indexed(job) and job["spec"].get("backoffLimitPerIndex") is not None


def count_index_failures(pods: Iterable[JsonObject], job: JsonObject, *, ignored: bool = False) -> dict[int, int]:
    """Count the pod failures of each completion index.

    Failures that match an Ignore rule of the podFailurePolicy are excluded, unless `ignored` is true, in which case
    only they are counted.
    """
    counts: dict[int, int] = {}
    annotation = IGNORED_COUNT_ANNOTATION if ignored else FAILURE_COUNT_ANNOTATION
    for pod in pods:
        index = get_completion_index(pod)
        if index is not None and _has_failed(job, pod):
            action, _ = match_pod_failure_policy(job, pod)
            count = _parse_count_annotation(pod, annotation)  # the failures before this pod
            if (action == "Ignore") == ignored:
                count += 1
            counts[index] = max(counts.get(index, 0), count)
    return counts


def find_pods_awaiting_replacement(job: JsonObject, observed: JobPods, done: IndexSet) -> set[str]:
    """Return the UID of the last failed pod of each index that is not in `done` and has no active pod."""
    active = set(map(get_completion_index, observed.active))
    last: dict[int, str] = {}
    for pod in sorted(observed.failed, key=_count_earlier_failures):
        index = get_completion_index(pod)
        if index is not None and index < job["spec"]["completions"] and index not in done and index not in active:
            last[index] = pod["metadata"]["uid"]
    # A pod that the status already lists must lose its finalizer, or it would be counted twice.
    return set(last.values()).difference(get_nested(job, "status.uncountedTerminatedPods.failed") or ())


def _count_earlier_failures(pod: JsonObject) -> int:
    counted = _parse_count_annotation(pod, FAILURE_COUNT_ANNOTATION)
    return counted + _parse_count_annotation(pod, IGNORED_COUNT_ANNOTATION)


def _has_failed(job: JsonObject, pod: JsonObject) -> bool:
    if is_terminating(pod):  # Without the finalizer, the pod was either surplus or has already been counted.
        return bool(classify_pods(job, (pod,)).failed)
    return get_phase(pod) == "Failed"


def _parse_count_annotation(pod: JsonObject, annotation: str) -> int:
    count = parse_int_annotation(pod, annotation) or 0
    return count if count <= MAX_INT32 else 0  # as upstream


def find_failed_indexes(job: JsonObject, pods: Sequence[JsonObject]) -> IndexSet:
    """Return the completion indexes that have exceeded backoffLimitPerIndex or matched a FailIndex rule."""
    if not has_backoff_limit_per_index(job):
        return NO_INDEXES
    previous = parse_indexes(job.get("status", {}).get("failedIndexes", ""))
    limit = job["spec"]["backoffLimitPerIndex"]
    exhausted = {index for index, count in count_index_failures(pods, job).items() if count > limit}
    failed_by_policy = {
        get_completion_index(pod) for pod in pods if match_pod_failure_policy(job, pod)[0] == "FailIndex"
    }
    return (previous | to_index_set(exhausted | failed_by_policy)).select_below(job["spec"]["completions"])


def match_success_policy(job: JsonObject, completed: IndexSet) -> str:
    """Return the message for the first satisfied successPolicy rule, or ""."""
    if not is_indexed(job):
        return ""
    for position, rule in enumerate(job["spec"].get("successPolicy", {}).get("rules", [])):
        required = parse_indexes(rule["succeededIndexes"]) if "succeededIndexes" in rule else None
        reached = completed if required is None else completed & required
        count = rule.get("succeededCount")
        if count is None:  # Every listed index must succeed.
            count = len(required or NO_INDEXES)
        if len(reached) >= count:
            return f"Matched rules at index {position}"
    return ""


INITIAL_BACKOFF = 10.0  # seconds
MAX_BACKOFF = 600.0  # seconds
WHOLE_JOB = -1


def compute_backoff_deadlines(job: JsonObject, pods: Sequence[JsonObject], now: float) -> dict[int, float]:
    """Return the Unix time at which the backoff ends for each index that is backing off.

    Without backoffLimitPerIndex, all pods share one backoff under the key `WHOLE_JOB`.
    """
    failed = [pod for pod in pods if _has_failed(job, pod)]
    until: dict[int, float] = {}
    if has_backoff_limit_per_index(job):
        for pod in sorted(failed, key=_count_earlier_failures):
            if (index := get_completion_index(pod)) is not None:
                until[index] = get_finish_time(pod) + _compute_backoff_delay(_count_earlier_failures(pod) + 1)
    elif failed:
        last_success = _get_last_success_time(pods)
        if recent := [pod for pod in failed if _has_failed_since(pod, last_success)]:
            until[WHOLE_JOB] = max(map(get_finish_time, recent)) + _compute_backoff_delay(len(recent))
    return {index: at for index, at in until.items() if at > now}


def list_obsolete_failures(
    job: JsonObject, failed: Iterable[JsonObject], succeeded: Iterable[JsonObject]
) -> list[JsonObject]:
    """Return the failed pods on which no backoff and no policy depends any more."""
    failed = [pod for pod in failed if match_pod_failure_policy(job, pod)[0] != "FailJob"]
    if has_backoff_limit_per_index(job):
        status = job.get("status", {})
        done = parse_indexes(status.get("completedIndexes", "")) | parse_indexes(status.get("failedIndexes", ""))
        return [pod for pod in failed if (index := get_completion_index(pod)) is None or index in done]
    last_success = _get_last_success_time(succeeded)
    return [pod for pod in failed if not _has_failed_since(pod, last_success)]


def _get_last_success_time(pods: Iterable[JsonObject]) -> float:
    return max((get_finish_time(pod) for pod in pods if get_phase(pod) == "Succeeded"), default=0.0)


def _has_failed_since(pod: JsonObject, last_success: float) -> bool:
    # Also count pods created in the same second as the last success, or they would be replaced without a backoff.
    return get_finish_time(pod) > last_success or get_creation_time(pod) == last_success


def _compute_backoff_delay(failures: int) -> float:
    return min(MAX_BACKOFF, INITIAL_BACKOFF * 2.0 ** min(failures - 1, 10))  # A larger exponent could overflow.


def get_finish_time(pod: JsonObject) -> float:
    """Return the Unix time at which the last of a pod's containers and sidecars exited.

    If one of them reports no exit, fall back as upstream does: to the time at which the pod became unready, then to
    the time at which its deletion was requested, and then to its creation time.
    """
    status = pod.get("status", {})
    sidecars = {item["name"] for item in pod["spec"].get("initContainers", ()) if item.get("restartPolicy") == "Always"}
    containers = [
        *status.get("containerStatuses", ()),
        *(item for item in status.get("initContainerStatuses", ()) if item["name"] in sidecars),
    ]
    exits = [get_nested(container, "state.terminated.finishedAt") for container in containers]
    if exits and all(exits):
        return max(map(parse_time, exits))
    for condition in get_conditions(pod):
        if condition["type"] == "Ready" and condition.get("status") == "False" and condition.get("lastTransitionTime"):
            return parse_time(condition["lastTransitionTime"])
    if is_terminating(pod):
        metadata = pod["metadata"]
        return parse_time(metadata["deletionTimestamp"]) - int(metadata.get("deletionGracePeriodSeconds", 0))
    return get_creation_time(pod)
