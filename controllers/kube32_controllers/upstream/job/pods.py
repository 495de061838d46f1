"""Classify, build and delete the pods of a Job.

Pods carry the finalizer `batch.kubernetes.io/job-tracking` until they are counted, so deleted pods are not missed.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from kube32_controllers.common.job import (
    COMPONENT,
    TRACKING_FINALIZER,
    build_remove_finalizer_patch,
    has_tracking_finalizer,
)
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_deletion_with_event,
    build_pod_from_template,
    sort_newest_first,
)
from kube32_sim.apimachinery.meta import parse_int_annotation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.batch.indexes import IndexSet
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_ready, is_terminating
from kube32_sim.client.runtime.controller import Action

INDEX_ANNOTATION = "batch.kubernetes.io/job-completion-index"
MAX_NAME_PREFIX = 58  # The API server truncates a longer generateName, which would drop the index.
INDEX_ENV_VAR = "JOB_COMPLETION_INDEX"


@dataclass(slots=True)
class JobPods:
    """A Job's pods, grouped by state.

    `succeeded` and `failed` contain only pods that still have the tracking finalizer. A pod can be in both
    `terminating` and `failed`, because by default a deleted pod counts as failed before it has exited.
    """

    active: list[JsonObject] = field(default_factory=list)
    succeeded: list[JsonObject] = field(default_factory=list)
    failed: list[JsonObject] = field(default_factory=list)
    terminating: list[JsonObject] = field(default_factory=list)  # being deleted, but not finished

    @property
    def finished(self) -> list[JsonObject]:
        return self.succeeded + self.failed


def classify_pods(job: JsonObject, pods: Iterable[JsonObject], *, failing: bool = False) -> JobPods:
    """Group a Job's pods into active, succeeded, failed and terminating pods.

    Pass `failing=True` if the Job's FailureTarget condition is true. Terminating pods then count as failed regardless
    of podReplacementPolicy.
    """
    observed = JobPods()
    wait_for_exit = replaces_only_failed_pods(job) and not failing
    for pod in pods:
        if is_active(pod):
            observed.active.append(pod)
            continue
        if is_terminating(pod) and not is_finished(pod):
            observed.terminating.append(pod)
        if not has_tracking_finalizer(pod):
            continue
        if pod.get("status", {}).get("phase") == "Succeeded":
            observed.succeeded.append(pod)
        elif is_finished(pod) or not wait_for_exit or _is_abandoned(pod):
            observed.failed.append(pod)
    return observed


def replaces_only_failed_pods(job: JsonObject) -> bool:
    """Return whether a terminating pod must finish before it is replaced."""
    return bool(job["spec"].get("podReplacementPolicy") == "Failed")


def _is_abandoned(pod: JsonObject) -> bool:
    """Return whether no kubelet will finish the pod, because it is unbound or force-deleted."""
    return not pod["spec"].get("nodeName") or pod["metadata"].get("deletionGracePeriodSeconds") == 0


def plan_uncounted_deletions(
    pods: Iterable[JsonObject], reference: JsonObject, cause: Cause | None = None
) -> Iterator[Action]:
    """Yield the actions that delete up to `BURST` pods of a Job.

    Each pod's tracking finalizer is removed first, so that the pod does not count as failed.
    """
    for pod in islice(pods, BURST):
        if has_tracking_finalizer(pod):
            yield build_remove_finalizer_patch(pod)
        yield build_pod_deletion_with_event(pod, reference, COMPONENT, cause)


def sort_for_deletion(pods: Sequence[JsonObject]) -> list[JsonObject]:
    """Sort active pods for deletion: unscheduled first, then pending, then unready, then newest."""
    return sorted(
        sort_newest_first(pods),
        key=lambda pod: (
            bool(pod["spec"].get("nodeName")),
            pod.get("status", {}).get("phase") == "Running",
            is_ready(pod),
        ),
    )


def is_indexed(job: JsonObject) -> bool:
    return bool(job["spec"].get("completionMode") == "Indexed")


def get_completion_index(pod: JsonObject) -> int | None:
    """Return the pod's completion index, or None if it is missing or invalid."""
    return parse_int_annotation(pod, INDEX_ANNOTATION)


def find_surplus_indexed_pods(job: JsonObject, pods: Sequence[JsonObject], done: IndexSet) -> list[JsonObject]:
    """Return the active pods whose index is invalid, finished or held by an older pod."""
    seen: set[int] = set()
    surplus = []
    for pod in reversed(sort_newest_first(pods)):
        index = get_completion_index(pod)
        if index is None or index in seen or index in done or index >= job["spec"]["completions"]:
            surplus.append(pod)
        else:
            seen.add(index)
    return surplus


def build_job_pod(job: JsonObject, reference: JsonObject, index: int, annotations: dict[str, str]) -> JsonObject:
    """Build a pod from the Job's template. `index` is -1 if the Job is not Indexed."""
    name = job["metadata"]["name"]
    if index < 0:
        prefix = f"{name}-"
    else:
        suffix = f"-{index}-"
        prefix = name[: MAX_NAME_PREFIX - len(suffix)] + suffix
    pod = build_pod_from_template(job["spec"]["template"], reference, prefix)
    pod["metadata"].setdefault("finalizers", []).append(TRACKING_FINALIZER)
    if annotations:
        pod["metadata"].setdefault("annotations", {}).update(annotations)
    if index >= 0:
        _add_completion_index(pod, name, str(index))
    return pod


def _add_completion_index(pod: JsonObject, name: str, index: str) -> None:
    pod["metadata"].setdefault("annotations", {})[INDEX_ANNOTATION] = index
    pod["metadata"]["labels"][INDEX_ANNOTATION] = index
    pod["spec"]["hostname"] = f"{name}-{index}"
    variable = {
        "name": INDEX_ENV_VAR,
        "valueFrom": {"fieldRef": {"fieldPath": f"metadata.labels['{INDEX_ANNOTATION}']"}},
    }
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        environment = container.setdefault("env", [])
        if all(entry["name"] != INDEX_ENV_VAR for entry in environment):
            environment.append(variable)
