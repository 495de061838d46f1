"""Run Jobs as kube-controller-manager does.

Follows `pkg/controller/job/job_controller.go` of Kubernetes 1.36.

The controller is event-driven, adopts matching pods, and remembers failed pods so that the backoff still applies after
they are deleted.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

from kube32_controllers.common.job import (
    COMPONENT,
    TRACKING_FINALIZER,
    JobController,
    find_finished_condition,
    has_tracking_finalizer,
    is_managed,
)
from kube32_controllers.common.util.ownership import MIN_AGE, AdoptingController
from kube32_controllers.common.util.pod_control import WorkloadKey, get_workload
from kube32_controllers.upstream.job.policies import compute_backoff_deadlines
from kube32_controllers.upstream.job.sync import reconcile_job
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS, PODS, Resource
from kube32_sim.client.runtime.controller import Lister, Patch, ReconcileResult


class UpstreamJobController(JobController, AdoptingController):
    """Reconciles running Jobs, and delegates the cleanup of finished and deleted Jobs to `JobController`."""

    resource = JOBS
    dependents = PODS
    api_version = "batch/v1"
    kind = "Job"
    component = COMPONENT
    sync = staticmethod(reconcile_job)

    def __init__(self) -> None:
        AdoptingController.__init__(self)
        self._failed_pods: dict[str, dict[str, JsonObject]] = {}  # Job UID -> pod UID -> pod

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (
            *super().map_to_keys(resource, obj, lister),
            *AdoptingController.map_to_keys(self, resource, obj, lister),
        )

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        target = WorkloadKey.parse(key)
        job = None if target.deleted_uid or target.pod_name else get_workload(JOBS, key, lister)
        if job is None or find_finished_condition(job) or not is_managed(job):
            uid = job["metadata"]["uid"] if job else target.deleted_uid
            self._failed_pods.pop(uid, None)
            return super().reconcile(key, lister, now)
        pods = self.list_controlled(job, lister)
        orphans, mismatched = self.find_ownership_changes(job, pods, lister)
        if claims := self.build_pod_ownership_patches(job, orphans, mismatched, now):
            return ReconcileResult(claims)
        failed_pods = self._failed_pods.setdefault(job["metadata"]["uid"], {})
        result = reconcile_job(job, pods, now, failed_pods)
        result = self.reject_mismatched_creations(job, result)
        if mismatched:  # These pods are too new to be released yet.
            return ReconcileResult(result.actions, requeue_at=now + MIN_AGE)
        return result

    def get_backoff_end(self, job: JsonObject, pods: Iterable[JsonObject], now: float) -> float:
        """Return the Unix time at which a running Job's next backoff ends, or infinity if it has none."""
        failed_pods = self._failed_pods.get(job["metadata"]["uid"])
        if not failed_pods or job["spec"].get("suspend"):
            return inf
        known = {pod["metadata"]["uid"]: pod for pod in pods} | failed_pods
        return min(compute_backoff_deadlines(job, list(known.values()), now).values(), default=inf)

    def build_ownership_patch(self, owner: JsonObject, obj: JsonObject) -> Patch:
        action = super().build_ownership_patch(owner, obj)
        # An adopted pod needs the finalizer, or its result would not be counted in the Job's status.
        if get_controller_of(obj) is None and not has_tracking_finalizer(obj):
            action.patch["metadata"]["finalizers"] = [*obj["metadata"].get("finalizers", ()), TRACKING_FINALIZER]
        return action
