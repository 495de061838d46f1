"""Test that an advance takes only the reads during it for polls, and says whom it waits for."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, closing, contextmanager
from http.client import HTTPConnection
from itertools import count
from urllib.request import urlopen

import aiohttp
import httpx
import pytest

from kube32_sim.cli.commands import clock as clock_command
from kube32_sim.client import CLOCKS
from kube32_sim.features.pacing import advance
from kube32_sim.testing import Kube32
from tests.support.handles import BlockingClient, get_engine, run_in_cluster
from tests.support.kubelet_script import run_in_process
from tests.support.pacing import (
    BOARD,
    annotate,
    build_cluster,
    read_readiness,
    repeat_in_thread,
    run_task,
)
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually, until

PATHS = ("/api/v1/nodes", f"/api/v1/nodes/{BOARD}", "/api/v1/nodes/esp32-node-01")
READ_ONCE = "import sys, urllib.request; urllib.request.urlopen(sys.argv[1]).read()"
POLL_AFTER_SLEEPING = """
import sys, time, urllib.request
while time.sleep(0.6) or b"taints" not in urllib.request.urlopen(sys.argv[1]).read():
    pass
"""


def pop_warnings(kube32: Kube32) -> list[str]:
    return get_engine(kube32).history.log_requests().pop_warnings()


@contextmanager
def run_python(source: str, url: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-I", "-S", "-c", source, url], stdin=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def read_with_urllib(url: str) -> None:
    urlopen(url).close()


def read_in_process(url: str) -> None:
    with run_python(READ_ONCE, url) as process:
        assert process.wait() == 0


async def read_with_aiohttp(url: str) -> None:
    async with aiohttp.ClientSession() as http, http.get(url):
        pass


async def read_with_httpx(url: str) -> None:
    async with httpx.AsyncClient(verify=False) as http:
        await http.get(url)


async def read_in_worker(url: str) -> None:
    await asyncio.to_thread(read_with_urllib, url)


@pytest.mark.usefixtures("short_interval")
@pytest.mark.parametrize("read", [read_with_urllib, pytest.param(read_in_process, marks=pytest.mark.slow)])
def test_own_reads_beside_an_unrelated_thread_cause_no_pause(read: Callable[[str], None], pauses: list[float]) -> None:
    with build_cluster() as kube32, repeat_in_thread(lambda: None, NEVER), run_python("input()", ""):
        for path in PATHS:
            read(kube32.url + path)
            kube32.fault(BOARD, "partitioned:25s")
            kube32.advance("1m")
        assert pop_warnings(kube32) == []
    assert pauses == [0]  # This one lets the thread and the process start.


@pytest.mark.slow
@pytest.mark.usefixtures("short_interval")
@pytest.mark.parametrize("read", [read_with_aiohttp, read_with_httpx, read_in_worker])
async def test_own_reads_beside_an_unrelated_task_cause_no_pause(
    read: Callable[[str], Awaitable[None]], pauses: list[float]
) -> None:
    with build_cluster() as kube32:
        async with run_task(asyncio.sleep(NEVER)):
            for path in PATHS:
                await read(kube32.url + path)
                await kube32.aio.fault(BOARD, "partitioned:25s")
                await kube32.aio.advance("1m")
        assert pop_warnings(kube32) == []
    assert pauses == [0]


@pytest.mark.usefixtures("short_interval")
def test_own_read_on_a_programs_connection_is_no_poll(pauses: list[float]) -> None:
    with build_cluster() as kube32, httpx.Client(base_url=kube32.url, verify=False) as http:
        has_connected = threading.Event()
        with repeat_in_thread(lambda: (http.get("/api/v1/secrets"), has_connected.set()), NEVER):
            assert has_connected.wait(WAIT_TIMEOUT)
            http.get(PATHS[0])
            kube32.fault(BOARD, "stopped")
            kube32.advance("1m")
        assert pop_warnings(kube32) == []
    assert pauses == [0]


@pytest.mark.slow
def test_poller_on_the_tests_connection_sees_an_outage() -> None:
    seen = []
    with build_cluster() as kube32, httpx.Client(base_url=kube32.url, verify=False) as http:
        http.get("/api/v1/secrets")
        with repeat_in_thread(lambda: seen.append("taints" in http.get(PATHS[1]).json()["spec"]), 0.6):
            until(lambda: seen, "the first poll")
            kube32.fault(BOARD, "partitioned:25s")
            kube32.advance("1m")
    assert True in seen


@pytest.mark.slow
def test_child_process_that_sleeps_before_its_first_poll_sees_an_outage() -> None:
    with build_cluster() as kube32, run_python(POLL_AFTER_SLEEPING, kube32.url + PATHS[1]) as poller:
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("1m")
        assert poller.poll() == 0
        assert pop_warnings(kube32) == []


@pytest.mark.slow
@pytest.mark.parametrize("activity", ["watch", "poll"])
async def test_task_that_a_program_starts_during_the_advance_follows_it(activity: str) -> None:
    seen: list[bool] = []

    async def follow() -> None:
        async with aiohttp.ClientSession(kube32.url) as http:
            while True:
                async with http.get(PATHS[0], params={"watch": int(activity == "watch")}) as response:
                    async for line in response.content:
                        seen.append(b"taints" in line)
                await asyncio.sleep(0.6)

    async def launch() -> None:
        await eventually(lambda: get_engine(kube32).programs.clients.blocked_calls, "the advance begins")
        if activity == "watch":
            await read_with_aiohttp(kube32.url + PATHS[1])
        await tasks.enter_async_context(run_task(follow()))
        await asyncio.sleep(NEVER if activity == "watch" else 0.1)

    with build_cluster() as kube32:
        async with AsyncExitStack() as tasks, run_task(launch()):
            await kube32.aio.fault(BOARD, "partitioned:25s")
            await kube32.aio.advance("1m")
        assert pop_warnings(kube32) == []
    assert True in seen


@pytest.mark.usefixtures("short_interval")
def test_new_code_gets_one_pause_to_start_even_if_it_has_connected(pauses: list[float]) -> None:
    with build_cluster() as kube32, run_in_process(kube32.port, lease_seconds=100, renews=True):
        until(lambda: kube32.requests("update", "leases"), "the script renews its Lease")
        kube32.advance("10s")
        kube32.advance("10s")
    assert pauses == [0]


@pytest.mark.slow
def test_fast_poller_does_not_hide_a_slow_one_on_another_connection() -> None:
    seen = []
    with (
        build_cluster() as kube32,
        httpx.Client(base_url=kube32.url, verify=False) as fast,
        httpx.Client(base_url=kube32.url, verify=False) as slow,
        repeat_in_thread(lambda: fast.get(PATHS[1]), 0.1),
        repeat_in_thread(lambda: seen.append("taints" in slow.get(PATHS[1]).json()["spec"]), 1.9),
    ):
        kube32.fault(BOARD, "stopped")
        kube32.advance("20s")
        assert seen[-1]


def test_own_read_between_advances_does_not_stand_in_for_a_poll() -> None:
    seen = []

    def poll() -> None:
        if get_engine(kube32).programs.clients.blocked_calls:
            with urlopen(f"{kube32.url}/api/v1/namespaces/default") as response:
                seen.append(b"changed" in response.read())

    with build_cluster() as kube32, repeat_in_thread(poll, 0.6):
        kube32.advance("1s")
        annotate(kube32, "changed")
        read_with_urllib(f"{kube32.url}/api/v1/namespaces/default")
        kube32.advance("1s")
        assert seen[-1]


@pytest.mark.usefixtures("short_interval")
def test_poll_that_is_not_repeated_is_forgotten(pauses: list[float]) -> None:
    with build_cluster() as kube32, repeat_in_thread(lambda: None, NEVER):
        with get_engine(kube32).programs.clients.record_polls():
            read_readiness(kube32)
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
        assert pop_warnings(kube32) == []
    assert pauses == [0]


def test_long_pause_names_the_busy_writer_in_the_clock_and_in_the_command(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    printed: list[str] = []
    monkeypatch.setattr(advance, "QUIET_WAIT", 0.2)
    monkeypatch.setattr(clock_command, "QUIET_WAIT", 0)
    monkeypatch.setattr(clock_command, "POLL_INTERVAL", 0.02)
    monkeypatch.setattr(clock_command, "print_stderr", printed.append)
    numbers = count()
    with build_cluster(reaction_time="1s") as kube32, closing(HTTPConnection("127.0.0.1", kube32.port)) as watcher:
        watcher.request("GET", "/api/v1/namespaces?watch=1", headers={"User-Agent": "watcher"})
        watcher.getresponse()
        command = threading.Thread(
            target=run_in_cluster, args=[kube32, clock_command._build_advance_call(60)(get_engine(kube32).client)]
        )
        with repeat_in_thread(lambda: annotate(kube32, next(numbers)), 0.02):
            command.start()
            until(lambda: printed, "the command explains the wait")
        command.join()
        assert "message" not in BlockingClient(kube32).get(CLOCKS, "", "cluster")["status"]
    (message,) = caplog.messages
    assert printed == [f"kube32-sim: {message}"]
    assert message.startswith("the clock is waiting for client 'Python-urllib/")
    assert "client 'watcher' to be idle" in message
