"""Test the `recordings` API with malformed requests, injected faults and limits."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay import buffer
from kube32_sim.features.replay.client import RecordingClient
from tests.support.faults import SCENARIO, rule, scenario
from tests.support.objects import config_map, pod
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, RawResponse, connected

PATH = "/apis/sim.kube32.io/v1alpha1/recordings"
MAPS_PATH = "/api/v1/namespaces/default/configmaps"
MAPS = Resource("", "v1", "configmaps")
ROLES = Resource("rbac.authorization.k8s.io", "v1", "clusterroles")
BINDINGS = Resource("rbac.authorization.k8s.io", "v1", "clusterrolebindings")


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Cluster]:
    async with Cluster(nodes=0, clock="virtual", controllers="none") as cluster:
        yield cluster


@pytest_asyncio.fixture
async def wire(cluster: Cluster) -> AsyncIterator[RawConnection]:
    async with connected(cluster.port) as wire:
        yield wire


async def post(wire: RawConnection, path: str = PATH, **spec: Any) -> RawResponse:
    return await wire("POST", path, {"metadata": {"name": "r"}, "spec": spec})


async def poll_lines(wire: RawConnection, **spec: Any) -> list[JsonObject]:
    response = await post(wire, **spec)
    assert response.status == 201, response.body
    return [json.loads(line) for line in response.json()["status"]["lines"].split("\n") if line]


UNREADABLE = [
    b"{",
    b"\x00",
    b"\xff\xfe",
    b"a: [",
    b"a: &a [*a]",
    b"a: !!set {x, y}",
    b"? {a: 1}\n: 2",
    b"1: 2",
    b"a: !!binary aGVsbG8=",
    b'{"a":"\\ud800"}',
    b"a: 0x7fffffffffffffffffffffff",
    b"[" * 5000,
]
PATCHES = [
    "application/merge-patch+json",
    "application/json-patch+json",
    "application/apply-patch+yaml",
    "application/yaml",
    "text/\xff",
]


@pytest.mark.parametrize("media", PATCHES)
async def test_recording_does_not_change_response_to_malformed_patch(
    cluster: Cluster, wire: RawConnection, media: str
) -> None:
    await cluster.client.create(MAPS, "default", config_map("a"))

    async def send_patches() -> list[int]:
        path = f"{MAPS_PATH}/a?fieldManager=m"
        return [(await wire("PATCH", path, body, Content_Type=media)).status for body in UNREADABLE]

    expected = await send_patches()
    await post(wire)
    assert await send_patches() == expected
    assert [line["responseStatus"]["code"] for line in await poll_lines(wire)] == expected


async def test_non_utf8_user_agent_is_recorded(wire: RawConnection) -> None:
    await post(wire)
    response = await wire("POST", MAPS_PATH, {"metadata": {"name": "a"}}, User_Agent="a\xff")
    assert response.status == 201
    assert [line["userAgent"][:1] for line in await poll_lines(wire)] == ["a"]


@pytest.mark.parametrize(
    ("effect", "codes"),
    [
        ({"reset": True, "when": "After"}, [201]),
        ({"status": 500, "when": "After"}, [201]),
        ({"status": 500}, []),
        ({"reset": True}, []),
    ],
)
async def test_recording_shows_real_outcome_despite_injected_fault(
    cluster: Cluster, wire: RawConnection, effect: JsonObject, codes: list[int]
) -> None:
    await post(wire)
    put = await wire("PUT", SCENARIO, scenario(rule(match={"verbs": ["create"]}, effect=effect)))
    assert put.status == 200, put.body
    async with connected(cluster.port) as other:
        try:
            await other("POST", MAPS_PATH, {"metadata": {"name": "a"}})
        except (ConnectionError, AssertionError):  # the connection was reset
            assert "reset" in effect
    assert len((await cluster.client.list(MAPS, "default")).items) == len(codes)
    assert [line["responseStatus"]["code"] for line in await poll_lines(wire)] == codes


async def test_unicode_line_separators_are_preserved(cluster: Cluster) -> None:
    lines: list[JsonObject] = []
    async with HttpClient(cluster.access, program="somebody") as client:
        recorder = RecordingClient(client, "test", lines.append)
        await recorder.start()
        data = {"a": "b\u2028c\x85d\x0ce"}
        await client.create(MAPS, "default", {**config_map("a"), "data": data})
        await recorder.finish()
    assert [line["requestObject"]["data"] for line in lines if line.get("verb") == "create"] == [data]


async def test_write_after_the_last_poll_is_recorded(cluster: Cluster) -> None:
    class LateWriter(HttpClient):
        async def request(self, *args: Any, **kwargs: Any) -> Any:
            if (kwargs.get("body") or {}).get("spec", {}).get("end"):
                await self.create(MAPS, "default", config_map("late"))
            return await super().request(*args, **kwargs)

    lines: list[JsonObject] = []
    async with LateWriter(cluster.access, program="somebody") as client:
        recorder = RecordingClient(client, "test", lines.append)
        await recorder.start()
        await recorder.finish()
    assert [line["requestObject"]["metadata"]["name"] for line in lines if line.get("verb") == "create"] == ["late"]


@pytest.mark.parametrize("after", [-1, 2, 2**31 - 1])
async def test_out_of_range_after_cursor_is_rejected(wire: RawConnection, after: int) -> None:
    await post(wire)
    await wire("POST", MAPS_PATH, {"metadata": {"name": "a"}})
    rejected = await post(wire, after=after)
    assert rejected.status == 422
    assert rejected.json()["details"]["causes"][0]["field"] == "spec.after"
    assert len(await poll_lines(wire)) == 1


async def test_dry_run_does_not_start_or_stop_recording(cluster: Cluster, wire: RawConnection) -> None:
    dry = await post(wire, f"{PATH}?dryRun=All")
    assert dry.json()["status"]["resourceVersion"] == str(cluster.store.revision)
    assert not cluster._recording_buffer.is_enabled
    await post(wire)
    await wire("POST", MAPS_PATH, {"metadata": {"name": "a"}})
    assert (await post(wire, f"{PATH}?dryRun=All", after=1, end=True)).status == 201
    assert len(await poll_lines(wire)) == 1


async def test_response_is_paginated_by_size(wire: RawConnection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(buffer, "PAGE_BYTES", 1500)
    await post(wire)
    for name in "abc":
        await wire("POST", MAPS_PATH, {"metadata": {"name": name}, "data": {"a": "x" * 1000}})
    page_sizes, after, more = [], 0, True
    while more:
        status = (await post(wire, after=after)).json()["status"]
        page_sizes.append(status["lines"].count("\n") + 1)
        after, more = status["next"], status["more"]
    assert page_sizes == [1, 1, 1]


async def test_unpolled_recording_times_out(
    cluster: Cluster, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buffer, "IDLE_TIMEOUT", 0.05)
    await post(wire)
    await cluster.client.create(PODS, "default", pod("a"))
    await eventually(lambda: not cluster._recording_buffer.is_enabled, "the recording stops")


async def test_recording_requires_permission_to_list_secrets() -> None:
    async with Cluster(nodes=0, clock="virtual", authorization_mode="RBAC") as cluster, connected(cluster.port) as wire:
        rules = [{"apiGroups": ["sim.kube32.io"], "resources": ["recordings"], "verbs": ["create"]}]
        await cluster.client.create(ROLES, "", {"metadata": {"name": "taper"}, "rules": rules})
        group = "rbac.authorization.k8s.io"
        role = {"kind": "ClusterRole", "name": "taper", "apiGroup": group}
        subjects = [{"kind": "User", "name": "mary", "apiGroup": group}]
        await cluster.client.create(BINDINGS, "", {"metadata": {"name": "t"}, "roleRef": role, "subjects": subjects})
        body = {"metadata": {"name": "r"}}
        rejected = await wire("POST", PATH, body, Impersonate_User="mary")
        assert rejected.status == 403
        assert 'cannot list resource "secrets"' in rejected.json()["message"]
        rules.append({"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"]})
        await cluster.client.patch(ROLES, "", "taper", {"rules": rules})
        assert (await wire("POST", PATH, body, Impersonate_User="mary")).status == 201


async def test_recording_includes_write_in_flight_when_it_starts(
    cluster: Cluster, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    blocked, resume = asyncio.Event(), asyncio.Event()
    create = cluster.registry.create

    async def delayed_create(*args: Any, **kwargs: Any) -> Any:
        blocked.set()
        await resume.wait()
        return await create(*args, **kwargs)

    monkeypatch.setattr(cluster.registry, "create", delayed_create)
    async with connected(cluster.port) as other:
        write = asyncio.create_task(other("POST", MAPS_PATH, config_map("late")))
        await eventually(blocked.is_set, "the write is in flight")
        assert await poll_lines(wire) == []
        resume.set()
        assert (await write).status == 201
    assert [line["requestURI"] for line in await poll_lines(wire)] == [MAPS_PATH]
