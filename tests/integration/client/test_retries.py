"""The HTTP client repeats a read when client-go does, and as often."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import NODES, UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access

Failure = tuple[int, str | None] | None
"""A status and its Retry-After header, or None to drop the connection."""


@asynccontextmanager
async def client_of_failing_server(failures: list[Failure], **options: Any) -> AsyncIterator[HttpClient]:
    """Yield a client whose server takes its responses from `failures` until that is empty."""

    async def handle(request: web.BaseRequest) -> web.Response:
        if not failures:
            return web.json_response({"kind": "Node"})
        failure = failures.pop(0)
        if failure is None:
            request.transport.abort()
            return web.Response()
        return web.Response(status=failure[0], headers={"Retry-After": failure[1]} if failure[1] else {})

    async with (
        RawTestServer(handle) as server,
        HttpClient(Access(f"http://127.0.0.1:{server.port}"), allow_real_cluster=True, **options) as client,
    ):
        yield client


@pytest.fixture
def delays(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds of each pause before a retry. The pauses are skipped."""
    delays: list[float] = []

    async def sleep(self: RealClock, seconds: float) -> None:
        delays.append(seconds)

    monkeypatch.setattr(RealClock, "sleep", sleep)
    return delays


async def test_read_waits_as_long_as_each_response_asks(delays: list[float]) -> None:
    async with client_of_failing_server([(429, "3"), (503, "7"), (500, "1")]) as client:
        assert await client.get(NODES, "", "a") == {"kind": "Node"}
    assert delays == [3, 7, 1]


async def test_read_is_repeated_ten_times_at_most(delays: list[float]) -> None:
    failures: list[Failure] = [(429, "1")] * 12
    async with client_of_failing_server(failures) as client:
        with pytest.raises(ApiError, match="429"):
            await client.get(NODES, "", "a")
    assert len(failures) == 1


@pytest.mark.parametrize("failure", [(429, None), (503, None), (409, "1"), (429, "Wed, 21 Oct 2015 07:28:00 GMT")])
async def test_other_failure_is_not_repeated(failure: Failure) -> None:
    async with client_of_failing_server([failure]) as client:
        with pytest.raises(ApiError):
            await client.get(NODES, "", "a")


async def test_read_is_repeated_after_a_broken_connection(delays: list[float]) -> None:
    async with client_of_failing_server([None] * 4) as client:
        assert await client.get(NODES, "", "a") == {"kind": "Node"}
    assert set(delays) == {1}


@pytest.mark.parametrize("failure", [(503, "1"), None])
async def test_write_is_not_repeated(failure: Failure) -> None:
    async with client_of_failing_server([failure]) as client:
        with pytest.raises((ApiError, UnreachableError)):
            await client.create(NODES, "", {})


async def test_read_fails_with_the_last_error_if_the_delays_exceed_the_timeout(delays: list[float]) -> None:
    async with client_of_failing_server([(503, "40"), (429, "40")], timeout=60) as client:
        with pytest.raises(ApiError, match="429"):
            await client.get(NODES, "", "a")
    assert delays == [40]
