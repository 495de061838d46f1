"""kubectl's node commands: cordon, uncordon, drain, taint and label."""

import json

import pytest

from tests.support.objects import deployment_manifest
from tests.support.servers import FAST, running_server
from tests.support.text import rows, section
from tests.support.waiting import until


@pytest.fixture
def full_server(tmp_path):
    """Start a server for each test, because pods that outlive an earlier test would change where new ones go."""
    with running_server(tmp_path, "--board", "esp32-c6", *FAST) as server:
        yield server


@pytest.fixture
def node():
    return "esp32-node-01"


@pytest.mark.slow
def test_cordoned_node_receives_no_new_pods(kubectl, node):
    assert kubectl("cordon", node) == f"node/{node} cordoned\n"
    assert rows(kubectl("get", "node", node))[0]["STATUS"] == "Ready,SchedulingDisabled"
    assert section(kubectl("describe", "node", node), "Unschedulable").strip() == "true"
    kubectl("create", "-f", "-", stdin=json.dumps(deployment_manifest("web", 3)))
    kubectl("rollout", "status", "deployment/web")
    assert {pod["NODE"] for pod in rows(kubectl("get", "pods", "-o", "wide"))} == {"esp32-node-02"}
    assert kubectl("uncordon", node) == f"node/{node} uncordoned\n"
    assert rows(kubectl("get", "node", node))[0]["STATUS"] == "Ready"


def test_drain_moves_deployment_pods_to_other_node(kubectl, node):
    kubectl("create", "-f", "-", stdin=json.dumps(deployment_manifest("web", 4)))
    kubectl("rollout", "status", "deployment/web")
    before = {pod["NODE"] for pod in rows(kubectl("get", "pods", "-o", "wide"))}
    assert before == {"esp32-node-01", "esp32-node-02"}
    output = kubectl("drain", node, "--pod-selector=app=web")
    assert output.endswith(f"node/{node} drained\n")
    assert "evicting pod" in output or "evicted" in output
    kubectl("rollout", "status", "deployment/web")
    assert {pod["NODE"] for pod in rows(kubectl("get", "pods", "-o", "wide"))} == {"esp32-node-02"}


@pytest.mark.parametrize("min_available", [2, 3])
@pytest.mark.slow
def test_drain_respects_disruption_budget(kubectl, node, min_available):
    kubectl("create", "-f", "-", stdin=json.dumps(deployment_manifest("web", 4)))
    kubectl("create", "pdb", "web", "--selector=app=web", f"--min-available={min_available}")
    kubectl("rollout", "status", "deployment/web")
    until(lambda: budget(kubectl) == (4, 4, 4 - min_available), "all pods counted")
    with kubectl.streaming("get", "pdb", "web", "-w", "-o", "jsonpath={.status.currentHealthy}{'\\n'}") as seen:
        seen.wait_for(lambda line: line == "4", "count of healthy pods")
        output = kubectl("drain", node, "--pod-selector=app=web")
        assert output.endswith(f"node/{node} drained\n")
        kubectl("rollout", "status", "deployment/web")
        seen.wait_for(lambda line: int(line) < 4, "count of healthy pods without an evicted one")
        until(lambda: budget(kubectl) == (4, 4, 4 - min_available), "the new pods counted")
        seen.wait_for(lambda line: line == "4", "count of healthy pods as before")
    assert min(int(line) for line in seen.seen) >= min_available
    assert {pod["NODE"] for pod in rows(kubectl("get", "pods", "-o", "wide"))} == {"esp32-node-02"}


def budget(kubectl) -> tuple[int, int, int]:
    status = kubectl.json("get", "pdb", "web")["status"]
    return status["expectedPods"], status["currentHealthy"], status["disruptionsAllowed"]


@pytest.mark.slow
def test_node_can_be_tainted_and_labeled(kubectl, node):
    assert kubectl("taint", "node", node, "test=yes:NoSchedule") == f"node/{node} tainted\n"
    assert "test=yes:NoSchedule" in section(kubectl("describe", "node", node), "Taints")
    assert kubectl("taint", "node", node, "test-") == f"node/{node} untainted\n"
    kubectl("label", "node", node, "room=kitchen")
    assert kubectl("get", "nodes", "-l", "room=kitchen", "-o", "name") == f"node/{node}\n"
    kubectl("label", "node", node, "room-")
