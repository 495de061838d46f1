"""Test the field cases about scheduling."""

import re

import pytest

from kube32_sim.cli import main
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case, find_case, list_running


@pytest.mark.parametrize(
    ("case", "per_node", "reason"),
    [
        ("cpu-ignored", 0, "Insufficient cpu"),
        ("preferred-anti-affinity", 1, ""),
        ("replicas-on-one-node", 2, ""),
        ("host-port-conflict", 1, "node(s) didn't have free ports for the requested pod ports"),
    ],
)
def test_scheduler_and_preview_place_pods_as_upstream_does(
    cluster: Kube32, capsys: pytest.CaptureFixture[str], case: str, per_node: int, reason: str
) -> None:
    assert main.run(["preview", "-f", str(find_case(case)), "--kubeconfig", str(cluster.kubeconfig)]) == bool(reason)
    preview = capsys.readouterr().out
    assert reason in preview
    predicted = re.findall(r"^.*?(linux-\d)", preview, re.MULTILINE)  # Tied nodes follow the selected one.
    apply_case(cluster, case)
    assert sorted(list_running(cluster).values()) == sorted(predicted) == sorted(["linux-0", "linux-1"] * per_node)
    pending = cluster.list("pods", fields="status.phase=Pending")
    messages = [item["status"]["conditions"][0]["message"].partition(".")[0] for item in pending]
    assert messages == ([f"0/2 nodes are available: 2 {reason}"] if reason else [])


def test_provisioner_can_ask_for_another_node_before_the_pod_is_bound(cluster: Kube32) -> None:
    selected_node = "volume.kubernetes.io/selected-node"
    apply_case(cluster, "bound-before-provisioning")
    assert cluster.get("pvc/data")["metadata"]["annotations"][selected_node] == "linux-0"
    cluster.patch("node/linux-0", {"spec": {"unschedulable": True}})
    cluster.patch("pvc/data", {"metadata": {"annotations": {selected_node: None}}})
    cluster.advance(15)
    assert cluster.get("pvc/data")["metadata"]["annotations"][selected_node] == "linux-1"
    assert "nodeName" not in cluster.get("pod/db")["spec"]
