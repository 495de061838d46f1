"""Tests for a Job's podFailurePolicy, backoffLimitPerIndex and successPolicy."""

import pytest
from kube32_controllers.upstream.job.policies import IGNORED_COUNT_ANNOTATION, match_pod_failure_policy

from kube32_sim.client.runtime.controller import Create
from tests.support.workload_objects import actions_of
from tests.unit.controllers.job_helpers import conditions, job_pod, make_job, step


def failed_pod(job, code=1, **options):
    pod = job_pod(job, "Failed", **options)
    pod["status"]["containerStatuses"] = [{"name": "app", "state": {"terminated": {"exitCode": code}}}]
    return pod


def exit_rule(action, operator="In", values=(42,), **extra):
    return {"action": action, "onExitCodes": {"operator": operator, "values": list(values), **extra}}


def with_rules(*rules, **spec):
    return make_job(podFailurePolicy={"rules": list(rules)}, podReplacementPolicy="Failed", **spec)


@pytest.mark.parametrize(
    ("rule", "code", "action"),
    [
        (exit_rule("FailJob"), 42, "FailJob"),
        (exit_rule("FailJob"), 1, "Count"),
        (exit_rule("FailJob", "NotIn"), 1, "FailJob"),
        (exit_rule("FailJob", "NotIn"), 42, "Count"),
        (exit_rule("FailJob", "NotIn"), 0, "Count"),
        (exit_rule("Ignore", containerName="app"), 42, "Ignore"),
        (exit_rule("Ignore", containerName="other"), 42, "Count"),
    ],
)
def test_exit_code_rules_select_action(rule, code, action):
    job = with_rules(rule)
    assert match_pod_failure_policy(job, failed_pod(job, code))[0] == action


def test_policy_without_rules_counts_failure():
    job = make_job(podFailurePolicy={"rules": None}, podReplacementPolicy="Failed")
    assert match_pod_failure_policy(job, failed_pod(job)) == ("Count", "")


def test_first_matching_rule_wins():
    job = with_rules(exit_rule("Count"), exit_rule("FailJob", values=(42, 43)))
    assert match_pod_failure_policy(job, failed_pod(job, 42))[0] == "Count"
    assert match_pod_failure_policy(job, failed_pod(job, 43))[0] == "FailJob"


def test_an_ignored_failure_is_replaced_and_not_counted():
    rule = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}
    job = with_rules(rule, backoffLimit=0)
    pod = failed_pod(job)
    pod["status"]["conditions"] = [{"type": "DisruptionTarget", "status": "False"}]
    assert match_pod_failure_policy(job, pod) == ("Count", "")
    pod["status"]["conditions"] = [{"type": "DisruptionTarget", "status": "True"}]
    assert len(actions_of(step(job, [pod]), Create)) == 1
    assert "finalizers" not in pod["metadata"]
    assert "failed" not in job["status"]


def indexed(**spec):
    return make_job(completionMode="Indexed", backoffLimit=2**31 - 1, **spec)


def test_exceeding_max_failed_indexes_fails_job():
    job = indexed(completions=5, parallelism=2, backoffLimitPerIndex=0, maxFailedIndexes=1)
    pods = [failed_pod(job, index=0)]
    step(job, pods)
    assert conditions(job) == {}
    step(job, [*pods, failed_pod(job, index=1)])
    assert conditions(job)["Failed"] == ("True", "MaxFailedIndexesExceeded")


@pytest.mark.parametrize(
    ("rule", "done", "met"),
    [
        ({"succeededIndexes": "0,2"}, [0, 2], True),
        ({"succeededIndexes": "0,2"}, [0, 1], False),
        ({"succeededCount": 2}, [1, 3], True),
        ({"succeededCount": 2}, [1], False),
        ({"succeededIndexes": "0-2", "succeededCount": 1}, [1], True),
        ({"succeededIndexes": "0-2", "succeededCount": 1}, [3], False),
    ],
)
def test_success_policy_completes_job_early(rule, done, met):
    job = indexed(completions=4, parallelism=4, successPolicy={"rules": [rule]})
    step(job, [job_pod(job, "Succeeded", index=index) for index in done])
    assert (conditions(job).get("Complete") == ("True", "SuccessPolicy")) is met
    if met:
        assert job["status"]["conditions"][0]["message"] == "Matched rules at index 0"


def test_terminating_pod_does_not_fail_its_index_before_the_failure_policy_applies():
    job = with_rules(exit_rule("Ignore"), completionMode="Indexed", backoffLimitPerIndex=0)
    step(job, [job_pod(job, index=0, deleting=True)])
    (create,) = actions_of(step(job, [failed_pod(job, 42, index=0)]), Create)
    assert create.obj["metadata"]["annotations"][IGNORED_COUNT_ANNOTATION] == "1"


@pytest.mark.parametrize("policy", ["Failed", "TerminatingOrFailed"])
def test_pods_deleted_by_failed_job_count_as_failed_without_failing_their_indexes(policy):
    job = indexed(completions=2, parallelism=2, backoffLimitPerIndex=0, maxFailedIndexes=0, podReplacementPolicy=policy)
    pods = [failed_pod(job, index=0), job_pod(job, index=1)]
    step(job, pods)
    step(job, pods)
    assert (job["status"]["failed"], job["status"]["failedIndexes"]) == (2, "0")


def test_terminating_job_stops_tracking_its_pods():
    job = make_job()
    job["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    step(job, [pod := job_pod(job)])
    assert "finalizers" not in pod["metadata"]
