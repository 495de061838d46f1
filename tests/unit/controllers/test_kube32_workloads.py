"""Test the boundaries in single passes of kube32's Deployment, DaemonSet and Job controllers."""

import pytest
from kube32_controllers.kube32.daemonset import Kube32DaemonSetController, reconcile_daemonset
from kube32_controllers.kube32.deployment import Kube32DeploymentController
from kube32_controllers.kube32.job import reconcile_job

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import DEPLOYMENTS, PODS
from kube32_sim.client.runtime.controller import Create, Delete, Patch
from tests.support.objects import with_metadata
from tests.support.workload_objects import (
    NOW,
    FakeLister,
    actions_of,
    deployment_pod,
    make_daemonset,
    make_deployment,
    owned_pod,
    template,
)
from tests.unit.controllers.job_helpers import job_pod, make_job


def sync_deployment(owner, pods):
    return Kube32DeploymentController().reconcile("default/web", FakeLister({DEPLOYMENTS: [owner], PODS: pods}), NOW)


def status_patch(result):
    return actions_of(result, Patch)[-1].patch


@pytest.mark.parametrize(
    ("strategy", "ready", "expected"),
    [({}, 6, "True"), ({}, 5, "False"), ({"type": "Recreate"}, 7, "True"), ({"type": "Recreate"}, 6, "False")],
)
def test_available_deployment_may_miss_a_quarter_rounded_down_unless_it_is_recreated(strategy, ready, expected):
    owner = make_deployment(7, strategy=strategy)
    result = sync_deployment(owner, [deployment_pod(owner, ready=True) for _ in range(ready)])
    assert find_condition(status_patch(result), "Available")["status"] == expected


@pytest.mark.parametrize("pod", [{"image": "app:0"}, {"phase": "Failed"}], ids=["outdated", "failed"])
def test_ready_condition_alone_does_not_complete_a_rollout(pod):
    owner = make_deployment(1)
    result = sync_deployment(owner, [deployment_pod(owner, ready=True, **pod)])
    assert find_condition(status_patch(result), "Progressing")["reason"] == "PodsUpdating"


@pytest.mark.parametrize(
    ("generation", "replicas", "updated", "reason"),
    [(2, 1, 0, "ScaledUp"), (2, 2, 2, "Missing"), (2, 2, 1, "RolledOut"), (1, 2, 1, "Missing")],
)
def test_cause_of_new_pod_follows_from_previous_status(generation, replicas, updated, reason):
    owner = make_deployment(2)
    owner["status"] = {"observedGeneration": generation, "replicas": replicas, "updatedReplicas": updated}
    (creation,) = actions_of(sync_deployment(owner, [deployment_pod(owner)]), Create)
    assert creation.cause.reason == reason


def outdated_daemon_pod(node):
    return Kube32DaemonSetController.summarize(owned_pod(make_daemonset(), "DaemonSet", ready=True, nodeName=node))


@pytest.mark.parametrize(
    ("max_unavailable", "nodes_with_pods", "replaced"),
    [("50%", "abcde", 3), (0, "abcde", 1), (2, "abcd", 1), ("2", "abcde", 2), (1, "abc", 0)],
)
def test_daemonset_replaces_ready_pods_within_the_rest_of_max_unavailable(max_unavailable, nodes_with_pods, replaced):
    pods = list(map(outdated_daemon_pod, nodes_with_pods))
    result = reconcile_daemonset(make_daemonset(max_unavailable=max_unavailable), pods, nodes=list("abcde"))
    assert len(actions_of(result, Delete)) == replaced


def test_only_pod_that_is_bound_to_an_unmatched_node_is_misscheduled():
    pods = list(map(outdated_daemon_pod, ["matched", "matched", "unmatched", ""]))
    assert status_patch(reconcile_daemonset(make_daemonset(), pods, ["matched"]))["status"]["numberMisscheduled"] == 1


def test_job_ignores_terminating_pods_and_keeps_surplus_ones():
    job = make_job(parallelism=1)
    pods = [job_pod(job, ready=True), job_pod(job), job_pod(job, "Succeeded", deleting=True)]
    status = status_patch(reconcile_job(job, pods, NOW))["status"]
    assert status == {"active": 2, "ready": 1, "succeeded": 0, "failed": 0, "startTime": "2026-01-01T00:00:00Z"}


def test_job_with_zero_completions_runs_one_pod_and_ignores_its_node_name():
    job = make_job(completions=0, parallelism=3, template=template(nodeName="a"))
    (creation,) = actions_of(reconcile_job(job, [], NOW), Create)
    assert "nodeName" not in creation.obj["spec"]


def test_terminating_job_creates_no_pods():
    job = with_metadata(make_job(), deletionTimestamp="2026-01-01T00:00:00Z")
    assert actions_of(reconcile_job(job, [], NOW), Create) == []
