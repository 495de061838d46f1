"""The pods of a Job: how each counts, which ones are made, which ones are too many.  Pure.

A Job's pods carry the finalizer `batch.kubernetes.io/job-tracking` until they have been counted, so that a pod that
ended and was deleted is counted all the same, once.  `controller.py` decides about the Job.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from kube32_controllers.job.indexes import IndexSet
from kube32_controllers.util.pod_control import (
    BURST,
    delete_pod,
    delete_pod_with_event,
    newest_first,
    pod_from_template,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_ready, is_terminating
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Patch

COMPONENT = "job-controller"
TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX_ANNOTATION = "batch.kubernetes.io/job-completion-index"
INDEX_ENV_VAR = "JOB_COMPLETION_INDEX"


@dataclass(slots=True)
class JobPods:
    """A Job's pods by how they count.

    succeeded and failed are those that have ended and are still tracked, so not yet counted for good; a pod that is
    being deleted counts as failed at once, unless the Job replaces only pods that have failed.
    """

    active: list[JsonObject] = field(default_factory=list)
    succeeded: list[JsonObject] = field(default_factory=list)
    failed: list[JsonObject] = field(default_factory=list)
    terminating: list[JsonObject] = field(default_factory=list)
    """Being deleted and still running."""

    @property
    def finished(self) -> list[JsonObject]:
        return self.succeeded + self.failed


def classify_pods(job: JsonObject, pods: Iterable[JsonObject]) -> JobPods:
    observed = JobPods()
    patient = only_replace_failed_pods(job)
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
        elif is_finished(pod) or not patient or _is_abandoned(pod):
            observed.failed.append(pod)
    return observed


def only_replace_failed_pods(job: JsonObject) -> bool:
    """Whether a pod that is being deleted is replaced only when it has ended (podReplacementPolicy Failed)."""
    return bool(job["spec"].get("podReplacementPolicy") == "Failed")


def _is_abandoned(pod: JsonObject) -> bool:
    """Nobody runs a pod that has no node, or that its kubelet has given up."""
    return not pod["spec"].get("nodeName") or pod["metadata"].get("deletionGracePeriodSeconds") == 0


def completions(job: JsonObject) -> int:
    """How many pods have to succeed: 1 where the Job does not say (kube32's rule; upstream means a work queue then)."""
    number: int = job["spec"].get("completions", 1)
    return number


def has_tracking_finalizer(pod: JsonObject) -> bool:
    return TRACKING_FINALIZER in pod["metadata"].get("finalizers", [])


def remove_finalizer_patch(pod: JsonObject) -> Patch:
    """Take the tracking finalizer off a pod, as it was seen."""
    metadata = pod["metadata"]
    left = [held for held in metadata["finalizers"] if held != TRACKING_FINALIZER]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "finalizers": left or None}}
    return Patch(PODS, metadata["namespace"], metadata["name"], patch)


def clean_up_orphans(pods: Iterable[JsonObject], cause: Cause | None = None) -> Iterator[Action]:
    """The Job is gone: its pods are let go and deleted, as many as one plan may."""
    for pod in islice((pod for pod in pods if has_tracking_finalizer(pod) or not is_terminating(pod)), BURST):
        if has_tracking_finalizer(pod):
            yield remove_finalizer_patch(pod)
        if not is_terminating(pod):
            yield delete_pod(pod, cause)


def delete_uncounted(pods: Iterable[JsonObject], about: JsonObject, cause: Cause | None = None) -> Iterator[Action]:
    """Delete pods that are not wanted any more, as many as one plan may, without counting them as failed."""
    for pod in islice(pods, BURST):
        if has_tracking_finalizer(pod):
            yield remove_finalizer_patch(pod)
        yield from delete_pod_with_event(pod, about, COMPONENT, cause)


def removal_order(pods: Sequence[JsonObject]) -> list[JsonObject]:
    """Which of the active pods go first: unscheduled, pending, not ready, newest."""
    return sorted(
        newest_first(pods),
        key=lambda pod: (
            bool(pod["spec"].get("nodeName")),
            pod.get("status", {}).get("phase") == "Running",
            is_ready(pod),
        ),
    )


# indexes


def is_indexed(job: JsonObject) -> bool:
    return bool(job["spec"].get("completionMode") == "Indexed")


def completion_index(pod: JsonObject) -> int | None:
    """The completion index of a pod; None where it has no valid one."""
    text = pod["metadata"].get("annotations", {}).get(INDEX_ANNOTATION, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 10 else None


def surplus_indexed_pods(job: JsonObject, pods: Sequence[JsonObject], done: IndexSet) -> list[JsonObject]:
    """Active pods of an index that is done, out of range, or taken by an older pod already."""
    seen: set[int] = set()
    surplus = []
    for pod in reversed(newest_first(pods)):
        index = completion_index(pod)
        if index is None or index in seen or index in done or index >= job["spec"]["completions"]:
            surplus.append(pod)
        else:
            seen.add(index)
    return surplus


# making pods


def build_job_pod(job: JsonObject, about: JsonObject, index: int, annotations: dict[str, str]) -> JsonObject:
    """A new pod; index: its completion index, -1 where the Job is not Indexed."""
    name = job["metadata"]["name"]
    prefix = f"{name}-" if index < 0 else f"{name}-{index}-"
    pod = pod_from_template(job["spec"]["template"], about, prefix)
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
        if all(given["name"] != INDEX_ENV_VAR for given in environment):
            environment.append(variable)
