"""Files written by an earlier version must remain readable.

Commit ec6e2b6 wrote the two fixtures from one two-node cluster with a Deployment, a DaemonSet, a ConfigMap, a CRD and
a custom object. The store omits the token signing key. Do not regenerate them; add new files when a format changes.
"""

from __future__ import annotations

import gzip
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DEPLOYMENTS, NODES, PODS, Resource
from tests.support.snapshots import load_files

FIXTURES = Path(__file__).parent
CONFIG_MAPS = Resource("", "v1", "configmaps")
WIDGETS = Resource("example.com", "v1", "widgets")
PLACEMENTS = {
    "agent-lsblp": "esp32-1",
    "agent-mzk5m": "esp32-0",
    "web-7c9f4c6556-lp8bl": "esp32-0",
    "web-7c9f4c6556-n6tgm": "esp32-1",
}


@pytest.fixture(params=["sqlite", "snapshot"])
async def restored(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Cluster]:
    if request.param == "sqlite":
        path = tmp_path / "store.sqlite"
        path.write_bytes(gzip.decompress((FIXTURES / "store.sqlite.gz").read_bytes()))
        async with Cluster(nodes=2, clock="virtual", store=f"sqlite:{path}") as cluster:
            yield cluster
    else:
        async with Cluster(nodes=0, clock="virtual") as cluster:
            await load_files(cluster, str(FIXTURES / "snapshot.jsonl.gz"))
            yield cluster


async def running_pods(cluster: Cluster) -> dict[str, str]:
    pods = (await cluster.client.list(PODS, "default")).items
    return {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"}


async def test_restored_workloads_keep_their_pods_and_scale(restored: Cluster) -> None:
    await restored.advance("60s")
    assert await running_pods(restored) == PLACEMENTS
    await restored.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 3}})
    await restored.advance("10s")
    pods = await running_pods(restored)
    assert len(pods) == 5
    assert pods.items() > PLACEMENTS.items()


async def test_restored_nodes_keep_their_names_and_types_and_report_like_kube32(restored: Cluster) -> None:
    await restored.advance("60s")
    nodes = (await restored.client.list(NODES)).items
    assert [node["metadata"]["name"] for node in nodes] == ["esp32-0", "esp32-1"]
    for node in nodes:
        status = node["status"]
        assert node["metadata"]["labels"]["kube32.io/board"] == "esp32-s3"
        conditions = {item["type"]: item["status"] for item in status["conditions"]}
        assert conditions == {"Ready": "True", "MemoryPressure": "False", "FirmwareUpdate": "False"}
        assert [name for name in sorted(status["capacity"]) if not name.startswith("esp")] == ["cpu", "memory"]
        assert len(status["addresses"]) == 1


async def test_restored_objects_keep_their_content_and_schema(restored: Cluster) -> None:
    assert (await restored.client.get(CONFIG_MAPS, "default", "settings"))["data"] == {"mode": "new"}
    assert (await restored.client.get(WIDGETS, "default", "sample"))["spec"] == {"size": 3}
    with pytest.raises(ApiError, match="greater than or equal to 1"):
        await restored.client.patch(WIDGETS, "default", "sample", {"spec": {"size": 0}})
