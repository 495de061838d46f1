"""Test that one reconcile creates or deletes at most a burst of pods, with accurate status and events."""

import pytest
from kube32_controllers.common.job import JobController
from kube32_controllers.common.util.pod_control import (
    BURST,
    CreationBudget,
    WorkloadKey,
    compute_creation_budget,
    plan_orphan_deletions,
)
from kube32_controllers.upstream.job.sync import reconcile_job
from kube32_controllers.upstream.replicaset import ReplicaSetController

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import PODS, REPLICA_SETS
from kube32_sim.client.runtime.controller import Create, Delete, Emit, Patch
from tests.support.workload_objects import (
    NOW,
    FakeLister,
    actions_of,
    deployment_pod,
    make_daemonset,
    make_deployment,
    make_node,
    owned_pod,
    reconcile_daemonset,
)
from tests.unit.controllers.job_helpers import job_pod, make_job

MAX_INT32 = 2**31 - 1


def compute_budget(owner, desired, pods):
    unbound = sum(not pod["spec"].get("nodeName") for pod in pods)
    return compute_creation_budget(owner, desired, pods=len(pods), unbound=unbound)


def pods_of(deployment, number, **options):
    return [deployment_pod(deployment, **options) for _ in range(number)]


def reconcile_replica_set(owner, pods, now):
    return ReplicaSetController().reconcile("default/web", FakeLister({REPLICA_SETS: [owner], PODS: pods}), now)


def test_replica_set_creates_and_deletes_one_burst_at_a_time():
    assert len(actions_of(reconcile_replica_set(make_deployment(MAX_INT32), [], NOW), Create)) == BURST
    owner = make_deployment(0)
    assert len(actions_of(reconcile_replica_set(owner, pods_of(owner, 3 * BURST), NOW), Delete)) == BURST


def test_orphaned_pods_are_deleted_in_bursts():
    deployment = make_deployment()
    lister = FakeLister({PODS: pods_of(deployment, 2 * BURST)})
    key = WorkloadKey("default", "web", deleted_uid="uid-web")
    assert len(plan_orphan_deletions(lister, "Deployment", key).actions) == BURST


@pytest.mark.parametrize(("desired", "limit"), [(150_000, 5000), (MAX_INT32, 500)])
def test_unscheduled_pods_limit_creation(desired, limit):
    owner = make_deployment(desired)
    pending = pods_of(owner, limit)
    assert compute_budget(owner, desired, pending[1:]) == CreationBudget(1)
    (creation,) = actions_of(reconcile_replica_set(owner, pending, NOW), Create)
    assert f"limit of {limit} pods" in creation.rejection
    for pod in pending:
        pod["spec"]["nodeName"] = "esp32-0"
    assert compute_budget(owner, desired, pending) == CreationBudget(BURST)
    owner["spec"]["template"]["spec"]["nodeName"] = "esp32-0"
    assert compute_budget(owner, desired, pending).rejection


def test_large_template_lowers_creation_limit():
    owner = make_deployment(1000)
    owner["spec"]["template"]["spec"]["containers"][0]["args"] = ["x" * (1 << 20)]
    assert compute_budget(owner, 1000, []) == CreationBudget(255)


def test_huge_replica_set_backs_off_when_pods_are_rejected():
    owner = make_deployment(MAX_INT32)
    rejected = pods_of(owner, BURST, age=0.0)
    for pod in rejected:
        pod["status"] = {"phase": "Failed"}
    result = reconcile_replica_set(owner, rejected, NOW)
    assert not actions_of(result, Create)
    assert result.requeue_at == NOW + 1


def test_job_creates_and_deletes_pods_one_burst_at_a_time():
    job = make_job(parallelism=MAX_INT32, completions=MAX_INT32)
    assert len(actions_of(reconcile_job(job, [], NOW), Create)) == BURST
    running = [job_pod(job) for _ in range(2 * BURST)]
    assert len(actions_of(reconcile_job(job, running, NOW), Create)) == BURST
    for change in ({"suspend": True}, {"parallelism": 0}, {"activeDeadlineSeconds": 1}):
        stopped = make_job(**{"parallelism": MAX_INT32, "completions": MAX_INT32} | change)
        stopped["status"]["startTime"] = format_rfc3339(NOW - 10)
        result = reconcile_job(stopped, running, NOW)
        assert len(actions_of(result, Delete)) == BURST
        assert not actions_of(result, Create)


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
    pods = [owned_pod(daemonset, "DaemonSet", nodeName=node["metadata"]["name"], age=1000.0) for node in nodes]
    assert len(actions_of(reconcile_daemonset(make_daemonset(nodeName="other"), pods, nodes, NOW), Delete)) == BURST
    for pod in pods:
        pod["status"]["phase"] = "Failed"
    result = reconcile_daemonset(daemonset, pods, nodes, NOW)
    assert len(actions_of(result, Delete)) == BURST
    assert sum(emit.reason == "FailedDaemonPod" for emit in actions_of(result, Emit)) == BURST
