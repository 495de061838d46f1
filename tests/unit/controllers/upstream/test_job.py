"""Tests for the Job controller's pod creation, pod counting and conditions."""

import pytest
from kube32_controllers.common.job import JobController
from kube32_controllers.upstream.job.pods import INDEX_ANNOTATION
from kube32_controllers.upstream.job.sync import reconcile_job
from kube32_controllers.upstream.ttl_after_finished import reconcile_ttl

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import JOBS, PODS
from kube32_sim.client.runtime.controller import Create, Delete, Emit, Patch
from tests.support.objects import container, with_metadata
from tests.support.workload_objects import NOW, FakeLister, actions_of, template
from tests.unit.controllers.job_helpers import conditions, job_pod, make_job, merge, step


def events(result):
    return [event.reason for event in actions_of(result, Emit)]


@pytest.mark.parametrize(
    ("completions", "parallelism", "succeeded", "running", "started"),
    [(1, 1, 0, 0, 1), (5, 2, 0, 0, 2), (5, 2, 0, 1, 1), (5, 2, 4, 0, 1), (5, 9, 3, 1, 1), (5, 0, 0, 0, 0)],
)
def test_active_pods_are_limited_by_parallelism_and_remaining_completions(
    completions, parallelism, succeeded, running, started
):
    job = make_job(completions=completions, parallelism=parallelism)
    job["status"]["succeeded"] = succeeded
    assert len(actions_of(reconcile_job(job, [job_pod(job) for _ in range(running)], NOW), Create)) == started


def test_succeeded_pod_completes_job():
    job = make_job()
    step(job, [])
    pod = job_pod(job, "Succeeded")
    result = step(job, [pod], NOW + 9)
    assert conditions(job) == {
        "SuccessCriteriaMet": ("True", "CompletionsReached"),
        "Complete": ("True", "CompletionsReached"),
    }
    assert job["status"]["succeeded"] == 1
    assert job["status"]["completionTime"] == format_rfc3339(NOW + 9)
    assert events(result) == ["Completed"]
    assert "finalizers" not in pod["metadata"]
    assert reconcile_job(job, [pod], NOW + 10).actions == ()


def test_finished_pod_is_recorded_then_released_then_counted():
    job = make_job(completions=2)
    pod = job_pod(job, "Succeeded", name="p")
    first, second, third = actions_of(reconcile_job(job, [pod], NOW), Patch)
    assert first.patch["status"]["uncountedTerminatedPods"] == {"succeeded": ["uid-p"]}
    assert second.resource == PODS
    assert second.patch["metadata"] == {"resourceVersion": "7", "finalizers": None}
    assert third.patch["status"]["succeeded"] == 1
    assert third.patch["status"]["uncountedTerminatedPods"] == {"succeeded": None}


@pytest.mark.parametrize("done", [0, 1, 2, 3])
def test_pod_is_counted_once_if_reconcile_is_interrupted(done):
    job = make_job(completions=2)
    pod = job_pod(job, "Succeeded")
    for action in actions_of(reconcile_job(job, [pod], NOW), Patch)[:done]:
        merge(pod if action.resource == PODS else job, action.patch)
    step(job, [pod])
    step(job, [])
    assert job["status"]["succeeded"] == 1
    assert job["status"]["uncountedTerminatedPods"] == {}


def test_deleted_succeeded_pod_stays_counted():
    job = make_job(completions=2)
    step(job, [job_pod(job, "Succeeded")])
    assert len(actions_of(step(job, []), Create)) == 1
    assert job["status"]["succeeded"] == 1


def test_failures_beyond_the_backoff_limit_fail_the_job():
    job = make_job(backoffLimit=1, parallelism=2, completions=2)
    failed = [job_pod(job, "Failed")]
    assert len(actions_of(step(job, failed), Create)) == 2
    assert conditions(job) == {}
    running = job_pod(job, name="still-running")
    result = step(job, [*failed, job_pod(job, "Failed"), running])
    assert [action.name for action in actions_of(result, Delete)] == ["still-running"]
    assert actions_of(result, Create) == []
    assert conditions(job) == {"FailureTarget": ("True", "BackoffLimitExceeded")}
    step(job, [running])
    assert "Failed" not in conditions(job)
    result = step(job, [])
    assert conditions(job)["Failed"] == ("True", "BackoffLimitExceeded")
    assert events(result) == ["BackoffLimitExceeded"]
    assert job["status"]["failed"] == 3
    assert "completionTime" not in job["status"]


def test_the_backoff_limit_is_six_by_default():
    job = make_job()
    del job["spec"]["backoffLimit"]
    job["status"]["failed"] = 5
    step(job, [job_pod(job, "Failed")])
    assert conditions(job) == {}
    step(job, [job_pod(job, "Failed")])
    assert conditions(job)["Failed"] == ("True", "BackoffLimitExceeded")


@pytest.mark.parametrize(("limit", "restarts", "fails"), [(0, 0, False), (0, 1, True), (3, 2, False), (3, 3, True)])
@pytest.mark.parametrize("field", ["containerStatuses", "initContainerStatuses"])
def test_container_restarts_count_against_backoff_limit(field, limit, restarts, fails):
    job = make_job(backoffLimit=limit, template=template(restartPolicy="OnFailure"))
    pod = job_pod(job)
    pod["status"][field] = [{"name": "app", "restartCount": restarts}]
    step(job, [pod])
    assert ("FailureTarget" in conditions(job)) == fails
    assert "failed" not in job["status"]


def test_terminating_pod_counts_as_failed_and_is_replaced():
    job = make_job()
    result = step(job, [job_pod(job, deleting=True)], NOW + 60)
    assert len(actions_of(result, Create)) == 1
    assert job["status"]["failed"] == 1
    assert job["status"]["terminating"] == 1


def test_replacement_policy_failed_waits_for_termination():
    job = make_job(podReplacementPolicy="Failed")
    terminating = job_pod(job, deleting=True)
    assert actions_of(step(job, [terminating]), Create) == []
    assert "failed" not in job["status"]
    terminating["metadata"]["deletionGracePeriodSeconds"] = 0
    step(job, [terminating])
    assert len(actions_of(step(job, []), Create)) == 1
    assert job["status"]["failed"] == 1


def test_lowering_parallelism_deletes_pods_without_counting_failures():
    job = make_job(parallelism=1, completions=5)
    pods = [job_pod(job, age=age) for age in (30, 20)]
    result = step(job, pods)
    assert [action.name for action in actions_of(result, Delete)] == [pods[1]["metadata"]["name"]]
    step(job, pods)
    assert "failed" not in job["status"]


def test_surplus_pods_that_made_the_least_progress_are_deleted_first():
    job = make_job(parallelism=0)
    pods = [job_pod(job, name="a", ready=True), job_pod(job, name="b"), job_pod(job, "Pending", name="c")]
    result = step(job, [*pods, job_pod(job, "Pending", name="d", node="")])
    assert [action.name for action in actions_of(result, Delete)] == ["d", "c", "b", "a"]


def test_ttl_deletes_finished_job():
    job = make_job(ttlSecondsAfterFinished=30)
    step(job, [job_pod(job, "Succeeded")])
    result = reconcile_ttl(job, NOW + 10)
    assert (result.actions, result.requeue_at) == ((), NOW + 30)
    (deletion,) = reconcile_ttl(job, NOW + 30).actions
    assert (deletion.resource, deletion.name, deletion.propagation) == (JOBS, "sum", "Foreground")


def test_ttl_is_ignored_without_finish_time():
    job = make_job(ttlSecondsAfterFinished=30)
    step(job, [job_pod(job, "Succeeded")])
    for condition in job["status"]["conditions"]:
        condition["lastTransitionTime"] = None
    assert reconcile_ttl(job, NOW + 3600).actions == ()


def test_indexed_pod_keeps_its_own_index_variable():
    env = {"name": "JOB_COMPLETION_INDEX", "value": "mine"}
    job = make_job(completionMode="Indexed", template=template(containers=[container(env=[env])]))
    (create,) = actions_of(step(job, []), Create)
    assert create.obj["spec"]["containers"][0]["env"] == [env]


def test_long_job_name_is_shortened_to_keep_the_index():
    job = with_metadata(make_job(completionMode="Indexed"), name="x" * 60)
    (create,) = actions_of(step(job, []), Create)
    assert create.obj["metadata"]["generateName"] == "x" * 55 + "-0-"


def test_duplicate_and_out_of_range_index_pods_are_deleted():
    job = make_job(completionMode="Indexed", completions=2, parallelism=2)
    pods = [job_pod(job, index=0, age=50), job_pod(job, index=0, age=20), job_pod(job, index=2), job_pod(job)]
    result = reconcile_job(job, pods, NOW)
    assert {action.name for action in actions_of(result, Delete)} == {pod["metadata"]["name"] for pod in pods[1:]}
    assert [create.obj["metadata"]["labels"][INDEX_ANNOTATION] for create in actions_of(result, Create)] == ["1"]


def test_pods_of_deleted_job_are_released_and_deleted():
    job = make_job()
    pod = job_pod(job)
    lister, controller = FakeLister({PODS: [pod]}), JobController()
    (key,) = controller.map_to_keys(PODS, pod, lister)
    assert list(controller.map_to_keys(JOBS, job, lister)) == [key]
    release, deletion = controller.reconcile(key, lister, NOW).actions
    assert release.patch["metadata"]["finalizers"] is None
    assert deletion.name == pod["metadata"]["name"]


def test_orphaned_pod_loses_tracking_finalizer():
    pod = job_pod(make_job())
    del pod["metadata"]["ownerReferences"]
    lister, controller = FakeLister({PODS: [pod]}), JobController()
    (key,) = controller.map_to_keys(PODS, pod, lister)
    (release,) = controller.reconcile(key, lister, NOW).actions
    assert release.patch["metadata"]["finalizers"] is None
    merge(pod, release.patch)
    assert controller.reconcile(key, lister, NOW).actions == ()
    assert controller.reconcile(key, FakeLister({}), NOW).actions == ()
