"""Tests that apply the examples in manifests/ with kubectl."""

import re
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest
import yaml
from kubernetes import config, utils

from kube32_sim import Cluster
from tests.support.kubectl import Kubectl
from tests.support.servers import CLONE, running_server
from tests.support.waiting import until

MANIFESTS = CLONE / "manifests"


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubectl]:
    """Use a dedicated server, because the examples need the default boards to themselves."""
    directory = tmp_path_factory.mktemp("manifests")
    with running_server(directory, "--strict", "--reconcile-interval", "100ms") as server:
        yield Kubectl(server.kubeconfig, directory)


def pod_phases(kubectl: Kubectl) -> dict[str, list[str]]:
    """Return the pod phases grouped by name prefix."""
    by_prefix: dict[str, list[str]] = {}
    for pod in kubectl.json("get", "pods")["items"]:
        by_prefix.setdefault(pod["metadata"]["name"].partition("-")[0], []).append(pod["status"]["phase"])
    return {name: sorted(phases) for name, phases in by_prefix.items()}


def test_oversized_pod_reports_expected_scheduling_failure(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", str(MANIFESTS / "oversized-pod.yaml"))
    event = until(lambda: events_of(kubectl, "oversized-pod"), "the scheduler records an event")[0]
    assert event["message"] == (
        "0/2 nodes are available: 1 Insufficient esp32.io/psram, 1 node(s) didn't match Pod's node affinity/selector."
    )


def test_oversized_pod_is_also_at_the_path_in_kube32s_documentation() -> None:
    copy = yaml.safe_load((CLONE / "examples/oversized-pod.yaml").read_bytes())
    assert copy == yaml.safe_load((MANIFESTS / "oversized-pod.yaml").read_bytes())


def events_of(kubectl: Kubectl, name: str) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = kubectl.json("get", "events", f"--field-selector=involvedObject.name={name}")["items"]
    return items


@pytest.mark.slow
def test_all_examples_reach_expected_state(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", str(MANIFESTS))
    expected = {
        "blinky": ["Running"] * 3,
        "sensor": ["Running"] * 2,
        "i2c": ["Succeeded"] * 2,
        "oversized": ["Pending"],
    }
    until(lambda: pod_phases(kubectl) == expected, "everything runs except the oversized pod")
    kubectl("wait", "--for=condition=Available", "deployment/blinky")
    kubectl("wait", "--for=condition=Complete", "job/i2c-scan")
    assert kubectl("logs", "-l", "app=sensor", "--tail=1") == "t=21.5 C\n" * 2
    slices = kubectl.json("get", "endpointslices", "-l", "kubernetes.io/service-name=board-status")["items"]
    assert [(item["ports"][0]["port"], len(item["endpoints"])) for item in slices] == [(7000, 5)]


def test_applying_the_folder_adds_no_nodes(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", str(MANIFESTS))
    assert kubectl("get", "nodes", "-o", "name").split() == ["node/esp32-node-01", "node/esp32-node-02"]


def test_reapplying_leaves_everything_unchanged(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", str(MANIFESTS))
    lines = kubectl("apply", "-f", str(MANIFESTS)).splitlines()
    assert [line for line in lines if not line.endswith(" unchanged")] == []


@pytest.mark.parametrize("path", sorted(MANIFESTS.glob("*.yaml")), ids=lambda path: path.name)
def test_manifest_has_header_comment_with_kubectl_commands(path: Path) -> None:
    text = path.read_text()
    assert text.startswith("# ")
    assert "#   kubectl --kubeconfig ~/.kube/kube32-sim " in text


@pytest.mark.filterwarnings("ignore:create pods/oversized-pod .*more than any board has")
def test_official_client_creates_the_whole_directory(kube32) -> None:
    utils.create_from_directory(config.new_client_from_config(), str(MANIFESTS))
    assert kube32.get("deployment/blinky")["spec"]["replicas"] == 3


@pytest.mark.parametrize("board", [None, "generic"])
@pytest.mark.parametrize("order", list(permutations(["blinky", "i2c-scan", "sensor"])), ids=",".join)
def test_workloads_run_in_any_order(board: str | None, order: tuple[str, ...]) -> None:
    with Cluster(clock="virtual", board=board) as cluster:
        for name in order:
            cluster.apply(MANIFESTS / f"{name}.yaml")
            cluster.advance("2s")
        cluster.advance("1m")
        assert sorted(pod["status"]["phase"] for pod in cluster.list("pods")) == ["Running"] * 5 + ["Succeeded"] * 2


@pytest.mark.parametrize("replicas", [4, 15])
def test_scan_completes_on_a_board_with_many_blinkies(replicas: int) -> None:
    with Cluster(clock="virtual", strict=True, nodes=1) as cluster:
        cluster.apply(MANIFESTS / "blinky.yaml")
        cluster.patch("deployment/blinky", {"spec": {"replicas": replicas}})
        cluster.advance("1m")
        cluster.apply(MANIFESTS / "i2c-scan.yaml")
        cluster.wait_for("job/i2c-scan", "condition=Complete")


@pytest.mark.parametrize("board", [None, "generic"])
def test_suggested_replicas_fill_the_boards_until_blinky_is_deleted(board: str | None) -> None:
    [replicas] = re.findall(r"--replicas (\d+)", (MANIFESTS / "blinky.yaml").read_text())
    with Cluster(clock="virtual", board=board) as cluster:
        cluster.apply(MANIFESTS / "blinky.yaml")
        cluster.patch("deployment/blinky", {"spec": {"replicas": int(replicas)}})
        cluster.advance("1m")
        assert {pod["status"]["phase"] for pod in cluster.list("pods")} == {"Running", "Pending"}

        cluster.delete("deployment/blinky")
        cluster.advance("5s")
        cluster.apply(MANIFESTS / "i2c-scan.yaml")
        cluster.wait_for("job/i2c-scan", "condition=Complete")
