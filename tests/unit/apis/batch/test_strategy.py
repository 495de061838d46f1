"""Test the validation of Job and CronJob specs, updates and Job status."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.batch.cron import expand_fields
from kube32_sim.apis.batch.indexes import format_indexes, parse_indexes
from kube32_sim.apis.batch.status_validation import validate_job_status
from tests.support.objects import manifest, pod_template, with_metadata
from tests.support.strategies import (
    UID,
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    error_texts,
    fields_of,
    run_create,
    true_conditions,
    update_errors,
    update_warnings,
)
from tests.support.validation_messages import HOSTNAME_WARNING, NEGATIVE

POD: JsonObject = {"containers": [{"name": "app", "image": "busybox"}], "restartPolicy": "Never"}
RULE = "spec.podFailurePolicy.rules[0]"


def job(**spec: Any) -> JsonObject:
    return manifest("Job", "j", spec={"template": {"spec": POD}} | spec)


def cron_job(name: str = "c", schedule: str = "0 0 * * *", job: JsonObject | None = None, **spec: Any) -> JsonObject:
    full_spec = {"schedule": schedule, "jobTemplate": {"spec": {"template": {"spec": POD}} | (job or {})}} | spec
    return builtin_object("CronJob", name, spec=full_spec)


def test_job_gets_generated_selector_labels_and_defaults() -> None:
    obj = create_valid(job())
    labels = {
        "batch.kubernetes.io/controller-uid": UID,
        "batch.kubernetes.io/job-name": "j",
        "controller-uid": UID,
        "job-name": "j",
    }
    assert obj["metadata"]["labels"] == obj["spec"]["template"]["metadata"]["labels"] == labels
    assert obj["spec"]["selector"] == {"matchLabels": {"batch.kubernetes.io/controller-uid": UID}}
    rest = {key: value for key, value in obj["spec"].items() if key not in ("selector", "template")}
    assert rest == {
        "backoffLimit": 6,
        "completionMode": "NonIndexed",
        "completions": 1,
        "manualSelector": False,
        "parallelism": 1,
        "podReplacementPolicy": "TerminatingOrFailed",
        "suspend": False,
    }


def test_parallel_jobs_have_no_default_completions() -> None:
    assert "completions" not in create_valid(job(parallelism=3))["spec"]
    assert create_valid(job(completions=4))["spec"]["parallelism"] == 1
    indexed = create_valid(job(completionMode="Indexed", completions=2, backoffLimitPerIndex=1))["spec"]
    assert indexed["backoffLimit"] == 2147483647


def test_cron_job_gets_defaults() -> None:
    obj = create_valid(cron_job())
    rest = {key: value for key, value in obj["spec"].items() if key != "jobTemplate"}
    assert rest == {
        "concurrencyPolicy": "Allow",
        "failedJobsHistoryLimit": 1,
        "schedule": "0 0 * * *",
        "successfulJobsHistoryLimit": 3,
        "suspend": False,
    }
    assert "backoffLimit" not in obj["spec"]["jobTemplate"]["spec"]


def test_job_requires_restart_policy_never_or_on_failure() -> None:
    required = 'spec.template.spec.restartPolicy: Required value: valid values: "OnFailure", "Never"'
    assert create_errors(job(template=pod_template("j"))) == [required]
    assert create_errors(job(template=pod_template("j", restartPolicy="Always"))) == [required]
    assert create_errors(job(template=pod_template("j", restartPolicy="Never"))) == []
    assert create_errors(job(template=pod_template("j", restartPolicy="OnFailure"))) == []


def test_job_name_that_is_not_a_dns_label_causes_warning() -> None:
    assert create_warnings(with_metadata(job(), name="with.dot")) == [HOSTNAME_WARNING]


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"action": "Count", "onExitCodes": {"operator": "In", "values": [1, 2]}}, []),
        (
            {},
            [
                f'{RULE}.action: Required value: valid values: ["Count" "FailIndex" "FailJob" "Ignore"]',
                f"{RULE}: Invalid value: specifying one of OnExitCodes and OnPodConditions is required",
            ],
        ),
        (
            {"action": "FailIndex", "onExitCodes": {"operator": "In", "values": [1]}},
            [f'{RULE}.action: Invalid value: "FailIndex": requires the backoffLimitPerIndex to be set'],
        ),
        (
            {"action": "Count", "onExitCodes": {"values": [0, 3, 3, 1], "containerName": "other"}},
            [
                f'{RULE}.onExitCodes.operator: Required value: valid values: ["In" "NotIn"]',
                f'{RULE}.onExitCodes.containerName: Invalid value: "other": must be one of the container or '
                "initContainer names in the pod template",
                f"{RULE}.onExitCodes.values[2]: Duplicate value: 3",
                f"{RULE}.onExitCodes.values: Invalid value: [0,3,3,1]: must be ordered",
            ],
        ),
        (
            {"action": "Count", "onExitCodes": {"operator": "In", "values": [0, 0]}},
            [
                f"{RULE}.onExitCodes.values[0]: Invalid value: 0: must not be 0 for the In operator",
                f"{RULE}.onExitCodes.values[1]: Invalid value: 0: must not be 0 for the In operator",
                f"{RULE}.onExitCodes.values[1]: Duplicate value: 0",
            ],
        ),
        (
            {"action": "Ignore", "onPodConditions": [{"type": "A", "status": "Odd"}]},
            [
                f'{RULE}.onPodConditions[0].status: Unsupported value: "Odd": '
                'supported values: "False", "True", "Unknown"'
            ],
        ),
        (
            {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [2, 1]}},
            [f"{RULE}.onExitCodes.values: Invalid value: [2,1]: must be ordered"],
        ),
    ],
)
def test_pod_failure_policy_rules_are_validated(rule: JsonObject, expected: list[str]) -> None:
    assert create_errors(job(podFailurePolicy={"rules": [rule]})) == expected


@pytest.mark.parametrize("policy", [{}, {"rules": []}, {"rules": None}])
def test_empty_pod_failure_policy_is_stored_with_null_rules(policy: JsonObject) -> None:
    stored = create_valid(job(podFailurePolicy=policy))
    assert stored["spec"]["podFailurePolicy"] == {"rules": None}


def test_pod_failure_policy_condition_requires_type() -> None:
    errors = create_errors(job(podFailurePolicy={"rules": [{"action": "Ignore", "onPodConditions": [{}]}]}))
    assert errors[0] == f'{RULE}.onPodConditions[0].type: Invalid value: "": name part must be non-empty'


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"managedBy": "acme.io/foo"}, []),
        ({"managedBy": ""}, ["spec.managedBy: Required value"]),
        (
            {"managedBy": "foo"},
            ['spec.managedBy: Invalid value: "foo": must be a domain-prefixed path (such as "acme.io/foo")'],
        ),
        (
            {"managedBy": "acme.io/a b"},
            [
                'spec.managedBy: Invalid value: "a b": Invalid path (regex used for validation is '
                "'[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')"
            ],
        ),
        ({"managedBy": f"a.io/{'x' * 60}"}, ["spec.managedBy: Too long: may not be more than 63 bytes"]),
        (
            {"maxFailedIndexes": 1},
            [
                "spec.backoffLimitPerIndex: Required value: when maxFailedIndexes is specified",
                "spec.maxFailedIndexes: Invalid value: 1: requires indexed completion mode",
            ],
        ),
        (
            {"successPolicy": {"rules": [{"succeededCount": 1}]}},
            [
                'spec.successPolicy: Invalid value: {"Rules":[{"SucceededIndexes":null,"SucceededCount":1}]}: '
                "requires indexed completion mode"
            ],
        ),
        (
            {"successPolicy": {"rules": []}},
            ['spec.successPolicy: Invalid value: {"Rules":[]}: requires indexed completion mode'],
        ),
        (
            {"successPolicy": {}},
            ['spec.successPolicy: Invalid value: {"Rules":null}: requires indexed completion mode'],
        ),
        (
            {"podReplacementPolicy": "Odd"},
            ['spec.podReplacementPolicy: Unsupported value: "Odd": supported values: "Failed", "TerminatingOrFailed"'],
        ),
        ({"backoffLimit": -1}, [f"spec.backoffLimit: Invalid value: -1: {NEGATIVE}"]),
        (
            {"completionMode": "Odd"},
            ['spec.completionMode: Unsupported value: "Odd": supported values: "NonIndexed", "Indexed"'],
        ),
        (
            {"backoffLimitPerIndex": 1},
            ["spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"],
        ),
    ],
)
def test_job_spec_fields_are_validated(spec: JsonObject, expected: list[str]) -> None:
    assert create_errors(job(**spec)) == expected


def spec_update_errors(old: JsonObject, **changes: Any) -> list[str]:
    return update_errors(old, job(**old["spec"] | changes))


def test_job_update_allows_only_mutable_fields() -> None:
    old = create_valid(job())
    assert spec_update_errors(old, suspend=True, parallelism=2) == []
    assert spec_update_errors(old, completions=5) == ["spec.completions: Invalid value: 5: field is immutable"]
    template = old["spec"]["template"] | {"spec": POD | {"nodeSelector": {"x": "y"}}}
    assert fields_of(spec_update_errors(old, template=template)) == ["spec.template"]
    assert spec_update_errors(create_valid(job(suspend=True)), template=template, suspend=False) == []


def test_job_update_reports_spec_errors_twice_and_immutability_errors_once() -> None:
    old = create_valid(job(parallelism=2, completions=3))
    assert spec_update_errors(old, parallelism=-1, completions=4) == [
        f"spec.parallelism: Invalid value: -1: {NEGATIVE}",
        f"spec.parallelism: Invalid value: -1: {NEGATIVE}",
        "spec.completions: Invalid value: 4: field is immutable",
    ]


def test_indexed_job_completions_must_change_with_parallelism() -> None:
    old = create_valid(job(completionMode="Indexed", completions=2, parallelism=2))
    assert spec_update_errors(old, completions=3, parallelism=3) == []
    assert spec_update_errors(old, completions=3) == [
        "spec.completions: Invalid value: 3: can only be modified in tandem with spec.parallelism"
    ]


def test_very_large_indexed_job_causes_warning() -> None:
    warnings = create_warnings(job(completionMode="Indexed", completions=100_001, parallelism=10_001))
    assert [item.split(":")[0] for item in warnings] == ["spec"]
    assert create_warnings(job(completionMode="Indexed", completions=100_001, parallelism=10_000)) == []


LOCAL = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"


@pytest.mark.parametrize(
    ("zone", "expected"),
    [
        ("Europe/Berlin", []),
        ("Etc/UTC", []),
        ("", ['Invalid value: "": timeZone must be nil or non-empty string']),
        ("Mars/Phobos", ['Invalid value: "Mars/Phobos": unknown time zone Mars/Phobos']),
        ("../etc", ['Invalid value: "../etc": unknown time zone ../etc']),
        ("Local", [f'Invalid value: "Local": {LOCAL}']),
        ("local", [f'Invalid value: "local": {LOCAL}', 'Invalid value: "local": unknown time zone local']),
    ],
)
def test_cron_job_time_zone_is_validated(zone: str, expected: list[str]) -> None:
    assert create_errors(cron_job(timeZone=zone)) == [f"spec.timeZone: {item}" for item in expected]


@pytest.mark.parametrize(
    "schedule", ["*/5 * * * *", "0 0-6/2,12 1 jan-DEC MON-fri", "@daily", "@every 1h30m", "@every 2562047h47m1μs"]
)
def test_valid_schedule_is_accepted(schedule: str) -> None:
    assert create_errors(cron_job(schedule=schedule)) == []


def test_schedule_expands_to_inclusive_ranges() -> None:
    fields = expand_fields("50/4 0-6/3 */15 nov-DEC *")
    assert [field.values for field in fields] == [{50, 54, 58}, {0, 3, 6}, {1, 16, 31}, {11, 12}, {0, 1, 2, 3, 4, 5, 6}]
    assert [field.wildcard for field in fields] == [False, False, False, False, True]


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("@every", "unrecognized descriptor: @every"),
        ("@every 5", 'failed to parse duration @every 5: time: missing unit in duration "5"'),
        ("@every 5x", 'failed to parse duration @every 5x: time: unknown unit "x" in duration "5x"'),
        ("@every 2562048h", 'failed to parse duration @every 2562048h: time: invalid duration "2562048h"'),
        ("@every x", 'failed to parse duration @every x: time: invalid duration "x"'),
        ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
        ("1/2/3 * * * *", "too many slashes: 1/2/3"),
        ("-1 * * * *", 'failed to parse int from : strconv.Atoi: parsing "": invalid syntax'),
        ("70/0 * * * *", "beginning of range (70) beyond end of range (59): 70/0"),
        ("* * * * 7", "end of range (7) above maximum (6): 7"),
        ("* * * *", "expected exactly 5 fields, found 4: [* * * *]"),
        ("61 * * * *", "end of range (61) above maximum (59): 61"),
        ("0 0 0 * *", "beginning of range (0) below minimum (1): 0"),
        ("5-3 * * * *", "beginning of range (5) beyond end of range (3): 5-3"),
        ("x * * * *", 'failed to parse int from x: strconv.Atoi: parsing "x": invalid syntax'),
        ("*/0 * * * *", "step of range should be a positive number: */0"),
        ("@sometimes", "unrecognized descriptor: @sometimes"),
        ("TZ=UTC * * * * *", "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"),
        (
            "9" * 5000 + " * * * *",
            f'failed to parse int from {"9" * 5000}: strconv.Atoi: parsing "{"9" * 5000}": value out of range',
        ),
    ],
)
def test_invalid_schedule_is_rejected(schedule: str, expected: str) -> None:
    assert create_errors(cron_job(schedule=schedule)) == [f'spec.schedule: Invalid value: "{schedule}": {expected}']


def test_time_zone_in_schedule_is_reported_after_parse_error() -> None:
    assert [item.partition('": ')[2] for item in create_errors(cron_job(schedule="TZ=Mars/Phobos * * * * *"))] == [
        "provided bad location Mars/Phobos: unknown time zone Mars/Phobos",
        "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
    ]


def test_cron_job_update_tolerates_existing_invalid_values() -> None:
    name = "c" * 53
    old, _, _ = run_create(cron_job(name, "TZ=UTC * * * * *", timeZone="Mars/Phobos"))
    body = cron_job(name, "TZ=UTC 1 * * * *", timeZone="Mars/Phobos")
    assert [item.partition('": ')[2] for item in update_errors(old, body)] == [
        "cannot use both timeZone field and TZ or CRON_TZ in schedule"
    ]
    del old["spec"]["timeZone"], body["spec"]["timeZone"]
    assert update_warnings(old, body) == [
        "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see "
        "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
    ]
    assert create_errors(cron_job("c" * 52)) == []
    assert create_errors(cron_job(name)) == [
        f'metadata.name: Invalid value: "{name}": must be no more than 52 characters'
    ]


def test_cron_job_template_rejects_manual_selector() -> None:
    errors = create_errors(
        cron_job(job={"manualSelector": True, "selector": {"matchLabels": {"a": "b"}}}, failedJobsHistoryLimit=-1)
    )
    assert errors == [
        'spec.jobTemplate.spec.selector: Invalid value: {"matchLabels":{"a":"b"}}: `selector` will be auto-generated',
        'spec.jobTemplate.spec.manualSelector: Unsupported value: true: supported values: "nil", "false"',
        f"spec.failedJobsHistoryLimit: Invalid value: -1: {NEGATIVE}",
    ]


def test_cron_job_failure_policy_condition_defaults_to_true() -> None:
    policy = {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]}
    stored = create_valid(cron_job(job={"podFailurePolicy": policy}))["spec"]["jobTemplate"]["spec"]["podFailurePolicy"]
    assert stored["rules"][0]["onPodConditions"] == [{"type": "DisruptionTarget", "status": "True"}]


START, LATER = "2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z"


COMPLETE = true_conditions("SuccessCriteriaMet", "Complete") | {"startTime": START, "completionTime": LATER}


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({}, COMPLETE, []),
        ({}, true_conditions("FailureTarget", "Failed") | {"startTime": START}, []),
        ({}, {"active": -1}, [f"status.active: Invalid value: -1: {NEGATIVE}"]),
        (
            {},
            true_conditions("Complete"),
            [
                "status.completionTime: Required value: completionTime is required for Complete jobs",
                "status.conditions: Invalid value: cannot set Complete=True condition without the "
                "SuccessCriteriaMet=true condition",
                "status.startTime: Required value: startTime is required for finished job",
            ],
        ),
        (
            {},
            true_conditions("Failed") | {"startTime": START, "active": 1},
            [
                "status.conditions: Invalid value: cannot set Failed=True condition without the FailureTarget=true "
                "condition",
                "status.active: Invalid value: 1: active>0 is invalid for finished job",
            ],
        ),
        (
            {"startTime": LATER},
            COMPLETE | {"startTime": LATER, "completionTime": START},
            [f'status.completionTime: Invalid value: "{START}": must be equal to or after `startTime`'],
        ),
        (
            {"startTime": START},
            {"completionTime": LATER},
            [
                f'status.completionTime: Invalid value: "{LATER}": cannot set completionTime when there is no '
                "Complete=True condition",
                "status.startTime: Invalid value: null: field is immutable for unsuspended job once set",
            ],
        ),
        (
            COMPLETE,
            {"startTime": START},
            [
                "status.conditions: Invalid value: cannot disable the terminal Complete=True condition",
                "status.conditions: Invalid value: cannot disable the SuccessCriteriaMet=True condition",
            ],
        ),
        (
            {"failed": 2, "succeeded": 2},
            {"failed": 1, "succeeded": 1},
            [
                "status.failed: Invalid value: 1: cannot decrease the failed counter",
                "status.succeeded: Invalid value: 1: cannot decrease the succeeded counter",
            ],
        ),
        ({}, {"ready": 2, "active": 1}, ["status.ready: Invalid value: 2: cannot set more ready pods than active"]),
        ({"ready": 2, "active": 1}, {"ready": 2, "active": 1, "failed": 1}, []),
        (
            {},
            {"completedIndexes": "0", "failedIndexes": "1"},
            [
                'status.completedIndexes: Invalid value: "0": cannot set non-empty completedIndexes when non-indexed '
                "completion mode",
                'status.failedIndexes: Invalid value: "1": cannot set non-null failedIndexes when backoffLimitPerIndex '
                "is null",
            ],
        ),
        (
            {},
            {"uncountedTerminatedPods": {"succeeded": ["a", "a"], "failed": [""]}},
            [
                'status.uncountedTerminatedPods.succeeded[1]: Duplicate value: "a"',
                'status.uncountedTerminatedPods.failed[0]: Invalid value: "": must not be empty',
            ],
        ),
        (
            {"startTime": START},
            true_conditions("SuccessCriteriaMet", "FailureTarget") | {"startTime": START},
            [
                "status.conditions: Invalid value: cannot set SuccessCriteriaMet=True and FailureTarget=true "
                "conditions",
            ],
        ),
    ],
)
def test_job_status_transitions_are_validated(before: JsonObject, after: JsonObject, expected: list[str]) -> None:
    spec = {"completions": 3, "parallelism": 1, "completionMode": "NonIndexed"}
    old = {"metadata": {"name": "j"}, "spec": spec, "status": before}
    assert error_texts(validate_job_status(old | {"status": after}, old)) == expected


@pytest.mark.parametrize(
    ("completed", "failed", "expected"),
    [
        ("0,2-3", "1", []),
        ("0-2", "2,4", ["failedIndexes and completedIndexes overlap at index: 2"]),
        ("0", "9", ['error parsing failedIndexes: too large index: "9"']),
        ("1,0", "", ["error parsing completedIndexes: non-increasing order, previous: 1, current: 0"]),
    ],
)
def test_job_status_indexes_are_validated(completed: str, failed: str, expected: list[str]) -> None:
    spec = {"completions": 5, "parallelism": 5, "completionMode": "Indexed", "backoffLimitPerIndex": 1}
    job = {"metadata": {"name": "j"}, "spec": spec, "status": {"completedIndexes": completed, "failedIndexes": failed}}
    errors = validate_job_status(job, job | {"status": {}})
    assert [item.message.partition('": ')[2] for item in errors] == expected


def test_index_sets_merge_intersect_and_list_gaps() -> None:
    indexes = parse_indexes("5-6,2,0-1,9", limit=9)
    assert format_indexes(indexes) == "0-2,5,6"
    assert len(indexes) == 5
    assert [index for index in range(10) if index in indexes] == [0, 1, 2, 5, 6]
    assert list(indexes.iter_missing(8)) == [3, 4, 7]
    assert format_indexes(indexes & parse_indexes("2-5")) == "2,5"
    assert format_indexes(indexes.select_below(5)) == "0-2"
