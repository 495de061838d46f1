"""Test the boundaries in single passes of kube32's Deployment, DaemonSet and Job controllers."""

import pytest
from kube32_controllers.kube32.daemonset import Kube32DaemonSetController, reconcile_daemonset
from kube32_controllers.kube32.deployment import Kube32DeploymentController
from kube32_controllers.kube32.job import reconcile_job

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import DEPLOYMENTS, NAMESPACES, PODS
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


def test_rollout_counts_updated_and_unavailable_pods():
    owner = make_deployment(3)
    result = sync_deployment(owner, [deployment_pod(owner), deployment_pod(owner, "app:0", ready=True)])
    (creation,) = actions_of(result, Create)
    assert creation.cause.message == "Deployment web is rolling out a new template: 1 of 3 pods are updated"
    assert status_patch(result)["status"]["unavailableReplicas"] == 2


def test_controller_of_a_pod_takes_precedence_over_its_first_owner():
    owner = make_deployment(1)
    pod = deployment_pod(owner)
    pod["metadata"]["ownerReferences"].insert(0, {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "1"})
    assert actions_of(sync_deployment(owner, [pod]), Create) == []


def test_deployment_in_terminating_namespace_is_left_alone():
    namespace = {"metadata": {"name": "default", "deletionTimestamp": "2026-01-01T00:00:00Z"}}
    lister = FakeLister({DEPLOYMENTS: [make_deployment()], NAMESPACES: [namespace]})
    assert Kube32DeploymentController().reconcile("default/web", lister, NOW).actions == ()


def test_daemon_pod_keeps_its_no_schedule_toleration_of_unreachable_nodes():
    toleration = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoSchedule"}
    (creation,) = actions_of(reconcile_daemonset(make_daemonset(tolerations=[toleration]), [], ["a"]), Create)
    assert toleration in creation.obj["spec"]["tolerations"]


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
