"""Test nodes whose type changes across a restart."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.kubelet.takeover.imported_nodes import format_runs_as_annotation
from tests.support.objects import pod
from tests.support.restart import RestartableCluster

PAIRS = [("esp32-s3-psram8", "esp32-c3"), ("esp32-c3", "generic"), ("cardputer", "esp32")]
CUSTOM_RESOURCES = {"example.com/laser": "1"}
NAME = "esp32-node-01"


async def node_report(cluster: Engine) -> JsonObject:
    """Return the Node's labels and status, without conditions."""
    node = await cluster.client.get(NODES, "", NAME)
    return {"labels": node["metadata"]["labels"], **node["status"], "conditions": []}


@pytest.mark.sample(1)
@pytest.mark.parametrize(("before", "after"), PAIRS)
async def test_node_reports_new_type_and_keeps_custom_fields(tmp_path: Path, before: str, after: str) -> None:
    async with Engine(nodes=1, board=after, clock="virtual") as fresh:
        expected = await node_report(fresh)
    async with RestartableCluster(tmp_path, nodes=1, board=before) as server:
        labels = {"team": "blue", "hardware.kube32.io/laser": "true"}
        client = server.cluster.client
        await client.patch(NODES, "", NAME, {"metadata": {"labels": labels}})
        status = {"status": {"capacity": CUSTOM_RESOURCES, "allocatable": CUSTOM_RESOURCES}}
        await client.patch(NODES, "", NAME, status, subresource="status", kind="strategic")
        cluster = await server.restart(board=after)
        actual = await node_report(cluster)
        assert actual["labels"] == expected["labels"] | labels
        for field in ("capacity", "allocatable"):
            assert actual[field] == expected[field] | CUSTOM_RESOURCES
        assert actual["nodeInfo"] == expected["nodeInfo"]
        # The providerID still names the original type.
        assert format_runs_as_annotation(await cluster.client.get(NODES, "", NAME)) == after
        restarted = await server.restart(board=after)
        assert await node_report(restarted) == actual


async def test_changed_label_affects_only_new_pods(tmp_path: Path) -> None:
    limits = {"limits": {"hardware.kube32.io/camera": "1"}}
    spec: JsonObject = {
        "containers": [{"name": "c", "image": "i", "resources": limits}],
        "nodeSelector": {"kubernetes.io/arch": "xtensa"},
    }
    async with RestartableCluster(tmp_path, nodes=1, board="esp32-s3") as server:
        await server.cluster.client.create(PODS, "default", pod("looks", spec=spec))
        await server.cluster.advance("10s")
        cluster = await server.restart(board="esp32-c3")
        await cluster.client.create(PODS, "default", pod("cannot", spec=spec))
        await cluster.advance("30s")
        phases = {item["metadata"]["name"]: item["status"]["phase"] for item in (await cluster.client.list(PODS)).items}
        assert phases == {"looks": "Running", "cannot": "Pending"}


def test_status_patch_removes_board_resources() -> None:
    board, linux = get_builtin_node_types()["esp32-s3-psram8"], get_builtin_node_types()["linux"]
    node = select_platform(board).node_builder.build_node("n", FreeResources(board.compute_allocatable()), 0)
    patch = select_platform(linux).node_builder.build_full_status_patch(
        node, FreeResources(linux.compute_allocatable()), 0
    )
    removed = {name for name, amount in patch["capacity"].items() if amount is None}
    assert removed == node["status"]["capacity"].keys() - {"cpu", "memory"}
