"""Test the boundaries in single passes of kube32's DaemonSet controller."""

import pytest
from kube32_controllers.kube32.daemonset import Kube32DaemonSetController, match_nodes, reconcile_daemonset

from kube32_sim.client.runtime.controller import Create, Delete
from tests.support.workload_objects import actions_of, make_daemonset, owned_pod, status_patch


def test_daemon_pod_keeps_its_no_schedule_toleration_of_unreachable_nodes():
    toleration = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoSchedule"}
    (creation,) = actions_of(reconcile_daemonset(make_daemonset(tolerations=[toleration]), [], ["a"]), Create)
    assert toleration in creation.obj["spec"]["tolerations"]


@pytest.mark.parametrize(
    ("key", "expected"),
    [("node.kubernetes.io/unreachable", {"a": True}), ("node.kubernetes.io/not-ready", {"a": True}), ("repair", {})],
)
def test_daemonset_that_honors_taints_tolerates_those_of_a_node_failure(key, expected):
    node = {"metadata": {"name": "a"}, "spec": {"taints": [{"key": key, "effect": "NoExecute"}]}}
    assert match_nodes(make_daemonset(), [node], honors_constraints=True) == expected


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
