"""Reading and advancing the cluster clock with kubectl."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.support.kubectl import Kubectl
from tests.support.servers import Server

ADVANCE = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
BODY = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "ClockAdvance", "spec": {"duration": "330s"}}


@pytest.mark.slow
def test_virtual_clock_can_be_read_and_advanced(
    start_server: Callable[..., AbstractContextManager[Server]], tmp_path: Path
) -> None:
    with start_server("--clock", "virtual", "--nodes", "1") as server:
        kubectl = Kubectl(server.kubeconfig, tmp_path)
        header, row = kubectl("get", "clocks").splitlines()
        assert header.split() == ["NAME", "MODE", "NOW"]
        assert row.split() == ["cluster", "Virtual", "2026-01-01T00:00:00.000000Z"]
        response = json.loads(kubectl("create", "--raw", ADVANCE, "-f", "-", stdin=json.dumps(BODY)))
        assert response["status"] == kubectl.json("get", "clock", "cluster")["status"]
        assert response["status"] == {"mode": "Virtual", "now": "2026-01-01T00:05:30.000000Z"}
        assert kubectl("get", "node", "esp32-node-01", "--no-headers").split()[:4] == [
            "esp32-node-01",
            "Ready",
            "control-plane",
            "5m30s",
        ]


@pytest.fixture
def kubectl(tmp_path: Path) -> Iterator[Kubectl]:
    """Return a kubectl for a cluster on the real clock."""
    with Cluster(clock="real", nodes=0, kubeconfig=tmp_path / "kubeconfig"):
        yield Kubectl(tmp_path / "kubeconfig", tmp_path)


@pytest.mark.slow
def test_real_clock_is_read_only(kubectl: Kubectl) -> None:
    assert kubectl("get", "clock/cluster", "--no-headers").split()[:2] == ["cluster", "Real"]
    explained = kubectl("explain", "clock.status")
    assert "mode\t<string>" in explained
    assert "The current time on this clock." in explained
    served = kubectl("api-resources", "--api-group", "sim.kube32.io", "--no-headers").splitlines()
    assert ["clocks", "sim.kube32.io/v1alpha1", "false", "Clock"] in [line.split() for line in served]
    error = kubectl.fails("create", "--raw", ADVANCE, "-f", "-", stdin=json.dumps(BODY))
    assert "the real clock cannot be advanced" in error
    assert "MethodNotAllowed" in kubectl.fails("delete", "clock", "cluster")
