"""Test the boundaries in single passes of kube32's Job controller."""

from kube32_controllers.kube32.job import reconcile_job

from kube32_sim.client.runtime.controller import Create, Delete
from tests.support.objects import with_metadata
from tests.support.workload_objects import NOW, actions_of, status_patch, template
from tests.unit.controllers.job_helpers import job_pod, make_job


def test_job_ignores_terminating_pods_and_keeps_surplus_ones():
    job = make_job(parallelism=1)
    pods = [job_pod(job, ready=True), job_pod(job), job_pod(job, "Succeeded", deleting=True)]
    pods.append(job_pod(job, "Pending", ready=True))  # Only running pods count as ready.
    status = status_patch(reconcile_job(job, pods, NOW))["status"]
    assert status == {"active": 3, "ready": 1, "succeeded": 0, "failed": 0, "startTime": "2026-01-01T00:00:00Z"}


def test_job_with_zero_completions_runs_one_pod_and_ignores_its_node_name():
    job = make_job(completions=0, parallelism=3, template=template(nodeName="a"))
    (creation,) = actions_of(reconcile_job(job, [], NOW), Create)
    assert "nodeName" not in creation.obj["spec"]


def test_terminating_job_creates_no_pods():
    job = with_metadata(make_job(), deletionTimestamp="2026-01-01T00:00:00Z")
    assert actions_of(reconcile_job(job, [], NOW), Create) == []


def test_completed_job_keeps_its_running_pods():
    job = make_job()
    assert actions_of(reconcile_job(job, [job_pod(job, "Succeeded"), job_pod(job)], NOW), Delete) == []
