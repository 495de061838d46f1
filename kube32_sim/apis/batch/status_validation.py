"""Validate Job status updates, following upstream's `validateJobStatus` and `ValidateJobStatusUpdate`.

Most rules apply only to changed fields, so an already invalid status does not block unrelated updates.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.batch.indexes import parse_indexes
from kube32_sim.apis.batch.validation import count_indexes
from kube32_sim.apis.validation import validate_non_negative

_COUNTER_FIELDS = ("active", "succeeded", "failed", "ready", "terminating")
_CONDITIONS_PATH = "status.conditions"


class _StatusUpdate(NamedTuple):
    """A Job's spec with its old and new status."""

    spec: JsonObject
    before: JsonObject
    after: JsonObject

    def has_field_changed(self, *fields: str) -> bool:
        return any(self.before.get(field) != self.after.get(field) for field in fields)

    def has_condition_changed(self, *conditions: str) -> bool:
        return any(_is_condition_true(self.before, kind) != _is_condition_true(self.after, kind) for kind in conditions)

    @property
    def has_finished_state_changed(self) -> bool:
        return _is_finished(self.before) != _is_finished(self.after)


def _is_condition_true(status: JsonObject, kind: str) -> bool:
    return any(
        condition.get("type") == kind and condition.get("status") == "True"
        for condition in status.get("conditions") or ()
    )


def _is_finished(status: JsonObject) -> bool:
    return _is_condition_true(status, "Complete") or _is_condition_true(status, "Failed")


def _build_conditions_error(reason: str) -> FieldError:
    """Build an error for `status.conditions` that omits the invalid value."""
    return FieldError("FieldValueInvalid", _CONDITIONS_PATH, f"Invalid value: {reason}")


def validate_job_status(job: JsonObject, old: JsonObject) -> list[FieldError]:
    update = _StatusUpdate(job["spec"], old.get("status") or {}, job.get("status") or {})
    errors = validate_non_negative(update.after, "status", *_COUNTER_FIELDS) + _validate_uncounted_pods(update.after)
    for validate in (
        _validate_terminal_conditions,
        _validate_completion_time,
        _validate_finished_job,
        _validate_indexes,
        _validate_pod_counts,
        _validate_success_criteria_met,
        _validate_transitions,
    ):
        errors += validate(update)
    return errors


def _validate_uncounted_pods(status: JsonObject) -> list[FieldError]:
    pods = status.get("uncountedTerminatedPods") or {}
    errors: list[FieldError] = []
    seen: set[str] = set()
    for field in ("succeeded", "failed"):
        for index, uid in enumerate(pods.get(field) or ()):
            path = f"status.uncountedTerminatedPods.{field}[{index}]"
            if not uid:
                errors.append(invalid_value(path, uid, "must not be empty"))
            elif uid in seen:
                errors.append(duplicate(path, uid))
            seen.add(uid)
    return errors


def _validate_terminal_conditions(update: _StatusUpdate) -> Iterator[FieldError]:
    """Reject an update that makes the Complete condition true at the same time as Failed or FailureTarget."""
    if not _is_condition_true(update.after, "Complete"):
        return
    if update.has_condition_changed("Complete", "Failed") and _is_condition_true(update.after, "Failed"):
        yield _build_conditions_error("cannot set Complete=True and Failed=true conditions")
    if update.has_condition_changed("Complete", "FailureTarget") and _is_condition_true(update.after, "FailureTarget"):
        yield _build_conditions_error("cannot set Complete=True and FailureTarget=true conditions")


def _validate_completion_time(update: _StatusUpdate) -> Iterator[FieldError]:
    """Require `completionTime` to be set exactly when the Job is complete, and to be no earlier than `startTime`.

    Each rule is checked only if the update changes a field or condition that the rule involves.
    """
    complete = _is_condition_true(update.after, "Complete")
    path = "status.completionTime"
    started = update.after.get("startTime")
    completed = update.after.get("completionTime")
    if update.has_condition_changed("Complete") or update.has_field_changed("completionTime"):
        if completed and not complete:
            yield invalid_value(path, completed, "cannot set completionTime when there is no Complete=True condition")
        if complete and not completed:
            yield required(path, "completionTime is required for Complete jobs")
    if started and completed and completed < started and update.has_field_changed("startTime", "completionTime"):
        yield invalid_value(path, completed, "must be equal to or after `startTime`")


def _validate_finished_job(update: _StatusUpdate) -> Iterator[FieldError]:
    """Validate the status of a Job whose Complete or Failed condition is true.

    Failed requires the FailureTarget condition, and Complete requires SuccessCriteriaMet. The Job must have no active
    or uncounted pods. It needs a `startTime` unless it is suspended and `spec.completions` is 0. Each rule is checked
    only if the update changes a related field or condition.
    """
    status = update.after
    transitioned = update.has_condition_changed("Failed") or update.has_field_changed("failedIndexes")
    if transitioned and _is_condition_true(status, "Failed") and not _is_condition_true(status, "FailureTarget"):
        yield _build_conditions_error("cannot set Failed=True condition without the FailureTarget=true condition")
    transitioned = update.has_condition_changed("Complete", "SuccessCriteriaMet")
    if transitioned and _is_condition_true(status, "Complete") and not _is_condition_true(status, "SuccessCriteriaMet"):
        yield _build_conditions_error(
            "cannot set Complete=True condition without the SuccessCriteriaMet=true condition"
        )
    if not _is_finished(status):
        return
    transitioned = update.has_finished_state_changed
    active = status.get("active", 0)
    uncounted = status.get("uncountedTerminatedPods")
    nothing_to_do = update.spec.get("suspend") and update.spec.get("completions") == 0
    if active > 0 and (transitioned or update.has_field_changed("active")):
        yield invalid_value("status.active", active, "active>0 is invalid for finished job")
    if not status.get("startTime") and not nothing_to_do and (transitioned or update.has_field_changed("startTime")):
        yield required("status.startTime", "startTime is required for finished job")
    if uncounted and any(uncounted.values()) and (transitioned or update.has_field_changed("uncountedTerminatedPods")):
        formatted = {"Succeeded": uncounted.get("succeeded"), "Failed": uncounted.get("failed")}
        reason = "must be empty for finished job"
        yield invalid_value("status.uncountedTerminatedPods", formatted, reason)


def _validate_indexes(update: _StatusUpdate) -> Iterator[FieldError]:
    """Validate changes to `completedIndexes` and `failedIndexes`, which must be well-formed and must not overlap.

    `completedIndexes` requires an Indexed Job, and `failedIndexes` requires `backoffLimitPerIndex`.
    """
    spec = update.spec
    completed = update.after.get("completedIndexes", "")
    failed = update.after.get("failedIndexes")
    completions = spec.get("completions")
    limit = spec.get("backoffLimitPerIndex")
    if completions is not None and update.has_field_changed("completedIndexes"):
        yield from _validate_index_format("completedIndexes", completed, completions)
    if (
        completions is not None
        and limit is not None
        and failed is not None
        and update.has_field_changed("failedIndexes")
    ):
        yield from _validate_index_format("failedIndexes", failed, completions)
    if completed and spec.get("completionMode") != "Indexed" and update.has_field_changed("completedIndexes"):
        reason = "cannot set non-empty completedIndexes when non-indexed completion mode"
        yield invalid_value("status.completedIndexes", completed, reason)
    if limit is None and failed is not None and update.has_field_changed("failedIndexes"):
        reason = "cannot set non-null failedIndexes when backoffLimitPerIndex is null"
        yield invalid_value("status.failedIndexes", failed, reason)
    if completions is not None and failed is not None and update.has_field_changed("failedIndexes", "completedIndexes"):
        common = parse_indexes(completed, completions) & parse_indexes(failed, completions)
        if common:
            reason = f"failedIndexes and completedIndexes overlap at index: {common.intervals[0][0]}"
            yield invalid_value("status.failedIndexes", failed, reason)


def _validate_index_format(field: str, text: str, completions: int) -> list[FieldError]:
    _, problem = count_indexes(text, completions)
    return [invalid_value(f"status.{field}", text, f"error parsing {field}: {problem}")] if problem else []


def _validate_pod_counts(update: _StatusUpdate) -> Iterator[FieldError]:
    terminating = update.after.get("terminating", 0)
    ready = update.after.get("ready")
    if (
        terminating > 0
        and _is_finished(update.after)
        and (update.has_finished_state_changed or update.has_field_changed("terminating"))
    ):
        yield invalid_value("status.terminating", terminating, "terminating>0 is invalid for finished job")
    if ready is not None and ready > update.after.get("active", 0) and update.has_field_changed("ready", "active"):
        yield invalid_value("status.ready", ready, "cannot set more ready pods than active")


def _validate_success_criteria_met(update: _StatusUpdate) -> Iterator[FieldError]:
    """Validate that the SuccessCriteriaMet condition is consistent with the other conditions."""
    met = _is_condition_true(update.after, "SuccessCriteriaMet")
    if met and _is_condition_true(update.after, "Failed"):
        yield _build_conditions_error("cannot set SuccessCriteriaMet=True and Failed=true conditions")
    if met and _is_condition_true(update.after, "FailureTarget"):
        yield _build_conditions_error("cannot set SuccessCriteriaMet=True and FailureTarget=true conditions")
    if not met and update.spec.get("successPolicy") is not None and _is_condition_true(update.after, "Complete"):
        yield _build_conditions_error(
            "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True"
        )


def _validate_transitions(update: _StatusUpdate) -> Iterator[FieldError]:
    """Reject status updates that undo a Job's progress.

    Terminal conditions and SuccessCriteriaMet must stay true, and SuccessCriteriaMet cannot be added after Complete.
    `completionTime` cannot be set to another time, and an existing `startTime` can change only while the Job is
    suspended or resuming. Pod counters are checked by `_validate_no_counter_decrease`.
    """
    before = update.before
    after = update.after
    for kind in ("Failed", "Complete", "FailureTarget"):
        if _is_condition_true(before, kind) and not _is_condition_true(after, kind):
            yield _build_conditions_error(f"cannot disable the terminal {kind}=True condition")
    yield from _validate_no_counter_decrease(update)
    if before.get("completionTime") and after.get("completionTime") and update.has_field_changed("completionTime"):
        yield invalid_value("status.completionTime", after["completionTime"], "field is immutable")
    resumed = _is_condition_true(before, "Suspended") and not _is_condition_true(after, "Suspended")
    if (
        before.get("startTime")
        and update.has_field_changed("startTime")
        and not (update.spec.get("suspend") or resumed)
    ):
        yield invalid_value(
            "status.startTime", after.get("startTime"), "field is immutable for unsuspended job once set"
        )
    met = _is_condition_true(after, "SuccessCriteriaMet")
    if _is_condition_true(before, "SuccessCriteriaMet") and not met:
        yield _build_conditions_error("cannot disable the SuccessCriteriaMet=True condition")
    if met and _is_condition_true(before, "Complete") and not _is_condition_true(before, "SuccessCriteriaMet"):
        yield _build_conditions_error("cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions")


def _validate_no_counter_decrease(update: _StatusUpdate) -> Iterator[FieldError]:
    """Reject a decrease of `status.failed` or `status.succeeded`.

    `succeeded` may decrease in an Indexed Job whose `completions` equals `parallelism`, because such a Job can be
    scaled down.
    """
    spec = update.spec
    before = update.before
    after = update.after
    if after.get("failed", 0) < before.get("failed", 0):
        yield invalid_value("status.failed", after.get("failed", 0), "cannot decrease the failed counter")
    elastic = spec.get("completionMode") == "Indexed" and spec.get("completions") == spec.get("parallelism")
    if not elastic and after.get("succeeded", 0) < before.get("succeeded", 0):
        yield invalid_value("status.succeeded", after.get("succeeded", 0), "cannot decrease the succeeded counter")
