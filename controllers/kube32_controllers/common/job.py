"""The parts that both Job controllers share: conditions, the tracking finalizer, and the cleanup of deleted Jobs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from kube32_controllers.common.util.pod_control import (
    BURST,
    WorkloadKey,
    build_owned_pods_query,
    build_owner_deleted_cause,
    build_pod_deletion,
    find_orphaned_pods,
    get_owner_key,
    get_workload_key,
    is_namespace_terminating,
)
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import JOBS, PODS, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Lister, Patch, ReconcileResult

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
    metadata = pod["metadata"]
    remaining = [finalizer for finalizer in metadata["finalizers"] if finalizer != TRACKING_FINALIZER]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "finalizers": remaining or None}}
    return Patch(PODS, metadata["namespace"], metadata["name"], patch)


def _plan_orphan_cleanup(pods: Iterable[JsonObject], cause: Cause | None = None) -> Iterator[Action]:
    """Yield the actions that delete up to `BURST` pods of a deleted Job and remove their tracking finalizers."""
    remaining = (pod for pod in pods if has_tracking_finalizer(pod) or not is_terminating(pod))
    for pod in islice(remaining, BURST):
        if has_tracking_finalizer(pod):
            yield build_remove_finalizer_patch(pod)
        if not is_terminating(pod):
            yield build_pod_deletion(pod, cause)


class JobController(Controller):
    """Reconciles each Job with a profile's `sync`, and cleans up the pods that Jobs leave behind.

    A `WorkloadKey` names a Job, a deleted Job, or a pod that has the tracking finalizer but no Job.
    """

    watches: tuple[Resource, ...] = (JOBS, PODS)
    sync: staticmethod[[JsonObject, Iterable[JsonObject], float], ReconcileResult]
    get_owner = staticmethod(get_controller_of)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == JOBS:
            return (get_workload_key(obj, JOBS, lister),)
        key = get_owner_key(obj, JOBS, "batch", "Job", lister, self.get_owner)
        if key is not None:
            return (key,)
        metadata = obj["metadata"]
        pod_key = WorkloadKey(metadata["namespace"], pod_name=metadata["name"])
        return (str(pod_key),) if has_tracking_finalizer(obj) else ()

    def get_prefetch_target(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        return build_owned_pods_query(JOBS, key, lister)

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
        pods = lister.list_owned(PODS, job["metadata"]["uid"])
        if is_namespace_terminating(lister, target.namespace):  # Create nothing, but do not block the deletion of pods.
            tracked = (pod for pod in pods if has_tracking_finalizer(pod) and "deletionTimestamp" in pod["metadata"])
            return ReconcileResult(tuple(map(build_remove_finalizer_patch, tracked)))
        return self.sync(job, pods, now)

    def _reconcile_orphan(self, pod: JsonObject | None) -> ReconcileResult:
        if pod is None or not has_tracking_finalizer(pod):
            return ReconcileResult()
        owner = self.get_owner(pod)
        has_job = owner is not None and owner.get("kind") == "Job"
        return ReconcileResult(() if has_job else (build_remove_finalizer_patch(pod),))
