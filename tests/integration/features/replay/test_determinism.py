"""Test that a replay reproduces its recording and explains any differences."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.cli import main
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay import files
from kube32_sim.features.replay.history import GONE, compare
from kube32_sim.features.replay.player import build_replay_options, replay_recording
from kube32_sim.features.snapshot.files import read_file
from tests.integration.features.replay.helpers import (
    DEPLOYMENTS,
    FAULT,
    MAPS,
    Client,
    deployment,
    record_to,
    replay_file,
    run_scenario,
    write_file,
)
from tests.support.objects import config_map, pod, pod_spec

PROTOBUF = "application/vnd.kubernetes.protobuf"
SHORT_LIVED_METADATA = {"name": "ends", "annotations": {"sim.kube32.io/run-seconds": "3"}}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "recording.jsonl"


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [1, 2, 3])
async def test_rollout_replays_with_same_pod_names_and_placements(seed: int, path: Path) -> None:
    """Generated names decide which of several identical pods is deleted first."""
    async with (
        Cluster(nodes=3, board="esp32-s3", clock="virtual", seed=seed) as cluster,
        record_to(cluster, path) as client,
    ):
        await client.create(DEPLOYMENTS, "default", deployment("web", 5))
        await cluster.advance("10s")
        for image in ("web:2", "web:3"):
            containers = [{"name": "c", "image": image}]
            await client.patch(
                DEPLOYMENTS, "default", "web", {"spec": {"template": {"spec": {"containers": containers}}}}
            )
            await cluster.advance("20s")
        await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 2}})
        await cluster.advance("40s")
    recording, result = await replay_file(path)
    assert result.rejected == []
    assert compare(recording.steps, result.steps) == []
    assert [step.name for step in result.steps] == [step.name for step in recording.steps]


async def test_json_patch_is_replayed_without_uid_and_resource_version(path: Path) -> None:
    """Such patches are sent by kubectl when it migrates an object to server-side apply."""
    async with Cluster(nodes=1, clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(MAPS, "default", config_map("one"))
        for _ in range(3):
            await client.create(MAPS, "default", {"metadata": {"generateName": "other-"}})
        item = await client.get(MAPS, "default", "one")
        steps = [
            {"op": "test", "path": "/metadata/uid", "value": item["metadata"]["uid"]},
            {"op": "replace", "path": "/metadata/resourceVersion", "value": item["metadata"]["resourceVersion"]},
            {"op": "add", "path": "/data", "value": {"a": "b"}},
        ]
        url_path = "/api/v1/namespaces/default/configmaps/one"
        await client.request("PATCH", url_path, body=steps, media="application/json-patch+json")
    recording = files.read_recording(str(path))
    recording.state.lines, recording.state.sources = [], []  # makes the replay's revisions differ
    seen: list[Any] = []
    result = await replay_recording(
        recording,
        Cluster(build_replay_options(recording)),
        inspect=lambda cluster: seen.append(_config_map_data(cluster)),
    )
    assert result.rejected == []
    assert seen == [{"a": "b"}]


def _config_map_data(cluster: Cluster) -> Any:
    stored = cluster.store.get(("", "configmaps"), "default/one")
    return stored.get_object().get("data") if stored is not None else None


async def test_protobuf_subresource_bodies_and_delete_options_are_recorded(path: Path) -> None:
    account, pods = "/api/v1/namespaces/default/serviceaccounts/default/token", "/api/v1/namespaces/default/pods"
    async with Cluster(nodes=1, clock="virtual") as cluster:
        for name in ("one", "two"):
            await cluster.client.create(PODS, "default", pod(name))
        await cluster.advance("5s")
        async with record_to(cluster, path) as client:
            await _send(client, "DELETE", f"{pods}/one", ("v1", "DeleteOptions", {"gracePeriodSeconds": 7}))
            eviction = {"metadata": {"name": "two"}}
            await _send(client, "POST", f"{pods}/two/eviction", ("policy/v1", "Eviction", eviction))
            token_request = {"spec": {"audiences": ["me"], "expirationSeconds": 700}}
            await _send(client, "POST", account, ("authentication.k8s.io/v1", "TokenRequest", token_request))
            await cluster.advance("60s")
    recording, result = await replay_file(path)
    options, evicted, token = [entry.body for entry in recording.entries]
    assert (token["kind"], token["spec"]["expirationSeconds"]) == ("TokenRequest", 700)
    assert options["gracePeriodSeconds"] == 7
    assert (evicted["kind"], evicted["metadata"]["name"]) == ("Eviction", "two")
    assert result.rejected == []
    assert compare(recording.steps, result.steps) == []


async def _send(client: Client, method: str, url_path: str, message: tuple[str, str, dict[str, Any]]) -> None:
    body = protobuf.encode(*message)
    url = f"{client._base}{url_path}"
    response = await client._session.request(method, url, data=body, headers={"Content-Type": PROTOBUF})
    assert response.status < 300, await response.text()


async def run_command(arguments: list[str]) -> int:
    return await asyncio.to_thread(main.run, arguments)


async def test_replay_steps_include_reasons(path: Path) -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(PODS, "default", pod("first"))
        await client.create(
            PODS, "default", {"metadata": SHORT_LIVED_METADATA, "spec": pod_spec(restartPolicy="Never")}
        )
        await client.create(DEPLOYMENTS, "default", deployment("web", 1))
        await cluster.advance("10s")
        await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 0}})
        await cluster.advance("40s")
    _, result = await replay_file(path)
    reasons = {(step.pod, step.what): step.why for step in result.steps}
    assert reasons["default/first", "Bound"].startswith("score ")
    assert "esp32-node-02" in reasons["default/first", "Bound"]
    assert reasons["default/ends", GONE] == "its phase is Succeeded"
    assert reasons["default/Deployment/web#1", GONE] == "Deployment web wants 0 pods and has 1"


async def test_difference_explains_new_placement(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await run_scenario(cluster, client)
    lines = read_file(str(path)).splitlines()
    moved = [line.replace(b'"node":"esp32-node-02"', b'"node":"esp32-node-08"') for line in lines]
    write_file(path, b"\n".join(moved))
    assert await run_command(["replay", str(path)]) == 1
    output = capsys.readouterr().out
    assert "now bound to esp32-node-02 at +1.000s: score " in output
    assert await run_command(["replay", str(path), "-o", "json"]) == 1
    status = orjson.loads(capsys.readouterr().out)["status"]
    assert all(item["now"]["why"] for item in status["differences"])


@pytest.mark.slow
async def test_missing_step_report_includes_last_step(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(PODS, "default", pod("one"))
        await cluster.advance("5s")
        await client.patch(NODES, "", "esp32-node-01", {"metadata": {"annotations": {FAULT: "stopped"}}})
        await cluster.advance("400s")
    assert await run_command(["replay", str(path), "--default-toleration-seconds", "1000"]) == 1
    output = capsys.readouterr().out
    assert "default/one: missing step: evicted" in output
    assert "last step in this run: bound to esp32-node-01 at +0.000s: score" in output
    assert await run_command(["replay", str(path), "--default-toleration-seconds", "1000", "-o", "json"]) == 1
    (difference,) = orjson.loads(capsys.readouterr().out)["status"]["differences"]
    assert (difference["now"], difference["last"]["node"]) == (None, "esp32-node-01")
