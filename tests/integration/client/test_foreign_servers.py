"""Test that the HTTP client and the kubelets write only to kube32-sim."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client import NODES
from kube32_sim.client.http import ForeignServerError, HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import CommandError, ServeOptions
from tests.support.ports import reserve_port
from tests.support.waiting import WAIT_TIMEOUT, until

KUBERNETES_VERSION = "v1.34.3"
BOARD_VERSION = "v1.33.0-kube32"
HEARTBEAT = ServeOptions().heartbeat


@asynccontextmanager
async def running_server(port: int, version: str, *, code: int = 200) -> AsyncIterator[asyncio.Queue[str]]:
    """Run a server that reports a version and has no pods, and yield the paths of the writes that reach it."""
    writes: asyncio.Queue[str] = asyncio.Queue()

    async def handle(request: web.BaseRequest) -> web.Response:
        if request.path == "/version":
            return web.json_response({"gitVersion": version}, status=code)
        if request.path == "/api/v1/pods" and "watch" not in request.query:
            return web.json_response({"metadata": {"resourceVersion": "1"}, "items": []})
        if request.method == "GET":
            return web.Response(status=404)
        writes.put_nowait(request.path)
        return web.json_response({}, status=403 if await request.json() else 201)  # Only an empty object is accepted.

    async with RawTestServer(handle, port=port):
        yield writes


@pytest.fixture
def port() -> int:
    return reserve_port()


@pytest.fixture
def access(port: int) -> Access:
    return Access(f"http://127.0.0.1:{port}")


@pytest.fixture(params=[KUBERNETES_VERSION, BOARD_VERSION])
def real_version(request: pytest.FixtureRequest) -> str:
    return request.param


async def test_client_stops_writing_when_a_real_cluster_takes_over_the_address(
    port: int, access: Access, real_version: str
) -> None:
    async with HttpClient(access) as client:
        async with running_server(port, "v1.36.0+kube32-sim") as writes:
            await client.create(NODES, "", {})
            assert writes.qsize() == 1
        async with running_server(port, real_version) as writes:
            await client.request("GET", "/version")  # The write reuses this connection.
            with pytest.raises(ForeignServerError):
                await client.create(NODES, "", {})
            assert writes.empty()


@pytest.mark.parametrize("version", ["v1.33.0-kube32-sim", "v1.33.0+kube32", "v1.36.0+kube32-simulator"])
async def test_client_does_not_write_to_a_server_whose_version_only_resembles_ours(
    port: int, access: Access, version: str
) -> None:
    async with running_server(port, version) as writes, HttpClient(access) as client:
        with pytest.raises(ForeignServerError):
            await client.create(NODES, "", {})
        assert writes.empty()


@pytest.mark.parametrize("code", [403, 503])
async def test_client_does_not_write_to_a_server_that_withholds_its_version(
    port: int, access: Access, code: int
) -> None:
    async with running_server(port, "", code=code) as writes, HttpClient(access) as client:
        with pytest.raises(ApiError):
            await client.create(NODES, "", {})
        assert writes.empty()


@pytest.mark.parametrize("has_replica", [False, True])
async def test_kubelet_exits_before_its_first_write_to_a_real_cluster(
    port: int, access: Access, real_version: str, has_replica: bool
) -> None:
    servers = [Access(f"http://127.0.0.1:{reserve_port()}"), access] if has_replica else [access]
    async with running_server(port, real_version) as writes, asyncio.timeout(WAIT_TIMEOUT):
        with pytest.raises(CommandError, match="--allow-real-cluster"):
            await run_kubelets(servers, ["a", "b"], "generic", HEARTBEAT)
        assert writes.empty()


async def test_kubelet_refuses_a_real_cluster_that_starts_later(
    port: int, access: Access, real_version: str, caplog: pytest.LogCaptureFixture
) -> None:
    kubelets = asyncio.create_task(run_kubelets([access], ["a"], "generic", HEARTBEAT))
    await asyncio.to_thread(until, lambda: "is unreachable" in caplog.text, "the first attempt has failed")
    async with running_server(port, real_version) as writes, asyncio.timeout(WAIT_TIMEOUT):
        with pytest.raises(CommandError, match="--allow-real-cluster"):
            await kubelets
        assert writes.empty()


async def test_kubelet_joins_a_real_cluster_if_allowed(port: int, access: Access, real_version: str) -> None:
    async with running_server(port, real_version) as writes, asyncio.timeout(WAIT_TIMEOUT):
        kubelets = asyncio.create_task(run_kubelets([access], ["a"], "generic", HEARTBEAT, allow_real_cluster=True))
        assert await writes.get() == "/api/v1/nodes"
        await cancel_and_wait(kubelets)
