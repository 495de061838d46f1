"""Test when FailoverClient switches servers, using fake servers and a virtual clock."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError, conflict
from kube32_sim.client import LEASES, PODS, UnreachableError, WatchEvent, failover
from kube32_sim.client.failover import FAILOVER_TIMEOUT, OUTAGE_FAILOVER_TIMEOUT, FailoverClient
from kube32_sim.client.http import HttpClient
from kube32_sim.options import RENEWALS_PER_LEASE, HeartbeatConfig

LEASE = {"metadata": {"name": "board", "resourceVersion": "5"}}
UNAVAILABLE = ApiError(503, "ServiceUnavailable", "etcd does not answer")
TIMEOUT = 5.0


def connection_refused() -> UnreachableError:
    error = UnreachableError("Connection refused")
    error.__cause__ = OSError("refused")
    return error


class FakeServer:
    """A fake server that raises the configured read and write errors, or times out if `hangs` is set."""

    def __init__(self, url: str, clock: VirtualClock) -> None:
        self.url, self.clock = url, clock
        self.read_error: Exception | None = None
        self.write_error: Exception | None = None
        self.hangs = False
        self.calls = self.watch_closes = 0
        self.events: list[WatchEvent] = []

    async def _respond(self, failure: Exception | None) -> Any:
        self.calls += 1
        if self.hangs:
            await self.clock.advance(TIMEOUT)
            raise UnreachableError("no answer in time") from TimeoutError()
        if failure is not None:
            raise failure
        return {"from": self.url}

    async def get(self, *_: Any) -> Any:
        return await self._respond(self.read_error)

    async def update(self, *_: Any, **__: Any) -> Any:
        return await self._respond(self.write_error)

    @asynccontextmanager
    async def watch(self, *_: Any, **__: Any) -> AsyncIterator[AsyncIterator[WatchEvent]]:
        await self._respond(self.read_error)
        yield self._stream()

    async def _stream(self) -> AsyncIterator[WatchEvent]:
        for event in self.events:
            yield event
        raise connection_refused()

    def close_watches(self) -> None:
        self.watch_closes += 1


class ServerPool:
    def __init__(self, count: int) -> None:
        self.clock = VirtualClock()
        self.servers = [FakeServer(f"http://{number}", self.clock) for number in range(count)]
        self.client = FailoverClient([cast(HttpClient, server) for server in self.servers], self.clock)

    async def get(self) -> str:
        return str((await self.client.get(PODS, "default", "a"))["from"])

    async def update(self) -> str:
        return str((await self.client.update(LEASES, "default", LEASE))["from"])


async def test_unreachable_server_fails_over_within_the_call(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    pool = ServerPool(3)
    assert await pool.update() == "http://0"
    pool.servers[0].read_error = pool.servers[0].write_error = connection_refused()
    assert [await pool.update(), await pool.get()] == ["http://1", "http://1"]
    assert (pool.servers[0].calls, pool.servers[0].watch_closes) == (3, 1)
    assert caplog.messages == ["http://0 is unavailable: Connection refused; failing over to http://1"]
    pool.servers[1].read_error = connection_refused()
    pool.servers[0].read_error = None
    assert await pool.get() == "http://2"


async def test_single_broken_connection_is_retried_on_same_server() -> None:
    pool = ServerPool(2)
    failures = iter([connection_refused(), None])
    server = pool.servers[0]

    async def once(*_: Any) -> Any:
        return await server._respond(next(failures))

    server.get = once  # type: ignore[method-assign]
    assert await pool.get() == "http://0"
    assert server.watch_closes == 0


async def test_conflict_does_not_trigger_failover() -> None:
    pool = ServerPool(2)
    pool.servers[0].write_error = conflict("coordination.k8s.io", "leases", "board", "it has changed")
    for _ in range(5):
        with pytest.raises(ApiError):
            await pool.update()
        await pool.clock.advance(FAILOVER_TIMEOUT)
    assert pool.servers[1].calls == 0


async def test_sustained_write_errors_trigger_failover_despite_working_reads() -> None:
    pool = ServerPool(2)
    pool.servers[0].write_error = UNAVAILABLE
    with pytest.raises(ApiError):
        await pool.update()
    await pool.clock.advance(FAILOVER_TIMEOUT / 2)
    assert await pool.get() == "http://0"
    with pytest.raises(ApiError):
        await pool.update()
    await pool.clock.advance(FAILOVER_TIMEOUT / 2)
    assert await pool.update() == "http://1"


async def test_brief_write_errors_do_not_trigger_failover() -> None:
    pool = ServerPool(2)
    for _ in range(4):
        pool.servers[0].write_error = UNAVAILABLE
        with pytest.raises(ApiError):
            await pool.update()
        await pool.clock.advance(FAILOVER_TIMEOUT / 2)
        pool.servers[0].write_error = None
        assert await pool.update() == "http://0"
        await pool.clock.advance(FAILOVER_TIMEOUT)


async def test_hanging_server_fails_over_after_request_timeout() -> None:
    pool = ServerPool(2)
    pool.servers[0].hangs = True
    before = pool.clock.now()
    assert await pool.update() == "http://1"
    assert pool.clock.now() - before == TIMEOUT


async def test_failover_slows_down_when_all_servers_are_unavailable(caplog: pytest.LogCaptureFixture) -> None:
    """During an etcd outage, kubelets must not reopen all their watches every few seconds."""
    caplog.set_level(logging.INFO)
    pool = ServerPool(2)
    for server in pool.servers:
        server.write_error = UNAVAILABLE
    seconds = 0.0
    while seconds < OUTAGE_FAILOVER_TIMEOUT:
        with pytest.raises(ApiError, match="etcd does not answer"):
            await pool.update()
        await pool.clock.advance(1)
        seconds += 1
    assert [server.watch_closes for server in pool.servers] == [1, 0]
    while pool.servers[1].watch_closes == 0:
        with pytest.raises(ApiError):
            await pool.update()
        await pool.clock.advance(1)
    pool.servers[0].write_error = None
    assert await pool.update() == "http://0"
    assert [message.partition(":")[0] for message in caplog.messages] == [
        "http",
        "all 2 servers are unavailable",
        "http",
    ]
    assert caplog.messages[-1] == "http://0 is available again"


async def test_error_is_raised_when_no_server_is_reachable() -> None:
    pool = ServerPool(3)
    for server in pool.servers:
        server.read_error = connection_refused()
    with pytest.raises(UnreachableError, match="refused"):
        await pool.get()
    assert all(server.calls for server in pool.servers)


async def test_broken_watch_ends_and_resumes_on_next_server() -> None:
    pool = ServerPool(2)
    pool.servers[0].events = [WatchEvent("ADDED", {"n": 1})]
    async with pool.client.watch(PODS) as events:
        assert [event.object async for event in events] == [{"n": 1}]
    pool.servers[0].read_error = connection_refused()
    pool.servers[1].events = [WatchEvent("ADDED", {"n": 2})]
    async with pool.client.watch(PODS, resource_version="1") as events:
        assert [event.object async for event in events] == [{"n": 2}]


def test_failover_timeout_leaves_time_to_renew_the_default_lease() -> None:
    lease = HeartbeatConfig().lease_seconds
    assert 2 * lease / RENEWALS_PER_LEASE + failover.FAILOVER_TIMEOUT < lease
