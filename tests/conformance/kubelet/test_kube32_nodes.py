"""The default nodes match kube32's reference boards, so manifests that select them run."""

import json
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import Kube32
from tests.support.objects import node, pod, with_kind
from tests.support.servers import CLONE
from tests.support.snapshots import load_files

MANIFESTS = Path(__file__).parents[1] / "kube32/manifests"
CONTROL_PLANE, WORKER = "esp32-node-01", "esp32-node-02"


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(clock="virtual") as started:
        yield started


def peripherals(**amounts: object) -> dict[str, str]:
    amounts |= {"rmt-tx": 4, "rmt-rx": 4}
    return {f"{domain}/{name}": str(amount) for name, amount in amounts.items() for domain in ("esp32.io", "esp.io")}


def create_over_http(cluster: Kube32, path: Path) -> list[tuple[int, str]]:
    """Create a file's objects as an external client, and return each status code and warning."""
    results = []
    for obj in yaml.safe_load_all(path.read_text()):
        prefix = "/api/v1" if obj["apiVersion"] == "v1" else f"/apis/{obj['apiVersion']}"
        plural = "nodes" if obj["kind"] == "Node" else f"namespaces/default/{obj['kind'].lower()}s"
        with closing(HTTPConnection(cluster.url.removeprefix("http://"))) as connection:
            connection.request("POST", f"{prefix}/{plural}", json.dumps(obj), {"Content-Type": "application/json"})
            with connection.getresponse() as response:
                results.append((response.status, response.getheader("Warning", "")))
    return results


def conditions(cluster: Kube32, name: str) -> dict[str, str]:
    return {item["type"]: item["status"] for item in cluster.get(f"node/{name}")["status"]["conditions"]}


@pytest.mark.parametrize(
    ("name", "board", "role"), [(CONTROL_PLANE, "generic", "control-plane"), (WORKER, "cardputer", "worker")]
)
def test_node_has_kube32_metadata_and_status(cluster: Kube32, name: str, board: str, role: str) -> None:
    cluster.advance("1m")
    node = cluster.get(f"node/{name}")
    assert node["metadata"]["labels"] == {
        "kubernetes.io/hostname": name,
        "kubernetes.io/arch": "xtensa",
        "kube32.io/board": board,
        "kube32.io/simulator": "true",
        f"node-role.kubernetes.io/{role}": "",
    }
    firmware = {f"kube32.io/firmware-{key}" for key in ("version", "sha256", "slot", "state")}
    assert node["metadata"]["annotations"].keys() == firmware
    assert "taints" not in node["spec"]
    status = node["status"]
    assert [address["type"] for address in status["addresses"]] == ["InternalIP"]
    assert status["daemonEndpoints"] == {"kubeletEndpoint": {"Port": 7000}}
    assert conditions(cluster, name) == {"Ready": "True", "MemoryPressure": "False", "FirmwareUpdate": "False"}
    info = {key: value for key, value in status["nodeInfo"].items() if value}
    assert info.keys() == {"kubeletVersion", "osImage", "kernelVersion", "containerRuntimeVersion"}
    assert info["kubeletVersion"] == "v1.33.0-kube32"
    assert info["containerRuntimeVersion"].startswith("wasm3://")


def test_reference_boards_report_kube32_resources(cluster: Kube32) -> None:
    generic, cardputer = (node["status"] for node in cluster.list("nodes"))
    for field, pool, heap in (("capacity", "1716Ki", "131Ki"), ("allocatable", "1540Ki", "107Ki")):
        assert generic[field] == {"cpu": "2", "memory": pool, **peripherals(gpio=33, adc=10, i2c=2, uart=2, psram=pool)}
        others = peripherals(gpio=11, adc=3, i2c=1, uart=1)
        assert cardputer[field] == {"cpu": "2", "memory": heap, "hardware.kube32.io/sd": "8Gi", **others}


async def test_only_control_plane_reserves_memory_in_cluster_and_copy() -> None:
    async with Engine(board="generic", clock="virtual") as cluster, cluster.copy() as copy:
        for target in (cluster, copy):
            await target.advance("1m")
            nodes = (await target.client.list(NODES)).items
            assert [node["status"]["allocatable"]["memory"] for node in nodes] == ["1540Ki", "1716Ki"]


@pytest.mark.parametrize(("memory", "pressure"), [("83Ki", "False"), ("84Ki", "True")])
def test_memory_pressure_and_gpio_alias_reflect_pod_requests(cluster: Kube32, memory: str, pressure: str) -> None:
    manifest = with_kind("Pod", pod("p", requests={"memory": memory, "esp32.io/gpio": "2"}))
    manifest["spec"]["nodeName"] = WORKER
    cluster.apply(manifest)
    cluster.advance("30s")
    assert conditions(cluster, WORKER)["MemoryPressure"] == pressure
    assert cluster.get(f"node/{WORKER}")["status"]["allocatable"]["esp.io/gpio"] == "9"
    cluster.delete("pod/p")
    cluster.advance("1m")
    assert conditions(cluster, WORKER)["MemoryPressure"] == "False"


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("01-node-labels.yaml", {"gatehouse": CONTROL_PLANE, "pager": WORKER}),
        ("02-default-node-name.yaml", {"anchored": CONTROL_PLANE}),
        ("10-not-supported.yaml", {"web-server": CONTROL_PLANE}),
    ],
)
def test_manifest_runs_on_the_expected_nodes(cluster: Kube32, file: str, expected: dict[str, str]) -> None:
    cluster.apply(MANIFESTS / file)
    cluster.advance("10s")
    running = cluster.list("pods", fields="status.phase=Running")
    assert {item["metadata"]["name"]: item["spec"]["nodeName"] for item in running} == expected


async def test_imported_board_offers_the_pins_of_its_labeled_type(tmp_path: Path) -> None:
    path = tmp_path / "node.json"
    path.write_text(json.dumps(with_kind("Node", node("real", metadata={"labels": {"kube32.io/board": "cardputer"}}))))
    async with Engine(nodes=0, clock="virtual") as cluster:
        await load_files(cluster, str(path))
        for pin in (2, 3):
            await cluster.client.create(PODS, "default", pod(f"pin-{pin}", requests={f"esp32.io/gpio-{pin}": "1"}))
        await cluster.advance("10s")
        assert [item["status"]["phase"] for item in (await cluster.client.list(PODS)).items] == ["Running", "Failed"]


def test_default_mode_warns_about_stateful_sets(cluster: Kube32) -> None:
    code, warning = create_over_http(cluster, MANIFESTS / "10-not-supported.yaml")[1]
    assert code == 201
    assert "--profile kubernetes" in warning


def test_strict_mode_rejects_container_images_and_stateful_sets() -> None:
    with Cluster(clock="virtual", strict=True) as cluster:
        assert [code for code, _ in create_over_http(cluster, MANIFESTS / "10-not-supported.yaml")] == [201, 404]
        cluster.advance("10s")
        status = cluster.get("pod/web-server")["status"]
        assert (status["phase"], status["reason"]) == ("Failed", "ErrImagePull")


@pytest.mark.parametrize("strict", [False, True])
def test_example_manifests_run_on_the_default_boards(strict: bool) -> None:
    with Cluster(clock="virtual", strict=strict) as cluster:
        for path in sorted((CLONE / "manifests").glob("*.yaml")):
            ((code, warning),) = set(create_over_http(cluster, path))
            assert code == 201, path.name
            assert "more than any board has" in warning if path.name == "oversized-pod.yaml" else not warning, path.name
        cluster.advance("1m")
        phases = [(item["spec"]["containers"][0]["name"], item["status"]["phase"]) for item in cluster.list("pods")]
    assert phases == [
        *[("blinky", "Running")] * 3,
        *[("scan", "Succeeded")] * 2,
        ("frame-buffer", "Pending"),
        *[("sensor", "Running")] * 2,
    ]


def test_example_manifests_run_together_with_the_fleet() -> None:
    with Cluster(clock="virtual") as cluster:
        for path in (CLONE / "examples/fleet/fleet.yaml", *sorted((CLONE / "manifests").glob("*.yaml"))):
            assert set(create_over_http(cluster, path)) == {(201, "")}, path.name
        cluster.advance("1m")
        assert len(cluster.list("devices")) == 8
        phases = {item["metadata"]["name"]: item["status"]["phase"] for item in cluster.list("pods")}
    assert phases.pop("oversized-pod") == "Pending"
    assert set(phases.values()) == {"Running", "Succeeded"}
