"""Open whole the stores and the YAML snapshot that earlier versions wrote with `tools/record_stored_data.py`."""

import gzip
import json
import sqlite3
from base64 import b64decode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import NamedTuple

import pytest
import pytest_asyncio
import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import RUNS_AS, TAKEN_OVER
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, FIRMWARE_ROLLOUTS, NODES, PODS, STATEFUL_SETS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import matching
from tests.support.etcd import Etcd, run_etcdctl
from tests.support.snapshots import load_files
from tests.support.waiting import eventually

FIXTURES = Path(__file__).parent
FILES_OF_1_4_3 = {
    "fleet": "fleet-1.4.3.sqlite",
    "firmware": "firmware-1.4.3.sqlite",
    "kestrel": "kestrel-1.4.3.sqlite",
    "kubernetes": "kubernetes-1.4.3.sqlite",
    "etcd": "etcd-1.4.3.backup",
    "snapshot": "snapshot-1.4.3.yaml",
}
FILES = FILES_OF_1_4_3 | {"release": "release-4.0.0.sqlite"}


class Opened(NamedTuple):
    """A cluster, and the objects that its file held, read without the simulator's code."""

    cluster: Engine
    written: list[JsonObject]


def read_sqlite(path: Path) -> list[JsonObject]:
    latest = {}
    with closing(sqlite3.connect(path)) as database:
        for about, raw in database.execute("SELECT about, raw FROM log ORDER BY revision"):
            change, resource, key = json.loads(about)[:3]
            if change != "H":  # A heartbeat changes only a timestamp.
                latest[resource, key] = None if change == "D" else json.loads(raw)
    return [obj for obj in latest.values() if obj is not None]


def read_etcd(etcd: Etcd) -> list[JsonObject]:
    output = run_etcdctl(f"--endpoints=127.0.0.1:{etcd.port}", "get", "--prefix", "/kube32-sim/objects/", "-w", "json")
    return [json.loads(b64decode(entry["value"])) for entry in json.loads(output)["kvs"]]


@pytest_asyncio.fixture
async def opened(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Opened]:
    """Open a file without the options with which it was written, except Kestrel, which a store does not record."""
    path = tmp_path / FILES[request.param]
    path.write_bytes(gzip.decompress((FIXTURES / f"{path.name}.gz").read_bytes()))
    async with AsyncExitStack() as stack:
        if request.param == "snapshot":
            _header, *objects = yaml.load_all(path.read_bytes(), yaml.CSafeLoader)
            written = [
                obj for obj in objects if obj["kind"] not in ("Endpoints", "EndpointSlice")
            ]  # These are computed.
            cluster = await stack.enter_async_context(Engine(nodes=0, clock="virtual"))
            await load_files(cluster, str(path))
        elif request.param == "etcd":
            etcd = Etcd(tmp_path)
            stack.callback(etcd.kill)
            etcd.restore(path)
            etcd.start()
            written = read_etcd(etcd)
            cluster = await stack.enter_async_context(Engine(clock="real", store=etcd.url))
        else:
            written = read_sqlite(path)
            options = {"profile": "kestrel"} if request.param == "kestrel" else {}
            cluster = await stack.enter_async_context(Engine(clock="virtual", store=f"sqlite:{path}", **options))
        yield Opened(cluster, written)


def opening(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("opened", names, indirect=True)


def select_content(obj: JsonObject) -> JsonObject:
    """Leave out what a running cluster updates, and the fields that only a snapshot has."""
    content = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind", "status")}
    metadata = {
        name: value for name, value in obj["metadata"].items() if name not in ("resourceVersion", "managedFields")
    }
    annotations = metadata.get("annotations", {})
    if TAKEN_OVER in annotations:  # Loading a snapshot gives its Nodes simulated kubelets.
        metadata["annotations"] = {key: annotations[key] for key in annotations.keys() - {RUNS_AS, TAKEN_OVER}}
    return content | {"metadata": metadata}


async def list_running_pods(cluster: Engine) -> set[str]:
    pods = (await cluster.client.list(PODS, "default")).items
    return {pod["metadata"]["uid"] for pod in pods if pod["status"]["phase"] == "Running"}


@opening(*FILES_OF_1_4_3)
async def test_every_object_is_kept(opened: Opened) -> None:
    assert len(opened.written) > 150
    for written in opened.written:
        is_lease = "renewTime" in written.get("spec", {})  # Each start renews these.
        has_expired = "involvedObject" in written and opened.cluster.options.clock == "real"
        has_server_port = written["metadata"]["name"] == "kubernetes" and "namespace" in written["metadata"]
        if is_lease or has_expired or has_server_port:
            continue
        stored = opened.cluster.store.get_by_uid(written["metadata"]["uid"])
        assert stored is not None, written
        assert select_content(json.loads(stored.raw)) == select_content(written)


@opening(*FILES_OF_1_4_3)
async def test_objects_are_served_and_the_workload_runs_on(opened: Opened) -> None:
    cluster, client = opened.cluster, opened.cluster.client
    settings = await client.get(CONFIG_MAPS, "default", "settings")
    assert settings["data"] == {"city": "Zürich", "enabled": "on", "limit": "1e3", "script": "one\n\ntwo\n\n"}
    assert (await client.get(Resource("example.com", "v1", "widgets"), "default", "sample"))["spec"] == {"size": 3}
    old_pods = {obj["metadata"]["uid"] for obj in opened.written if "containers" in obj.get("spec", {})}
    assert len(old_pods) == 2
    await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 3}})
    if cluster.options.clock == "virtual":  # etcd allows only the real clock.
        await cluster.advance("6m")  # long enough to evict the pods of a node that got no kubelet

    async def has_scaled() -> bool:
        return len(await list_running_pods(cluster)) == 3

    await eventually(has_scaled, "three pods run")
    assert await list_running_pods(cluster) > old_pods


@opening("fleet")
async def test_fleet_keeps_its_boards(opened: Opened) -> None:
    await opened.cluster.advance("2m")
    bay, gateway = (await opened.cluster.client.list(NODES)).items
    assert bay["metadata"]["labels"]["kube32.io/board"] == "esp32-s3"
    assert gateway["metadata"]["labels"]["kube32.io/board"] == "generic"
    for node in (bay, gateway):
        assert {each["type"]: each["status"] for each in node["status"]["conditions"]}["Ready"] == "True"


@opening("release")
async def test_store_of_firmware_0_2_keeps_its_objects_and_goes_on(opened: Opened) -> None:
    cluster, client = opened.cluster, opened.cluster.client
    await cluster.settle()
    assert len(opened.written) > 150
    for written in opened.written:
        if "renewTime" not in written.get("spec", {}) and written["metadata"]["name"] != "kubernetes":
            stored = cluster.store.get_by_uid(written["metadata"]["uid"])
            assert stored is not None, written
            # Nodes and claims gain annotations.
            assert json.loads(stored.raw) == matching(select_content(written))

    await client.patch(STATEFUL_SETS, "default", "db", {"spec": {"replicas": 2}})
    await cluster.advance("10m")
    old_pods = {obj["metadata"]["uid"] for obj in opened.written if "containers" in obj.get("spec", {})}
    assert len(old_pods) == 2
    assert await list_running_pods(cluster) > old_pods
    assert (await client.get(PODS, "default", "db-1"))["status"]["phase"] == "Running"
    assert (await client.get(FIRMWARE_ROLLOUTS, "", "v2"))["status"]["phase"] == "Complete"


@opening("firmware")
async def test_firmware_is_remembered(opened: Opened) -> None:
    assert opened.cluster.options.firmware == "0.1"


@pytest.mark.parametrize(
    ("opened", "profile"),
    [("kubernetes", "kubernetes"), ("etcd", "kube32")],
    indirect=["opened"],
)
async def test_profile_is_remembered(opened: Opened, profile: str) -> None:
    assert opened.cluster.profile.name == profile
