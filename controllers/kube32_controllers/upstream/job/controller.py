"""Run Jobs as kube-controller-manager does.

Follows `pkg/controller/job/job_controller.go` of Kubernetes 1.36.

The controller is event-driven, adopts matching pods, and remembers failed pods so that the backoff still applies after
they are deleted.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from heapq import nlargest
from math import inf

from kube32_controllers.common.job import (
    COMPONENT,
    TRACKING_FINALIZER,
    JobController,
    find_finished_condition,
    has_tracking_finalizer,
    is_managed,
    summarize_settled_pod,
)
from kube32_controllers.common.util.ownership import MIN_AGE, AdoptingController, is_controlled_by
from kube32_controllers.common.util.pod_control import WorkloadKey, get_workload
from kube32_controllers.upstream.job.policies import compute_backoff_deadlines, get_finish_time, list_obsolete_failures
from kube32_controllers.upstream.job.sync import reconcile_job
from kube32_sim.apimachinery.meta import get_controller_of, get_phase
from kube32_sim.apimachinery.selectors import LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import JOBS, PODS, Resource
from kube32_sim.client.runtime.controller import Lister, Patch, ReconcileResult
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules


@dataclass(slots=True)
class _Failures:
    """The failed pods of one Job that still matter, by UID.

    Attributes:
        minute: The counted failures from before this minute have all been read.
    """

    pods: dict[str, JsonObject] = field(default_factory=dict)
    minute: float = -inf


class UpstreamJobController(JobController, AdoptingController):
    """Reconciles running Jobs, and delegates the cleanup of finished and deleted Jobs to `JobController`."""

    resource = JOBS
    dependents = PODS
    api_version = "batch/v1"
    kind = "Job"
    component = COMPONENT
    summarize = staticmethod(
        partial(summarize_settled_pod, get_owner=get_controller_of, get_finish_time=get_finish_time)
    )

    def __init__(self, rules: WorkloadRules = UPSTREAM_WORKLOADS) -> None:
        AdoptingController.__init__(self)
        self._rules = rules
        self._failures: dict[str, _Failures] = {}  # by the UID of the Job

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
            self._failures.pop(uid, None)
            return super().reconcile(key, lister, now)
        pods = [pod for pod in lister.decode(self.select_pods(job, lister)) if is_controlled_by(pod, job)]
        orphans, mismatched = self.find_ownership_changes(job, pods, lister)
        if claims := self.build_pod_ownership_patches(job, orphans, mismatched, now):
            return ReconcileResult(claims)
        failed_pods = self._read_failures(job, lister, now)
        if failed_pods or any(is_terminating(pod) or get_phase(pod) == "Failed" for pod in pods):
            last_success = self._find_last_success(job, lister)
            pods += last_success
            for pod in list_obsolete_failures(job, failed_pods.values(), last_success):
                del failed_pods[pod["metadata"]["uid"]]
        result = reconcile_job(job, pods, now, failed_pods, rules=self._rules)
        result = self.reject_mismatched_creations(job, result)
        if mismatched:  # These pods are too new to be released yet.
            return ReconcileResult(result.actions, requeue_at=now + MIN_AGE)
        return result

    def sync(self, job: JsonObject, lister: Lister, now: float) -> ReconcileResult:
        return reconcile_job(job, lister.decode(self.select_pods(job, lister)), now, rules=self._rules)

    def get_selector(self, job: JsonObject) -> LabelSelector:
        return AdoptingController.get_selector(self, job)

    def _read_failures(self, job: JsonObject, lister: Lister, now: float) -> dict[str, JsonObject]:
        """Return the remembered failures, after adding any that this controller has not counted itself."""
        failures = self._failures.setdefault(job["metadata"]["uid"], _Failures())
        groups = self.group_pods(job, lister)
        unread = groups.select(lambda state: state.phase == "Failed" and state.minute >= failures.minute)
        for pod in lister.decode(unread):
            failures.pods.setdefault(pod["metadata"]["uid"], pod)
        failures.minute = now // 60
        return failures.pods

    def _find_last_success(self, job: JsonObject, lister: Lister) -> Sequence[JsonObject]:
        """Return the counted success that finished last, if there is one. It resets the backoff."""
        groups = self.group_pods(job, lister)
        last = max((state for state in groups.list_classes() if state.phase == "Succeeded"), default=None)
        candidates = groups.select(lambda state: state == last)
        return lister.decode(nlargest(1, candidates, key=lambda stored: stored.summarize(get_finish_time)))

    def get_backoff_end(self, job: JsonObject, pods: Iterable[JsonObject], now: float) -> float:
        """Return the Unix time at which a running Job's next backoff ends, or infinity if it has none."""
        failures = self._failures.get(job["metadata"]["uid"])
        if failures is None or not failures.pods or job["spec"].get("suspend"):
            return inf
        known = {pod["metadata"]["uid"]: pod for pod in pods} | failures.pods
        return min(compute_backoff_deadlines(job, list(known.values()), now).values(), default=inf)

    def build_ownership_patch(self, owner: JsonObject, obj: JsonObject) -> Patch:
        action = super().build_ownership_patch(owner, obj)
        # An adopted pod needs the finalizer, or its result would not be counted in the Job's status.
        if get_controller_of(obj) is None and not has_tracking_finalizer(obj):
            action.patch["metadata"]["finalizers"] = [*obj["metadata"].get("finalizers", ()), TRACKING_FINALIZER]
        return action
