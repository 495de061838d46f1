"""Test the causes that controllers attach to their actions."""

import pytest
from kube32_controllers.common.namespace import RemainingObjects, reconcile_namespace
from kube32_controllers.common.node_monitor import NodeObservation
from kube32_controllers.common.pod_garbage_collector import (
    plan_orphaned_pod_cleanup,
    plan_terminated_pod_cleanup,
    plan_unscheduled_pod_cleanup,
)
from kube32_controllers.common.scheduler import build_bind_actions, build_unschedulable_actions
from kube32_controllers.kube32.eviction import build_eviction_actions
from kube32_controllers.kube32.node_lifecycle import reconcile_node
from kube32_controllers.upstream.job.sync import reconcile_job

from kube32_sim.apimachinery.util.causes import Cause, ObjectRef, Placement
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Create, Delete, Update
from tests.support.scheduling_objects import defaulted_pod, stored_node
from tests.support.workload_objects import (
    NOW,
    make_daemonset,
    make_node,
    reconcile_daemonset,
)
from tests.unit.controllers.job_helpers import job_pod, make_job


def causes(result, kind):
    return [action.cause for action in result.actions if isinstance(action, kind)]


def reasons(result, kind):
    return [cause.reason for cause in causes(result, kind)]


def test_cause_does_not_affect_action_equality():
    plain, with_cause = (Delete(PODS, "default", "p", "u", cause=cause) for cause in (None, Cause("loop", "Why")))
    assert plain == with_cause


# DaemonSets and Jobs


def test_daemon_pod_creation_cause_references_node():
    (cause,) = causes(reconcile_daemonset(make_daemonset(), [], [make_node("n0")], NOW), Create)
    assert (cause.reason, cause.related) == ("Missing", (ObjectRef("Node", "", "n0"),))
    assert cause.message == "DaemonSet web is missing a pod on node n0"


def test_job_pod_creation_is_attributed_to_missing_pod():
    owner = make_job(completions=3, parallelism=2)
    first, second = causes(reconcile_job(owner, [], NOW), Create)
    assert first == second
    assert (first.reason, first.trigger.kind) == ("Missing", "Job")
    assert first.message == "Job sum wants 2 pods to run and has 0 (0 succeeded, 0 failed)"


@pytest.mark.parametrize(
    ("spec", "phases", "reason"),
    [
        ({"suspend": True}, ["Running"], "Suspended"),
        ({"parallelism": 1}, ["Running", "Running"], "ScaledDown"),
        ({}, ["Failed", "Running"], "JobEnded"),
    ],
)
def test_job_pod_deletions_have_specific_causes(spec, phases, reason):
    owner = make_job(**{"completions": 3, "parallelism": 2, "backoffLimit": 0} | spec)
    result = reconcile_job(owner, [job_pod(owner, phase, node="", ready=phase == "Running") for phase in phases], NOW)
    assert reasons(result, Delete) == [reason]


# Nodes and garbage collection


def test_lost_node_causes_report_lease_expiry_and_taint():
    update, patch, _ = reconcile_node(NodeObservation(stored_node("n"), NOW - 1, None), 15.0, NOW).actions
    assert (update.cause.reason, patch.cause.reason) == ("LeaseExpired", "Tainted")
    assert update.cause.message == "the lease of node n expired at 2025-12-31T23:59:59Z and was not renewed"
    assert update.cause.trigger.uid == "uid-n"


def test_eviction_cause_references_node():
    update, _ = build_eviction_actions(defaulted_pod("p", node_name="n"), "n", "DeletionByTaintManager", NOW)
    assert (update.cause.reason, update.cause.trigger) == ("Evicted", ObjectRef("Node", "", "n"))


def test_pod_gc_deletions_have_specific_causes():
    bound = defaulted_pod("p", node_name="n")
    (cause,) = causes(plan_orphaned_pod_cleanup([bound], NOW - 50, NOW), Delete)
    assert (cause.reason, cause.trigger.name) == ("NodeGone", "n")
    terminating = defaulted_pod("q")
    terminating["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
    assert reasons(plan_unscheduled_pod_cleanup(terminating), Delete) == ["NeverBound"]
    assert reasons(plan_terminated_pod_cleanup([defaulted_pod("r", phase="Failed")], 0), Delete) == ["TooManyEnded"]


def test_namespace_cleanup_cause_references_namespace():
    metadata = {"name": "shop", "uid": "uid-shop", "resourceVersion": "9", "deletionTimestamp": "2026-01-01T00:00:00Z"}
    namespace = {"metadata": metadata, "spec": {"finalizers": ["kubernetes"]}, "status": {}}
    resource_type = build_builtin_table().get_by_group_resource(("", "pods"))
    (cause,) = causes(
        reconcile_namespace(namespace, [RemainingObjects(resource_type, [defaulted_pod("p")])], NOW), Delete
    )
    assert (cause.reason, cause.trigger) == ("NamespaceDeleted", ObjectRef("Namespace", "", "shop", "uid-shop", 9))


# Scheduler


def test_binding_cause_includes_placement_scores():
    placement = Placement("n0", 73, (71, "n1"))
    (bind,) = build_bind_actions(defaulted_pod("p"), "n0", placement=placement)
    assert (bind.cause.reason, bind.cause.placement) == ("Scheduled", placement)


def test_only_first_scheduling_failure_has_a_cause():
    pod = defaulted_pod("p")
    update, _ = build_unschedulable_actions(pod, "0/1 nodes are available.", "2026-01-01T00:00:00Z")
    assert isinstance(update, Update)
    assert update.cause.placement == Placement("", message="0/1 nodes are available.")
    second, _ = build_unschedulable_actions(update.obj, "0/2 nodes are available.", "2026-01-01T00:00:01Z")
    assert second.cause is None
