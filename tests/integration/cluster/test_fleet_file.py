"""`--nodes FILE` starts the Nodes in a file, and every other way to use that file gives the same Nodes."""

import asyncio
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apis.core.node_state import BOARD_LABEL, CONTROL_PLANE_LABEL, is_node_ready
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS
from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.commands.preview_manifests import read_input
from kube32_sim.client import EVENTS, NODES, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import BOARDS, OptionError
from tests.support.etcd import fresh_prefix
from tests.support.explanations import explain
from tests.support.fleets import described_node, write_fleet
from tests.support.objects import sized_pod
from tests.support.restart import RestartableCluster
from tests.support.servers import CLONE
from tests.support.snapshots import load_files, load_objects, save_all
from tests.support.waiting import eventually

BOARD_FILE = CLONE / "examples/boards.toml"
BAY = described_node("bay-1", "esp32-c3", {"bay": "north"})
PUMP = described_node("pump", "esp32-s3")
REAL_BOARD = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "real", "uid": "1", "resourceVersion": "7", "labels": {BOARD_LABEL: "cardputer"}},
    "status": {"capacity": {"memory": "90Ki"}, "conditions": [{"type": "Ready", "status": "True"}], "novelty": 1},
}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return write_fleet(tmp_path / "fleet.yaml", BAY, PUMP)


async def list_nodes(cluster):
    await cluster.advance("1m")
    return {node["metadata"]["name"]: node for node in (await cluster.client.list(NODES)).items}


async def list_ready_boards(cluster):
    nodes = await list_nodes(cluster)
    return {name: node["metadata"]["labels"][BOARD_LABEL] for name, node in nodes.items() if is_node_ready(node)}


def strip_history(node):
    """Return a Node without what depends on when and how it was created."""
    metadata = node["metadata"]
    conditions = {item["type"]: (item["status"], item["reason"]) for item in node["status"]["conditions"]}
    info = {key: text for key, text in node["status"]["nodeInfo"].items() if text}  # A server adds the empty fields.
    return {
        "labels": metadata["labels"],
        "annotations": {key: text for key, text in metadata["annotations"].items() if key != LAST_APPLIED},
        "spec": node["spec"],
        "status": node["status"] | {"conditions": conditions, "nodeInfo": info},
    }


@pytest.mark.sample(1)
@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
async def test_every_use_of_a_file_gives_the_same_nodes(tmp_path, firmware):
    types = (*BOARDS, "weather-station")
    workers = [described_node(f"{kind}-0", kind, {"bay": "north"}) for kind in types]
    control_planes = [described_node(f"main-{kind}", kind, {CONTROL_PLANE_LABEL: ""}) for kind in types]
    path = write_fleet(tmp_path / "fleet.yaml", *workers, *control_planes)
    options = {"clock": "virtual", "board_file": BOARD_FILE, "firmware": firmware}
    results = {}

    async with Engine(nodes=path, **options) as cluster:
        served = await list_nodes(cluster)
        header, *saved = await save_all(cluster)
    async with Engine(nodes=0, **options) as cluster:
        for node in (*workers, *control_planes):
            await cluster.client.create(NODES, "", node)
        results["created"] = await list_nodes(cluster)
    async with Engine(nodes=0, **options) as cluster:
        await load_files(cluster, str(path))
        results["loaded"] = await list_nodes(cluster)
    async with Engine(nodes=0, **options | {"board_file": None}) as cluster:
        await load_objects(cluster, saved, header["spec"])
        results["restored"] = await list_nodes(cluster)
    arguments = ["preview", "--nodes", str(path), "--board-file", str(BOARD_FILE), "--firmware", firmware]
    state, _ = await read_input(build_parser().parse_args(arguments))
    results["previewed"] = {node["metadata"]["name"]: node for node in state.nodes}

    assert len(served) == 2 * len(types)
    assert all(map(is_node_ready, served.values()))
    for way, nodes in results.items():
        for name, expected in served.items():
            assert strip_history(nodes[name]) == strip_history(expected), (way, name)


@pytest.mark.parametrize(("kind", "labels"), [("generic", {CONTROL_PLANE_LABEL: ""}), ("linux", {})])
async def test_described_node_equals_a_counted_one(tmp_path, kind, labels):
    path = write_fleet(tmp_path / "fleet.yaml", described_node(f"{kind}-0", kind, labels))
    async with Engine(nodes=f"{kind}=1", clock="virtual") as counted, Engine(nodes=path, clock="virtual") as cluster:
        (expected,) = (await list_nodes(counted)).values()
        (node,) = (await list_nodes(cluster)).values()
    expected["metadata"].setdefault("annotations", {})[RUNS_AS] = kind
    assert strip_history(node) == strip_history(expected)


async def test_nodes_are_ready_when_the_cluster_has_started(path, monkeypatch):
    monkeypatch.chdir(path.parent)
    async with Engine(nodes="fleet.yaml", clock="virtual") as cluster:
        assert [is_node_ready(node) for node in (await cluster.client.list(NODES)).items] == [True, True]


async def test_export_of_real_nodes_keeps_their_resources_and_health(tmp_path):
    status = {"capacity": {"memory": "90Ki"}, "conditions": [{"type": "Ready", "status": "Unknown"}]}
    lost = REAL_BOARD | {"metadata": {"name": "lost", "uid": "2"}, "status": status}
    path = write_fleet(tmp_path / "nodes.yaml", {"apiVersion": "v1", "kind": "List", "items": [REAL_BOARD, lost]})
    async with Engine(nodes=path, clock="virtual") as cluster:
        nodes = await list_nodes(cluster)
    assert is_node_ready(nodes["real"])
    assert nodes["real"]["status"]["allocatable"] == {"memory": "90Ki"}
    assert nodes["lost"]["metadata"]["annotations"][FAULT] == "stopped"


@pytest.mark.parametrize(
    ("annotations", "firmware"),
    [
        ({}, "0.1"),
        ({"kube32.io/firmware-version": "v0.2.0-dirty"}, "0.2"),
        ({"kube32.io/firmware-version": "unknown", "kube32.io/storage-medium": "flash"}, "0.2"),
    ],
)
async def test_export_of_released_boards_gets_a_warning_on_the_baseline(tmp_path, caplog, annotations, firmware):
    metadata = REAL_BOARD["metadata"] | {"annotations": {"kube32.io/memory-free": "80Ki", **annotations}}
    path = write_fleet(tmp_path / "nodes.yaml", REAL_BOARD | {"metadata": metadata})
    async with Engine(nodes=path, clock="virtual") as cluster:
        await cluster.advance("1m")
        events = (await cluster.client.list(EVENTS)).items
    assert [event["count"] for event in events if event["reason"] == "NewerFirmware"] == [1]
    assert f"start the server with --firmware {firmware}" in caplog.text


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        ([described_node("a", "esp32c3")], 'unknown type "esp32c3"; use one of generic, cardputer, '),
        ([sized_pod("p", "1Ki")], r"\(Pod p\): expected kind Node"),
        ([BAY], "the name is already used"),
        ([PUMP | {"metadata": {"name": "a"}}], "the Node has no type; add an annotation such as"),
        ([PUMP | {"spek": {}}], 'unknown field "spek"'),
        ([described_node("Bay_2", "esp32")], "metadata.name: Invalid value"),
        ([described_node("a", "esp32", {"bay": "far north"})], "metadata.labels: Invalid value"),
        ([PUMP | {"spec": {"taints": [{"key": "a", "effect": "Never"}]}}], "Unsupported value"),
    ],
)
async def test_invalid_file_is_a_usage_error_before_the_store_is_created(tmp_path, objects, message):
    path = write_fleet(tmp_path / "fleet.yaml", BAY, *objects)
    with pytest.raises(OptionError, match=f"--nodes .*fleet.yaml, document 2.*{message}"):
        await Engine(nodes=path, store=f"sqlite:{tmp_path}/state.db").start()
    assert list(tmp_path.iterdir()) == [path]


def test_serve_prints_each_error_of_a_file_on_its_own_line(tmp_path, run_cli):
    path = write_fleet(tmp_path / "fleet.yaml", BAY | {"spec": {"taint": [], "cordoned": True}})
    result = run_cli("serve", "--nodes", str(path), "--port", "0", "--kubeconfig", str(tmp_path / "config"))
    assert result.exit_code == 2
    assert result.stderr.count("\nkube32-sim serve: error: ") == 2


async def test_missing_or_empty_file_is_a_usage_error(tmp_path):
    with pytest.raises(OptionError, match=r"--nodes missing\.yaml: No such file"):
        await Engine(nodes="missing.yaml").start()
    with pytest.raises(OptionError, match=r"--nodes .*empty\.yaml: the file is empty"):
        await Engine(nodes=write_fleet(tmp_path / "empty.yaml")).start()


def test_board_option_cannot_be_combined_with_a_file(path):
    with pytest.raises(OptionError, match="--board cannot be used"):
        Cluster(nodes=path, board="esp32")


async def test_copy_has_the_templates_nodes_without_reading_the_file(path):
    async with Engine(nodes=path, clock="virtual") as template:
        await template.client.delete(NODES, "", "pump")
        path.unlink()
        async with template.copy() as copy:
            assert await list_ready_boards(copy) == {"bay-1": "esp32-c3"}


async def test_snapshot_replaces_the_nodes_of_the_file_without_a_conflict(path):
    real = REAL_BOARD | {"metadata": REAL_BOARD["metadata"] | {"name": "pump"}}
    async with Engine(nodes=path, clock="virtual") as cluster:
        await load_objects(cluster, [real])
        assert await list_ready_boards(cluster) == {"bay-1": "esp32-c3", "pump": "cardputer"}
        assert (await list_nodes(cluster))["pump"]["status"]["allocatable"] == {"memory": "90Ki"}


@pytest.mark.parametrize("seed", [0, 1])
async def test_snapshot_of_a_fleet_with_sensors_loads_into_the_same_fleet(seed):
    options = {"nodes": CLONE / "examples/fleet/fleet.yaml", "clock": "virtual"}
    async with Engine(**options) as cluster:
        await cluster.advance("1m")
        header, *saved = await save_all(cluster)
        services = {item["metadata"]["uid"] for item in (await cluster.client.list(SERVICES)).items}
    async with Engine(**options, seed=seed) as cluster:
        await cluster.advance("1m")
        await load_objects(cluster, saved, header["spec"])
        assert len(await list_ready_boards(cluster)) == 12
        assert {item["metadata"]["uid"] for item in (await cluster.client.list(SERVICES)).items} == services


async def test_label_in_the_file_overrides_that_of_the_type(tmp_path):
    path = write_fleet(tmp_path / "fleet.yaml", described_node("a", "weather-station", {"location": "roof"}))
    async with RestartableCluster(tmp_path, nodes=path, board_file=BOARD_FILE, profile="kube32") as server:
        assert (await list_nodes(await server.restart()))["a"]["metadata"]["labels"]["location"] == "roof"


async def test_restart_without_options_does_not_need_the_file(tmp_path, path):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/state.db"}
    async with Engine(nodes=path, **options):
        path.unlink()
    for _ in range(2):
        async with Engine(**options) as cluster:
            assert await list_ready_boards(cluster) == {"bay-1": "esp32-c3", "pump": "esp32-s3"}


async def test_restart_with_the_same_file_undoes_no_changes(tmp_path, path, caplog):
    async with RestartableCluster(tmp_path, nodes=path, profile="kube32") as server:
        client = server.cluster.client
        await client.patch(NODES, "", "pump", {"metadata": {"annotations": {FAULT: "stopped"}}})
        await client.delete(NODES, "", "pump")
        await client.delete(NODES, "", "bay-1")
        await client.create(NODES, "", described_node("bay-1", "esp32-c6"))
        assert list(await list_nodes(await server.restart())) == ["bay-1"]
        assert await list_ready_boards(server.cluster) == {"bay-1": "esp32-c6"}
    assert "node pump was deleted and stays away" in caplog.text


async def test_restart_applies_the_changes_to_the_file(tmp_path, path):
    kept = described_node("kept", "esp32")
    write_fleet(path, BAY, PUMP, kept)
    async with RestartableCluster(tmp_path, nodes=path, profile="kube32") as server:
        before = await list_nodes(server.cluster)
        write_fleet(path, described_node("bay-1", "esp32-c6"), described_node("new", "generic"), kept)
        cluster = await server.restart()
        assert await list_ready_boards(cluster) == {"bay-1": "esp32-c6", "new": "generic", "kept": "esp32"}
        assert (await list_nodes(cluster))["kept"]["metadata"]["uid"] == before["kept"]["metadata"]["uid"]


def test_a_board_that_has_left_the_file_is_explained(tmp_path, path, caplog):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/state.db", "nodes": path}
    with Cluster(**options):
        write_fleet(path, BAY)
    with Cluster(**options) as cluster:
        cluster.advance("2m")
        assert "nothing simulates node pump any more" in "\n".join(explain(cluster, "Node", "pump")["notes"])
    assert "node pump has left --nodes" in caplog.text


async def test_a_misspelled_sensor_label_gets_a_warning(path, caplog):
    async with Engine(
        clock="virtual", nodes=write_fleet(path, described_node("a", "esp32", {"i2c.kube32.io/77": "x"}))
    ):
        assert "label i2c.kube32.io/77=x attaches no sensor" in caplog.text


@pytest.mark.slow
async def test_replicas_that_start_together_share_the_fleet(etcd, path):
    store = etcd.url + fresh_prefix()
    replicas = [Engine(store=store, nodes=path) for _ in range(2)]
    try:
        await asyncio.gather(*(replica.start() for replica in replicas))

        async def are_ready():
            return [is_node_ready(node) for node in (await replicas[0].client.list(NODES)).items] == [True, True]

        await eventually(are_ready, "both nodes are ready")
    finally:
        await asyncio.gather(*(replica.stop() for replica in replicas))
