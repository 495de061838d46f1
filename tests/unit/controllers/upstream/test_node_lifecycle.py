"""Test which pods of an unreachable node are marked as not ready."""

from kube32_controllers.common.node_monitor import NodeObservation, NodeTimeouts
from kube32_controllers.upstream.node_lifecycle import NodeMonitor

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client.runtime.controller import Update
from tests.support.scheduling_objects import defaulted_pod, stored_node
from tests.support.workload_objects import actions_of
from tests.unit.controllers.node_helpers import NO_SCHEDULE, NOW, event_reasons, tolerates, unreachable_node


def ready_pod(name="p", since=NOW - 50, status="True", containers="True", **condition):
    when = {"lastTransitionTime": format_rfc3339(since)}
    conditions = [
        {"type": "Ready", "status": status, **when, **condition},
        {"type": "ContainersReady", "status": containers, **when},
    ]
    return defaulted_pod(
        name, node_name="n", phase="Running", status={"conditions": conditions}, tolerations=[tolerates()]
    )


def readiness_updates(result):
    """Return the pod name, status and transition time of each updated Ready condition."""
    updates = [action.obj for action in actions_of(result, Update) if "phase" in action.obj["status"]]
    conditions = [(item["metadata"]["name"], item["status"]["conditions"][0]) for item in updates]
    return [(name, condition["status"], condition["lastTransitionTime"]) for name, condition in conditions]


def monitor_node(observed, now):
    return NodeMonitor(lambda: now, NodeTimeouts())._reconcile_node(observed, now)


def test_pods_on_unreachable_node_are_marked_not_ready():
    pods = (ready_pod(), ready_pod("not", status="False"), defaulted_pod("pending", tolerations=[tolerates()]))
    result = monitor_node(NodeObservation(stored_node("n"), NOW, None, pods), NOW)
    assert readiness_updates(result) == [("p", "False", format_rfc3339(NOW))]
    assert event_reasons(result) == ["NodeNotReady", "NodeNotReady"]
    assert result.actions[-1].involved_object["kind"] == "Pod"
    assert result.actions[-1].type == "Warning"
    assert result.actions[-1].message == "Node is not ready"


def test_later_pass_marks_pod_unready_only_if_ready_before_outage():
    pods = (ready_pod("missed"), ready_pod("since", since=NOW + 3))
    result = monitor_node(NodeObservation(unreachable_node(NO_SCHEDULE), NOW, NOW, pods), NOW + 5)
    assert readiness_updates(result) == [("missed", "False", format_rfc3339(NOW + 5))]
