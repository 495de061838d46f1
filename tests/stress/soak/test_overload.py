"""Overload a server with watchers, writers, stalled readers and incomplete requests.

The server must limit its memory, keep serving, disconnect slow readers and stop on a signal. Latency under this load
is measured by `benchmarks/overload.py`; `tests/integration/apiserver/server/test_write_throttle.py` checks
that reads overtake writes.
"""

import asyncio
import os
import resource
import signal
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.support.http import Http
from tests.support.objects import config_map
from tests.support.servers import Server, clean_up_process, running_server, start_command
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.wire import RawConnection, connected

MAPS = "/api/v1/namespaces/default/configmaps"
WATCHERS, WRITERS, SLOW, HALF_OPEN = 1000, 200, 20, 200
ROUNDS = 25
"""Number of times each writer creates and deletes its object."""
MAX_MEMORY = 400 << 20
BACKLOG = 1 << 20  # bytes per watcher; small enough for the slow readers to exceed it


@pytest.fixture
def many_files() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def memory(pid: int) -> int:
    """Return the resident memory of a process in bytes."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize()


def is_sleeping(pid: int) -> bool:
    """Return whether the main thread is blocked. A busy loop stays runnable, even while it waits for a CPU."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "S"


async def write(wire: RawConnection, number: int) -> None:
    """Create and delete a ConfigMap `ROUNDS` times."""
    for _ in range(ROUNDS):
        assert (await wire("POST", MAPS, config_map(f"m{number}", text="x" * 2000))).status == 201
        assert (await wire("DELETE", f"{MAPS}/m{number}")).status == 200


async def drain(wire: RawConnection) -> None:
    """Read and discard a response stream."""
    async for _ in wire.chunks():
        pass


async def start_writers(stack: AsyncExitStack, port: int, count: int, first: int = 0) -> list[asyncio.Task[None]]:
    wires = [await stack.enter_async_context(connected(port)) for _ in range(count)]
    return [asyncio.create_task(write(wire, number)) for number, wire in enumerate(wires, first)]


async def cancel_running(tasks: list[asyncio.Task[None]]) -> None:
    """Cancel tasks, asserting that all of them were still running."""
    finished = [task for task in tasks if task.done()]
    for task in tasks:
        task.cancel()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert not finished, results


async def open_watches(
    stack: AsyncExitStack, port: int, count: int, namespace: str, receive_buffer: int = 0
) -> list[RawConnection]:
    wires = []
    for _ in range(count):
        wire = await stack.enter_async_context(connected(port, receive_buffer=receive_buffer))
        await wire.send_request("GET", f"/api/v1/namespaces/{namespace}/configmaps?watch=1")
        assert (await wire.read_head()).status == 200
        wires.append(wire)
    return wires


async def overload(server: Server, port: int) -> None:
    async with AsyncExitStack() as stack:
        for _ in range(HALF_OPEN):
            wire = await stack.enter_async_context(connected(port))
            await wire.send(b"POST /api/v1/namespaces HTTP/1.1\r\nHost: 127.0.0.1\r\nX-")
        readers = await open_watches(stack, port, WATCHERS, "kube-system")
        for wire in readers:
            wire.timeout = None  # These watches receive no events.
        watchers = [asyncio.create_task(drain(wire)) for wire in readers]
        slow = await open_watches(stack, port, SLOW, "default", receive_buffer=4096)
        for _ in range(SLOW):
            wire = await stack.enter_async_context(connected(port, receive_buffer=4096))
            await wire.send_request("GET", "/api/v1/configmaps")
        writers = await start_writers(stack, port, WRITERS, first=1000)
        reader = await stack.enter_async_context(connected(port))
        while not all(task.done() for task in writers):
            assert (await reader("GET", "/api/v1/namespaces/default")).status == 200
        await asyncio.gather(*writers)
        assert memory(server.pid) < MAX_MEMORY
        await cancel_running(watchers)
        for wire in slow:  # Raises TimeoutError if the server has not closed the watch.
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                await drain(wire)


@pytest.mark.slow
@pytest.mark.usefixtures("many_files")
@pytest.mark.parametrize("store", ["memory", "sqlite"])
async def test_server_survives_mixed_overload(tmp_path: Path, store: str) -> None:
    store_url = "memory" if store == "memory" else f"sqlite:{tmp_path / 'state'}"
    options = ("--nodes", "0", "--store", store_url, "--max-watch-backlog-bytes", str(BACKLOG))
    with running_server(tmp_path, *options) as server:
        port = urlsplit(server.url).port or 0
        await overload(server, port)
        await eventually(lambda: len(os.listdir(f"/proc/{server.pid}/fd")) < 100, "all connections closed")


@pytest.mark.slow
@pytest.mark.usefixtures("many_files")
async def test_sigterm_stops_a_server_with_many_open_connections(tmp_path: Path) -> None:
    log = tmp_path / "log"
    process = start_command(
        ["serve", "--port", "0", "--kubeconfig", str(tmp_path / "kubeconfig"), f"--read-header-timeout={NEVER}s"], log
    )
    try:
        assert process.stdout is not None
        port = urlsplit(process.stdout.readline().split()[-1]).port or 0
        async with AsyncExitStack() as stack:
            await open_watches(stack, port, WATCHERS, "default")
            for _ in range(HALF_OPEN):
                wire = await stack.enter_async_context(connected(port))
                await wire.send(b"GET / HT")
            writers = await start_writers(stack, port, WRITERS)
            await asyncio.sleep(0)
            process.send_signal(signal.SIGTERM)
            code = await asyncio.to_thread(process.wait, WAIT_TIMEOUT)
            for task in writers:
                task.cancel()
            await asyncio.gather(*writers, return_exceptions=True)
        assert code == 0, log.read_text()
        assert "Traceback" not in log.read_text()
    finally:
        clean_up_process(process)


@pytest.mark.slow
@pytest.mark.usefixtures("many_files")
async def test_server_keeps_serving_when_out_of_file_descriptors(tmp_path: Path) -> None:
    """Existing connections still work, and the server does not busy-loop on new ones."""
    with running_server(tmp_path, "--nodes", "0") as server:
        port = urlsplit(server.url).port or 0
        open_now = len(os.listdir(f"/proc/{server.pid}/fd"))
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (open_now + 30, open_now + 30))
        async with connected(port) as existing:
            assert (await existing("GET", "/readyz")).status == 200
            async with AsyncExitStack() as stack:
                for _ in range(100):
                    await stack.enter_async_context(connected(port))
                assert (await existing("GET", "/api/v1/namespaces/default")).status == 200
                await eventually(lambda: all(is_sleeping(server.pid) for _ in range(100)), "the server is idle")
            assert (await existing("GET", "/readyz")).status == 200
        later = Http(server.url)
        await eventually(
            lambda: len(os.listdir(f"/proc/{server.pid}/fd")) < open_now + 20, "file descriptors are released"
        )
        assert await asyncio.to_thread(later.get, "/readyz") == "ok"
        later.close()


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--tls-self-signed",)], ids=["plain", "tls"])
async def test_server_says_once_that_it_is_out_of_file_descriptors(tmp_path: Path, options: tuple[str, ...]) -> None:
    with running_server(tmp_path, "--nodes", "0", *options) as server:
        limit = len(os.listdir(f"/proc/{server.pid}/fd")) + 10
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (limit, limit))
        async with AsyncExitStack() as stack:
            for _ in range(50):
                await stack.enter_async_context(connected(urlsplit(server.url).port or 0))
            await eventually(server.log.read_text, "the server logs a warning")
    (warning,) = (line for line in server.log.read_text().splitlines() if "WARNING" in line)
    assert "too many open files" in warning
    assert "ulimit -n" in warning
