"""Test workload and node commands with each supported kubectl version."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.kubectl import Kubectl
from tests.support.text import rows
from tests.support.waiting import WAIT_TIMEOUT, until

pytestmark = pytest.mark.slow


def start_web(kubectl: Kubectl, replicas: int = 2) -> None:
    kubectl("create", "deployment", "web", "--image=web:1", f"--replicas={replicas}", "--port=80")
    kubectl("rollout", "status", "deployment/web")


def test_run_and_expose_create_pods_and_services(kubectl):
    kubectl("run", "one", "--image=one:1", "--port=80", "--labels=app=one", "--env=A=b")
    kubectl("wait", "--for=condition=Ready", "pod/one")
    assert kubectl("expose", "pod/one", "--port=8080", "--target-port=80").startswith("service/one exposed")
    assert kubectl.get_field("service/one", ".spec.selector.app") == "one"
    kubectl("set", "selector", "service/one", "app=other")
    assert kubectl.get_field("service/one", ".spec.selector.app") == "other"
    start_web(kubectl, 1)
    kubectl("expose", "deployment/web", "--type=NodePort")
    assert kubectl.get_field("service/web", ".spec.ports[0].nodePort").startswith("3")
    finished = {"sim.kube32.io/run-seconds": "0", "sim.kube32.io/exit-code": "0"}
    options = ["--restart=Never", *(f"--annotations={name}={value}" for name, value in finished.items())]
    kubectl("run", "task", "--image=task:1", *options)
    kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/task")


def test_deployment_can_be_scaled_and_autoscaled(kubectl):
    start_web(kubectl, 1)
    assert kubectl("scale", "deploy/web", "--replicas=3") == "deployment.apps/web scaled\n"
    kubectl("rollout", "status", "deploy/web")
    assert rows(kubectl("get", "deploy/web"))[0]["READY"] == "3/3"
    error = kubectl.fails("scale", "deploy/web", "--current-replicas=1", "--replicas=2")
    assert "xpected replicas to be 1, was 3" in error
    kubectl("scale", "deploy", "--all", "--replicas=1", f"--timeout={WAIT_TIMEOUT}s")
    warnings = kubectl.stderr_of("autoscale", "deploy/web", "--max=3", "--min=2")
    assert "kube32-sim" not in warnings
    kubectl("wait", "--for=jsonpath={.spec.replicas}=2", "deploy/web")
    assert kubectl.get_field("hpa/web", ".spec.maxReplicas") == "3"


def test_set_and_rollout_commands_update_deployment(kubectl):
    start_web(kubectl)
    for command in (
        ("image", "deploy/web", "web=web:2"),
        ("env", "deploy/web", "A=b"),
        ("resources", "deploy/web", "--limits=memory=20Mi"),
        ("serviceaccount", "deploy/web", "default"),
    ):
        assert kubectl("set", *command).startswith("deployment.apps/web "), command
    assert kubectl.get_field("deploy/web", ".spec.template.spec.containers[0].env[0].value") == "b"
    kubectl("rollout", "status", "deploy/web")
    assert kubectl("rollout", "pause", "deploy/web") == "deployment.apps/web paused\n"
    assert "already paused" in kubectl.fails("rollout", "pause", "deploy/web")
    assert kubectl("rollout", "resume", "deploy/web") == "deployment.apps/web resumed\n"
    assert kubectl("rollout", "restart", "deploy/web") == "deployment.apps/web restarted\n"
    assert "successfully rolled out" in kubectl("rollout", "status", "deploy/web")
    assert "restartedAt" in kubectl.get_field("deploy/web", ".spec.template.metadata.annotations")
    kubectl("rollout", "history", "deploy/web")


def test_wait_supports_condition_jsonpath_delete_and_create(kubectl):
    start_web(kubectl)
    kubectl("wait", "--for=condition=Available", "deploy", "--all")
    kubectl("wait", "--for=jsonpath={.status.readyReplicas}=2", "deploy/web")
    error = kubectl.fails("wait", "--for=condition=Never", "deploy/web", "--timeout=100ms")
    assert "timed out waiting for the condition" in error or "context deadline exceeded" in error
    with kubectl.streaming("wait", "--for=delete", "deploy/web") as lines:
        kubectl("delete", "deploy/web")
        lines.join()
    assert lines.rest() in ([], ["deployment.apps/web condition met"])
    if kubectl.minor >= 31:
        with kubectl.streaming("wait", "--for=create", "configmap/late") as lines:
            kubectl("create", "configmap", "late")
            lines.wait_for(lambda line: line == "configmap/late condition met", "the wait to succeed")


@contextmanager
def restoring_node(kubectl: Kubectl, node: str) -> Iterator[None]:
    """Restore a node on exit, because other tests share the server."""
    try:
        yield
    finally:
        kubectl.run("uncordon", node)
        kubectl.run("taint", "node", node, "repair-")
        kubectl.run("label", "node", node, "room-")


def test_drain_moves_pods_off_cordoned_node(kubectl):
    # A drain covers all namespaces, and pods in the terminating namespaces of earlier tests cannot be evicted.
    until(lambda: "Terminating" not in kubectl.get_field("namespaces", ".items[*].status.phase"), "namespaces deleted")
    start_web(kubectl)
    node = kubectl.get_field("pods", ".items[0].spec.nodeName")
    with restoring_node(kubectl, node):
        assert kubectl("cordon", node) == f"node/{node} cordoned\n"
        assert "SchedulingDisabled" in kubectl("get", "node", node)
        result = kubectl.run("drain", node, "--pod-selector=app=web", "--ignore-daemonsets")
        assert (result.returncode, result.stderr) == (0, ""), result
        assert result.stdout.endswith(f"node/{node} drained\n")

        def pods_moved() -> bool:
            nodes = kubectl.get_field("pods", ".items[*].spec.nodeName").split()
            return len(nodes) == 2 and node not in nodes

        until(pods_moved, "both pods on the other node")
        assert kubectl("uncordon", node) == f"node/{node} uncordoned\n"


def test_taint_and_label_update_node(kubectl):
    with restoring_node(kubectl, "linux-1"):
        assert kubectl("taint", "node", "linux-1", "repair=soon:NoSchedule") == "node/linux-1 tainted\n"
        taints = json.loads(kubectl.get_field("node/linux-1", ".spec.taints"))
        assert taints == [{"effect": "NoSchedule", "key": "repair", "value": "soon"}]
        assert "already has" in kubectl.fails("taint", "node", "linux-1", "repair=now:NoSchedule")
        assert kubectl("taint", "node", "linux-1", "repair:NoSchedule-") == "node/linux-1 untainted\n"
        kubectl("label", "node", "linux-1", "room=kitchen")
        assert kubectl("get", "nodes", "-l", "room=kitchen", "-o", "name") == "node/linux-1\n"


def test_auth_reconcile_is_idempotent(kubectl, namespace):
    role = {
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "reader"},
        "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}],
    }  # fmt: skip
    role["metadata"]["namespace"] = namespace
    for first in (True, False):
        result = kubectl.run("auth", "reconcile", "-f", "-", stdin=json.dumps(role))
        assert "reader reconciled" in result.stdout
        assert ("missing rules added" in result.stderr) is first
        assert result.returncode == 0


def test_cluster_info_dump_includes_deployments(kubectl, tmp_path):
    start_web(kubectl, 1)
    folder = tmp_path / "dump"
    kubectl("cluster-info", "dump", f"--output-directory={folder}")
    assert "web:1" in "".join(path.read_text() for path in folder.rglob("deployments.json"))
