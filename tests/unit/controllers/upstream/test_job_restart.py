"""A restarted Job controller acts on the failures that its predecessor has counted."""

from kube32_controllers.upstream.job.controller import UpstreamJobController

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import JOBS, PODS
from kube32_sim.client.runtime.controller import Create, Patch
from tests.support.workload_objects import NOW, FakeLister, actions_of
from tests.unit.controllers.job_helpers import conditions, job_pod, make_job, merge

SELECTOR = {"matchLabels": {"app": "web"}}


def build_counted_pod(job, *, exit_code, finished_at):
    pod = job_pod(job, "Failed" if exit_code else "Succeeded", tracked=False)
    terminated = {"exitCode": exit_code, "finishedAt": format_rfc3339(finished_at)}
    pod["status"]["containerStatuses"] = [{"name": "main", "state": {"terminated": terminated}}]
    return pod


def reconcile_after_restart(job, pods):
    return UpstreamJobController().reconcile("default/sum", FakeLister({JOBS: [job], PODS: pods}), NOW)


def test_backoff_continues():
    job = make_job(selector=SELECTOR)
    job["status"]["failed"] = 2
    pods = [build_counted_pod(job, exit_code=1, finished_at=NOW - age) for age in (300, 5)]
    result = reconcile_after_restart(job, pods)
    assert not actions_of(result, Create)
    assert result.requeue_at == NOW + 15  # The delay after a second failure is 20 seconds.


def test_later_success_does_not_hide_a_failure_that_fails_the_job():
    rule = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}
    job = make_job(selector=SELECTOR, completions=2, podFailurePolicy={"rules": [rule]})
    job["status"] |= {"failed": 1, "succeeded": 1}
    failed = build_counted_pod(job, exit_code=42, finished_at=NOW - 300)
    succeeded = build_counted_pod(job, exit_code=0, finished_at=NOW - 5)
    for action in actions_of(reconcile_after_restart(job, [failed, succeeded]), Patch):
        merge(job, action.patch)
    assert conditions(job)["Failed"] == ("True", "PodFailurePolicy")
