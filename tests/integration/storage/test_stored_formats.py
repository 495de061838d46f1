"""Files written by version 0.3.0 or later must remain readable.

Each fixture is of a two-node cluster. Those of 1.0.0 have a pod and a Deployment that mount a ConfigMap, and a pod
whose hardware limit was copied to its requests. The older ones have a Deployment, a DaemonSet, a ConfigMap, a CRD and a
custom object. Commit ec6e2b6 wrote those without a version in their names, before profiles existed. The stores omit the
token signing key. Do not regenerate the fixtures; add new files when a format changes.
"""

import gzip
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.interface import StoreError
from tests.support.pod_cluster import PodCluster
from tests.support.scripts import Execution, execute
from tests.support.snapshots import load_files

FIXTURES = Path(__file__).parent
WIDGETS = Resource("example.com", "v1", "widgets")
PLACEMENTS = {
    "agent-14a3b": "esp32-s3-1",
    "agent-ece13": "esp32-s3-0",
    "web-9f4c6556-c122d": "esp32-s3-0",
    "web-9f4c6556-dfc70": "esp32-s3-1",
}


def unpack_store(name: str, directory: Path) -> Path:
    path = directory / "store.sqlite"
    path.write_bytes(gzip.decompress((FIXTURES / name).read_bytes()))
    return path


@asynccontextmanager
async def restore(file_format: str, version: str, directory: Path) -> AsyncIterator[Engine]:
    if file_format == "sqlite":
        path = unpack_store(f"store-{version}.sqlite.gz", directory)
        async with Engine(clock="virtual", store=f"sqlite:{path}") as cluster:
            yield cluster
    else:
        async with Engine(nodes=0, clock="virtual") as cluster:
            await load_files(cluster, str(FIXTURES / f"snapshot-{version}.jsonl.gz"))
            yield cluster


@pytest.fixture(params=["sqlite", "snapshot"])
async def restored(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Engine]:
    async with restore(request.param, "0.3.0", tmp_path) as cluster:
        yield cluster


@pytest.fixture(params=["sqlite", "snapshot"])
async def restored_from_1_0(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Engine]:
    async with restore(request.param, "1.0.0", tmp_path) as cluster:
        yield cluster


async def running_pods(cluster: Engine) -> dict[str, str]:
    pods = (await cluster.client.list(PODS, "default")).items
    return {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"}


async def test_restored_workloads_keep_their_pods_and_scale(restored: Engine) -> None:
    await restored.advance("60s")
    assert await running_pods(restored) == PLACEMENTS
    await restored.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 3}})
    await restored.advance("10s")
    pods = await running_pods(restored)
    assert len(pods) == 5
    assert pods.items() > PLACEMENTS.items()


async def test_restored_nodes_keep_their_names_and_types_and_report_like_kube32(restored: Engine) -> None:
    await restored.advance("60s")
    nodes = (await restored.client.list(NODES)).items
    assert [node["metadata"]["name"] for node in nodes] == ["esp32-s3-0", "esp32-s3-1"]
    for node in nodes:
        status = node["status"]
        assert node["metadata"]["labels"]["kube32.io/board"] == "esp32-s3"
        conditions = {item["type"]: item["status"] for item in status["conditions"]}
        assert conditions == {"Ready": "True", "MemoryPressure": "False", "FirmwareUpdate": "False"}
        assert [name for name in sorted(status["capacity"]) if not name.startswith("esp")] == ["cpu", "memory"]
        assert len(status["addresses"]) == 1


async def test_restored_objects_keep_their_content_and_schema(restored: Engine) -> None:
    assert (await restored.client.get(CONFIG_MAPS, "default", "settings"))["data"] == {"mode": "new"}
    assert (await restored.client.get(WIDGETS, "default", "sample"))["spec"] == {"size": 3}
    with pytest.raises(ApiError, match="greater than or equal to 1"):
        await restored.client.patch(WIDGETS, "default", "sample", {"spec": {"size": 0}})


@pytest.mark.parametrize(
    ("name", "uid"),
    [("meter", "dca5b353-54a1-4505-b2d6-bc20d80d6a1c"), ("web-74b8d45c-f4014", "b3386c3e-1af4-487f-92eb-dac5a1457899")],
)
async def test_restored_pod_keeps_running_with_its_volume(restored_from_1_0: Engine, name: str, uid: str) -> None:
    await restored_from_1_0.advance("10m")
    pod = await restored_from_1_0.client.get(PODS, "default", name)
    assert pod["metadata"]["uid"] == uid
    assert pod["status"]["phase"] == "Running"
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
    assert await execute(PodCluster(restored_from_1_0), "cat /etc/meter/rate", name=name) == Execution("10", 0)


async def test_update_of_a_restored_pod_keeps_its_copied_hardware_request(restored_from_1_0: Engine) -> None:
    pod = await restored_from_1_0.client.patch(PODS, "default", "sensor", {"metadata": {"labels": {"room": "attic"}}})
    assert pod["spec"]["containers"][0]["resources"]["requests"] == {"memory": "16Ki", "hardware.kube32.io/ipc": "1"}


@pytest.mark.parametrize("nodes", [None, 2])
async def test_store_from_before_the_first_release_is_rejected_and_unchanged(tmp_path: Path, nodes: int | None) -> None:
    path = unpack_store("store.sqlite.gz", tmp_path)
    content = path.read_bytes()
    with pytest.raises(StoreError, match=r"written by a version before 0\.3\.0"):
        await Engine(nodes=nodes, store=f"sqlite:{path}").start()
    assert path.read_bytes() == content


async def test_snapshot_without_a_profile_loads_as_kube32() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        await load_files(cluster, str(FIXTURES / "snapshot.jsonl.gz"))
        await cluster.advance("10m")
        assert set(await running_pods(cluster)) == {
            "agent-lsblp",
            "agent-mzk5m",
            "web-7c9f4c6556-lp8bl",
            "web-7c9f4c6556-n6tgm",
        }
