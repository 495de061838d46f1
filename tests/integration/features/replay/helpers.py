"""Record and replay clusters in tests."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import orjson

from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay import files
from kube32_sim.features.replay.client import RecordingClient
from kube32_sim.features.replay.player import ReplayResult, build_replay_options, replay_recording
from tests.support import objects

MAPS = Resource("", "v1", "configmaps")
DEPLOYMENTS = Resource("apps", "v1", "deployments")
FAULT = "sim.kube32.io/fault"


def deployment(name: str, replicas: int, **spec: Any) -> dict[str, Any]:
    return objects.deployment(name, replicas, template=objects.pod_template(name, **spec))


Client = HttpClient


@asynccontextmanager
async def record_to(cluster: Cluster, path: Path) -> AsyncIterator[Client]:
    """Yield an HTTP client while recording the cluster to `path`."""
    lines: list[bytes] = []
    async with HttpClient(cluster.access, program="somebody") as client:
        recorder = RecordingClient(client, "test", lambda obj: lines.append(orjson.dumps(obj)))
        await recorder.start()
        yield client
        await recorder.finish()
    write_file(path, b"\n".join(lines) + b"\n")


def write_file(path: Path, data: bytes) -> None:
    path.write_bytes(data)


async def replay_file(path: Path, **options: Any) -> tuple[files.Recording, ReplayResult]:
    recording = files.read_recording(str(path))
    return recording, await replay_recording(recording, Cluster(build_replay_options(recording, **options)))


async def run_scenario(cluster: Cluster, client: Client) -> None:
    """Roll out a Deployment, delete one of its pods, stop a node and scale up."""
    await client.create(DEPLOYMENTS, "default", deployment("web", 3))
    await cluster.advance("5s")
    first = (await client.list(PODS, "default")).items[0]
    await client.delete(
        PODS, "default", first["metadata"]["name"], options={"preconditions": {"uid": first["metadata"]["uid"]}}
    )
    await cluster.advance("5s")
    await client.patch(NODES, "", "esp32-node-02", {"metadata": {"annotations": {FAULT: "stopped"}}})
    await cluster.advance("400s")
    web = await client.get(DEPLOYMENTS, "default", "web")
    web["spec"]["replicas"] = 5
    await client.update(DEPLOYMENTS, "default", web)
    await cluster.advance("10s")
