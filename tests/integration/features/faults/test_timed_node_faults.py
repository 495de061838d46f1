"""Flapping nodes, faults that end by themselves, and the commands that select, list and clear node faults."""

import pytest

from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import named_pod

WORKER = "node/esp32-node-02"
CARDPUTERS = "kube32.io/board=cardputer"


@pytest.fixture
def fleet():
    with Cluster(nodes=3, clock="virtual") as cluster:
        cluster.create(named_pod("p", nodeName="esp32-node-02"))
        yield cluster


@pytest.fixture
def command(fleet, run_cli):
    return lambda line: run_cli(*line.split(), "--server", fleet.url)


def list_faults(cluster, annotation=FAULT):
    return [node["metadata"].get("annotations", {}).get(annotation) for node in cluster.list("nodes")]


@pytest.mark.parametrize(("fault", "restarts"), [("partitioned", 0), ("stopped", 1)])
def test_timed_fault_removes_itself(fleet, fault, restarts):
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
    fleet.heal("nodes", labels=CARDPUTERS)
    assert list_faults(fleet) == [None, None, None]


def test_shown_scenario_can_be_set_again_while_a_node_has_a_fault(fleet, command, tmp_path):
    fleet.api_fault("create", "secrets", 503)
    fleet.fault(WORKER, "stopped")
    file = tmp_path / "faults.yaml"
    file.write_text(command("faults show -o yaml").stdout, encoding="utf-8")
    assert command(f"faults set {file}").exit_code == 0


def test_why_shortens_the_history_of_a_flapping_node_but_keeps_its_cause(fleet, command):
    fleet.fault(WORKER, "flapping")
    fleet.advance("20m")
    text = command(f"why {WORKER}").stdout
    assert len(text.splitlines()) < 70
    assert "(none) -> flapping" in text
    assert "use -o yaml to see the older ones" in text


def test_commands_select_show_and_clear_node_faults(fleet, command):
    injected = command(f"faults node -l {CARDPUTERS} flapping")
    assert injected.stdout == "node/esp32-node-02 flapping\nnode/esp32-node-03 flapping\n"
    fleet.fault("esp32-node-03", "slow")
    fleet.advance(25)
    assert command("faults show").stdout.splitlines()[:3] == [
        "NODE            FAULT      STATE",
        "esp32-node-02   flapping   online until 2026-01-01T00:00:40Z",
        "esp32-node-03   slow       active",
    ]
    assert [item["fault"] for item in command("faults show -o json").json()["nodeFaults"]] == ["flapping", "slow"]
    assert command("faults clear").stdout.startswith("node/esp32-node-02 healed\nnode/esp32-node-03 healed\n")
    assert list_faults(fleet) == [None, None, None]


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        ("-l room=attic stopped", 1, 'no node matches the selector "room=attic"'),
        (f"-l {CARDPUTERS} esp32-node-01 stopped", 2, "cannot be combined"),
        ("-l hub=a stopped 1h", 2, 'invalid value "1h" for FAULT'),
        ("node/absent stopped", 1, "node not found: absent;"),
        ("--selector= stopped", 2, "required: NODE or --selector, and FAULT"),
        ("esp32-node-01 flapping:4s", 2, "from 5s to 24h, as in flapping:20s"),
        ("esp32-node-01 stopped:soon", 2, "from 1s to 720h, as in stopped:2m"),
    ],
)
def test_invalid_command_changes_nothing(fleet, command, arguments, exit_code, message):
    result = command(f"faults node {arguments}")
    assert result.exit_code == exit_code
    assert message in result.stderr
    assert list_faults(fleet) == [None, None, None]


def test_why_predicts_the_end_of_a_short_fault_instead_of_an_eviction(fleet, command):
    fleet.fault(WORKER, "partitioned", "2m")
    fleet.advance(60)
    output = command(f"why {WORKER}").stdout
    assert "(partitioned:2m) comes back online at 2026-01-01T00:02:00Z" in output
    assert "will be evicted" not in output
    fleet.advance(60)
    assert "the injected fault partitioned:2m ended" in command(f"why {WORKER}").stdout


def test_why_predicts_an_eviction_during_a_long_fault(fleet, command):
    fleet.fault(WORKER, "partitioned", "10m")
    fleet.advance(60)
    assert "pod p will be evicted" in command(f"why {WORKER}").stdout
