"""Test a Deployment on the boards of fleet.yaml."""

from pathlib import Path

BLINKY = Path(__file__).parents[2] / "manifests/blinky.yaml"


def test_blinky_leaves_a_failed_board(kube32):
    kube32.apply(BLINKY)
    pod, *_ = kube32.wait_for("pods", "condition=Ready", labels="app=blinky")
    board = pod["spec"]["nodeName"]

    kube32.fault(f"node/{board}", "stopped")
    kube32.advance("6m")

    pods = kube32.wait_for("pods", "condition=Ready", labels="app=blinky")
    assert board not in [pod["spec"]["nodeName"] for pod in pods]
