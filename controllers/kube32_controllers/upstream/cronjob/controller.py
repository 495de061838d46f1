"""Create Jobs on a schedule and prune the finished ones.

Follows `pkg/controller/cronjob/cronjob_controllerv2.go` and `pkg/controller/cronjob/utils.go` of Kubernetes 1.36.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from math import inf

from kube32_controllers.common.job import find_finished_condition
from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.common.util.pod_control import filter_owned_pods, is_namespace_terminating
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.upstream.cronjob.schedule import find_most_recent_time, parse_schedule
from kube32_sim.apimachinery.clock.time_zones import is_known_time_zone, load_time_zone
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time, to_datetime
from kube32_sim.apimachinery.meta import get_controller_of, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import CRON_JOBS, JOBS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    ReconcileResult,
    build_object_reference,
)

COMPONENT = "cronjob-controller"
SCHEDULED_TIMESTAMP = "batch.kubernetes.io/cronjob-scheduled-timestamp"
MAX_MISSED_TIMES = 100
_HISTORY_LIMITS = {"Complete": "successfulJobsHistoryLimit", "Failed": "failedJobsHistoryLimit"}
_NEVER_DUE_MSG = "time difference between two schedules is less than 1 second"
_TOO_MANY_MSG = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"
_FORBID_MSG = "Not starting job because prior execution is running and concurrency policy is Forbid"


class CronJobController(Controller):
    """Reconciles CronJobs when they or their Jobs change, and at each scheduled time."""

    watches = (CRON_JOBS, JOBS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        owner = get_controller_of(obj)
        if resource == CRON_JOBS:
            return (f"{namespace}/{get_name(obj)}",)
        return (f"{namespace}/{owner['name']}",) if owner and owner["kind"] == "CronJob" else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        cron_job = lister.get(CRON_JOBS, namespace, name)
        if cron_job is None or is_namespace_terminating(lister, namespace):
            return ReconcileResult()
        metadata = cron_job["metadata"]
        spec = cron_job["spec"]
        status = cron_job.get("status", {})
        jobs = filter_owned_pods(lister.list_owned(JOBS, metadata["uid"]), "CronJob", metadata)
        zone = spec.get("timeZone", "")
        if not is_known_time_zone(zone):  # The objects of a snapshot are not validated.
            message = f'invalid timeZone: "{zone}": unknown time zone {zone}'
            return ReconcileResult((_build_event(cron_job, "UnknownTimeZone", message, "Warning"),))
        schedule = parse_schedule(spec["schedule"], zone)
        last = parse_time(status.get("lastScheduleTime") or metadata["creationTimestamp"])
        earliest = max(last, now - spec.get("startingDeadlineSeconds", inf))
        due, missed = find_most_recent_time(schedule, earliest, now)
        # Update the status first. That write triggers another reconciliation, which performs the remaining steps.
        if actions := _plan_status_update(cron_job, jobs, due):
            return ReconcileResult(tuple(actions))
        actions += _plan_history_cleanup(cron_job, jobs)
        active = []
        uids = {reference.get("uid") for reference in status.get("active", ())}
        for job in jobs:
            if job["metadata"]["uid"] in uids:
                active.append(job)
            elif not _get_job_outcome(job):
                message = f"Saw a job that the controller did not create or forgot: {get_name(job)}"
                actions.append(_build_event(cron_job, "UnexpectedJob", message, "Warning"))
        if spec.get("suspend") or "deletionTimestamp" in metadata:
            return ReconcileResult(tuple(actions))
        if missed > MAX_MISSED_TIMES:  # Upstream only warns, and still starts the latest Job.
            actions.append(_build_event(cron_job, "TooManyMissedTimes", _TOO_MANY_MSG, "Warning"))
        if due is not None and lister.get(JOBS, namespace, _format_job_name(cron_job, due)) is None:
            actions += _plan_job_start(cron_job, active, due)
        next_time = schedule(due or last)
        if next_time <= now:  # The starting deadline of that time has passed.
            next_time = schedule(now)
        if next_time == inf:  # A date that does not exist, such as February 31
            message = f"invalid schedule: {spec['schedule']} : {_NEVER_DUE_MSG}"
            return ReconcileResult((*actions, _build_event(cron_job, "InvalidSchedule", message, "Warning")))
        return ReconcileResult(tuple(actions), next_time)


def _plan_status_update(cron_job: JsonObject, jobs: Sequence[JsonObject], due: float | None) -> list[Action]:
    """Return the status patch and events that record a CronJob's started, finished and deleted Jobs.

    Return [] if the status is already up to date.
    """
    status = cron_job.get("status", {})
    by_uid = {job["metadata"]["uid"]: job for job in jobs}
    references = {reference.get("uid"): reference for reference in status.get("active", ())}
    scheduled = status.get("lastScheduleTime")
    # A start is recorded only once its Job exists, so that a failed creation is retried.
    for uid, job in by_uid.items():
        if due is not None and get_name(job) == _format_job_name(cron_job, due):
            references.setdefault(uid, build_object_reference("batch/v1", "Job", job))
            scheduled = format_rfc3339(due)
    active = []
    events = []
    for uid, reference in references.items():
        name = reference.get("name", "")
        if uid not in by_uid:
            events.append(_build_event(cron_job, "MissingJob", f"Active job went missing: {name}"))
        elif outcome := _get_job_outcome(by_uid[uid]):
            events.append(_build_event(cron_job, "SawCompletedJob", f"Saw completed job: {name}, condition: {outcome}"))
        else:
            active.append(reference)
    successes = [job["status"].get("completionTime", "") for job in jobs if _get_job_outcome(job) == "Complete"]
    succeeded = max([status.get("lastSuccessfulTime", ""), *successes])
    patch = build_status_patch(
        CRON_JOBS, cron_job, active=active or None, lastScheduleTime=scheduled, lastSuccessfulTime=succeeded
    )
    return [patch, *events] if patch.patch else []


def _plan_history_cleanup(cron_job: JsonObject, jobs: Sequence[JsonObject]) -> Iterator[Delete]:
    for outcome, field in _HISTORY_LIMITS.items():
        finished = [
            job for job in jobs if _get_job_outcome(job) == outcome and "deletionTimestamp" not in job["metadata"]
        ]
        finished.sort(key=lambda job: (job["status"].get("startTime", ""), get_name(job)), reverse=True)
        limit = cron_job["spec"][field]
        for job in finished[limit:]:
            yield _build_job_deletion(cron_job, job, "HistoryLimit", f"has a {field} of {limit}")


def _plan_job_start(cron_job: JsonObject, active: Sequence[JsonObject], due: float) -> Iterator[Action]:
    spec = cron_job["spec"]
    if active and spec["concurrencyPolicy"] == "Forbid":
        yield _build_event(cron_job, "JobAlreadyActive", _FORBID_MSG)
        return
    if active and spec["concurrencyPolicy"] == "Replace":
        for job in active:
            yield _build_job_deletion(cron_job, job, "Replaced", "is replacing it with a new Job")
        yield build_status_patch(CRON_JOBS, cron_job, active=None)
    template = deepcopy(spec["jobTemplate"])
    inherited = template.get("metadata", {})
    local_time = to_datetime(due).astimezone(load_time_zone(spec.get("timeZone", "")))
    timestamp = local_time.isoformat().replace("+00:00", "Z")
    metadata = {
        "name": _format_job_name(cron_job, due),
        "labels": inherited.get("labels", {}),
        "annotations": {**inherited.get("annotations", {}), SCHEDULED_TIMESTAMP: timestamp},
        "ownerReferences": [build_controller_reference("batch/v1", "CronJob", cron_job)],
    }
    yield Create(
        JOBS,
        cron_job["metadata"]["namespace"],
        {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]},
        success_event=_build_event(cron_job, "SuccessfulCreate", "Created job {name}"),
        failure_event=_build_event(cron_job, "FailedCreate", "Error creating job: {error}", "Warning"),
        cause=_build_cause(cron_job, "ScheduleDue", f"was scheduled to run at {timestamp}"),
    )


def _build_job_deletion(cron_job: JsonObject, job: JsonObject, reason: str, message: str) -> Delete:
    metadata = job["metadata"]
    return Delete(
        JOBS,
        namespace=metadata["namespace"],
        name=metadata["name"],
        uid=metadata["uid"],
        # A finished Job that cannot be deleted must not block the next start. A running one must.
        continue_on_error=bool(_get_job_outcome(job)),
        success_event=_build_event(cron_job, "SuccessfulDelete", f"Deleted job {metadata['name']}"),
        failure_event=_build_event(cron_job, "FailedDelete", "Deleted job: {error}", "Warning"),
        cause=_build_cause(cron_job, reason, message),
    )


def _format_job_name(cron_job: JsonObject, due: float) -> str:
    # The name is derived from the scheduled minute, so that the same time cannot start two Jobs.
    return f"{get_name(cron_job)}-{int(due // 60)}"


def _get_job_outcome(job: JsonObject) -> str:
    return str((find_finished_condition(job) or {}).get("type", ""))


def _build_cause(cron_job: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, f"CronJob {get_name(cron_job)} {message}", build_cause_ref("CronJob", cron_job))


def _build_event(cron_job: JsonObject, reason: str, message: str, event_type: str = "Normal") -> Emit:
    return Emit(build_object_reference("batch/v1", "CronJob", cron_job), event_type, reason, message, COMPONENT)
