"""`async with Cluster()` runs the cluster in the background thread, and stops it however the block ends.

The shared clock needs a process of its own, so its tests are in tests/installed/shared_clock/cases_async_block.py
and tests/e2e/testing/test_shared_clock.py.
"""

import asyncio
import socket
import unittest
from concurrent.futures import Future
from pathlib import Path

import aiohttp
import anyio
import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import AsyncKube32
from tests.support.waiting import WAIT_TIMEOUT
from tests.support.webhook import ALLOWED, WebhookServer, rule

on_each_clock = pytest.mark.parametrize("clock", [None, "real", "ticking", "virtual"])


class Gate:
    """Holds a coroutine of one event loop until another loop lets it pass."""

    def __init__(self) -> None:
        self._reached: Future[None] = Future()
        self._opened: Future[None] = Future()

    async def pass_through(self) -> None:
        if not self._reached.done():
            self._reached.set_result(None)
            await asyncio.wait_for(asyncio.wrap_future(self._opened), WAIT_TIMEOUT)

    async def wait_until_reached(self) -> None:
        await asyncio.wait_for(asyncio.wrap_future(self._reached), WAIT_TIMEOUT)

    def open(self) -> None:
        self._opened.set_result(None)


@pytest.fixture
def shutdown(monkeypatch: pytest.MonkeyPatch) -> Gate:
    """Hold the cluster just before its server stops."""
    gate, stop = Gate(), ApiServer.stop

    async def stop_late(server: ApiServer) -> None:
        await gate.pass_through()
        await stop(server)

    monkeypatch.setattr(ApiServer, "stop", stop_late)
    return gate


def count_nodes(cluster: AsyncKube32) -> int:
    with config.new_client_from_config(cluster.kubeconfig) as api:
        return len(client.CoreV1Api(api).list_node(_request_timeout=WAIT_TIMEOUT).items)


def is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


@on_each_clock
async def test_blocking_client_works_in_the_block(clock: str | None) -> None:
    async with Cluster(clock=clock) as cluster:
        assert count_nodes(cluster) == 2


class TestUnittest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.cluster = await self.enterAsyncContext(Cluster())

    async def test_blocking_client_works(self) -> None:
        assert count_nodes(self.cluster) == 2


@on_each_clock
async def test_cancelled_block_stops_its_cluster(clock: str | None) -> None:
    with anyio.CancelScope() as scope:  # Unlike asyncio, anyio repeats the cancellation at every await.
        async with Cluster(clock=clock) as cluster:
            kubeconfig = Path(cluster.kubeconfig)
            scope.cancel()
            await cluster.wait_for_watch("pods")
    assert scope.cancelled_caught
    assert not is_listening(cluster.port)
    assert not kubeconfig.parent.exists()


@on_each_clock
async def test_cancelled_start_frees_the_port_and_the_store(
    clock: str | None, shutdown: Gate, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    startup, ports = Gate(), []

    async def hang(engine: Engine, *_) -> None:
        ports.append(engine.port)
        await startup.pass_through()

    monkeypatch.setattr(Engine, "_start_background_work", hang)
    cluster = Cluster(clock=clock, store=f"sqlite:{tmp_path / 'cluster.db'}")
    starting = asyncio.create_task(cluster.__aenter__())
    await startup.wait_until_reached()
    starting.cancel()
    await shutdown.wait_until_reached()
    starting.cancel()
    shutdown.open()
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert not is_listening(ports[0])
    monkeypatch.undo()
    async with cluster as restarted:
        assert len(await restarted.list("nodes")) == 2


async def test_start_that_is_cancelled_as_it_listens_frees_the_port(monkeypatch: pytest.MonkeyPatch) -> None:
    ports, listen = [], socket.socket.listen

    def listen_and_cancel(listener: socket.socket, backlog: int) -> None:
        listen(listener, backlog)
        ports.append(listener.getsockname()[1])
        starting.cancel()

    monkeypatch.setattr(socket.socket, "listen", listen_and_cancel)
    starting = asyncio.create_task(Engine().start())  # Only asyncio's own loop, which runs this test, suspends there.
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert not is_listening(ports[0])


@on_each_clock
async def test_cancelled_close_ends_only_once_the_cluster_has_stopped(clock: str | None, shutdown: Gate) -> None:
    async with Cluster(clock=clock) as cluster:
        closing = asyncio.create_task(cluster.close())
        await shutdown.wait_until_reached()
        closing.cancel()
        asyncio.get_running_loop().call_soon(shutdown.open)
        with pytest.raises(asyncio.CancelledError):
            await closing
        assert not is_listening(cluster.port)


async def test_end_of_the_block_waits_for_the_close_of_another_task(shutdown: Gate) -> None:
    async with Cluster() as cluster:
        closing = asyncio.create_task(cluster.close())
        await shutdown.wait_until_reached()
        asyncio.get_running_loop().call_soon(shutdown.open)
    assert not is_listening(cluster.port)
    await closing


@on_each_clock
async def test_kubelet_and_webhook_on_the_callers_loop_work_while_the_block_ends(
    clock: str | None, shutdown: Gate
) -> None:
    async def register_node(url: str) -> int:
        await shutdown.wait_until_reached()
        async with aiohttp.ClientSession(url) as http:
            response = await http.post("/api/v1/nodes", json={"metadata": {"name": "desk"}})
        shutdown.open()
        return response.status

    async with WebhookServer().serving() as server, Cluster(clock=clock) as cluster:
        server.handlers["nodes"] = lambda _: ALLOWED
        webhook = {
            "name": "nodes.example.com",
            "clientConfig": server.client("nodes"),
            "rules": [rule(["nodes"], ["CREATE"])],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
        await cluster.create({**kind, "metadata": {"name": "nodes"}, "webhooks": [webhook]})
        kubelet = asyncio.create_task(register_node(cluster.url))
    assert await kubelet == 201
    assert server.called == ["nodes"]
