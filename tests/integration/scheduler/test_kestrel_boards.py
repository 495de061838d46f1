"""Test how Kestrel fits the PSRAM, pins and buses of simulated boards, in a cluster and in previews."""

from contextlib import ExitStack

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apis.core.pod.state import is_terminating
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import machine
from tests.support.objects import container, named_pod
from tests.support.servers import CLONE

GPIO = "esp32.io/gpio"
BUS_0 = "esp32.io/i2c-bus-0"
NAMED_PINS = {f"{GPIO}-1": "1", "esp.io/gpio-2": "1"}
URGENT = {"priorityClassName": "system-cluster-critical"}


def claiming(name, hardware, **spec):
    resources = {"limits": {"memory": "3Ki", **hardware}}
    return named_pod(name, containers=[container(image="wasm://embedded/echo", resources=resources)], **spec)


def get_phases(cluster):
    return {get_name(pod): pod["status"]["phase"] for pod in cluster.list("pods")}


@pytest.fixture(params=["baseline", "0.1"])
def cardputer(request):
    """Yield a cluster of one board, which has 11 pins, one I2C bus and no PSRAM."""
    with Cluster(profile="kestrel", firmware=request.param, clock="virtual", nodes="cardputer=1") as cluster:
        yield cluster


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
def test_example_workloads_run(firmware):
    with Cluster(profile="kestrel", firmware=firmware, clock="virtual") as cluster:
        for path in sorted(CLONE.glob("manifests/*.yaml")):
            cluster.apply(path)
        cluster.advance("1m")
        assert cluster.get("deployment/blinky")["status"]["readyReplicas"] == 3
        assert cluster.get("daemonset/sensor")["status"]["numberReady"] == 2
        assert cluster.get("job/i2c-scan")["status"]["succeeded"] == 2
        oversized = find_condition(cluster.get("pod/oversized-pod"), "PodScheduled")
        assert "1 Insufficient esp32.io/psram" in oversized["message"]


@pytest.mark.parametrize("seconds", [0, 11], ids=["before the report", "after the report"])
def test_pins_are_counted_once(cardputer, seconds):
    cardputer.create(claiming("first", {GPIO: "6"}))
    cardputer.advance(seconds)
    assert cardputer.create(claiming("second", {"esp.io/gpio": "5"}))["spec"]["nodeName"] == "cardputer-0"
    third = find_condition(cardputer.create(claiming("third", {GPIO: "1"})), "PodScheduled")
    assert third["message"] == "0/1 nodes are available: 1 Insufficient esp32.io/gpio."


@pytest.fixture
def slow_board():
    """Yield a cluster with a board of 11 pins, which has started two pods of 5 pins but has not reported that yet."""
    amounts = {"memory": "1Mi", GPIO: "11"}
    with Cluster(profile="kestrel", clock="virtual", nodes=0, controllers="scheduler") as cluster:
        cluster.create(machine("board", amounts=amounts))
        for name in ("older", "newer"):
            cluster.create(claiming(name, {GPIO: "5"}))
            cluster.patch(f"pod/{name}", {"status": {"phase": "Running"}}, subresource="status")
        yield cluster


def test_labeling_a_board_frees_no_pins(slow_board):
    slow_board.patch("node/board", {"metadata": {"labels": {"bay": "north"}}})
    condition = find_condition(slow_board.create(claiming("third", {GPIO: "2"})), "PodScheduled")
    assert condition["message"] == "0/1 nodes are available: 1 Insufficient esp32.io/gpio."


def test_preemption_evicts_no_second_pod_before_the_board_reports_again(slow_board):
    slow_board.patch("node/board", {"status": {"allocatable": {GPIO: "1"}}}, subresource="status")
    slow_board.create(claiming("urgent", {GPIO: "5"}, **URGENT))
    slow_board.advance(4)
    assert [get_name(pod) for pod in slow_board.list("pods") if is_terminating(pod)] == ["newer"]


def test_pod_that_changed_since_the_report_is_not_counted_twice(cardputer):
    cardputer.create(claiming("first", {GPIO: "5"}))
    cardputer.advance(11)
    cardputer.patch("pod/first", {"metadata": {"labels": {"bay": "north"}}})
    assert cardputer.create(claiming("second", {GPIO: "6"}))["spec"]["nodeName"] == "cardputer-0"


def test_preemption_evicts_the_holder_of_the_named_bus():
    other = claiming("bus-1", {"esp32.io/i2c-bus-1": "1"})
    other["metadata"]["annotations"] = {"kube32.io/i2c-bus-1": "sda=4,scl=5"}
    with Cluster(profile="kestrel", clock="virtual", nodes=1) as cluster:
        cluster.create(claiming("bus-0", {"esp.io/i2c-bus-0": "1"}))
        cluster.create(other)
        cluster.advance(11)
        cluster.create(claiming("urgent", {BUS_0: "1"}, **URGENT))
        cluster.advance(11)
        assert get_phases(cluster) == {"bus-0": "Pending", "bus-1": "Running", "urgent": "Running"}


@pytest.mark.parametrize(
    ("running", "needed", "victims"),
    [
        pytest.param({"a": {BUS_0: "1"}}, {GPIO: "11"}, {"a"}, id="pins of a bus"),
        pytest.param({"a": NAMED_PINS}, {GPIO: "11"}, {"a"}, id="named pins"),
        pytest.param({"a": NAMED_PINS, "b": {GPIO: "4"}}, {GPIO: "6", f"{GPIO}-1": "1"}, {"a"}, id="one is enough"),
        pytest.param({"a": {GPIO: "6"}}, {GPIO: "11", BUS_0: "1"}, set(), id="own bus does not fit"),
        pytest.param({"a": {f"{GPIO}-input-0": "1"}}, {GPIO: "10", BUS_0: "1", "memory": "106Ki"}, set(), id="input"),
    ],
)
def test_preemption_counts_held_pins(cardputer, running, needed, victims, tmp_path, run_cli):
    for name, hardware in running.items():
        cardputer.create(claiming(name, hardware))
        cardputer.advance(11)
    urgent = claiming("urgent", needed, **URGENT)
    pods = write_export(tmp_path / "pods.json", [urgent])
    result = run_cli("preview", "--server", cardputer.url, "-f", pods, "-o", "json")
    predicted = result.json()["status"]["placements"][0].get("victims", ())
    cardputer.create(urgent)
    cardputer.advance(21)
    survivors = dict.fromkeys(running.keys() - victims, "Running")
    waiting = dict.fromkeys(victims, "Pending")
    assert get_phases(cardputer) == {**survivors, **waiting, "urgent": "Running" if victims else "Pending"}
    assert {item["pod"]: item["node"] for item in predicted} == {f"default/{name}": None for name in victims}


def test_preemptor_waits_for_the_pins_of_its_bus(slow_board):
    slow_board.patch("node/board", {"status": {"allocatable": {GPIO: "1", "esp32.io/i2c": "1"}}}, subresource="status")
    slow_board.create(claiming("urgent", {GPIO: "5", BUS_0: "1"}, **URGENT))
    for victim, node in (("newer", None), ("older", "board")):
        slow_board.advance(4)
        slow_board.patch(f"pod/{victim}", {"status": {"phase": "Failed"}}, subresource="status")
        slow_board.advance(4)
        assert slow_board.get("pod/urgent")["spec"].get("nodeName") == node


@pytest.mark.parametrize(("free", "needed", "has_left"), [("1", "14", False), ("0", "3", True)])
def test_named_pins_cause_no_useless_eviction(slow_board, free, needed, has_left):
    """A pod evicts none if it needs more pins than the board has, or only those of a pod that has just left."""
    slow_board.create(claiming("named", {**NAMED_PINS, f"{GPIO}-3": "1"}))
    slow_board.patch("pod/named", {"status": {"phase": "Running"}}, subresource="status")
    status = {"capacity": {GPIO: "13"}, "allocatable": {GPIO: free}}
    slow_board.patch("node/board", {"status": status}, subresource="status")
    if has_left:
        slow_board.patch("pod/named", {"status": {"phase": "Failed"}}, subresource="status")
    slow_board.create(claiming("urgent", {GPIO: needed}, **URGENT))
    slow_board.advance(4)
    assert not any(map(is_terminating, slow_board.list("pods")))


def test_preview_reports_a_collision_over_a_named_bus(tmp_path, run_cli):
    pods = write_export(tmp_path / "pods.json", [claiming("a", {BUS_0: "1"}), claiming("b", {BUS_0: "1"})])
    result = run_cli("preview", "--profile", "kestrel", "--nodes", "1", "-f", pods)
    assert result.exit_code == 1
    assert "Hardware Collision" in result.stdout


def test_how_many_leaves_out_the_pins_of_a_running_bus(cardputer, tmp_path, run_cli):
    cardputer.create(claiming("bus", {BUS_0: "1"}))
    cardputer.advance(11)
    pods = write_export(tmp_path / "pods.json", [claiming("a", {GPIO: "5"})])
    result = run_cli("preview", "--server", cardputer.url, "--how-many", "-f", pods, "-o", "json")
    usage = {entry["resource"]: entry for entry in result.json()["status"]["capacity"]["usage"]}
    assert usage[GPIO]["freeNow"] == "9"
    assert usage[GPIO]["freeThen"] == "4"


@pytest.mark.parametrize(("options", "exit_code"), [([], 0), (["--strict"], 1), (["--firmware", "0.1"], 1)])
def test_preview_counts_the_runtime_if_an_option_asks_for_it(options, exit_code, tmp_path, run_cli):
    pods = write_export(tmp_path / "pods.json", [claiming("a", {"memory": "50Ki"}), claiming("b", {"memory": "50Ki"})])
    with Cluster(clock="virtual", nodes="cardputer=1") as cluster:
        result = run_cli("preview", "--server", cluster.url, "--profile", "kestrel", "-f", pods, *options)
    assert result.exit_code == exit_code, result.stderr


@pytest.mark.parametrize("claim", [{GPIO: "5"}, {"memory": "40Ki"}], ids=["simulated", "scheduled"])
@pytest.mark.parametrize(("gap", "restarts"), [(0, False), (0, True), (5, False)])
def test_newest_pod_is_the_victim_whatever_its_name(claim, gap, restarts, tmp_path, run_cli):
    options = {"profile": "kestrel", "clock": "virtual", "nodes": "cardputer=1", "store": f"sqlite:{tmp_path}/store"}
    urgent = claiming("urgent", claim, **URGENT)
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(**options))
        for name, seconds in (("pump", gap), ("led", 11)):
            cluster.create(claiming(name, claim))
            cluster.advance(seconds)
        if restarts:
            stack.close()
            cluster = stack.enter_context(Cluster(**options))
        result = run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "pods.json", [urgent]))
        cluster.create(urgent)
        cluster.advance(21)
        assert get_phases(cluster) == {"led": "Pending", "pump": "Running", "urgent": "Running"}
    assert "evicts 1: default/led" in result.stdout
    assert ("may evict default/pump instead" in result.stderr) == (gap == 0)


def test_pod_that_only_loses_its_nomination_is_no_victim(cardputer, tmp_path, run_cli):
    cardputer.create(claiming("low", {BUS_0: "1"}))
    cardputer.advance(11)
    middle = claiming("middle", {BUS_0: "1"}, **URGENT)
    high = claiming("high", {BUS_0: "1"}, priorityClassName="system-node-critical")
    result = run_cli("preview", "--server", cardputer.url, "-f", write_export(tmp_path / "pods.json", [middle, high]))
    assert "evicts 1: default/low" in result.stdout


@pytest.mark.parametrize("resources", [{}, {"requests": {"memory": "8Ki"}, "limits": {"memory": "64Ki"}}])
def test_preview_fails_if_a_board_needs_more_memory_than_pods_request(resources, tmp_path, run_cli):
    containers = [container(image="wasm://embedded/echo", resources=resources)]
    pods = write_export(tmp_path / "pods.json", [named_pod(name, containers=containers) for name in "ab"])
    result = run_cli("preview", "--profile", "kestrel", "--nodes", "cardputer=1", "-f", pods)
    assert result.exit_code == 1
    assert "InsufficientMemory" in result.stdout
