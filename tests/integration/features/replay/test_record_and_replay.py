"""Test recording a cluster, replaying it and reporting placement differences."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cli import main
from kube32_sim.client import PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay import buffer, files
from kube32_sim.features.replay.history import BOUND, EVICTED, compare
from kube32_sim.features.replay.player import build_replay_options, replay_recording
from kube32_sim.features.snapshot.files import read_file
from tests.integration.features.replay.helpers import (
    DEPLOYMENTS,
    MAPS,
    Client,
    deployment,
    record_to,
    replay_file,
    run_scenario,
    write_file,
)
from tests.support.objects import config_map, pod


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "recording.jsonl"


async def test_replay_reproduces_placements_and_pod_names(path: Path) -> None:
    # A replay does not restore the phase of Lease renewals, so their period must be within the tolerance below.
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual", seed=7, lease_interval=1) as cluster:
        await cluster.client.create(PODS, "default", pod("before"))
        await cluster.advance("10s")
        async with record_to(cluster, path) as client:
            await run_scenario(cluster, client)
    recording, result = await replay_file(path)
    assert result.rejected == []
    assert (result.requests, result.skipped) == (4, 0)
    assert compare(recording.steps, result.steps) == []
    step_kinds = [step.what for step in result.steps]
    assert step_kinds.count(BOUND) >= 6
    assert EVICTED in step_kinds
    for step, other in zip(result.steps, recording.steps, strict=True):
        assert abs(step.after - other.after) <= 1.0, (step, other)  # controllers start at a different sub-second offset
    assert {step.name for step in result.steps} == {step.name for step in recording.steps}


async def test_replay_with_different_controllers_reports_differences(path: Path) -> None:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await run_scenario(cluster, client)
    recording, result = await replay_file(path, controllers="*,-node-lifecycle")
    differences = compare(recording.steps, result.steps)
    assert differences
    assert any(item.before is not None and item.before.what == EVICTED for item in differences)


async def test_replay_is_deterministic(path: Path) -> None:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await run_scenario(cluster, client)
    (_, first), (_, second) = await replay_file(path), await replay_file(path)
    assert first.steps == second.steps


async def test_replay_supports_create_patch_apply_scale_and_delete_collection(path: Path) -> None:
    async with Cluster(nodes=2, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(MAPS, "default", {"metadata": {"generateName": "made-"}, "data": {"a": "1"}})
        (created,) = [
            item for item in (await client.list(MAPS, "default")).items if "made-" in item["metadata"]["name"]
        ]
        name = created["metadata"]["name"]
        maps = f"/api/v1/namespaces/default/configmaps/{name}"
        await client.patch(MAPS, "default", name, {"data": {"b": "2"}})
        await client.request(
            "PATCH", maps, body=[{"op": "remove", "path": "/data/a"}], media="application/json-patch+json"
        )
        applied = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"c": "3"}}
        query = {"fieldManager": "me", "force": "true"}
        await client.request("PATCH", maps, query, body=applied, media="application/apply-patch+yaml")
        await client.create(DEPLOYMENTS, "default", deployment("web", 1))
        await cluster.advance("3s")
        scale = f"{_deployment_path('web')}/scale"
        await client.request("PATCH", scale, body={"spec": {"replicas": 3}}, media="application/merge-patch+json")
        await cluster.advance("3s")
        await client.request("DELETE", "/api/v1/namespaces/default/pods", {"labelSelector": "app=web"})
        await cluster.advance("60s")
        expected = (await client.get(MAPS, "default", name))["data"]
    recording = files.read_recording(str(path))
    seen: list[dict[str, Any]] = []
    result = await replay_recording(
        recording,
        Cluster(build_replay_options(recording)),
        inspect=lambda cluster: seen.append(_data(cluster, "made-")),
    )
    assert result.rejected == []
    assert compare(recording.steps, result.steps) == []
    assert seen == [expected] == [{"b": "2", "c": "3"}]


def _deployment_path(name: str) -> str:
    return f"/apis/apps/v1/namespaces/default/deployments/{name}"


def _data(cluster: Cluster, prefix: str) -> dict[str, Any]:
    stored = (item.get_object() for item in cluster.store.list(("", "configmaps"), "default"))
    (match,) = [item for item in stored if item["metadata"]["name"].startswith(prefix)]
    return dict(match["data"])


async def test_replay_skips_failed_and_dry_run_requests(path: Path) -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(MAPS, "default", config_map("one"))
        with pytest.raises(ApiError):
            await client.create(MAPS, "default", config_map("one"))
        await client.request("POST", "/api/v1/namespaces/default/configmaps", {"dryRun": "All"}, body=config_map("two"))
    _, result = await replay_file(path)
    assert (result.requests, result.skipped, result.rejected) == (1, 2, [])


async def test_replay_reports_newly_rejected_request(path: Path) -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(MAPS, "default", config_map("one"))
        await client.patch(MAPS, "default", "one", {"data": {"a": "b"}})
    lines = read_file(str(path)).splitlines()
    write_file(path, b"\n".join(line for line in lines if b'"verb":"create"' not in line))
    _, result = await replay_file(path)
    (message,) = result.rejected
    assert message.startswith(
        "PATCH /api/v1/namespaces/default/configmaps/one: returned 200 when recorded, but now returns 404: "
    )


async def test_audit_log_replays_on_simulated_nodes(path: Path) -> None:
    entry = {
        "kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": "Request", "stage": "ResponseComplete",
        "user": {"username": "ada"}, "userAgent": "kubectl/v1.36.0", "responseStatus": {"code": 201},
        "requestURI": "/api/v1/namespaces/default/pods", "verb": "create",
    }  # fmt: skip
    lines = [
        {**entry, "requestObject": pod(f"pod-{n}"), "requestReceivedTimestamp": f"2026-03-01T10:0{n}:00.000000Z"}
        for n in range(3)
    ]
    write_file(path, b"\n".join(map(orjson.dumps, lines)))
    recording, result = await replay_file(path, nodes="2")
    assert recording.is_audit_log
    assert [(step.after, step.pod, step.what) for step in result.steps] == [
        (0.0, "default/pod-0", BOUND),
        (60.0, "default/pod-1", BOUND),
        (120.0, "default/pod-2", BOUND),
    ]


async def poll_recording(client: Client, name: str, **spec: Any) -> dict[str, Any]:
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Recording", "metadata": {"name": name}, "spec": spec}
    response = await client.request("POST", "/apis/sim.kube32.io/v1alpha1/recordings", body=body)
    return dict(response["status"])


@pytest.fixture
async def client(virtual_cluster: Cluster) -> AsyncIterator[Client]:
    async with HttpClient(virtual_cluster.access) as http_client:
        yield http_client


async def test_buffer_stays_empty_without_active_recording(virtual_cluster: Cluster, client: Client) -> None:
    assert not virtual_cluster._recording_buffer.is_enabled
    await poll_recording(client, "one")
    await client.create(MAPS, "default", config_map("one"))
    assert len((await poll_recording(client, "one", end=True))["lines"].splitlines()) == 1
    assert not virtual_cluster._recording_buffer.is_enabled
    assert not virtual_cluster._recording_buffer._lines
    await client.create(MAPS, "default", config_map("two"))
    assert not virtual_cluster._recording_buffer._lines


async def test_concurrent_recordings_are_independent(client: Client) -> None:
    await poll_recording(client, "one")
    await client.create(MAPS, "default", config_map("first"))
    await poll_recording(client, "two")
    await client.create(MAPS, "default", config_map("second"))
    assert [_object_names(await poll_recording(client, name)) for name in ("one", "two")] == [
        ["first", "second"],
        ["second"],
    ]


def _object_names(status: dict[str, Any]) -> list[str]:
    return [json.loads(line)["requestObject"]["metadata"]["name"] for line in status["lines"].splitlines()]


async def test_idle_recording_expires(
    virtual_cluster: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    await poll_recording(client, "one")
    monkeypatch.setattr(buffer, "IDLE_TIMEOUT", -1.0)
    await poll_recording(client, "two", end=True)
    assert not virtual_cluster._recording_buffer.is_enabled
    with pytest.raises(ApiError, match="no active recording has this name") as caught:
        await poll_recording(client, "one", after=3)
    assert caught.value.code == 422


async def test_slow_reader_gets_count_of_lost_lines(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    await poll_recording(client, "one")
    monkeypatch.setattr(buffer, "MAX_BYTES", 3000)
    for number in range(20):
        await client.create(MAPS, "default", config_map(f"map-{number}"))
    status = await poll_recording(client, "one")
    assert 0 < status["lost"] < 20
    assert status["lost"] + len(status["lines"].splitlines()) == 20


async def test_recording_without_name_is_rejected(client: Client) -> None:
    with pytest.raises(ApiError, match=r"metadata\.name: Required value") as caught:
        await poll_recording(client, "")
    assert caught.value.code == 422


async def test_number_of_recordings_is_limited(client: Client) -> None:
    for number in range(buffer.MAX_RECORDINGS):
        await poll_recording(client, f"recording-{number}")
    with pytest.raises(ApiError, match="stop one first") as caught:
        await poll_recording(client, "one-more")
    assert caught.value.code == 429


async def test_yaml_body_is_recorded_as_json(virtual_cluster: Cluster, client: Client) -> None:
    await poll_recording(client, "one")
    await client.request(
        "POST", "/api/v1/namespaces/default/configmaps", body=config_map("one"), media="application/yaml"
    )
    assert _object_names(await poll_recording(client, "one")) == ["one"]


def write(path: Path, *lines: object) -> str:
    path.write_text("".join(f"{line if isinstance(line, str) else json.dumps(line)}\n" for line in lines), "utf-8")
    return str(path)


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["{"], "line 1: invalid JSON: "),
        (["# Notes", "", "Something else."], "not a recording or an audit log: no line is valid JSON"),
        (["[]"], "line 1: expected a JSON object"),
        (
            [{"apiVersion": "audit.k8s.io/v1", "kind": "EventList", "items": []}],
            "line 1: kind: EventList is not supported; write one",
        ),
        (
            [{"apiVersion": "sim.kube32.io/v1alpha1", "kind": "PlacementStep", "spec": {"pod": 7}}],
            "invalid placement step",
        ),
        (
            [{"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Recording", "spec": {"begin": "noon"}}],
            "spec.begin: 'noon'",
        ),
        ([{"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Recording", "spec": 1}], "spec: must be an object"),
        (
            [{"apiVersion": "audit.k8s.io/v1", "kind": "Event", "verb": "create", "stage": "ResponseComplete"}],
            "requestURI: '' is not an absolute path",
        ),
        ([], "the file contains nothing to replay"),
    ],
)
def test_invalid_recording_file_reports_error_without_traceback(
    lines: Sequence[object], message: str, path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["replay", write(path, *lines)]) == 1
    stderr = capsys.readouterr().err
    assert message in stderr
    assert "Traceback" not in stderr


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--speed 0", 'invalid value "0" for --speed: must be max or a positive number'),
        ("--speed fast", 'invalid value "fast" for --speed: must be max'),
        ("--nodes x", 'invalid value "x" for --nodes: must be a number or a list'),
        ("--controllers nonsense", "--controllers"),
    ],
)
def test_invalid_option_is_a_usage_error(
    arguments: str, message: str, path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    recording = {"options": {}, "begin": "2026-01-01T00:00:00Z"}
    header = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Recording", "spec": recording}
    file = write(path, header, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}})
    with pytest.raises(SystemExit) as caught:
        main.run(["replay", file, *arguments.split()])
    assert caught.value.code == 2
    assert message in capsys.readouterr().err


Replay = Callable[..., tuple[int, str]]


@pytest.fixture
def replay(capsys: pytest.CaptureFixture[str]) -> Replay:
    def run(*arguments: str) -> tuple[int, str]:
        capsys.readouterr()
        code = main.run(["replay", *arguments])
        return code, capsys.readouterr().out

    return run


@pytest.fixture
async def recording_file(path: Path) -> Path:
    async with Cluster(nodes=3, board="esp32-s3", clock="virtual") as cluster, record_to(cluster, path) as client:
        await run_scenario(cluster, client)
    return path


@pytest.mark.slow
def test_replay_command_writes_and_compares_golden_file(recording_file: Path, replay: Replay, tmp_path: Path) -> None:
    golden = str(tmp_path / "golden.jsonl")
    code, text = replay(str(recording_file), "--write-golden", golden)
    assert code == 0
    assert "4 requests in 7m0s of cluster time" in text
    assert text.endswith("6 pods matched the baseline\n")
    assert replay(str(recording_file), "--golden", golden)[0] == 0
    code, text = replay(str(recording_file), "--golden", golden, "--default-toleration-seconds", "1000")
    assert code == 1
    assert "differed from the baseline:" in text
    code, text = replay(str(recording_file), "--golden", golden, "--default-toleration-seconds", "1000", "-o", "json")
    assert code == 1
    status = json.loads(text)["status"]
    assert status["differences"][0]["before"]["what"] == "Evicted"
    assert status["requests"] == 4


@pytest.mark.slow
async def test_replay_reproduces_a_rollout_through_replica_sets(path: Path) -> None:
    async with Cluster(profile="kubernetes", nodes=3, clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(DEPLOYMENTS, "default", deployment("web", 5))
        for replicas in (5, 2):
            await cluster.advance("20s")
            await client.update(DEPLOYMENTS, "default", deployment("web", replicas, hostname="changed"))
        await cluster.advance("20s")
    recording, result = await replay_file(path)
    assert [step.what for step in result.steps].count(BOUND) == 10
    assert compare(recording.steps, result.steps) == []
