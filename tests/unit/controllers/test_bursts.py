"""Test that one reconcile creates or deletes at most a burst of pods, with accurate status and events."""

import pytest
from kube32_controllers.daemonset import reconcile_daemonset
from kube32_controllers.deployment.controller import DeploymentController, reconcile_deployment
from kube32_controllers.job.controller import JobController, reconcile_job
from kube32_controllers.job.indexes import parse_indexes, to_index_set
from kube32_controllers.util.pod_control import (
    BURST,
    PENDING_THRESHOLD,
    THROTTLE_SECONDS,
    creation_budget,
    delete_orphaned_pods,
)

from kube32_sim.apimachinery.util.clock import rfc3339
from kube32_sim.client import DEPLOYMENTS, EVENTS, PODS
from kube32_sim.client.runtime.controller import Create, Delete, Emit, Patch
from tests.support.control_plane import control_plane
from tests.support.workload_objects import (
    NOW,
    FakeLister,
    deployment_pod,
    make_daemonset,
    make_deployment,
    make_node,
    make_pod,
)
from tests.unit.controllers.job_helpers import job_pod, make_job

MAX_INT32 = 2**31 - 1


def actions_of(result, kind):
    return [action for action in result.actions if isinstance(action, kind)]


def pods_of(deployment, number, **options):
    return [deployment_pod(deployment, **options) for _ in range(number)]


def test_huge_deployment_creates_one_burst_and_reports_full_scale():
    result = reconcile_deployment(make_deployment(MAX_INT32), [], NOW)
    assert len(actions_of(result, Create)) == BURST
    (event,) = actions_of(result, Emit)
    assert event.message == f"Scaled up deployment web from 0 to {MAX_INT32}"
    (patch,) = actions_of(result, Patch)
    assert patch.patch["status"]["unavailableReplicas"] == MAX_INT32


def test_later_bursts_emit_no_events():
    for seen, left in ((BURST, BURST), (2 * BURST - 10, 10)):
        deployment = make_deployment(2 * BURST, settled=True)
        deployment["status"]["replicas"] = seen - BURST
        result = reconcile_deployment(deployment, pods_of(deployment, seen, ready=True), NOW)
        creates = actions_of(result, Create)
        assert len(creates) == left
        assert all(create.succeeded is None for create in creates)
        assert not actions_of(result, Emit)


def test_replacement_pod_of_large_deployment_emits_event():
    deployment = make_deployment(2 * BURST, settled=True)
    deployment["status"]["replicas"] = 2 * BURST
    result = reconcile_deployment(deployment, pods_of(deployment, 2 * BURST - 1, ready=True), NOW)
    (create,) = actions_of(result, Create)
    assert create.succeeded is not None


def test_scale_down_deletes_one_burst_and_reports_full_scale():
    deployment = make_deployment(0, settled=True)
    deployment["metadata"]["generation"] = 2
    result = reconcile_deployment(deployment, pods_of(deployment, 3 * BURST), NOW)
    assert len(actions_of(result, Delete)) == BURST
    (event,) = actions_of(result, Emit)
    assert event.message == f"Scaled down deployment web from {3 * BURST} to 0"


def test_orphaned_pods_are_deleted_in_bursts():
    deployment = make_deployment()
    lister = FakeLister({PODS: pods_of(deployment, 2 * BURST)})
    assert len(delete_orphaned_pods(lister, "Deployment", "default/web/uid-web").actions) == BURST


def test_many_pending_pods_throttle_creation():
    deployment = make_deployment(MAX_INT32, settled=True)
    pending = pods_of(deployment, PENDING_THRESHOLD - 1, age=3.0)
    assert creation_budget(pending, NOW) == (BURST, None)
    pending += pods_of(deployment, 1, age=3.0)
    due = NOW - 3.0 + THROTTLE_SECONDS
    result = reconcile_deployment(deployment, pending, NOW)
    assert not actions_of(result, Create)
    assert result.requeue_at == due
    assert len(actions_of(reconcile_deployment(deployment, pending, due), Create)) == BURST
    assert creation_budget(pending * 2, due + 2.9 * THROTTLE_SECONDS) == (0, NOW - 3.0 + 4 * THROTTLE_SECONDS)
    for pod in pending:
        pod["spec"]["nodeName"] = "esp32-0"
    assert creation_budget(pending, NOW) == (BURST, None)


@pytest.mark.slow
async def test_repeated_bursts_complete_scale_up_and_down():
    number = 2 * BURST + 7
    async with control_plane() as plane:
        plane.run(DeploymentController(), 1.0)
        obj = make_deployment(number)
        metadata = {"name": "web", "namespace": "default"}
        await plane.client.create(DEPLOYMENTS, "default", {"metadata": metadata, "spec": obj["spec"]})
        for pods in (2 * BURST, number):  # one burst immediately, then one per second
            await plane.clock.advance(1.0)
            assert len(plane.view.list(PODS)) == pods
        await plane.clock.advance(1.0)
        status = plane.view.get(DEPLOYMENTS, "default", "web")["status"]
        assert status["replicas"] == status["updatedReplicas"] == status["unavailableReplicas"] == number
        messages = [event["message"] for event in plane.view.list(EVENTS) if event["involvedObject"]["kind"] != "Pod"]
        assert messages == [f"Scaled up deployment web from 0 to {number}"]
        await plane.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 0}})
        await plane.clock.advance(4.0)
        assert not plane.view.list(PODS)
        assert plane.view.get(DEPLOYMENTS, "default", "web")["status"].get("replicas", 0) == 0


def test_a_job_starts_and_stops_one_burst_at_a_time():
    job = make_job(parallelism=MAX_INT32, completions=MAX_INT32)
    assert len(actions_of(reconcile_job(job, [], NOW), Create)) == BURST
    running = [job_pod(job) for _ in range(2 * BURST)]
    assert len(actions_of(reconcile_job(job, running, NOW), Create)) == BURST
    for change in ({"suspend": True}, {"parallelism": 0}, {"activeDeadlineSeconds": 1}):
        stopped = make_job(**{"parallelism": MAX_INT32, "completions": MAX_INT32} | change)
        stopped["status"]["startTime"] = rfc3339(NOW - 10)
        result = reconcile_job(stopped, running, NOW)
        assert len(actions_of(result, Delete)) == BURST
        assert not actions_of(result, Create)


def test_throttled_job_is_requeued():
    job = make_job(parallelism=MAX_INT32, completions=MAX_INT32)
    pending = [make_pod(job, "Job", age=3.0) for _ in range(PENDING_THRESHOLD)]
    result = reconcile_job(job, pending, NOW)
    assert not actions_of(result, Create)
    assert result.requeue_at == NOW - 3.0 + THROTTLE_SECONDS


def test_huge_indexed_job_starts_lowest_free_indexes():
    rules = [{"succeededIndexes": "0-1999999999", "succeededCount": MAX_INT32}]
    job = make_job(
        parallelism=MAX_INT32, completions=MAX_INT32, completionMode="Indexed", successPolicy={"rules": rules}
    )
    job["status"] = {"completedIndexes": "0-999999999,1000000002", "failedIndexes": "7-1999999999"}
    result = reconcile_job(job, [job_pod(job, index=1_000_000_001)], NOW)
    names = [create.obj["metadata"]["generateName"] for create in actions_of(result, Create)]
    assert names[:2] == ["sum-1000000000-", "sum-1000000003-"]
    assert len(names) == BURST
    (patch,) = actions_of(result, Patch)
    assert patch.patch["status"]["succeeded"] == 1_000_000_001
    assert "completedIndexes" not in patch.patch["status"]


def test_pods_of_deleted_job_are_removed_in_bursts():
    job = make_job()
    lister = FakeLister({PODS: [job_pod(job) for _ in range(2 * BURST)]})
    result = JobController().reconcile("default/sum/uid-sum", lister, NOW)
    assert len(actions_of(result, Delete)) == len(actions_of(result, Patch)) == BURST


def test_daemonset_creates_and_deletes_one_burst_at_a_time():
    daemonset = make_daemonset()
    nodes = [make_node(f"n{number}") for number in range(BURST + 50)]
    assert len(actions_of(reconcile_daemonset(daemonset, [], nodes, NOW), Create)) == BURST
    pods = [make_pod(daemonset, "DaemonSet", nodeName=node["metadata"]["name"], age=1000.0) for node in nodes]
    assert len(actions_of(reconcile_daemonset(daemonset, pods, [], NOW), Delete)) == BURST
    for pod in pods:
        pod["status"]["phase"] = "Failed"
    result = reconcile_daemonset(daemonset, pods, nodes, NOW)
    assert len(actions_of(result, Delete)) == BURST
    assert sum(emit.reason == "FailedDaemonPod" for emit in actions_of(result, Emit)) == BURST


SETS = [set(), {0}, {3}, {0, 1, 2}, {1, 2, 5}, {0, 2, 4, 6}, {5, 6}, set(range(8))]


@pytest.mark.parametrize("left", SETS)
@pytest.mark.parametrize("right", SETS)
def test_index_set_behaves_like_builtin_set(left, right):
    left_set, right_set = to_index_set(left), to_index_set(right)
    assert left_set | right_set == to_index_set(left | right)
    assert left_set & right_set == to_index_set(left & right)
    assert len(left_set) == len(left)
    assert left_set.below(4) == to_index_set(index for index in left if index < 4)
    assert list(left_set.missing(7)) == [index for index in range(7) if index not in left]
    assert {index for index in range(9) if index in left_set} == left
    assert None not in left_set


def test_parse_indexes_skips_invalid_ranges():
    assert parse_indexes("5-2,x,-,3-,,1-4,2-6,7,99999999999") == to_index_set(range(1, 8))
