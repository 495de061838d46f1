"""A Node that is created under a deleted Node's name is a new board, and editing a Node does not change its board."""

import asyncio

import aiohttp
import pytest

from kube32_sim.apis.core.node_state import BOARD_LABEL, is_node_ready
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.fleets import described_node
from tests.support.objects import node, pod
from tests.support.restart import RestartableCluster
from tests.support.servers import CLONE

NAME = "esp32-c3-0"
C3 = ("esp32-c3", "224Ki", "8")
S3 = ("esp32-s3", "288Ki", "34")


@pytest.fixture(params=["described", "counted"])
async def server(request, tmp_path):
    """Return a server whose only node is an esp32-c3."""
    nodes = "esp32-c3=1" if request.param == "counted" else 0
    async with RestartableCluster(tmp_path, nodes=nodes, profile="kube32") as server:
        if request.param == "described":
            await server.cluster.client.create(NODES, "", described_node(NAME, "esp32-c3"))
        await server.cluster.settle()
        yield server


async def read_board(cluster):
    """Return the type, free memory and free pins of the node, which must be ready."""
    await cluster.advance("1m")
    board = await cluster.client.get(NODES, "", NAME)
    assert is_node_ready(board)
    free = board["status"]["allocatable"]
    return board["metadata"]["labels"][BOARD_LABEL], free["memory"], free["esp32.io/gpio"]


async def annotate(cluster, annotations):
    await cluster.client.patch(NODES, "", NAME, {"metadata": {"annotations": annotations}})
    await cluster.settle()


async def send(cluster, method, path, body):
    """Write a Node over HTTP, and return the warnings."""
    headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
    url = f"{cluster.url}/api/v1/nodes{path}"
    async with aiohttp.request(method, url, json=body, headers=headers, raise_for_status=True) as response:
        return response.headers.getall("Warning", [])


@pytest.mark.parametrize("pause", ["0s", "1m"])
async def test_recreated_node_is_a_new_board(server, pause):
    await server.cluster.client.delete(NODES, "", NAME)
    if pause != "0s":
        await server.cluster.advance(pause)
    await server.cluster.client.create(NODES, "", described_node(NAME, "esp32-s3"))
    assert await read_board(server.cluster) == S3
    assert await read_board(await server.restart()) == S3


async def test_export_with_an_edited_type_is_a_new_board(server):
    export = await server.cluster.client.get(NODES, "", NAME)
    metadata = {"name": NAME, "labels": export["metadata"]["labels"], "annotations": {RUNS_AS: "esp32-s3"}}
    await server.cluster.client.delete(NODES, "", NAME)
    await server.cluster.client.create(NODES, "", export | {"metadata": metadata})
    assert await read_board(server.cluster) == S3


async def test_new_board_admits_the_pods_of_the_old_one_again(server):
    cluster = server.cluster
    for name, memory in (("large", "150Ki"), ("small", "10Ki")):
        await cluster.client.create(PODS, "default", pod(name, requests={"memory": memory}))
    await cluster.advance("10s")
    await cluster.client.delete(NODES, "", NAME)
    await cluster.client.create(NODES, "", described_node(NAME, "cardputer"))
    assert await read_board(cluster) == ("cardputer", "97Ki", "11")
    large, small = (await cluster.client.list(PODS)).items
    assert large["status"]["phase"] != "Running"
    assert not any(container["ready"] for container in large["status"]["containerStatuses"])
    assert small["status"]["phase"] == "Running"


async def test_board_that_was_deleted_while_off_stays_away_after_a_restart(server):
    await annotate(server.cluster, {FAULT: "stopped"})
    await server.cluster.client.delete(NODES, "", NAME)
    await server.cluster.settle()
    cluster = await server.restart()
    await cluster.advance("1m")
    assert (await cluster.client.list(NODES)).items == []


async def test_board_that_was_deleted_while_off_leaves_its_name_to_another_kubelet(server):
    cluster = server.cluster
    await annotate(cluster, {FAULT: "stopped"})
    await cluster.client.delete(NODES, "", NAME)
    await cluster.client.create(NODES, "", node(NAME))
    await cluster.advance("2m")
    assert not is_node_ready(await cluster.client.get(NODES, "", NAME))


async def register_script(cluster):
    await cluster.client.delete(NODES, "", NAME)
    status = {"allocatable": {"memory": "256Ki"}, "conditions": [{"type": "Ready", "status": "True"}]}
    await cluster.client.create(NODES, "", {"metadata": {"name": NAME}, "status": status})


@pytest.mark.parametrize("restarts", [False, True])
async def test_deleted_board_does_not_work_for_the_client_that_registers_its_name(server, restarts):
    await register_script(server.cluster)
    cluster = await server.restart() if restarts else server.cluster
    await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": NAME}))
    await cluster.advance("2m")
    script = await cluster.client.get(NODES, "", NAME)
    assert not is_node_ready(script)
    assert script["status"]["allocatable"] == {"memory": "256Ki"}
    assert (await cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Pending"


async def test_displaced_board_stays_away_until_its_own_node_is_put_back(server):
    export = await server.cluster.client.get(NODES, "", NAME)
    del export["metadata"]["resourceVersion"]
    await register_script(server.cluster)
    await server.cluster.client.delete(NODES, "", NAME)
    await server.cluster.settle()
    cluster = await server.restart()
    assert (await cluster.client.list(NODES)).items == []
    await cluster.client.create(NODES, "", export)
    assert await read_board(cluster) == C3


async def test_counted_board_that_was_deleted_while_on_registers_again_after_a_restart(tmp_path):
    async with RestartableCluster(tmp_path, nodes="esp32-c3=1") as server:
        await server.cluster.client.delete(NODES, "", NAME)
        await server.cluster.settle()
        assert await read_board(await server.restart()) == C3


async def test_changed_type_gets_a_warning_and_has_no_effect(server):
    (warning,) = await send(server.cluster, "PATCH", f"/{NAME}", described_node(NAME, "esp32-s3"))
    assert "keeps its type (esp32-c3); to replace the node, delete it and create it again" in warning
    assert await read_board(server.cluster) == C3
    assert await read_board(await server.restart()) == C3
    assert await send(server.cluster, "PATCH", f"/{NAME}", described_node(NAME, "esp32-c3")) == []


@pytest.mark.parametrize("kind", ["esp32-c3", "linux"])
async def test_node_can_be_replaced_with_the_manifest_that_created_it(kind):
    async with Engine(nodes=0, clock="virtual") as cluster:
        await cluster.client.create(NODES, "", described_node(NAME, kind))
        await cluster.settle()
        assert await send(cluster, "PUT", f"/{NAME}", described_node(NAME, kind, {"bay": "south"})) == []


async def test_unknown_type_gets_a_warning_and_can_be_corrected():
    async with Engine(nodes=0, clock="virtual", board_file=CLONE / "examples/boards.toml") as cluster:
        (warning,) = await send(cluster, "POST", "", described_node(NAME, "esp32c3"))
        assert "unknown type" in warning
        assert "esp32-c3, esp32-c6, " in warning
        assert ", linux, weather-station" in warning
        await cluster.settle()
        assert await send(cluster, "PATCH", f"/{NAME}", described_node(NAME, "weather-station")) == []
        assert await read_board(cluster) == ("weather-station", "176Ki", "9")


async def test_board_that_is_created_while_off_gets_its_labels_when_it_is_switched_on():
    board = described_node(NAME, "esp32-c3")
    board["metadata"]["annotations"][FAULT] = "stopped"
    async with Engine(nodes=0, clock="virtual") as cluster:
        await cluster.client.create(NODES, "", board)
        await cluster.advance("1m")
        await annotate(cluster, {FAULT: None})
        assert await read_board(cluster) == C3


@pytest.mark.parametrize("iterations", range(6))
async def test_node_that_is_deleted_while_its_kubelet_starts_stays_deleted(iterations):
    async with Engine(nodes=0, clock="virtual", controllers="none") as cluster:
        await cluster.client.create(NODES, "", described_node(NAME, "esp32-c3"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await cluster.client.delete(NODES, "", NAME)
        await cluster.advance("1m")
        assert (await cluster.client.list(NODES)).items == []
