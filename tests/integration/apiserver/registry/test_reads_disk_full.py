"""Test HTTP reads and node health while the SQLite store cannot be written."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import aiohttp
import pytest
import pytest_asyncio

from kube32_sim.client import ENDPOINTS, NODES, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.integration.apiserver.registry.helpers import SERVICE, Disk
from tests.support.waiting import eventually

Request = Callable[[str, str], Awaitable[tuple[int, str, list[str]]]]
SERVICES_PATH, ENDPOINTS_PATH = "/api/v1/namespaces/default/services", "/api/v1/namespaces/default/endpoints"


@pytest_asyncio.fixture
async def cluster(sqlite_url: str) -> AsyncIterator[Engine]:
    async with Engine(nodes=0, store=sqlite_url) as cluster:
        await cluster.client.create(SERVICES, "default", SERVICE)
        await cluster.client.get(ENDPOINTS, "default", "web")
    # Restart, because stored Endpoints fall behind their Service only until the server's first read of them.
    async with Engine(nodes=0, store=sqlite_url) as cluster:
        await cluster.store.wait_until_durable(cluster.store.revision)
        yield cluster


@pytest_asyncio.fixture
async def request_(cluster: Engine) -> AsyncIterator[Request]:
    async with aiohttp.ClientSession(cluster.url) as session:

        async def request(verb: str, path: str) -> tuple[int, str, list[str]]:
            async with session.request(verb, path) as response:
                return response.status, await response.text(), response.headers.getall("Warning", [])

        yield request


@pytest.fixture
def disk(cluster: Engine) -> Disk:
    assert isinstance(cluster.store, SqliteStore)
    return Disk(cluster.store)


async def test_stale_endpoints_are_served_with_warning(cluster: Engine, disk: Disk, request_: Request) -> None:
    service = await cluster.client.get(SERVICES, "default", "web")
    service["metadata"]["labels"] = {"a": "b"}  # Endpoints inherit the Service's labels.
    await cluster.client.update(SERVICES, "default", service)
    await cluster.store.wait_until_durable(cluster.store.revision)
    disk.full = True
    assert (await request_("DELETE", f"{SERVICES_PATH}/web"))[0] == 503
    await disk.wait_for_failure()
    # Each read is warned that Endpoints are deprecated and stale, and a watch also that kube32 would refuse it.
    for suffix, warning_count in (("/web", 2), ("", 2), ("?watch=1&timeoutSeconds=1", 3)):
        status, text, warnings = await request_("GET", ENDPOINTS_PATH + suffix)
        assert status == 200
        assert '"name":"web"' in text
        assert len(warnings) == warning_count
        assert "endpoints may be out of date: the store cannot be written" in warnings[-1]
    await disk.free_space()
    status, text, warnings = await request_("GET", f"{ENDPOINTS_PATH}/web")
    assert status == 200
    assert len(warnings) == 1
    assert '"a":"b"' in text


async def test_read_does_not_observe_rolled_back_delete(cluster: Engine, disk: Disk, request_: Request) -> None:
    disk.responsive.clear()
    deleted = asyncio.ensure_future(request_("DELETE", f"{SERVICES_PATH}/web"))
    await eventually(lambda: cluster.store.get(("", "services"), "default/web") is None, "the Service is deleted")
    read = asyncio.ensure_future(request_("GET", f"{SERVICES_PATH}/web"))
    waiting = cluster.store.journal  # type: ignore[attr-defined]

    def waits() -> bool:
        return sum(len(batch.waiters) for batch in (waiting._next, waiting._in_flight) if batch is not None) >= 2

    await eventually(waits, "both wait for the disk")
    disk.full = True
    disk.responsive.set()
    assert (await deleted)[0] == 503
    assert (await read)[0] == 200


@pytest.mark.parametrize(("profile", "timeout"), [("kube32", 15), ("kubernetes", 50)])
async def test_nodes_get_a_full_timeout_after_an_outage(sqlite_url: str, profile: str, timeout: int) -> None:
    async with Engine(profile=profile, clock="virtual", store=sqlite_url) as cluster:
        failed: set[str] = set()

        def record_failure(event) -> None:
            if any(each["status"] == "Unknown" for each in event.stored.get_object()["status"]["conditions"]):
                failed.add(event.stored.name)

        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        await cluster.client.create(NODES, "", {"metadata": {"name": "silent"}, "status": status})
        await cluster.clock.advance(1)
        await cluster.store.wait_until_durable(cluster.store.revision)
        cluster.store.subscribe(record_failure, [NODES.group_resource])
        disk = Disk(cluster.store)
        disk.full = True
        await cluster.client.create(SERVICES, "default", SERVICE)
        await disk.wait_for_failure()
        await cluster.clock.advance(timeout + 1)
        await disk.free_space()
        await cluster.clock.advance(timeout - 1)
        assert failed == set()
        await cluster.clock.advance(7)
        assert failed == {"silent"}
