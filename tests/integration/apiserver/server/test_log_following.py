"""Tests for reading and following container logs over HTTP."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import set_container_state
from tests.support.objects import node, pod
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, connected

PATH = "/api/v1/namespaces/default/pods/p"
RUNNING = {"running": {"startedAt": "2026-01-01T00:00:30Z"}}
TERMINATED = {"terminated": {"exitCode": 0, "startedAt": "2026-01-01T00:00:10Z", "finishedAt": "2026-01-01T00:00:20Z"}}

End = Callable[[Engine], Coroutine[Any, Any, Any]]


async def run_pod(cluster: Engine, text: str = "on\n") -> None:
    manifest = pod("p", spec={"nodeName": "n"}, annotations={"sim.kube32.io/log": text})
    await cluster.client.create(NODES, "", node("n"))
    await cluster.client.create(PODS, "default", manifest)
    await set_container_state(cluster, RUNNING)


async def delete(cluster: Engine) -> None:
    await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})


@pytest.mark.parametrize(
    "end",
    [
        lambda cluster: set_container_state(cluster, TERMINATED),
        lambda cluster: set_container_state(cluster, RUNNING, restarts=1),
        delete,
        Engine.stop,
    ],
    ids=["ended", "restarted", "deleted", "server stopped"],
)
async def test_followed_log_ends_with_the_container_run(bare: Engine, wire: RawConnection, end: End) -> None:
    await run_pod(bare)
    await wire.send_request("GET", f"{PATH}/log?follow=true")
    assert (await wire.read_head()).status == 200
    chunks = wire.chunks()
    assert await anext(chunks) == b"on\n"
    label = {"metadata": {"labels": {"a": "b"}}}
    await bare.client.patch(PODS, "default", "p", label)
    rest = asyncio.create_task(anext(chunks, None))
    async with connected(bare.port) as other:
        await other("GET", "/healthz")
    assert not rest.done(), "an unrelated pod update must not end the stream"
    await end(bare)
    assert await rest is None


async def test_empty_log_can_be_followed(bare: Engine, wire: RawConnection) -> None:
    await run_pod(bare, text="")
    await wire.send_request("GET", f"{PATH}/log?follow=true")
    assert (await wire.read_head()).status == 200
    await set_container_state(bare, TERMINATED)
    assert [chunk async for chunk in wire.chunks()] == []


async def test_client_disconnect_removes_watcher(bare: Engine) -> None:
    await run_pod(bare)
    before = bare.broadcaster.count_watchers()
    async with connected(bare.port) as wire:
        await wire.send_request("GET", f"{PATH}/log?follow=true")
        await wire.read_head()
        assert bare.broadcaster.count_watchers() == before + 1
    await eventually(lambda: bare.broadcaster.count_watchers() == before, "the watcher is removed")


async def test_terminated_container_log_returns_immediately(bare: Engine, wire: RawConnection) -> None:
    await run_pod(bare)
    await set_container_state(bare, TERMINATED)
    for query in ("follow=true", ""):
        response = await wire("GET", f"{PATH}/log?{query}")
        assert (response.status, response.body) == (200, b"on\n")
        assert response.header("content-type") == "text/plain; charset=utf-8"
    assert (await wire("GET", f"{PATH}/log?tailLines=0")).status == 200
    assert (await wire("GET", f"{PATH}/log?sinceTime=noon")).status == 400
