"""Every response has the cluster's time in its Date header, because boards have no clock of their own."""

from collections.abc import AsyncIterator
from email.utils import formatdate, parsedate_to_datetime

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.cluster.engine import Engine
from tests.support.objects import pod
from tests.support.wire import RawConnection, connected, request_once

PODS = "/api/v1/namespaces/default/pods"


@pytest_asyncio.fixture
async def advanced_cluster() -> AsyncIterator[Engine]:
    """Start a cluster and advance its virtual clock by 100,000 seconds."""
    async with Engine(nodes=0, clock="virtual") as cluster:
        await cluster.advance(100_000)
        yield cluster


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("method", "path", "body", "status"),
    [
        ("GET", PODS, None, 200),
        ("HEAD", "/healthz", None, 200),
        ("POST", PODS, pod("p"), 201),
        ("POST", PODS, {"kind": "Service"}, 400),
        ("POST", PODS, {"metadata": {"name": "p"}}, 422),
        ("GET", f"{PODS}/none", None, 404),
        ("GET", "/nothing/here", None, 404),
        ("GET", "/apis/example.com/v1/things", None, 404),
        ("DELETE", "/version", None, 405),
        ("GET", f"{PODS}?resourceVersion=999999999", None, 504),
        ("PATCH", f"{PODS}/p", {"status": {"phase": "Running"}}, 415),
        ("GET", f"{PODS}/none/log", None, 404),
        ("GET", "/healthz", None, 200),
        ("GET", "/readyz/nothing", None, 404),
        ("GET", "/metrics", None, 200),
        ("GET", "/openapi/v3", None, 200),
    ],
)
async def test_date_header_has_cluster_time(
    advanced_cluster: Engine, method: str, path: str, body: object, status: int
) -> None:
    response = await request_once(advanced_cluster.port, method, path, body)
    assert response.status == status
    assert response.headers["date"] == [formatdate(EPOCH + 100_000, usegmt=True)]


@pytest.mark.parametrize("query", ["watch=true", "watch=true&resourceVersion=0", "watch=true&sendInitialEvents=oops"])
async def test_watch_date_header_has_cluster_time(advanced_cluster: Engine, query: str) -> None:
    async with connected(advanced_cluster.port) as wire:
        await wire.send_request("GET", f"{PODS}?{query}&timeoutSeconds=1")
        head = await wire.read_head()
    assert head.headers["date"] == [formatdate(EPOCH + 100_000, usegmt=True)]


async def test_response_to_malformed_http_has_cluster_time(advanced_cluster: Engine) -> None:
    async with connected(advanced_cluster.port) as wire:
        await wire.send(b"HELLO\r\n\r\n")
        response = await wire.read_response()
    assert (response.status, response.header("date")) == (400, formatdate(EPOCH + 100_000, usegmt=True))


async def test_date_header_follows_clock_advance(advanced_cluster: Engine) -> None:
    async with connected(advanced_cluster.port) as wire:
        first = await wire("GET", "/livez")
        await advanced_cluster.advance("90s")
        second = await wire("GET", "/livez")
    moved = parsedate_to_datetime(second.header("date")) - parsedate_to_datetime(first.header("date"))
    assert moved.total_seconds() == 90


async def test_date_header_has_system_time_with_default_clock(wire: RawConnection) -> None:
    before = int(RealClock().now())
    reported = parsedate_to_datetime((await wire("GET", "/livez")).header("date")).timestamp()
    assert before <= reported <= RealClock().now()
