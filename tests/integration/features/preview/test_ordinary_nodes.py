"""Running pods are counted exactly once, on ordinary nodes and on boards."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.scheduler.cache import SchedulerCache
from tests.integration.features.preview.exports import write_yaml
from tests.integration.features.preview.helpers import PREVIEWS, machine
from tests.support import objects
from tests.support.snapshots import load_files

PROFILES = pytest.mark.parametrize("profile", ["kube32", "kestrel"])


def node_with_15_gib(name: str = "linux-0", labels: dict[str, str] | None = None, **resources: str) -> dict[str, Any]:
    return machine(name, labels, {"cpu": "4", "memory": "15Gi", **resources})


def running_pod(name: str, memory: str, node: str) -> dict[str, Any]:
    body = objects.pod(name, namespace="default", requests={"memory": memory}, spec={"nodeName": node})
    return objects.with_kind("Pod", body) | {"status": {"phase": "Running"}}


RUNNING_POD = running_pod("resident", "10Gi", "linux-0")


@pytest.mark.parametrize(
    ("labels", "resources", "expected"),
    [
        ({}, {}, False),
        ({"kubernetes.io/os": "linux"}, {"esp32.io/uart": "1"}, False),
        ({"kubernetes.io/os": "linux", "kube32.io/board": "cardputer-zero"}, {}, True),
        ({"kubernetes.io/arch": "xtensa"}, {}, True),
        ({}, {"esp.io/psram": "8Mi"}, True),
        ({}, {"esp32.io/gpio": "0"}, True),
        ({}, {"memory": "300Ki"}, True),
        ({}, {"memory": "1716Ki"}, True),
        ({"kubernetes.io/os": "linux"}, {"memory": "1716Ki"}, False),
        ({}, {"memory": "64Mi"}, False),
    ],
)
def test_only_board_nodes_report_free_resources(
    labels: dict[str, str], resources: dict[str, str], expected: bool
) -> None:
    assert reports_free_resources(node_with_15_gib("n", labels, **resources)) is expected


@pytest.mark.sample(3)
@PROFILES
@pytest.mark.parametrize(
    ("memory", "options", "expected", "exit_code"),
    [
        ("10Gi", [], "2 Insufficient memory", 1),
        ("5Gi", ["-o", "json"], '"node": "linux-0"', 0),
        ("10Gi", ["--explain", "new"], "2 Insufficient memory", 1),
        ("2Gi", ["--how-many"], "pod/new    4\n", 0),
        ("1Gi", ["--survive", "node"], "2 of 2 node failures would strand pods", 1),
    ],
)
def test_preview_of_a_file_subtracts_running_pods(
    preview_files, profile: str, memory: str, options: list[str], expected: str, exit_code
) -> None:
    existing = [node_with_15_gib(), RUNNING_POD, node_with_15_gib("other"), running_pod("peer", "10Gi", "other")]
    result = preview_files(existing, [objects.sized_pod("new", memory)], "--profile", profile, *options, output="table")
    assert expected in result.stdout
    assert result.exit_code == exit_code


@pytest.mark.sample(2)
@PROFILES
@pytest.mark.parametrize("source", ["simulated", "imported", "hand-written"])
async def test_live_scheduler_and_previews_subtract_running_pods(tmp_path: Path, profile: str, source: str) -> None:
    count = int(source == "simulated")
    async with Engine(nodes=count, board="linux", clock="virtual", scheduler_profile=profile) as cluster:
        client = cluster.client
        if source == "imported":
            await load_files(cluster, write_yaml(tmp_path / "state.yaml", node_with_15_gib(), RUNNING_POD))
        else:
            await client.create(PODS, "default", RUNNING_POD)
        if source == "hand-written":
            await client.patch(PODS, "default", "resident", {"status": RUNNING_POD["status"]}, subresource="status")
            await client.create(NODES, "", node_with_15_gib())
        await cluster.advance(12)
        node = await client.get(NODES, "", "linux-0")
        assert node["status"]["allocatable"]["memory"] == "15Gi"
        for pod, expected in (
            (objects.sized_pod("large", "6Gi"), None),
            (objects.sized_pod("small", "5Gi"), "linux-0"),
        ):
            for previewed in ("kube32", "kestrel"):
                preview = await client.create(PREVIEWS, "", {"spec": {"objects": [pod], "profile": previewed}})
                assert preview["status"]["placements"][0]["node"] == expected
            assert (await client.create(PODS, "default", pod))["spec"].get("nodeName") == expected


@pytest.mark.parametrize(("profile", "memory_index"), [("kube32", 0), ("kestrel", 1)])
@pytest.mark.parametrize("deleted", [False, True])
def test_pods_are_recounted_when_a_board_becomes_an_ordinary_node(
    profile: str, memory_index: int, deleted: bool
) -> None:
    cache = SchedulerCache(load_algorithm(profile)().model)
    cache.put_pod(RUNNING_POD, 1)
    cache.put_node(node_with_15_gib(**{"esp32.io/gpio": "1"}), 2)
    assert cache.table.nodes["linux-0"].free[memory_index] == 15 << 30
    if deleted:
        cache.drop_node("linux-0")
    cache.put_node(node_with_15_gib(), 3)
    assert cache.table.nodes["linux-0"].free[memory_index] == 5 << 30


INIT = {"name": "init", "image": "i", "resources": {"requests": {"memory": "6Gi"}}}
SIDECAR = {"name": "sidecar", "image": "i", "resources": {"requests": {"memory": "2Gi"}}, "restartPolicy": "Always"}


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("spec", "used_gib"),
    [
        ({"initContainers": [SIDECAR]}, 3),
        ({"initContainers": [SIDECAR, INIT]}, 8),
        ({"initContainers": [INIT, SIDECAR]}, 6),
        ({"resources": {"requests": {"memory": "9Gi"}}}, 9),
        ({"resources": {"limits": {"memory": "9Gi"}}}, 1),
        ({"resources": {"limits": {"memory": "9Gi"}}, "containers": [{"name": "c", "image": "i"}]}, 9),
        ({"overhead": {"memory": "3Gi"}}, 4),
    ],
)
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_preview_counts_sidecars_pod_level_resources_and_overhead(
    preview_files, spec: dict[str, Any], used_gib: int, profile: str
) -> None:
    resident = running_pod("resident", "1Gi", "linux-0")
    resident["spec"] |= spec
    options = ("--how-many", "--profile", profile)
    result = preview_files([node_with_15_gib(), resident], [objects.sized_pod("new", "1Gi")], *options, output="table")
    assert result.exit_code == 0
    assert f"pod/new    {15 - used_gib}\n" in result.stdout
