"""A stream from an unreachable node, or one that a fault silences, stays open and delivers nothing."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import urlencode

import aiohttp
import pytest

from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.support.faults import rule, scenario
from tests.support.loop_time import skip_time
from tests.support.objects import container, pod
from tests.support.waiting import NEVER

PODS_PATH = "/api/v1/namespaces/default/pods"
LOG = f"{PODS_PATH}/p/log?follow=true"
EXEC = f"{PODS_PATH}/p/exec?" + urlencode({"command": ["sh", "-c", "sleep 2; echo hi"], "stdout": 1}, doseq=True)
SCRIPT = "echo first; sleep 10; echo second; sleep 20"
BOARD = "esp32-node-01"


@asynccontextmanager
async def running_pod(node: str = "linux-0") -> AsyncIterator[tuple[ClusterOperations, aiohttp.ClientSession]]:
    async with (
        Engine(clock="virtual", profile="kube32" if node == BOARD else "kubernetes") as cluster,
        aiohttp.ClientSession(cluster.url, timeout=aiohttp.ClientTimeout()) as http,
    ):
        await cluster.settle()
        spec = {"containers": [container(command=["sh", "-c", SCRIPT])], "restartPolicy": "Never", "nodeName": node}
        await cluster.client.create(PODS, "default", pod("p", spec=spec))
        await cluster.advance("5s")
        yield ClusterOperations(cluster), http


async def assert_pending(http: aiohttp.ClientSession, read: asyncio.Future) -> None:
    """Check that a read is still waiting after enough round trips for anything that was sent to have arrived."""
    for _ in range(3):
        await (await http.get("/healthz")).read()
    assert not read.done()


@pytest.mark.parametrize(("node", "follows_first"), [("linux-0", True), (BOARD, True), (BOARD, False)])
async def test_partition_holds_back_log_lines_until_it_heals(node: str, follows_first: bool) -> None:
    async with running_pod(node) as (kube32, http):
        if not follows_first:
            await kube32.fault(node, "partitioned")
        async with http.get(LOG) as log:
            assert await log.content.readline() == b"first\n"
            await kube32.fault(node, "partitioned")
            line = asyncio.create_task(log.content.readline())
            await kube32.advance("10s")
            await assert_pending(http, line)
            await kube32.heal(node)
            assert await line == b"second\n"


async def test_log_of_a_lost_node_ends_without_the_lines_that_were_held_back() -> None:
    async with running_pod() as (kube32, http), http.get(LOG) as log:
        await kube32.fault("linux-0", "partitioned")
        await kube32.advance("90s")
        assert await log.read() == b"first\n"


@pytest.mark.parametrize("node", ["linux-0", BOARD])
async def test_partition_holds_back_exec_output_and_status_until_it_heals(node: str) -> None:
    async with running_pod(node) as (kube32, http), http.ws_connect(EXEC, protocols=["v4.channel.k8s.io"]) as socket:
        await socket.receive()
        await kube32.fault(node, "partitioned")
        output = asyncio.create_task(socket.receive_bytes())
        await kube32.advance("5s")
        await assert_pending(http, output)
        await kube32.heal(node)
        assert await output == b"\x01hi\n"
        assert b"Success" in await socket.receive_bytes()


@pytest.mark.parametrize(("start", "text"), [({}, b""), ({"after": "5s"}, b"first\n")])
async def test_silent_log_outlasts_its_container(start: dict[str, str], text: bytes) -> None:
    async with running_pod() as (kube32, http):
        effect = {"watch": {"silence": f"{NEVER}s", **start}}
        kube32.engine.faults.set(scenario(rule("dead", effect, {"resources": ["pods/log"]})))
        async with http.get(LOG) as log:
            body = asyncio.create_task(log.read())
            await skip_time(5)
            await kube32.advance("1m")
            await assert_pending(http, body)
            await skip_time(NEVER)
            assert await body == text


@pytest.mark.parametrize(
    ("resource", "path"),
    [("secrets", "/api/v1/secrets?watch=1&timeoutSeconds=5"), ("pods/log", LOG), ("pods/exec", EXEC)],
)
async def test_silent_stream_ignores_pings_and_its_timeout(resource: str, path: str) -> None:
    async with running_pod() as (kube32, http):
        await kube32.api_fault("*", resource, "silent", f"{NEVER}s")
        async with http.ws_connect(path, autoping=False) as socket:
            if resource != "secrets":
                await socket.receive()  # An empty message completes the handshake.
            await socket.ping()
            message = asyncio.create_task(socket.receive())
            await skip_time(10)
            await kube32.advance("5s")
            await assert_pending(http, message)
            await skip_time(NEVER)
            assert (await message).type == aiohttp.WSMsgType.CLOSE


async def test_fault_silences_a_log_that_is_already_followed() -> None:
    async with running_pod() as (kube32, http), http.get(LOG) as log:
        await log.content.readline()
        await kube32.api_fault("get", "pods/log", "silent", f"{NEVER}s")
        await kube32.advance("1m")
        await skip_time(NEVER)
        assert await log.read() == b""


async def test_fault_silences_a_session_that_is_already_open() -> None:
    async with running_pod() as (kube32, http), http.ws_connect(EXEC) as socket:
        await socket.receive()
        await kube32.api_fault("get", "pods/exec", "silent", f"{NEVER}s")
        await kube32.advance("5s")
        await skip_time(NEVER)
        assert (await socket.receive()).type == aiohttp.WSMsgType.CLOSE
