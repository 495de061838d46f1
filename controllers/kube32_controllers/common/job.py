"""The parts that both Job controllers share: conditions, the tracking finalizer, and the cleanup of deleted Jobs."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import NamedTuple

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_controllers.common.util.pod_control import (
    BURST,
    OwnerGetter,
    WorkloadKey,
    build_owner_deleted_cause,
    build_pod_deletion,
    find_orphaned_pods,
    get_owner_key,
    get_pod_scope,
    get_workload_key,
    is_namespace_terminating,
)
from kube32_controllers.common.util.pod_summaries import prefetch_pod_summaries
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import JOBS, PODS, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Lister, Patch, ReconcileResult
from kube32_sim.client.runtime.groups import Groups
from kube32_sim.storage.objects import StoredObject

COMPONENT = "job-controller"
CONTROLLER_NAME = "kubernetes.io/job-controller"
TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"

# The (reason, message) of the two outcomes that kube32 has.
COMPLETIONS_REACHED = ("CompletionsReached", "Reached expected number of succeeded pods")
BACKOFF_LIMIT_EXCEEDED = ("BackoffLimitExceeded", "Job has reached the specified backoff limit")


def is_managed(job: JsonObject) -> bool:
    """Return whether the Job's `spec.managedBy` is unset or names the built-in Job controller."""
    return bool(job["spec"].get("managedBy", CONTROLLER_NAME) == CONTROLLER_NAME)


def find_true_condition(status: JsonObject, kind: str) -> JsonObject | None:
    conditions = status.get("conditions", [])
    return next(
        (condition for condition in conditions if condition["type"] == kind and condition["status"] == "True"), None
    )


def find_finished_condition(job: JsonObject) -> JsonObject | None:
    """Return the Job's Complete or Failed condition with status True, or None if the Job is unfinished."""
    status = job.get("status", {})
    return find_true_condition(status, "Complete") or find_true_condition(status, "Failed")


def ensure_condition(
    conditions: list[JsonObject], kind: str, value: str, reason: str, message: str, now: float
) -> list[JsonObject]:
    """Return the conditions with the condition of type `kind` added or replaced.

    If that condition already has the status `value`, return the list unchanged.
    """
    current = next((condition for condition in conditions if condition["type"] == kind), None)
    if current is not None and current["status"] == value:
        return conditions
    timestamp = format_rfc3339(now)
    added = {
        "type": kind,
        "status": value,
        "lastProbeTime": timestamp,
        "lastTransitionTime": timestamp,
        "reason": reason,
        "message": message,
    }
    if current is None:
        return [*conditions, added]
    return [added if condition["type"] == kind else condition for condition in conditions]


def has_tracking_finalizer(pod: JsonObject) -> bool:
    return TRACKING_FINALIZER in pod["metadata"].get("finalizers", [])


def build_remove_finalizer_patch(pod: JsonObject) -> Patch:
    """Build a patch that removes the pod's tracking finalizer, with a resourceVersion precondition."""
    remaining = [finalizer for finalizer in pod["metadata"]["finalizers"] if finalizer != TRACKING_FINALIZER]
    return build_metadata_patch(PODS, pod, {"finalizers": remaining or None})


def _plan_orphan_cleanup(pods: Iterable[JsonObject], cause: Cause | None = None) -> Iterator[Action]:
    """Yield the actions that delete up to `BURST` pods of a deleted Job and remove their tracking finalizers."""
    remaining = (pod for pod in pods if has_tracking_finalizer(pod) or not is_terminating(pod))
    for pod in islice(remaining, BURST):
        if has_tracking_finalizer(pod):
            yield build_remove_finalizer_patch(pod)
        if not is_terminating(pod):
            yield build_pod_deletion(pod, cause)


class SettledState(NamedTuple):
    """The phase of a pod that has finished and needs no more action, and the minute in which it finished."""

    phase: str
    minute: int


UNSETTLED = SettledState("", 0)


class _SettledPod(NamedTuple):
    owner: tuple[str, str, str]
    state: SettledState


def summarize_settled_pod(
    pod: JsonObject, get_owner: OwnerGetter, get_finish_time: Callable[[JsonObject], float] = lambda pod: 0
) -> _SettledPod | None:
    """Summarize a pod that has finished and needs no more action. Return None for any other."""
    owner = get_owner(pod)
    if owner is None or not is_finished(pod) or is_terminating(pod) or has_tracking_finalizer(pod):
        return None
    state = SettledState(pod["status"]["phase"], int(get_finish_time(pod) // 60))
    return _SettledPod((owner["kind"], owner["name"], owner["uid"]), state)


@dataclass(frozen=True, slots=True)
class _SettledPodClassifier:
    """Sets a Job's settled pods apart. In a long Job they are nearly all, and reading them would take the most time."""

    summarize: Callable[[JsonObject], _SettledPod | None]
    owner: tuple[str, str, str]
    selector: LabelSelector

    def __call__(self, stored: StoredObject) -> SettledState:
        pod = stored.summarize(self.summarize)
        if pod is None or pod.owner != self.owner or not self.selector.matches(stored.labels):
            return UNSETTLED
        return pod.state


class JobController(Controller):
    """Reconciles each Job with a profile's `sync`, and cleans up the pods that Jobs leave behind.

    A `WorkloadKey` names a Job, a deleted Job, or a pod that has the tracking finalizer but no Job.
    """

    watches: tuple[Resource, ...] = (JOBS, PODS)
    get_owner = staticmethod(get_controller_of)
    summarize = staticmethod(partial(summarize_settled_pod, get_owner=get_controller_of))

    def sync(self, job: JsonObject, lister: Lister, now: float) -> ReconcileResult:
        """Return the actions for an existing Job."""
        raise NotImplementedError

    def group_pods(self, job: JsonObject, lister: Lister) -> Groups[SettledState]:
        owner = ("Job", job["metadata"]["name"], job["metadata"]["uid"])
        return lister.group(get_pod_scope(job), _SettledPodClassifier(self.summarize, owner, self.get_selector(job)))

    def get_selector(self, job: JsonObject) -> LabelSelector:
        """Return the selector that a pod must match to stay with its Job."""
        return EVERYTHING

    def select_pods(self, job: JsonObject, lister: Lister) -> Sequence[StoredObject]:
        """Return the pods that `sync` has to read. Of the others, it needs only the number."""
        return self.group_pods(job, lister).select(lambda state: state == UNSETTLED)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == JOBS:
            return (get_workload_key(obj, JOBS, lister),)
        key = get_owner_key(obj, JOBS, "batch", "Job", lister, self.get_owner)
        if key is not None:
            return (key,)
        metadata = obj["metadata"]
        pod_key = WorkloadKey(metadata["namespace"], pod_name=metadata["name"])
        return (str(pod_key),) if has_tracking_finalizer(obj) else ()

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        return prefetch_pod_summaries(JOBS, key, lister, self.summarize)

    def select_prefetched(self, key: str, lister: Lister) -> Sequence[StoredObject]:
        target = WorkloadKey.parse(key)
        if target.deleted_uid:
            return lister.select_owned(PODS, target.deleted_uid)
        job = lister.get(JOBS, target.namespace, target.name)
        return () if job is None else self.select_pods(job, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        target = WorkloadKey.parse(key)
        if target.pod_name:
            return self._reconcile_orphan(lister.get(PODS, target.namespace, target.pod_name))
        if target.deleted_uid:
            orphans = find_orphaned_pods(lister, "Job", target, self.get_owner)
            cause = build_owner_deleted_cause("Job", target)
            return ReconcileResult(tuple(_plan_orphan_cleanup(orphans, cause)))
        job = lister.get(JOBS, target.namespace, target.name)
        if job is None:
            return ReconcileResult()
        if is_namespace_terminating(lister, target.namespace):  # Create nothing, but do not block the deletion of pods.
            pods = lister.decode(self.select_pods(job, lister))
            tracked = (pod for pod in pods if has_tracking_finalizer(pod) and "deletionTimestamp" in pod["metadata"])
            return ReconcileResult(tuple(map(build_remove_finalizer_patch, tracked)))
        return self.sync(job, lister, now)

    def _reconcile_orphan(self, pod: JsonObject | None) -> ReconcileResult:
        if pod is None or not has_tracking_finalizer(pod):
            return ReconcileResult()
        owner = self.get_owner(pod)
        has_job = owner is not None and owner.get("kind") == "Job"
        return ReconcileResult(() if has_job else (build_remove_finalizer_patch(pod),))
