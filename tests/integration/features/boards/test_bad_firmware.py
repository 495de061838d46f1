"""Only a simulated board takes the fault `bad-firmware`, and it changes nothing until an update."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from tests.support.fleets import write_fleet
from tests.support.objects import manifest
from tests.support.programs import CLONE

ANNOTATED = {"metadata": {"annotations": {"sim.kube32.io/fault": "bad-firmware"}}}


@pytest.fixture
def mixed():
    with Cluster(nodes="generic=1,linux=1", clock="virtual") as cluster:
        cluster.create(manifest("Node", "desk", status={"capacity": {"memory": "256Ki"}}))
        yield cluster


@pytest.mark.parametrize(
    ("node", "reason"), [("linux-0", "it is a Linux node"), ("desk", "does not run this node's kubelet")]
)
def test_node_that_is_no_simulated_board_refuses_the_fault(mixed, node, reason):
    with pytest.raises(ValueError, match=reason):
        mixed.fault(node, "bad-firmware")
    with pytest.raises(ApiError, match=reason):
        mixed.patch(f"node/{node}", ANNOTATED)


def describe_board(fault):
    annotations = {"sim.kube32.io/runs-as": "esp32-c3", "sim.kube32.io/fault": fault}
    return manifest("Node", "bay", metadata={"name": "bay", "annotations": annotations})


def test_board_that_was_stopped_from_the_start_takes_the_fault(mixed):
    mixed.create(describe_board("stopped"))
    mixed.advance("5s")
    mixed.fault("bay", "bad-firmware")
    mixed.wait_for("node/bay", "condition=Ready")


def test_preview_treats_a_board_with_the_fault_as_healthy(run_cli, tmp_path):
    fleet = write_fleet(tmp_path / "fleet.yaml", describe_board("bad-firmware"))
    result = run_cli("preview", "--nodes", fleet, "-f", CLONE / "examples/echo-pod.yaml")
    assert result.exit_code == 0
    assert "Warning" not in result.stdout + result.stderr
