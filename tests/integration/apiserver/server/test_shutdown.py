"""Test that the server shuts down promptly and completes responses in progress."""

import asyncio
import signal
from pathlib import Path

import pytest

from kube32_sim.apiserver.server import app
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.server.helpers import create_config_maps, handler_of
from tests.support.servers import start_command
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.wire import connected

PATH = "/api/v1/namespaces/default/configmaps"
LARGE = '{"metadata":{"generateName":"m-"},"data":{"x":"%s"}}' % ("x" * 900_000)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.slow
async def test_signal_stops_a_process_with_open_connections(tmp_path: Path, number: signal.Signals) -> None:
    """Cover an idle watch, an unread watch and a partially sent request."""
    process = start_command(
        ["serve", "--port", "0", f"--request-timeout={NEVER}s", "--kubeconfig", str(tmp_path / "k")], tmp_path / "log"
    )
    assert process.stdout is not None
    with process.stdout as stdout:
        port = int(stdout.readline().rpartition(":")[2])
        async with connected(port) as idle, connected(port, receive_buffer=4096) as stalled, connected(port) as half:
            for _ in range(8):
                assert (await half("POST", PATH, LARGE.encode())).status == 201
            events = await idle.watch("/api/v1/nodes?watch=true")
            await stalled.watch(f"{PATH}?watch=true")
            await half.send(b"POST /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{")
            process.send_signal(number)
            seen = [event["type"] async for event in events]
            code = await asyncio.to_thread(process.wait, WAIT_TIMEOUT)
    assert code == 0
    assert set(seen) <= {"ADDED", "MODIFIED"}
    assert "Traceback" not in (tmp_path / "log").read_text()


async def test_incomplete_request_delays_shutdown_by_less_than_two_seconds(bare: Engine) -> None:
    async with connected(bare.port) as wire:
        await wire.send_request("POST", PATH, b"{", Content_Length="100")
        await eventually(lambda: len(handler_of(bare).inflight.deadlines._in_flight) == 1, "the request is in flight")
        async with asyncio.timeout(2):  # On the paced clock of `bare`.
            await bare.stop()


@pytest.fixture
def no_shutdown_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(app, "SHUTDOWN_SECONDS", NEVER)


@pytest.mark.usefixtures("no_shutdown_timeout")
async def test_shutdown_completes_response_in_progress(bare: Engine) -> None:
    await create_config_maps(bare, 8, 900_000)
    async with connected(bare.port, receive_buffer=4096) as wire:
        await wire.send_request("GET", PATH)
        response = await wire.read_head()
        stopping = asyncio.create_task(bare.stop())
        body = await wire.rest()
        await stopping
    assert len(body) == int(response.header("content-length"))


async def test_stopped_cluster_refuses_connections(bare: Engine) -> None:
    async with connected(bare.port) as wire:
        assert (await wire("GET", "/readyz")).body == b"ok"
        await bare.stop()
        assert await wire.rest() == b""
    with pytest.raises(ConnectionRefusedError):
        async with connected(bare.port):
            pass
