"""Validate Job and CronJob specs, following upstream's `pkg/apis/batch/validation`."""

from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    format_go_value,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.apps.validation import get_template_labels, validate_template_labels
from kube32_sim.apis.batch.cron import validate_schedule, validate_time_zone
from kube32_sim.apis.core.pod.validation.formatting import to_go_struct
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.validation import (
    format_selector,
    record_unique,
    validate_domain_prefixed_path,
    validate_each,
    validate_enum,
    validate_format,
    validate_immutable,
    validate_label_selector,
    validate_max_items,
    validate_non_negative,
    validate_optional_enum,
)

_ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
_MAX_RULES = 20
_MAX_CONDITIONS = 20
_MAX_EXIT_CODES = 255
_MAX_INDEXES_LENGTH = 64 * 1024


def validate_pod_failure_policy(policy: JsonObject, spec: JsonObject, path: str) -> list[FieldError]:
    rules = policy.get("rules") or []
    pod = spec["template"].get("spec") or {}
    containers = {container.get("name") for key in ("containers", "initContainers") for container in pod.get(key) or ()}
    errors = validate_max_items(rules, f"{path}.rules", _MAX_RULES)
    for index, rule in enumerate(rules):
        errors += _validate_failure_rule(rule, spec, containers, f"{path}.rules[{index}]")
    return errors


def _validate_enum(parent: JsonObject, path: str, field: str, supported: Sequence[str]) -> list[FieldError]:
    """Validate an enum like `validate_enum`, but also list the valid values if the field is missing."""
    if parent.get(field):
        return validate_enum(parent[field], supported, f"{path}.{field}")
    return [required(f"{path}.{field}", f"valid values: [{' '.join(format_go_value(value) for value in supported)}]")]


def _validate_failure_rule(rule: JsonObject, spec: JsonObject, containers: set[Any], path: str) -> list[FieldError]:
    errors = _validate_enum(rule, path, "action", _ACTIONS)
    action = rule.get("action", "")
    if action == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
        errors.append(invalid_value(f"{path}.action", action, "requires the backoffLimitPerIndex to be set"))
    codes = rule.get("onExitCodes")
    conditions = rule.get("onPodConditions") or []
    if codes is not None:
        errors += _validate_exit_codes(codes, containers, f"{path}.onExitCodes")
    errors += validate_max_items(conditions, f"{path}.onPodConditions", _MAX_CONDITIONS)
    errors += validate_each(conditions, _validate_pod_condition, f"{path}.onPodConditions")
    if codes is not None and conditions:
        reason = "Invalid value: specifying both OnExitCodes and OnPodConditions is not supported"
        errors.append(FieldError("FieldValueInvalid", path, reason))
    if codes is None and not conditions:
        reason = "Invalid value: specifying one of OnExitCodes and OnPodConditions is required"
        errors.append(FieldError("FieldValueInvalid", path, reason))
    return errors


def _validate_exit_codes(codes: JsonObject, containers: set[Any], path: str) -> list[FieldError]:
    errors = _validate_enum(codes, path, "operator", ("In", "NotIn"))
    name = codes.get("containerName")
    if name is not None and name not in containers:
        reason = "must be one of the container or initContainer names in the pod template"
        errors.append(invalid_value(f"{path}.containerName", name, reason))
    raw_values: Sequence[int] | None = codes.get("values")
    values = raw_values or []
    if not values:
        errors.append(invalid_value(f"{path}.values", raw_values, "at least one value is required"))
    errors += validate_max_items(values, f"{path}.values", _MAX_EXIT_CODES)
    seen: set[int] = set()
    for index, value in enumerate(values):
        if value == 0 and codes.get("operator") == "In":
            errors.append(invalid_value(f"{path}.values[{index}]", 0, "must not be 0 for the In operator"))
        errors += record_unique(value, seen, f"{path}.values[{index}]")
    if list(values) != sorted(values):
        errors.append(invalid_value(f"{path}.values", list(values), "must be ordered"))
    return errors


def _validate_pod_condition(condition: JsonObject, path: str) -> list[FieldError]:
    kind = condition.get("type", "")
    errors = validate_format(kind, names.validate_qualified_name, f"{path}.type")
    return errors + _validate_enum(condition, path, "status", ("False", "True", "Unknown"))


def validate_success_policy(policy: JsonObject, spec: JsonObject, path: str) -> list[FieldError]:
    rules = policy.get("rules") or []
    if spec.get("completionMode") != "Indexed":
        return [invalid_value(path, _format_success_policy(policy), "requires indexed completion mode")]
    errors: list[FieldError] = []
    if not rules:
        reason = "at least one rules must be specified when the successPolicy is specified"
        errors.append(required(f"{path}.rules", reason))
    errors += validate_max_items(rules, f"{path}.rules", _MAX_RULES)
    completions: int = spec.get("completions") or 0
    for index, rule in enumerate(rules):
        errors += _validate_success_rule(rule, completions, f"{path}.rules[{index}]")
    return errors


def _format_success_policy(policy: JsonObject) -> JsonObject:
    """Convert a success policy to the Go struct that upstream prints in error messages."""
    rules = policy.get("rules")
    return {"Rules": rules and [to_go_struct(rule, "", "SucceededIndexes SucceededCount") for rule in rules]}


def _format_failure_policy(policy: JsonObject) -> JsonObject:
    """Convert a pod failure policy to the Go struct that upstream prints in error messages."""
    rules = [
        {
            "Action": rule.get("action", ""),
            "OnExitCodes": to_go_struct(rule.get("onExitCodes"), "", "ContainerName Operator Values"),
            "OnPodConditions": [to_go_struct(item, "Type Status") for item in rule.get("onPodConditions") or ()]
            or None,
        }
        for rule in policy.get("rules") or ()
    ]
    return {"Rules": rules or None}


def _validate_success_rule(rule: JsonObject, completions: int, path: str) -> list[FieldError]:
    indexes = rule.get("succeededIndexes")
    count = rule.get("succeededCount")
    errors: list[FieldError] = []
    if indexes is None and count is None:
        errors.append(required(path, "at least one of succeededCount or succeededIndexes must be specified"))
    total = 0
    if indexes is not None:
        if len(indexes) > _MAX_INDEXES_LENGTH:
            errors.append(too_long(f"{path}.succeededIndexes", _MAX_INDEXES_LENGTH))
        total, problem = count_indexes(indexes, completions)
        if problem:
            reason = f"error parsing succeededIndexes: {problem}"
            errors.append(invalid_value(f"{path}.succeededIndexes", indexes, reason))
    if count is None:
        return errors
    errors += validate_non_negative(rule, path, "succeededCount")
    limits = [(completions, "the number of specified completions")]
    if indexes is not None:
        limits.append((total, "the number of indexes in the specified succeededIndexes field"))
    return errors + [
        invalid_value(f"{path}.succeededCount", count, f"must be less than or equal to {limit} ({description})")
        for limit, description in limits
        if count > limit
    ]


def count_indexes(text: str, completions: int) -> tuple[int, str]:
    """Count the indexes in a list such as `0-2,5`, which must be ascending and less than `completions`.

    Returns:
        `(count, "")` if the list is valid, otherwise `(0, error message)`.
    """
    total = 0
    last = -1
    for part in text.split(",") if text else ():
        interval = _parse_interval(part, completions)
        if isinstance(interval, str):
            return 0, interval
        first, end = interval
        if first <= last:
            return 0, f"non-increasing order, previous: {last}, current: {first}"
        total = total + end - first + 1
        last = end
    return total, ""


def _parse_interval(part: str, completions: int) -> tuple[int, int] | str:
    """Parse `N` or `N-M` into `(first, last)`, or return an error message."""
    ends = part.split("-")
    if len(ends) > 2:
        return (
            f"the fragment {format_go_value(part)} violates the requirement that an index interval can have at "
            "most two parts separated by '-'"
        )
    numbers = []
    for end in ends:
        if not (end.isascii() and end.isdecimal()):
            return f"cannot convert string to integer for index: {format_go_value(end)}"
        if len(end) > 10 or int(end) >= completions:
            return f"too large index: {format_go_value(end)}"
        numbers.append(int(end))
    if len(numbers) > 1 and numbers[0] >= numbers[1]:
        return f"non-increasing order, previous: {numbers[0]}, current: {numbers[1]}"
    return numbers[0], numbers[-1]


UID_LABEL = "batch.kubernetes.io/controller-uid"
NAME_LABEL = "batch.kubernetes.io/job-name"
LEGACY_UID_LABEL = "controller-uid"
LEGACY_NAME_LABEL = "job-name"

_NON_NEGATIVE_FIELDS = (
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
)
_MAX_INDEXES = 100_000
# If a Job with backoffLimitPerIndex exceeds the first limit, the second caps its parallelism and maxFailedIndexes.
_COMPLETIONS_SOFT_LIMIT = 100_000
_LIMIT_FOR_HIGH_COMPLETIONS = 10_000


def validate_job(job: JsonObject) -> list[FieldError]:
    return (
        _validate_generated_selector(job) + _validate_spec_and_selector(job["spec"], "spec") + _validate_pod_names(job)
    )


def _validate_spec_and_selector(spec: JsonObject, path: str) -> list[FieldError]:
    errors = validate_job_spec(spec, path)
    selector = spec.get("selector")
    if selector is None:
        errors.append(required(f"{path}.selector"))
    if selector_errors := validate_label_selector(selector, f"{path}.selector"):
        return errors + selector_errors
    return errors + validate_template_labels(spec["template"], selector, f"{path}.template")


def _validate_pod_names(job: JsonObject) -> list[FieldError]:
    """Validate that `<name>-<index>` is a valid hostname for every pod of an Indexed Job."""
    spec = job["spec"]
    name = job["metadata"].get("name", "")
    completions = spec.get("completions") or 0
    if spec.get("completionMode") != "Indexed" or completions <= 0:
        return []
    reasons = names.validate_dns1123_label(f"{name}-{completions - 1}")
    text = f"will not able to create pod with invalid DNS label: {name}-{completions - 1}"
    return [invalid_value("metadata.name", name, text)] if reasons else []


def _validate_generated_selector(job: JsonObject) -> list[FieldError]:
    """Check that a Job's pod template has the generated name and UID labels, and that the selector matches them.

    Nothing is checked if `manualSelector` is true or the selector is missing.
    """
    spec = job["spec"]
    metadata = job["metadata"]
    if spec.get("manualSelector") or spec.get("selector") is None:
        return []
    uid = metadata.get("uid", "")
    name = metadata.get("name", "")
    labels = get_template_labels(spec["template"])
    expected = {LEGACY_UID_LABEL: uid, LEGACY_NAME_LABEL: name, UID_LABEL: uid, NAME_LABEL: name}
    errors: list[FieldError] = []
    for key, value in expected.items():
        path = "spec.template.metadata.labels"
        if key not in labels:
            errors.append(required(f"{path}[{key}]", f"must be '{value}'"))
        elif labels[key] != value:
            errors.append(invalid_value(f"{path}[{key}]", labels[key], f"must be '{value}'"))
    selector = spec["selector"]
    if not validate_label_selector(selector, "") and not compile_label_selector(selector).matches(expected):
        errors.append(invalid_value("spec.selector", format_selector(selector), "`selector` not auto-generated"))
    return errors


def validate_job_spec(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the spec of a Job or of a CronJob's job template, excluding the selector."""
    errors = validate_non_negative(spec, path, *_NON_NEGATIVE_FIELDS)
    if spec.get("maxFailedIndexes") is not None and spec.get("backoffLimitPerIndex") is None:
        errors.append(required(f"{path}.backoffLimitPerIndex", "when maxFailedIndexes is specified"))
    if spec.get("managedBy") is not None:
        errors += _validate_managed_by(spec["managedBy"], f"{path}.managedBy")
    errors += _validate_completion_mode(spec, path)
    if (policy := spec.get("podFailurePolicy")) is not None:
        errors += validate_pod_failure_policy(policy, spec, f"{path}.podFailurePolicy")
    if (success := spec.get("successPolicy")) is not None:
        errors += validate_success_policy(success, spec, f"{path}.successPolicy")
    errors += _validate_replacement_policy(spec, path)
    errors += validate_pod_template(spec["template"], f"{path}.template")
    return errors + _validate_restart_policy(spec, f"{path}.template.spec.restartPolicy")


_MAX_MANAGER_LENGTH = 63


def _validate_managed_by(value: str, path: str) -> list[FieldError]:
    errors = validate_domain_prefixed_path(value, path)
    return (
        [*errors, too_long(path, _MAX_MANAGER_LENGTH)]
        if names.count_utf8_bytes(value) > _MAX_MANAGER_LENGTH
        else errors
    )


def _validate_completion_mode(spec: JsonObject, path: str) -> list[FieldError]:
    mode = spec.get("completionMode")
    if mode == "Indexed":
        return _validate_indexed_job(spec, path)
    if mode is not None and mode != "NonIndexed":
        return [not_supported(f"{path}.completionMode", mode, ("NonIndexed", "Indexed"))]
    return [
        invalid_value(f"{path}.{field}", spec[field], "requires indexed completion mode")
        for field in ("backoffLimitPerIndex", "maxFailedIndexes")
        if spec.get(field) is not None
    ]


def _validate_indexed_job(spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    completions = spec.get("completions")
    parallelism = spec.get("parallelism") or 0
    if completions is None:
        errors.append(required(f"{path}.completions", "when completion mode is Indexed"))
    if parallelism > _MAX_INDEXES:
        reason = f"must be less than or equal to {_MAX_INDEXES} when completion mode is Indexed"
        errors.append(invalid_value(f"{path}.parallelism", parallelism, reason))
    max_failed = spec.get("maxFailedIndexes")
    if max_failed is not None:
        if completions is not None and max_failed > completions:
            reason = "must be less than or equal to completions"
            errors.append(invalid_value(f"{path}.maxFailedIndexes", max_failed, reason))
        if max_failed > _MAX_INDEXES:
            reason = f"must be less than or equal to {_MAX_INDEXES}"
            errors.append(invalid_value(f"{path}.maxFailedIndexes", max_failed, reason))
    if (completions or 0) > _COMPLETIONS_SOFT_LIMIT and spec.get("backoffLimitPerIndex") is not None:
        errors += _validate_large_job_limits(spec, path)
    return errors


def _validate_large_job_limits(spec: JsonObject, path: str) -> list[FieldError]:
    """Require `maxFailedIndexes`, and limit both it and `parallelism` to 10,000.

    These rules ensure that the failed indexes of a Job with many completions fit in the Job's status.
    """
    errors: list[FieldError] = []
    if spec.get("maxFailedIndexes") is None:
        reason = f"must be specified when completions is above {_COMPLETIONS_SOFT_LIMIT}"
        errors.append(required(f"{path}.maxFailedIndexes", reason))
    condition = f"when completions are above {_COMPLETIONS_SOFT_LIMIT} and used with backoff limit per index"
    reason = f"must be less than or equal to {_LIMIT_FOR_HIGH_COMPLETIONS} {condition}"
    return errors + [
        invalid_value(f"{path}.{field}", spec[field], reason)
        for field in ("parallelism", "maxFailedIndexes")
        if (spec.get(field) or 0) > _LIMIT_FOR_HIGH_COMPLETIONS
    ]


def _validate_restart_policy(spec: JsonObject, path: str) -> list[FieldError]:
    policy = (spec["template"].get("spec") or {}).get("restartPolicy", "")
    if policy in ("", "Always"):
        return [required(path, 'valid values: "OnFailure", "Never"')]
    if policy not in ("OnFailure", "Never"):
        return [not_supported(path, policy, ("OnFailure", "Never"))]
    if spec.get("podFailurePolicy") is not None and policy != "Never":
        return [invalid_value(path, policy, 'only "Never" is supported when podFailurePolicy is specified')]
    return []


def _validate_replacement_policy(spec: JsonObject, path: str) -> list[FieldError]:
    policy = spec.get("podReplacementPolicy")
    supported = ("Failed",) if spec.get("podFailurePolicy") is not None else ("Failed", "TerminatingOrFailed")
    return validate_optional_enum(policy, supported, f"{path}.podReplacementPolicy")


def validate_job_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a Job update. As in upstream, the spec is validated twice, so its errors appear twice."""
    return validate_job(new) + _validate_spec_and_selector(new["spec"], "spec") + validate_job_spec_update(new, old)


def validate_job_spec_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to the immutable fields of a Job spec."""
    spec = new["spec"]
    old_spec = old["spec"]
    errors = _validate_completions_update(spec, old_spec)
    formatted = format_selector(spec.get("selector"))
    errors += validate_immutable(spec.get("selector"), old_spec.get("selector"), "spec.selector", formatted)
    errors += _validate_template_update(spec, old)
    formatters = {"podFailurePolicy": _format_failure_policy, "successPolicy": _format_success_policy}
    for field in ("completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"):
        formatted = formatters[field](spec[field]) if field in formatters and field in spec else None
        errors += validate_immutable(spec.get(field), old_spec.get(field), f"spec.{field}", formatted)
    return errors


def _validate_completions_update(spec: JsonObject, old_spec: JsonObject) -> list[FieldError]:
    """Reject a change to `completions`, unless the Job is Indexed and the new value equals `parallelism`."""
    completions = spec.get("completions")
    path = "spec.completions"
    if spec.get("completionMode") != "Indexed":
        return validate_immutable(completions, old_spec.get("completions"), path)
    if completions is None or completions in (old_spec.get("completions"), spec.get("parallelism")):
        return []
    return [invalid_value(path, completions, "can only be modified in tandem with spec.parallelism")]


_SCHEDULING_DIRECTIVES = ("nodeSelector", "tolerations", "schedulingGates")


def _validate_template_update(spec: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to a Job's pod template.

    If the `old` Job is suspended and idle, the template's metadata, node selector, node affinity, tolerations,
    scheduling gates and container resources may change.
    """
    template = spec["template"]
    old_template = old["spec"]["template"]
    if template == old_template:
        return []
    if _is_suspended_and_idle(old):
        pod = template["spec"]
        old_pod = old_template["spec"]
        return validate_immutable(_strip_mutable_fields(pod), _strip_mutable_fields(old_pod), "spec.template.spec", pod)
    return validate_immutable(template, old_template, "spec.template")


def _is_suspended_and_idle(job: JsonObject) -> bool:
    """Return whether a Job is suspended and has no active pods.

    A Job that has a `startTime` must also have the condition `Suspended=True`.
    """
    status = job.get("status") or {}
    if not job["spec"].get("suspend") or status.get("active"):
        return False
    suspended = ("Suspended", "True")
    has_condition = any(
        (condition.get("type"), condition.get("status")) == suspended for condition in status.get("conditions") or ()
    )
    return has_condition or not status.get("startTime")


def _strip_mutable_fields(spec: JsonObject) -> JsonObject:
    """Return a pod spec without the fields that may change while a Job is suspended."""
    immutable = {key: value for key, value in spec.items() if key not in _SCHEDULING_DIRECTIVES}
    affinity = {key: value for key, value in (spec.get("affinity") or {}).items() if key != "nodeAffinity"}
    immutable["affinity"] = affinity or None
    for kind in ("containers", "initContainers"):
        immutable[kind] = [
            {key: value for key, value in container.items() if key != "resources"} for container in spec.get(kind) or ()
        ]
    return immutable


_MAX_NAME_LENGTH = 52  # A Job's name is its CronJob's name plus 11 characters.


def validate_cron_job(cron_job: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Validate a CronJob. `old` is None on create."""
    spec = cron_job["spec"]
    path = "spec"
    old_spec = (old or {}).get("spec") or {}
    schedule = spec.get("schedule", "")
    zone = spec.get("timeZone")
    if schedule:
        reasons = validate_schedule(schedule, zone, allow_inline_zone="TZ" in old_spec.get("schedule", ""))
        errors = [invalid_value(f"{path}.schedule", schedule, reason) for reason in reasons]
    else:
        errors = [required(f"{path}.schedule")]
    errors += validate_non_negative(spec, path, "startingDeadlineSeconds")
    if zone is not None and (old is None or zone != old_spec.get("timeZone")):
        errors += validate_format(zone, validate_time_zone, f"{path}.timeZone")
    errors += validate_enum(spec.get("concurrencyPolicy"), ("Allow", "Forbid", "Replace"), f"{path}.concurrencyPolicy")
    errors += _validate_job_template(spec["jobTemplate"], f"{path}.jobTemplate")
    errors += validate_non_negative(spec, path, "successfulJobsHistoryLimit", "failedJobsHistoryLimit")
    name = cron_job["metadata"].get("name", "")
    if old is None and len(name) > _MAX_NAME_LENGTH:
        errors.append(invalid_value("metadata.name", name, f"must be no more than {_MAX_NAME_LENGTH} characters"))
    return errors


def _validate_job_template(template: JsonObject, path: str) -> list[FieldError]:
    spec = template["spec"]
    errors = validate_job_spec(spec, f"{path}.spec")
    if spec.get("selector") is not None:
        reason = "`selector` will be auto-generated"
        errors.append(invalid_value(f"{path}.spec.selector", format_selector(spec["selector"]), reason))
    if spec.get("manualSelector"):
        errors.append(not_supported(f"{path}.spec.manualSelector", True, ("nil", "false")))
    return errors


_PARALLELISM_SOFT_LIMIT = 10_000


def get_job_warnings(spec: JsonObject, path: str) -> list[str]:
    """Return the warnings for a Job spec, excluding its pod template."""
    completions = spec.get("completions") or 0
    parallelism = spec.get("parallelism") or 0
    is_large = completions > _COMPLETIONS_SOFT_LIMIT and parallelism > _PARALLELISM_SOFT_LIMIT
    if spec.get("completionMode") != "Indexed" or not is_large:
        return []
    return [
        f"{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, "
        "Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
    ]
