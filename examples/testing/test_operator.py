"""Test a kopf operator with the `kube32` fixture. Run with `pytest examples/testing`.

The operator in examples/operators/blinky runs unmodified in a thread of this process, and finds the test cluster
through $KUBECONFIG.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.testing import Kube32

KopfRunner = pytest.importorskip("kopf.testing", reason="needs `pip install kopf`").KopfRunner

BLINKY = Path(__file__).resolve().parents[1] / "operators" / "blinky"


@pytest.fixture
def operator(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """Start the operator and wait until it is watching."""
    monkeypatch.setenv("POD_ID", "blinky")  # Otherwise, kopf needs a user name, which a container may lack.
    kube32.apply(BLINKY / "crd.yaml")
    with KopfRunner(["run", "--standalone", "--namespace=default", str(BLINKY / "blinky.py")]) as runner:
        kube32.wait_for_watch("blinkies", timeout=60)
        yield runner
    assert runner.exit_code == 0, runner.output


def blinky(name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Blinky", "metadata": {"name": name}, "spec": spec}


@pytest.mark.usefixtures("operator")
def test_blinky_creates_deployment(kube32: Kube32) -> None:
    kube32.apply(blinky("hall", boards=2))
    kube32.wait_for("blinky/hall", "jsonpath={.status.lit}=2")
    container = {"name": "led", "image": "blinky:1.4", "env": [{"name": "PERIOD", "value": "1"}]}
    kube32.assert_object(
        "deployment/hall",
        {
            "metadata": {"ownerReferences": [{"name": "hall", "kind": "Blinky"}]},
            "spec": {"replicas": 2, "template": {"spec": {"containers": [container]}}},
        },
    )
    assert "Deployed" in [event["reason"] for event in kube32.events("blinky/hall")]


@pytest.mark.kube32(nodes=3)
@pytest.mark.usefixtures("operator")
def test_pods_move_off_failed_node(kube32: Kube32) -> None:
    kube32.apply(blinky("hall", boards=2))
    kube32.wait_for("blinky/hall", "jsonpath={.status.lit}=2")
    (lost, *_) = (pod["spec"]["nodeName"] for pod in kube32.list("pods"))
    kube32.fault(lost, "stopped")
    kube32.advance("330s")
    pods = kube32.wait_for("pods", "condition=Ready")
    assert len(pods) == 2  # The lost pod has moved, and is not just gone.
    assert lost not in [pod["spec"]["nodeName"] for pod in pods]


@pytest.mark.usefixtures("operator")
def test_blinky_is_deleted_after_its_pods(kube32: Kube32) -> None:
    kube32.apply(blinky("hall", boards=1))
    [pod] = kube32.wait_for("pods", "condition=Ready")
    kube32.fault(pod["spec"]["nodeName"], "partitioned", "2m")  # The pod cannot stop, so the operator has to wait.
    kube32.delete("blinky/hall")
    kube32.wait_for("blinky/hall", "delete")
    assert kube32.list("pods") == []
