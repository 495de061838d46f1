"""Test the boundaries in single passes of kube32's Deployment controller."""

import pytest
from kube32_controllers.kube32.deployment import Kube32DeploymentController

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import DEPLOYMENTS, NAMESPACES, PODS
from kube32_sim.client.runtime.controller import Create
from tests.support.workload_objects import NOW, FakeLister, actions_of, deployment_pod, make_deployment, status_patch


def sync_deployment(owner, pods):
    return Kube32DeploymentController().reconcile("default/web", FakeLister({DEPLOYMENTS: [owner], PODS: pods}), NOW)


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


def test_rollout_is_not_complete_while_an_outdated_pod_remains():
    owner = make_deployment(1)
    result = sync_deployment(owner, [deployment_pod(owner, ready=True), deployment_pod(owner, "app:0")])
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
