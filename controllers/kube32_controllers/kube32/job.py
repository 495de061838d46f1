"""Run Jobs as kube32 does, honoring `completions`, `parallelism` and `backoffLimit`.

Only existing pods are counted, so deleting a finished pod lowers its Job's succeeded or failed count.
"""

from collections.abc import Iterable
from functools import partial

from kube32_controllers.common.job import (
    BACKOFF_LIMIT_EXCEEDED,
    COMPLETIONS_REACHED,
    COMPONENT,
    JobController,
    build_remove_finalizer_patch,
    ensure_condition,
    find_finished_condition,
    has_tracking_finalizer,
    summarize_settled_pod,
)
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion,
    build_pod_from_template,
    compute_creation_budget,
    filter_owned_pods,
)
from kube32_controllers.kube32.ownership import get_controller_or_first_owner
from kube32_controllers.kube32.workload_controller import build_status_patches
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_active, is_ready, is_terminating
from kube32_sim.client import JOBS
from kube32_sim.client.runtime.controller import Action, Emit, Lister, ReconcileResult, build_object_reference


def _get_completions(job: JsonObject) -> int:
    return int(job["spec"].get("completions") or 1)


def compute_desired_active_count(job: JsonObject, succeeded: int = 0) -> int:
    """Return the parallelism, capped at the number of remaining completions."""
    return int(min(job["spec"].get("parallelism", 1), _get_completions(job) - succeeded))


def build_pod(job: JsonObject, reference: JsonObject) -> JsonObject:
    """Build a pod from the Job's template. A nodeName in the template is ignored."""
    name = reference["name"]
    labels = {"job-name": name, "batch.kubernetes.io/job-name": name, "controller-uid": reference["uid"]}
    pod = build_pod_from_template(job["spec"]["template"], reference, f"{name}-", labels)
    pod["spec"].pop("nodeName", None)
    return pod


def reconcile_job(
    job: JsonObject, pods: Iterable[JsonObject], now: float, *, also_succeeded: int = 0, also_failed: int = 0
) -> ReconcileResult:
    """Compute the actions for a Job, given the pods that it owns. Settled pods may be passed as numbers instead.

    1. Count the pods, and decide whether the Job has completed or failed.
    2. Create the missing pods of an unfinished Job, or delete the active pods of a failed one.
    3. Write the status.
    """
    owned = filter_owned_pods(pods, "Job", job["metadata"], get_controller_or_first_owner)
    active = list(filter(is_active, owned))
    phases = [pod.get("status", {}).get("phase") for pod in owned if not is_terminating(pod)]
    succeeded = phases.count("Succeeded") + also_succeeded
    failed = phases.count("Failed") + also_failed
    reference = build_object_reference("batch/v1", "Job", job)
    trigger = build_cause_ref("Job", job)
    status = dict(job.get("status", {}))
    # kube32 does not use the tracking finalizer, but imported pods may have it.
    actions: list[Action] = [build_remove_finalizer_patch(pod) for pod in owned if has_tracking_finalizer(pod)]
    events = (
        []
        if find_finished_condition(job)
        else _update_outcome(job, status, succeeded=succeeded, failed=failed, now=now)
    )
    outcome = find_finished_condition({"status": status})
    created = 0
    if outcome is None and not is_terminating(job):
        desired = compute_desired_active_count(job, succeeded)
        unbound = sum(not pod["spec"].get("nodeName") for pod in active)
        budget = compute_creation_budget(job, desired, pods=len(active), unbound=unbound)
        created = max(0, min(desired - len(active), budget.pods))
        summary = f"Job {trigger.name} wants {pluralize(desired, 'pod')} to run and has {len(active)}"
        cause = Cause(COMPONENT, "Missing", f"{summary} ({succeeded} succeeded, {failed} failed)", trigger)
        for _ in range(created):
            pod = build_pod(job, reference)
            actions.append(
                build_pod_creation(
                    pod, reference, COMPONENT, emit_success=True, cause=cause, rejection=budget.rejection
                )
            )
    elif outcome is not None and outcome["type"] == "Failed":
        cause = Cause(COMPONENT, "JobEnded", f"Job {trigger.name} has failed ({outcome.get('reason', '')})", trigger)
        actions += (build_pod_deletion(pod, cause) for pod in active[:BURST])
        active = []
    status |= {"active": len(active), "succeeded": succeeded, "failed": failed}
    status["ready"] = sum(is_ready(pod) and pod["status"].get("phase") == "Running" for pod in active)
    actions += build_status_patches(JOBS, job, status, counter="active", created=created)
    return ReconcileResult((*actions, *events))


def _update_outcome(job: JsonObject, status: JsonObject, *, succeeded: int, failed: int, now: float) -> list[Emit]:
    """Update an unfinished Job's `status` in place, and return the events to record.

    Set the start time if it is missing. Add the Complete condition if enough pods have succeeded, or the Failed
    condition if the failures exceed `backoffLimit`.
    """
    reference = build_object_reference("batch/v1", "Job", job)
    conditions = status.get("conditions", [])
    status.setdefault("startTime", format_rfc3339(now))
    if succeeded >= _get_completions(job):
        reason, message = COMPLETIONS_REACHED
        status["conditions"] = ensure_condition(conditions, "Complete", "True", reason, message, now)
        status["completionTime"] = format_rfc3339(now)
        return [Emit(reference, "Normal", "Completed", "Job completed", COMPONENT)]
    if failed > job["spec"].get("backoffLimit", 6):
        reason, message = BACKOFF_LIMIT_EXCEEDED
        status["conditions"] = ensure_condition(conditions, "Failed", "True", reason, message, now)
        return [Emit(reference, "Warning", reason, message, COMPONENT)]
    return []


class Kube32JobController(JobController):
    """Reconciles Jobs as kube32 does."""

    get_owner = staticmethod(get_controller_or_first_owner)
    summarize = staticmethod(partial(summarize_settled_pod, get_owner=get_controller_or_first_owner))

    def sync(self, job: JsonObject, lister: Lister, now: float) -> ReconcileResult:
        groups = self.group_pods(job, lister)
        return reconcile_job(
            job,
            lister.decode(self.select_pods(job, lister)),
            now,
            also_succeeded=groups.count(lambda state: state.phase == "Succeeded"),
            also_failed=groups.count(lambda state: state.phase == "Failed"),
        )
