"""Tests for the backoff before a Job replaces failed pods."""

import pytest
from kube32_controllers.upstream.job.policies import FAILURE_COUNT_ANNOTATION, WHOLE_JOB, compute_backoff_deadlines

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client.runtime.controller import Create
from tests.support.workload_objects import NOW, actions_of
from tests.unit.controllers.job_helpers import job_pod, make_job, step


def finished_pod(job, phase, ago, **options):
    pod = job_pod(job, phase, tracked=False, age=ago + 5, **options)
    terminated = {"exitCode": int(phase == "Failed"), "finishedAt": format_rfc3339(NOW - ago)}
    pod["status"]["containerStatuses"] = [{"name": "app", "state": {"terminated": terminated}}]
    return pod


@pytest.mark.parametrize(("failures", "wait"), [(0, 0), (1, 10), (2, 20), (6, 320), (7, 600), (500, 600)])
def test_backoff_doubles_from_first_failure(failures, wait):
    job = make_job()
    pods = [finished_pod(job, "Failed", 0) for _ in range(failures)]
    assert compute_backoff_deadlines(job, pods, NOW) == ({WHOLE_JOB: NOW + wait} if wait else {})


def test_backoff_counts_from_last_failure_and_expires():
    job = make_job()
    pods = [finished_pod(job, "Failed", ago) for ago in (30, 14)]
    assert compute_backoff_deadlines(job, pods, NOW) == {WHOLE_JOB: NOW + 6}
    assert compute_backoff_deadlines(job, pods, NOW + 6) == {}


def test_success_resets_backoff():
    job = make_job()
    pods = [
        *(finished_pod(job, "Failed", 20) for _ in range(20)),
        finished_pod(job, "Succeeded", 10),
        finished_pod(job, "Failed", 0),
    ]
    assert compute_backoff_deadlines(job, pods, NOW) == {WHOLE_JOB: NOW + 10}
    pods.append(job_pod(job, "Failed", age=10))  # created in the second of the success, so it counts
    assert compute_backoff_deadlines(job, pods, NOW) == {WHOLE_JOB: NOW + 20}


def test_pod_that_never_ran_uses_creation_time():
    job = make_job()
    assert compute_backoff_deadlines(job, [job_pod(job, "Failed", age=3)], NOW) == {WHOLE_JOB: NOW + 7}


def test_per_index_limit_gives_per_index_backoff():
    job = make_job(completionMode="Indexed", completions=3, parallelism=3, backoffLimit=99, backoffLimitPerIndex=9)
    pods = [finished_pod(job, "Failed", 0, index=1), finished_pod(job, "Failed", 10, index=2)]
    assert compute_backoff_deadlines(job, pods, NOW) == {1: NOW + 10}
    assert compute_backoff_deadlines(job, [finished_pod(job, "Failed", 0, index=None)], NOW) == {}
    result = step(job, pods)
    assert sorted(create.obj["metadata"]["generateName"] for create in actions_of(result, Create)) == [
        "sum-0-",
        "sum-2-",
    ]
    assert result.requeue_at == NOW + 10


def test_job_is_requeued_after_backoff():
    job = make_job(backoffLimit=99)
    pods = [finished_pod(job, "Failed", 0)]
    result = step(job, pods)
    assert (actions_of(result, Create), result.requeue_at) == ([], NOW + 10)
    assert len(actions_of(step(job, pods, NOW + 10), Create)) == 1


def test_index_that_backs_off_keeps_its_slot():
    job = make_job(completionMode="Indexed", completions=3, parallelism=2, backoffLimit=99, backoffLimitPerIndex=9)
    result = step(job, [finished_pod(job, "Failed", 0, index=0)])
    assert [create.obj["metadata"]["generateName"] for create in actions_of(result, Create)] == ["sum-1-"]
    assert result.requeue_at == NOW + 10


def test_per_index_backoff_counts_failures_of_deleted_pods():
    job = make_job(completionMode="Indexed", completions=1, backoffLimit=99, backoffLimitPerIndex=9)
    pod = finished_pod(job, "Failed", 0, index=0)
    pod["metadata"]["annotations"][FAILURE_COUNT_ANNOTATION] = "2"
    assert compute_backoff_deadlines(job, [pod], NOW) == {0: NOW + 40}


def test_pod_with_container_that_never_ran_backs_off_from_becoming_unready():
    job = make_job()
    pod = finished_pod(job, "Failed", 0)
    pod["status"]["containerStatuses"].append({"name": "other", "state": {"waiting": {}}})
    pod["status"]["conditions"] = [{"type": "Ready", "status": "False", "lastTransitionTime": format_rfc3339(NOW - 2)}]
    assert compute_backoff_deadlines(job, [pod], NOW) == {WHOLE_JOB: NOW + 8}


@pytest.mark.parametrize(("restart_policy", "wait"), [("Always", 10), (None, 6)])
def test_backoff_counts_from_the_exit_of_an_init_container_only_if_it_is_a_sidecar(restart_policy, wait):
    job = make_job()
    pod = finished_pod(job, "Failed", 4, initContainers=[{"name": "i", "restartPolicy": restart_policy}])
    state = {"terminated": {"finishedAt": format_rfc3339(NOW)}}
    pod["status"]["initContainerStatuses"] = [{"name": "i", "state": state}]
    assert compute_backoff_deadlines(job, [pod], NOW) == {WHOLE_JOB: NOW + wait}
