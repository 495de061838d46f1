"""Flapping nodes, faults that end by themselves, and the selection of nodes by label."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD
from tests.support.faults import list_faults
from tests.support.objects import named_pod

WORKER = "node/esp32-node-02"
CARDPUTERS = "kube32.io/board=cardputer"


@pytest.fixture
def fleet():
    with Cluster(nodes=3, clock="virtual") as cluster:
        cluster.create(named_pod("p", nodeName="esp32-node-02"))
        yield cluster


@pytest.mark.parametrize(("fault", "restarts"), [("partitioned", 0), ("stopped", 1)])
def test_timed_fault_removes_itself(fleet, fault, restarts):
    fleet.wait_for("pod/p", "condition=Ready")
    fleet.fault(WORKER, fault, "2m")
    fleet.advance(119)
    assert not is_node_ready(fleet.get(WORKER))
    fleet.advance(1)
    assert list_faults(fleet) == [None, None, None]
    assert list_faults(fleet, FAULT_PERIOD) == [None, None, None]
    fleet.advance(15)
    assert is_node_ready(fleet.get(WORKER))
    assert fleet.get("pod/p")["status"]["containerStatuses"][0]["restartCount"] == restarts


def test_flapping_node_alternates_until_it_is_healed(fleet):
    fleet.fault(WORKER, "flapping")
    fleet.advance(19)
    for is_ready in (False, True, False, True):
        assert is_node_ready(fleet.get(WORKER)) == is_ready
        fleet.advance(20)
    fleet.heal(WORKER)
    fleet.advance(40)
    assert is_node_ready(fleet.get(WORKER))


def test_injecting_a_fault_again_starts_it_over(fleet):
    for _ in range(2):
        fleet.fault(WORKER, "stopped", "1m")
        fleet.advance(40)
    assert list_faults(fleet) == [None, "stopped:1m", None]


@pytest.mark.parametrize("fault", ["stopped", "stopped:1h"])
def test_replaced_fault_does_not_end_its_successor(fleet, fault):
    fleet.fault(WORKER, "stopped", "1m")
    fleet.advance(40)
    fleet.patch(WORKER, {"metadata": {"annotations": {FAULT: fault}}})
    fleet.advance(40)
    assert list_faults(fleet) == [None, fault, None]


def test_period_from_a_later_time_starts_over(fleet):
    annotations = {FAULT: "stopped:1m", FAULT_PERIOD: "stopped:1m offline until 2040-01-01T00:00:00Z"}
    fleet.patch(WORKER, {"metadata": {"annotations": annotations}})
    fleet.advance(60)
    assert list_faults(fleet) == [None, None, None]


def test_faults_continue_after_a_restart(tmp_path):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/fleet.db"}
    with Cluster(**options) as cluster:
        cluster.fault("esp32-node-01", "stopped", "30s")
        cluster.fault(WORKER, "flapping")
        cluster.advance(19)
    with Cluster(**options) as cluster:
        for is_ready in (False, True, False):
            assert is_node_ready(cluster.get(WORKER)) == is_ready
            cluster.advance(20)
        assert list_faults(cluster) == [None, "flapping"]


def test_fixture_selects_nodes_by_label(fleet):
    fleet.fault("nodes", "flapping", labels=CARDPUTERS)
    assert list_faults(fleet) == [None, "flapping", "flapping"]
    with pytest.raises(ValueError, match='the target must be "nodes"'):
        fleet.heal(WORKER, labels=CARDPUTERS)
    with pytest.raises(ValueError, match='no node matches the selector "room=attic"'):
        fleet.heal("nodes", labels="room=attic")
    fleet.heal("nodes", labels=CARDPUTERS)
    assert list_faults(fleet) == [None, None, None]


def test_shown_scenario_can_be_set_again_while_a_node_has_a_fault(fleet, run_cli, tmp_path):
    fleet.api_fault("create", "secrets", 503)
    fleet.fault(WORKER, "stopped")
    file = tmp_path / "faults.yaml"
    file.write_text(run_cli("faults", "show", "-o", "yaml", "--server", fleet.url).stdout, encoding="utf-8")
    assert run_cli("faults", "set", file, "--server", fleet.url).exit_code == 0
