"""A server that restarts without node options simulates the same nodes as before."""

import pytest

from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.process import KubeletGroup
from kube32_sim.kubelet.takeover.nodes import list_simulated_types
from kube32_sim.storage.interface import StoreError
from tests.support.etcd import fresh_prefix


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def without_record(monkeypatch):
    """Write stores as version 0.3.0 did."""

    async def skip(store, options):
        pass

    monkeypatch.setattr("kube32_sim.cluster.engine.record_node_options", skip)


def build_cluster(**options):
    return Engine(clock="virtual", store="sqlite:fleet.db", **options)


async def run_server(**options):
    """Run a server for two minutes, and return the labels of its ready nodes by name."""
    async with build_cluster(**options) as cluster:
        await cluster.advance("2m")
        nodes = filter(is_node_ready, (await cluster.client.list(NODES)).items)
        return {node["metadata"]["name"]: node["metadata"]["labels"] for node in nodes}


FLEETS = [
    {"nodes": "generic=1,esp32=2,linux=1"},
    {"nodes": 3, "board": "esp32-s3", "worker_board": "esp32-c3"},
    {"nodes": 3, "profile": "kubernetes"},
    {"nodes": 0},
]


@pytest.mark.parametrize("options", FLEETS, ids=str)
async def test_restart_keeps_names_types_and_roles(options):
    before = await run_server(**options)
    assert await run_server() == before


@pytest.mark.parametrize("options", FLEETS, ids=str)
async def test_options_are_inferred_if_the_store_has_no_record(without_record, options):
    before = await run_server(**options)
    assert await run_server() == before


async def test_unrecorded_fleet_with_two_control_planes_is_not_guessed(without_record):
    await run_server(nodes="esp32=1")
    await run_server(nodes="generic=1")
    with pytest.raises(StoreError, match="select the nodes with --nodes"):
        await run_server()


async def test_explicit_options_replace_the_stored_ones():
    await run_server(nodes="esp32=3")
    assert list(await run_server(nodes=2)) == ["esp32-node-01", "esp32-node-02"]
    assert list(await run_server()) == ["esp32-node-01", "esp32-node-02"]


async def test_server_that_cannot_listen_does_not_replace_the_options():
    before = await run_server(nodes=3)
    async with Engine(nodes=0) as other:
        with pytest.raises(OSError, match="in use"):
            await run_server(nodes=1, port=other.port)
    assert await run_server() == before


async def test_restart_simulates_imported_nodes_but_not_those_of_another_process():
    async with build_cluster(nodes="esp32=1") as cluster:
        await cluster.client.create(NODES, "", {"metadata": {"name": "loaded", "annotations": {RUNS_AS: "esp32-c3"}}})
        other = KubeletGroup(lambda _: cluster.client, cluster.clock, cluster.ids)
        await other.add([("esp32-1", cluster.profile.load_node_types()["esp32"], "register")])
        await other.stop()
    async with build_cluster() as cluster:
        assert list_simulated_types(cluster.options, cluster.store, cluster.profile.load_node_types()) == [
            "esp32",
            "esp32-c3",
        ]


async def test_missing_board_file_is_an_error_that_changes_nothing(tmp_path):
    (tmp_path / "boards.toml").write_text('[tiny]\nmemory = "64Ki"\n')
    before = await run_server(nodes="tiny=2", board_file="boards.toml")
    assert await run_server() == before

    (tmp_path / "boards.toml").rename("moved.toml")
    content = (tmp_path / "fleet.db").read_bytes()
    with pytest.raises(StoreError, match=r"boards\.toml: No such file"):
        await run_server()
    assert (tmp_path / "fleet.db").read_bytes() == content
    assert await run_server(board_file="moved.toml") == before


async def test_replica_without_node_options_takes_those_of_the_cluster(etcd):
    store = etcd.url + fresh_prefix()
    async with Engine(store=store, nodes="esp32=1"), Engine(store=store) as replica:
        assert replica.options.boards == [("esp32-0", "esp32")]
