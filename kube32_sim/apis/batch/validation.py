"""Validate Job and CronJob specs, including podFailurePolicy and successPolicy.

Rules, order and words are upstream's `pkg/apis/batch/validation`.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.apps.validation import selector_mismatch, template_labels
from kube32_sim.apis.batch.cron import validate_schedule, validate_time_zone
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.validation import (
    format_selector,
    selector_matches,
    validate_domain_prefixed_path,
    validate_immutable,
    validate_label_selector,
    validate_non_negative,
    validate_one_of,
)

_ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
_MAX_RULES, _MAX_CONDITIONS, _MAX_EXIT_CODES = 20, 20, 255
_MAX_INDEXES_LENGTH = 64 * 1024


def validate_pod_failure_policy(policy: JsonObject, spec: JsonObject, path: str) -> list[FieldError]:
    rules = policy.get("rules") or []
    pod = spec["template"].get("spec") or {}
    containers = {each.get("name") for key in ("containers", "initContainers") for each in pod.get(key) or ()}
    found = _validate_max_items(rules, f"{path}.rules", _MAX_RULES)
    for index, rule in enumerate(rules):
        found += _validate_failure_rule(rule, spec, containers, f"{path}.rules[{index}]")
    return found


def _validate_max_items(items: Sequence[Any], path: str, maximum: int) -> list[FieldError]:
    return [too_many(path, len(items), maximum)] if len(items) > maximum else []


def _validate_enum(owner: JsonObject, path: str, field: str, supported: Sequence[str]) -> list[FieldError]:
    """As `validate_one_of`, but a missing value is told what it may be, as Go prints a list."""
    if owner.get(field):
        return validate_one_of(owner, path, field, supported)
    return [required(f"{path}.{field}", f"valid values: [{' '.join(json.dumps(each) for each in supported)}]")]


def _validate_failure_rule(rule: JsonObject, spec: JsonObject, containers: set[Any], path: str) -> list[FieldError]:
    found = _validate_enum(rule, path, "action", _ACTIONS)
    action = rule.get("action", "")
    if action == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
        found.append(invalid_value(f"{path}.action", action, "requires the backoffLimitPerIndex to be set"))
    codes, conditions = rule.get("onExitCodes"), rule.get("onPodConditions") or []
    if codes is not None:
        found += _validate_exit_codes(codes, containers, f"{path}.onExitCodes")
    found += _validate_max_items(conditions, f"{path}.onPodConditions", _MAX_CONDITIONS)
    for index, condition in enumerate(conditions):
        found += _validate_pod_condition(condition, f"{path}.onPodConditions[{index}]")
    if codes is not None and conditions:
        reason = "Invalid value: specifying both OnExitCodes and OnPodConditions is not supported"
        found.append(FieldError("FieldValueInvalid", path, reason))
    if codes is None and not conditions:
        reason = "Invalid value: specifying one of OnExitCodes and OnPodConditions is required"
        found.append(FieldError("FieldValueInvalid", path, reason))
    return found


def _validate_exit_codes(codes: JsonObject, containers: set[Any], path: str) -> list[FieldError]:
    found = _validate_enum(codes, path, "operator", ("In", "NotIn"))
    name = codes.get("containerName")
    if name is not None and name not in containers:
        reason = "must be one of the container or initContainer names in the pod template"
        found.append(invalid_value(f"{path}.containerName", name, reason))
    given: Sequence[int] | None = codes.get("values")
    values = given or []
    if not values:
        found.append(invalid_value(f"{path}.values", given, "at least one value is required"))
    found += _validate_max_items(values, f"{path}.values", _MAX_EXIT_CODES)
    seen: set[int] = set()
    for index, value in enumerate(values):
        if value == 0 and codes.get("operator") == "In":
            found.append(invalid_value(f"{path}.values[{index}]", 0, "must not be 0 for the In operator"))
        if value in seen:
            found.append(duplicate(f"{path}.values[{index}]", value))
        seen.add(value)
    if list(values) != sorted(values):
        found.append(invalid_value(f"{path}.values", list(values), "must be ordered"))
    return found


def _validate_pod_condition(condition: JsonObject, path: str) -> list[FieldError]:
    kind = condition.get("type", "")
    found = [invalid_value(f"{path}.type", kind, reason) for reason in names.validate_qualified_name(kind)]
    return found + _validate_enum(condition, path, "status", ("False", "True", "Unknown"))


def validate_success_policy(policy: JsonObject, spec: JsonObject, path: str) -> list[FieldError]:
    rules = policy.get("rules") or []
    if spec.get("completionMode") != "Indexed":
        shown = [
            {"SucceededIndexes": rule.get("succeededIndexes"), "SucceededCount": rule.get("succeededCount")}
            for rule in rules
        ]
        return [invalid_value(path, {"Rules": shown or policy.get("rules")}, "requires indexed completion mode")]
    found: list[FieldError] = []
    if not rules:
        reason = "at least one rules must be specified when the successPolicy is specified"
        found.append(required(f"{path}.rules", reason))
    found += _validate_max_items(rules, f"{path}.rules", _MAX_RULES)
    completions: int = spec.get("completions") or 0
    for index, rule in enumerate(rules):
        found += _validate_success_rule(rule, completions, f"{path}.rules[{index}]")
    return found


def _validate_success_rule(rule: JsonObject, completions: int, path: str) -> list[FieldError]:
    indexes, count = rule.get("succeededIndexes"), rule.get("succeededCount")
    found: list[FieldError] = []
    if indexes is None and count is None:
        found.append(required(path, "at least one of succeededCount or succeededIndexes must be specified"))
    total = 0
    if indexes is not None:
        if len(indexes) > _MAX_INDEXES_LENGTH:
            found.append(too_long(f"{path}.succeededIndexes", _MAX_INDEXES_LENGTH))
        total, problem = count_indexes(indexes, completions)
        if problem:
            reason = f"error parsing succeededIndexes: {problem}"
            found.append(invalid_value(f"{path}.succeededIndexes", indexes, reason))
    if count is None:
        return found
    found += validate_non_negative(rule, path, "succeededCount")
    limits = [(completions, "the number of specified completions")]
    if indexes is not None:
        limits.append((total, "the number of indexes in the specified succeededIndexes field"))
    return found + [
        invalid_value(f"{path}.succeededCount", count, f"must be less than or equal to {limit} ({what})")
        for limit, what in limits
        if count > limit
    ]


def count_indexes(text: str, completions: int) -> tuple[int, str]:
    """(how many indexes `0-2,5` names, what is wrong with it): they ascend and are below `completions`."""
    total, last = 0, -1
    for part in text.split(",") if text else ():
        interval = _parse_interval(part, completions)
        if isinstance(interval, str):
            return 0, interval
        first, end = interval
        if first <= last:
            return 0, f"non-increasing order, previous: {last}, current: {first}"
        total, last = total + end - first + 1, end
    return total, ""


def parse_intervals(text: str, completions: int) -> list[tuple[int, int]]:
    """First and last of those parts of `0-2,5` that can be read."""
    parsed = [_parse_interval(part, completions) for part in text.split(",")] if text else []
    return [each for each in parsed if not isinstance(each, str)]


def _parse_interval(part: str, completions: int) -> tuple[int, int] | str:
    """The ends of `N-M`, or what is wrong with it."""
    ends = part.split("-")
    if len(ends) > 2:
        return (
            f"the fragment {json.dumps(part)} violates the requirement that an index interval can have at most two "
            "parts separated by '-'"
        )
    numbers = []
    for end in ends:
        if not (end.isascii() and end.isdecimal()):
            return f"cannot convert string to integer for index: {json.dumps(end)}"
        if len(end) > 10 or int(end) >= completions:
            return f"too large index: {json.dumps(end)}"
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
_COMPLETIONS_SOFT_LIMIT, _LIMIT_FOR_HIGH_COMPLETIONS = 100_000, 10_000
"""Beyond so many completions with a backoffLimitPerIndex, parallelism and maxFailedIndexes are limited further."""


def validate_job(job: JsonObject) -> list[FieldError]:
    return (
        _validate_generated_selector(job) + _validate_spec_and_selector(job["spec"], "spec") + _validate_pod_names(job)
    )


def _validate_spec_and_selector(spec: JsonObject, path: str) -> list[FieldError]:
    """A Job's spec with its selector, which the template of a CronJob does not have."""
    found = validate_job_spec(spec, path)
    selector = spec.get("selector")
    if selector is None:
        found.append(required(f"{path}.selector"))
    broken = validate_label_selector(selector, f"{path}.selector")
    found += broken
    if not broken and not selector_matches(selector, template_labels(spec["template"])):
        found.append(selector_mismatch(spec["template"], f"{path}.template"))
    return found


def _validate_pod_names(job: JsonObject) -> list[FieldError]:
    """Pods of an indexed Job are named after their index, which must leave a valid host name."""
    spec, name = job["spec"], job["metadata"].get("name", "")
    completions = spec.get("completions") or 0
    if spec.get("completionMode") != "Indexed" or completions <= 0:
        return []
    why = names.validate_dns1123_label(f"{name}-{completions - 1}")
    text = f"will not able to create pod with invalid DNS label: {name}-{completions - 1}"
    return [invalid_value("metadata.name", name, text)] if why else []


def _validate_generated_selector(job: JsonObject) -> list[FieldError]:
    """A selector that was not made for this Job would select the pods of others."""
    spec, metadata = job["spec"], job["metadata"]
    if spec.get("manualSelector") or spec.get("selector") is None:
        return []
    uid, name = metadata.get("uid", ""), metadata.get("name", "")
    labels = template_labels(spec["template"])
    expected = {LEGACY_UID_LABEL: uid, LEGACY_NAME_LABEL: name, UID_LABEL: uid, NAME_LABEL: name}
    found: list[FieldError] = []
    for key, value in expected.items():
        path = "spec.template.metadata.labels"
        if key not in labels:
            found.append(required(f"{path}[{key}]", f"must be '{value}'"))
        elif labels[key] != value:
            found.append(invalid_value(f"{path}[{key}]", labels[key], f"must be '{value}'"))
    selector = spec["selector"]
    if not validate_label_selector(selector, "") and not selector_matches(selector, expected):
        found.append(invalid_value("spec.selector", format_selector(selector), "`selector` not auto-generated"))
    return found


def validate_job_spec(spec: JsonObject, path: str) -> list[FieldError]:
    """What a Job and the template of a CronJob have in common."""
    found = validate_non_negative(spec, path, *_NON_NEGATIVE_FIELDS)
    if spec.get("maxFailedIndexes") is not None and spec.get("backoffLimitPerIndex") is None:
        found.append(required(f"{path}.backoffLimitPerIndex", "when maxFailedIndexes is specified"))
    if spec.get("managedBy") is not None:
        found += _validate_managed_by(spec["managedBy"], f"{path}.managedBy")
    found += _validate_completion_mode(spec, path)
    if (policy := spec.get("podFailurePolicy")) is not None:
        found += validate_pod_failure_policy(policy, spec, f"{path}.podFailurePolicy")
    if (success := spec.get("successPolicy")) is not None:
        found += validate_success_policy(success, spec, f"{path}.successPolicy")
    found += _validate_replacement_policy(spec, path)
    found += validate_pod_template(spec["template"], f"{path}.template")
    return found + _validate_restart_policy(spec, f"{path}.template.spec.restartPolicy")


_MAX_MANAGER_LENGTH = 63


def _validate_managed_by(value: str, path: str) -> list[FieldError]:
    found = validate_domain_prefixed_path(value, path)
    return [*found, too_long(path, _MAX_MANAGER_LENGTH)] if names.byte_length(value) > _MAX_MANAGER_LENGTH else found


def _validate_completion_mode(spec: JsonObject, path: str) -> list[FieldError]:
    mode = spec.get("completionMode")
    if mode == "Indexed":
        return _validate_indexed(spec, path)
    found: list[FieldError] = []
    if mode is not None and mode != "NonIndexed":
        found.append(not_supported(f"{path}.completionMode", mode, ("NonIndexed", "Indexed")))
    return found + [
        invalid_value(f"{path}.{field}", spec[field], "requires indexed completion mode")
        for field in ("backoffLimitPerIndex", "maxFailedIndexes")
        if spec.get(field) is not None
    ]


def _validate_indexed(spec: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    completions, parallelism = spec.get("completions"), spec.get("parallelism") or 0
    if completions is None:
        found.append(required(f"{path}.completions", "when completion mode is Indexed"))
    if parallelism > _MAX_INDEXES:
        reason = f"must be less than or equal to {_MAX_INDEXES} when completion mode is Indexed"
        found.append(invalid_value(f"{path}.parallelism", parallelism, reason))
    most = spec.get("maxFailedIndexes")
    if most is not None:
        if completions is not None and most > completions:
            reason = "must be less than or equal to completions"
            found.append(invalid_value(f"{path}.maxFailedIndexes", most, reason))
        if most > _MAX_INDEXES:
            reason = f"must be less than or equal to {_MAX_INDEXES}"
            found.append(invalid_value(f"{path}.maxFailedIndexes", most, reason))
    if (completions or 0) > _COMPLETIONS_SOFT_LIMIT and spec.get("backoffLimitPerIndex") is not None:
        found += _validate_high_completions(spec, path)
    return found


def _validate_high_completions(spec: JsonObject, path: str) -> list[FieldError]:
    """All failed indexes have to fit into a status."""
    found: list[FieldError] = []
    if spec.get("maxFailedIndexes") is None:
        reason = f"must be specified when completions is above {_COMPLETIONS_SOFT_LIMIT}"
        found.append(required(f"{path}.maxFailedIndexes", reason))
    beyond = f"when completions are above {_COMPLETIONS_SOFT_LIMIT} and used with backoff limit per index"
    reason = f"must be less than or equal to {_LIMIT_FOR_HIGH_COMPLETIONS} {beyond}"
    return found + [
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
    if policy is None:
        return []
    supported = ("Failed",) if spec.get("podFailurePolicy") is not None else ("Failed", "TerminatingOrFailed")
    return [] if policy in supported else [not_supported(f"{path}.podReplacementPolicy", policy, supported)]


def validate_job_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Failures of a changed Job; upstream looks at the new spec twice, so its failures are told twice."""
    return validate_job(new) + _validate_spec_and_selector(new["spec"], "spec") + validate_job_spec_update(new, old)


def validate_job_spec_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Failures of the change alone."""
    spec, before = new["spec"], old["spec"]
    found = _validate_completions_update(spec, before)
    shown = format_selector(spec.get("selector"))
    found += validate_immutable(spec.get("selector"), before.get("selector"), "spec.selector", shown)
    found += _validate_template_update(spec, old)
    for field in ("completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"):
        found += validate_immutable(spec.get(field), before.get(field), f"spec.{field}")
    return found


def _validate_completions_update(spec: JsonObject, before: JsonObject) -> list[FieldError]:
    """An indexed Job may grow and shrink, together with its parallelism."""
    completions, path = spec.get("completions"), "spec.completions"
    if spec.get("completionMode") != "Indexed":
        return validate_immutable(completions, before.get("completions"), path)
    if completions is None or completions in (before.get("completions"), spec.get("parallelism")):
        return []
    return [invalid_value(path, completions, "can only be modified in tandem with spec.parallelism")]


_SCHEDULING_DIRECTIVES = ("nodeSelector", "tolerations", "schedulingGates")


def _validate_template_update(spec: JsonObject, old: JsonObject) -> list[FieldError]:
    """The template is fixed, but for where pods may run and what they ask for while the Job is suspended and idle."""
    template, before = spec["template"], old["spec"]["template"]
    if template == before:
        return []
    if _is_suspended_and_idle(old) and _immutable_fields(template) == _immutable_fields(before):
        return []
    return validate_immutable(template, before, "spec.template")


def _is_suspended_and_idle(job: JsonObject) -> bool:
    """Suspended, and without pods of a time before that."""
    status = job.get("status") or {}
    if not job["spec"].get("suspend") or status.get("active"):
        return False
    suspended = ("Suspended", "True")
    told = any((one.get("type"), one.get("status")) == suspended for one in status.get("conditions") or ())
    return told or not status.get("startTime")


def _immutable_fields(template: JsonObject) -> JsonObject:
    """A template without what may change in a suspended Job."""
    metadata, spec = template.get("metadata") or {}, template.get("spec") or {}
    fixed = {key: value for key, value in spec.items() if key not in _SCHEDULING_DIRECTIVES}
    affinity = {key: value for key, value in (spec.get("affinity") or {}).items() if key != "nodeAffinity"}
    fixed["affinity"] = affinity or None
    for kind in ("containers", "initContainers"):
        fixed[kind] = [
            {key: value for key, value in container.items() if key != "resources"} for container in spec.get(kind) or ()
        ]
    return {
        "metadata": {key: value for key, value in metadata.items() if key not in ("labels", "annotations")},
        "spec": fixed,
    }


_MAX_NAME_LENGTH = 52
"""Jobs are named after their CronJob, and eleven characters are added to its name."""


def validate_cron_job(cron_job: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Failures of a CronJob; old is None for a new one."""
    spec, path, before = cron_job["spec"], "spec", (old or {}).get("spec") or {}
    schedule, zone = spec.get("schedule", ""), spec.get("timeZone")
    if schedule:
        reasons = validate_schedule(schedule, zone, zoned_before="TZ" in before.get("schedule", ""))
        found = [invalid_value(f"{path}.schedule", schedule, reason) for reason in reasons]
    else:
        found = [required(f"{path}.schedule")]
    found += validate_non_negative(spec, path, "startingDeadlineSeconds")
    if zone is not None and (old is None or zone != before.get("timeZone")):
        found += [invalid_value(f"{path}.timeZone", zone, reason) for reason in validate_time_zone(zone)]
    found += validate_one_of(spec, path, "concurrencyPolicy", ("Allow", "Forbid", "Replace"))
    found += _validate_job_template(spec["jobTemplate"], f"{path}.jobTemplate")
    found += validate_non_negative(spec, path, "successfulJobsHistoryLimit", "failedJobsHistoryLimit")
    name = cron_job["metadata"].get("name", "")
    if old is None and len(name) > _MAX_NAME_LENGTH:
        found.append(invalid_value("metadata.name", name, f"must be no more than {_MAX_NAME_LENGTH} characters"))
    return found


def _validate_job_template(template: JsonObject, path: str) -> list[FieldError]:
    spec = template["spec"]
    found = validate_job_spec(spec, f"{path}.spec")
    if spec.get("selector") is not None:
        reason = "`selector` will be auto-generated"
        found.append(invalid_value(f"{path}.spec.selector", format_selector(spec["selector"]), reason))
    if spec.get("manualSelector"):
        found.append(not_supported(f"{path}.spec.manualSelector", True, ("nil", "false")))
    return found


_PARALLELISM_SOFT_LIMIT = 10_000


def job_warnings(spec: JsonObject, path: str) -> list[str]:
    """What a Job's own spec is warned about, apart from its pod template."""
    many = (spec.get("completions") or 0) > _COMPLETIONS_SOFT_LIMIT and (
        spec.get("parallelism") or 0
    ) > _PARALLELISM_SOFT_LIMIT
    if spec.get("completionMode") != "Indexed" or not many:
        return []
    return [
        f"{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, "
        "Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
    ]
