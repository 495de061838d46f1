"""Test the validation of Indexed Job policies and of updates to suspended Jobs."""

import copy
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.batch.validation import validate_job_spec, validate_job_spec_update


def spec(**fields: Any) -> JsonObject:
    container = {"name": "c", "image": "i", "imagePullPolicy": "Always", "terminationMessagePolicy": "File"}
    pod: JsonObject = {"containers": [container], "restartPolicy": "Never", "dnsPolicy": "ClusterFirst"}
    pod["terminationGracePeriodSeconds"] = 30
    return {"completionMode": "Indexed", "completions": 5, "template": {"spec": pod}, **fields}


def spec_errors(body: JsonObject) -> list[str]:
    return [f"{error.field}: {error.message}" for error in validate_job_spec(body, "spec")]


RULE = "spec.successPolicy.rules[0]"


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"succeededIndexes": "0-2,4"}, ""),
        ({"succeededIndexes": "0-2,4", "succeededCount": 4}, ""),
        ({}, ": Required value: at least one of succeededCount or succeededIndexes must be specified"),
        (
            {"succeededIndexes": "a"},
            '.succeededIndexes: Invalid value: "a": error parsing succeededIndexes: cannot convert string to integer '
            'for index: "a"',
        ),
        (
            {"succeededIndexes": "3-5"},
            '.succeededIndexes: Invalid value: "3-5": error parsing succeededIndexes: too large index: "5"',
        ),
        (
            {"succeededIndexes": "2-2"},
            '.succeededIndexes: Invalid value: "2-2": error parsing succeededIndexes: non-increasing order, previous: '
            "2, current: 2",
        ),
        (
            {"succeededIndexes": "3,1"},
            '.succeededIndexes: Invalid value: "3,1": error parsing succeededIndexes: non-increasing order, previous: '
            "3, current: 1",
        ),
        (
            {"succeededIndexes": "1-2-3"},
            '.succeededIndexes: Invalid value: "1-2-3": error parsing succeededIndexes: the fragment "1-2-3" violates '
            "the requirement that an index interval can have at most two parts separated by '-'",
        ),
        (
            {"succeededIndexes": "9" * 5000},
            f'.succeededIndexes: Invalid value: "{"9" * 5000}": error parsing succeededIndexes: too large index: '
            f'"{"9" * 5000}"',
        ),
        (
            {"succeededCount": -1},
            ".succeededCount: Invalid value: -1: must be greater than or equal to 0",
        ),
        (
            {"succeededCount": 6},
            ".succeededCount: Invalid value: 6: must be less than or equal to 5 (the number of specified completions)",
        ),
        (
            {"succeededIndexes": "0-2", "succeededCount": 4},
            ".succeededCount: Invalid value: 4: must be less than or equal to 3 (the number of indexes in the "
            "specified succeededIndexes field)",
        ),
    ],
)
def test_success_policy_rules_are_validated(rule: JsonObject, expected: str) -> None:
    assert spec_errors(spec(successPolicy={"rules": [rule]})) == ([RULE + expected] if expected else [])


def test_oversized_succeeded_indexes_reports_length_and_parse_errors() -> None:
    assert spec_errors(spec(successPolicy={"rules": [{"succeededIndexes": "0," * 40_000}]})) == [
        f"{RULE}.succeededIndexes: Too long: may not be more than 65536 bytes",
        f'{RULE}.succeededIndexes: Invalid value: "{"0," * 40_000}": error parsing succeededIndexes: non-increasing '
        "order, previous: 0, current: 0",
    ]


LARGE_JOB_SUFFIX = "when completions are above 100000 and used with backoff limit per index"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"maxFailedIndexes": 5, "backoffLimitPerIndex": 1}, []),
        ({"completions": 200_000, "backoffLimitPerIndex": 1, "maxFailedIndexes": 10_000, "parallelism": 10_000}, []),
        (
            {"completions": 200_000, "backoffLimitPerIndex": 1},
            ["spec.maxFailedIndexes: Required value: must be specified when completions is above 100000"],
        ),
        (
            {"completions": 200_000, "backoffLimitPerIndex": 1, "maxFailedIndexes": 10_001, "parallelism": 10_001},
            [
                f"spec.parallelism: Invalid value: 10001: must be less than or equal to 10000 {LARGE_JOB_SUFFIX}",
                f"spec.maxFailedIndexes: Invalid value: 10001: must be less than or equal to 10000 {LARGE_JOB_SUFFIX}",
            ],
        ),
    ],
)
def test_large_indexed_job_limits_max_failed_indexes_and_parallelism(fields: JsonObject, expected: list[str]) -> None:
    assert spec_errors(spec(**fields)) == expected


def rejected_fields(old: JsonObject, **template: Any) -> list[str]:
    """Return the fields that are rejected when a Job's pod template is updated with `template`."""
    new = copy.deepcopy(old)
    new["spec"]["template"]["spec"].update(template)
    return [error.field for error in validate_job_spec_update(new, old)]


def job(*, suspend: bool = True, **status: Any) -> JsonObject:
    return {"metadata": {"name": "j"}, "spec": spec(suspend=suspend), "status": status}


SUSPENDED = {"conditions": [{"type": "Suspended", "status": "True"}]}
STARTED = {"startTime": "2026-01-01T00:00:00Z"}


@pytest.mark.parametrize(
    ("old", "mutable"),
    [
        (job(), True),
        (job(**STARTED, **SUSPENDED), True),
        (job(**STARTED), False),
        (job(active=1, **SUSPENDED), False),
        (job(suspend=False), False),
    ],
)
def test_scheduling_fields_and_resources_are_mutable_only_while_suspended(old: JsonObject, mutable: bool) -> None:
    larger = [{**old["spec"]["template"]["spec"]["containers"][0], "resources": {"limits": {"memory": "1Ki"}}}]
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": []}}}
    for change in ({"nodeSelector": {"a": "b"}}, {"containers": larger}, {"affinity": affinity}):
        assert rejected_fields(old, **change) == ([] if mutable else ["spec.template"])


def test_other_template_fields_stay_immutable_while_suspended() -> None:
    other = [{**job()["spec"]["template"]["spec"]["containers"][0], "image": "j"}]
    for change in ({"containers": other}, {"hostname": "h"}, {"affinity": {"podAffinity": {"x": []}}}):
        assert rejected_fields(job(), **change) == ["spec.template.spec"]
