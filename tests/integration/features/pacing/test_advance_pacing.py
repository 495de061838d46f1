"""Test that an advance of a ticking clock lets programs react, and pauses only for them."""

import asyncio
import json
import subprocess
import sys
import threading
import time  # noqa: TID251 - the programs under test sleep and compute
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any
from unittest.mock import mock_open, patch
from urllib.error import HTTPError
from urllib.request import urlopen

import aiohttp
import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.pacing import advance, processes, programs, waits
from kube32_sim.options import OptionError
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.kubelet_script import Script
from tests.support.objects import named_pod, with_kind
from tests.support.pacing import (
    BOARD,
    annotate,
    build_cluster,
    build_engine,
    get_readiness,
    read_readiness,
    repeat_in_thread,
    run_task,
)
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually, until

ADVANCE = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
WATCH_NODES = "/api/v1/nodes?watch=1"


async def start_outage(cluster: Engine) -> None:
    await cluster.client.patch(
        NODES, "", BOARD, {"metadata": {"annotations": {"sim.kube32.io/fault": "partitioned:80s"}}}
    )


def start_watcher(kube32: Kube32, on_failure: Callable[[], object]) -> None:
    """Start a thread that watches until a node fails."""

    def run() -> None:
        with urlopen(kube32.url + WATCH_NODES) as watch:
            if any(get_readiness(json.loads(line)["object"]) == "Unknown" for line in watch):
                on_failure()

    threading.Thread(target=run, daemon=True).start()
    kube32.wait_for_watch("nodes", timeout=WAIT_TIMEOUT)


def compute(seconds: float) -> None:
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


async def confirm_failures(url: str, confirmed: list[str], delay: float = 0.03) -> None:
    """Watch the Nodes, and read each one that has failed again after a delay."""
    async with aiohttp.ClientSession(url) as http, http.get(WATCH_NODES) as watch:
        async for line in watch.content:
            node = json.loads(line)["object"]
            if get_readiness(node) == "Unknown" and not confirmed:
                await asyncio.sleep(delay)
                async with http.get(f"/api/v1/nodes/{node['metadata']['name']}") as response:
                    confirmed.append(get_readiness(await response.json()))


@pytest.mark.parametrize(("profile", "node"), [("kube32", BOARD), ("kubernetes", "linux-1")])
@pytest.mark.usefixtures("short_interval")
async def test_new_task_sees_an_outage_while_it_lasts(profile: str, node: str) -> None:
    confirmed: list[str] = []
    async with build_cluster(profile=profile) as cluster, run_task(confirm_failures(cluster.url, confirmed)):
        await cluster.fault(node, "partitioned:80s")
        await cluster.advance("3m")
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
async def test_task_follows_an_awaited_advance_on_sqlite(tmp_path: Path) -> None:
    confirmed: list[str] = []
    with build_cluster(store=f"sqlite:{tmp_path / 'cluster.db'}") as kube32:
        async with run_task(confirm_failures(kube32.url, confirmed)):
            await kube32.aio.fault(BOARD, "partitioned:25s")
            await kube32.aio.advance("3m")
            assert confirmed == ["Unknown"]
        assert get_engine(kube32).history.log_requests().pop_warnings() == []


async def test_watcher_follows_an_advance_over_http() -> None:
    confirmed: list[str] = []
    async with build_engine() as cluster, run_task(confirm_failures(cluster.url, confirmed)):
        await eventually(cluster.watchers, "the watch opens")
        await start_outage(cluster)
        async with aiohttp.ClientSession(cluster.url, raise_for_status=True) as http:
            await http.post(ADVANCE, json={"spec": {"duration": "3m"}})
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
async def test_longer_reaction_time_covers_a_program_that_sleeps_at_the_end_of_an_advance() -> None:
    confirmed: list[str] = []
    async with build_cluster(reaction_time="1s") as cluster, run_task(confirm_failures(cluster.url, confirmed, 0.5)):
        await cluster.fault(BOARD, "partitioned:80s")
        await cluster.advance("16s")
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
def test_advance_waits_for_a_thread_that_computes_before_it_connects_and_before_it_reacts() -> None:
    confirmed = []

    def program() -> None:
        compute(0.5)
        with urlopen(kube32.url + WATCH_NODES) as watch:
            if any(get_readiness(json.loads(line)["object"]) == "Unknown" for line in watch):
                compute(0.5)
                confirmed.append(read_readiness(kube32))

    with build_cluster() as kube32:
        kube32.fault(BOARD, "partitioned:25s")
        threading.Thread(target=program, daemon=True).start()
        kube32.advance("3m")
        assert confirmed == ["Unknown"]


@pytest.mark.parametrize("interval", [0.02, 0.6, pytest.param(2.0, marks=pytest.mark.slow)])
def test_poller_sees_an_outage_and_its_end(interval: float) -> None:
    seen = []
    with build_cluster() as kube32:
        kube32.fault(BOARD, "partitioned:25s")
        with repeat_in_thread(lambda: seen.append(read_readiness(kube32)), interval):
            kube32.advance("3m")
            assert "Unknown" in seen
            assert seen[-1] == "True"
        assert get_engine(kube32).history.log_requests().pop_warnings() == []


def wait_on_queue(seconds: float) -> None:
    with suppress(Empty):
        SimpleQueue[None]().get(timeout=seconds)


@pytest.mark.parametrize(
    "sleep",
    [time.sleep, *(pytest.param(each, marks=pytest.mark.slow) for each in (wait_on_queue, threading.Event().wait))],
)
def test_thread_that_sleeps_before_its_first_poll_sees_a_failure(sleep: Callable[[float], object]) -> None:
    seen: list[str] = []

    def poll() -> None:
        while "Unknown" not in seen:
            sleep(0.6)
            seen.append(read_readiness(kube32))

    with build_cluster() as kube32:
        kube32.fault(BOARD, "stopped")
        threading.Thread(target=poll, daemon=True).start()
        kube32.advance("20s")
        assert "Unknown" in seen


async def test_task_that_sleeps_before_it_connects_sees_an_outage() -> None:
    confirmed: list[str] = []

    async def start_late() -> None:
        await asyncio.sleep(0.8)
        await confirm_failures(cluster.url, confirmed)

    async with build_cluster() as cluster, run_task(start_late()):
        await cluster.fault(BOARD, "partitioned:80s")
        await cluster.advance("3m")
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
async def test_task_that_computes_is_not_idle() -> None:
    times = []

    async def start_slowly() -> None:
        for _ in range(150):
            compute(0.005)
            await asyncio.sleep(0)
        times.append(round(cluster.now.timestamp() - EPOCH))

    async with build_cluster() as cluster, run_task(start_slowly()):
        await cluster.advance("3m")
        assert times == [0]


@pytest.mark.usefixtures("short_interval")
def test_program_is_not_idle_while_it_writes() -> None:
    confirmed = []

    def react() -> None:
        for number in range(12):
            time.sleep(0.05)
            annotate(kube32, number)
        confirmed.append(read_readiness(kube32))

    with build_cluster() as kube32:
        start_watcher(kube32, react)
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
def test_program_is_not_idle_while_its_request_is_in_progress() -> None:
    confirmed = []
    with build_cluster() as kube32:
        start_watcher(kube32, lambda: confirmed.append(read_readiness(kube32)))
        kube32.api_fault("get", "nodes", "slow:700ms")
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
        assert confirmed == ["Unknown"]


@pytest.mark.usefixtures("short_interval")
def test_advance_waits_for_events_that_a_fault_delays() -> None:
    confirmed = []
    with build_cluster() as kube32:
        kube32.api_fault("watch", "nodes", "late:600ms")
        start_watcher(kube32, lambda: confirmed.append(read_readiness(kube32)))
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
        assert confirmed == ["Unknown"]


async def test_advance_over_http_waits_for_a_watcher_that_is_reconnecting() -> None:
    confirmed: list[str] = []

    async def reconnect() -> None:
        await asyncio.sleep(0.2)
        await confirm_failures(cluster.url, confirmed)

    async with build_engine(reaction_time="1s") as cluster, aiohttp.ClientSession(cluster.url) as http:
        async with http.get(WATCH_NODES, headers={"Connection": "close"}) as watch:
            cluster.handler.streams.close()
            await watch.read()
        await start_outage(cluster)
        async with run_task(reconnect()):
            await http.post(ADVANCE, json={"spec": {"duration": "16s"}})
            assert confirmed == ["Unknown"]


def test_watch_that_is_not_read_does_not_hold_the_clock() -> None:
    with build_cluster(nodes=0) as kube32, urlopen(f"{kube32.url}/api/v1/configmaps?watch=1"):
        for number in range(12):
            kube32.create(with_kind("ConfigMap", {"metadata": {"name": f"c{number}"}, "data": {"a": "x" * 1_000_000}}))
        kube32.advance("1m")
        assert get_engine(kube32).history.log_requests().pop_warnings() == []


def test_unrelated_watch_does_not_hide_a_poller_that_has_read_only_once() -> None:
    seen = []
    with build_cluster() as kube32, urlopen(f"{kube32.url}/api/v1/secrets?watch=1"):
        kube32.fault(BOARD, "stopped")
        with repeat_in_thread(lambda: seen.append(read_readiness(kube32)), 1):
            kube32.advance("20s")
            assert seen[-1] == "Unknown"


def test_failed_poll_does_not_count_as_having_seen_a_change() -> None:
    seen = []

    def poll() -> None:
        try:
            seen.append(read_readiness(kube32))
        except HTTPError as error:
            error.close()

    with build_cluster() as kube32:
        kube32.fault(BOARD, "stopped")
        with repeat_in_thread(poll, 0.6):
            kube32.advance("5s")
            kube32.api_fault("get", "nodes", 500, times=2)
            kube32.advance("15s")
            assert seen[-1] == "Unknown"


@pytest.mark.parametrize("get_note", [lambda: "constant", time.time], ids=["nothing", "timestamp"])
def test_poller_whose_writes_change_little_becomes_idle(get_note: Callable[[], object]) -> None:
    def reconcile() -> None:
        urlopen(f"{kube32.url}/api/v1/namespaces/default").close()
        annotate(kube32, get_note())

    with build_cluster() as kube32, repeat_in_thread(reconcile, 0.1):
        kube32.advance("1m")
        assert get_engine(kube32).history.log_requests().pop_warnings() == []


@pytest.mark.slow
def test_poller_in_a_new_pool_is_waited_for() -> None:
    def poll_until_failed() -> None:
        while read_readiness(kube32) != "Unknown":
            time.sleep(0.4)

    with ThreadPoolExecutor(1) as pool, build_cluster() as kube32:
        program = pool.submit(poll_until_failed)
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
        assert program.done()


def test_idle_thread_of_a_pool_gets_no_pause(pauses: list[float]) -> None:
    with ThreadPoolExecutor(1) as pool, build_cluster() as kube32:
        pool.submit(read_readiness, kube32).result()
        kube32.fault(BOARD, "partitioned:25s")
        kube32.advance("3m")
    assert pauses == []


@pytest.mark.usefixtures("short_interval")
def test_job_that_is_queued_for_an_idle_thread_runs_before_an_advance() -> None:
    with ThreadPoolExecutor(1) as pool, build_cluster() as kube32:
        pool.submit(int).result()
        job = pool.submit(lambda: compute(0.1) or kube32.now.timestamp())
        kube32.advance("1h")
        assert job.result() < EPOCH + 60


def test_later_advance_waits_for_an_idle_thread_that_has_yet_to_get_a_cpu() -> None:
    with ThreadPoolExecutor(1) as pool, build_cluster() as kube32:
        pool.submit(int).result()
        kube32.advance("1h")
        samples = [False, True, True]
        with patch.object(programs, "wants_cpu", lambda thread: samples.pop()):
            kube32.advance("1h")
    assert samples == []


@pytest.mark.slow
def test_blocking_api_of_kr8s_leaves_no_program_behind() -> None:
    """It starts one thread for the whole process, so only a new process has it younger than its cluster."""
    code = """
import kr8s
from kube32_sim import Cluster
from tests.support.handles import get_engine
from tests.support.waiting import until
with Cluster(clock="ticking") as cluster:
    assert list(kr8s.api(kubeconfig=str(cluster.kubeconfig)).get("nodes"))
    until(lambda: not get_engine(cluster).programs.list_code(), "idle threads")
"""
    subprocess.run([sys.executable, "-c", code], check=True)


def test_wait_skips_no_time_while_a_program_starts() -> None:
    times = []
    with build_cluster() as kube32:
        kube32.apply(named_pod("p"))
        kube32.fault(BOARD, "stopped:5m")
        threading.Thread(target=lambda: times.append(compute(0.5) or kube32.now.timestamp())).start()
        kube32.wait_for("pod/p", lambda _: times)
    assert times[0] < EPOCH + WAIT_TIMEOUT


async def test_task_that_is_older_than_the_cluster_gets_no_pause(pauses: list[float]) -> None:
    async with run_task(asyncio.sleep(NEVER)), build_cluster() as cluster:
        await cluster.advance("1m")
    assert pauses == []


@pytest.mark.usefixtures("_kube32_loop")  # Otherwise, the end of the event loop may cancel the advance first.
async def test_stopping_the_cluster_ends_a_pause(pauses: list[float]) -> None:
    async with build_cluster(reaction_time=NEVER) as cluster, run_task(asyncio.sleep(NEVER)):
        advancing = asyncio.create_task(cluster.advance("1m"))
        await eventually(lambda: pauses, "the advance pauses")
    with pytest.raises(RuntimeError, match="stopped while an advance waited"):
        await advancing


def test_watcher_of_leases_gets_a_pause_when_a_node_fails(pauses: list[float]) -> None:
    with build_cluster() as kube32, urlopen(f"{kube32.url}/apis/coordination.k8s.io/v1/leases?watch=1"):
        kube32.fault(BOARD, "stopped")
        kube32.advance("25s")
    assert pauses == pytest.approx([0, 15, 25], abs=1)


def test_wait_slows_down_for_a_poller(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "MAX_SPEEDUP", 1e-9)
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)
    seen = []
    with build_cluster() as kube32, repeat_in_thread(lambda: seen.append(read_readiness(kube32)), 0.1):
        kube32.apply(named_pod("p"))
        kube32.fault(BOARD, "stopped")
        polls = until(lambda: len(seen), "the first poll")
        kube32.wait_for("pod/p", lambda _: len(seen) > polls + 3)
        assert kube32.now.timestamp() < EPOCH + 1


@pytest.mark.usefixtures("short_interval")
def test_pauses_add_no_cluster_time() -> None:
    with Cluster(clock="ticking", nodes=0) as kube32, repeat_in_thread(lambda: None, NEVER):
        lead = kube32.now.timestamp() - time.time()
        kube32.advance("1m")
        assert kube32.now.timestamp() - time.time() < lead + 59.9


def test_advance_without_a_program_does_not_pause(pauses: list[float]) -> None:
    with build_cluster() as kube32:
        read_readiness(kube32)
        kube32.fault(BOARD, "stopped")
        kube32.advance("6m")
    assert pauses == []


async def test_clusters_own_tasks_are_no_program(pauses: list[float]) -> None:
    async with build_engine() as cluster, aiohttp.ClientSession(cluster.url) as http:
        await http.get("/api/v1/nodes")
        await start_outage(cluster)
        await cluster.advance("6m")
    assert pauses == []


async def test_heartbeats_cause_no_pause(pauses: list[float]) -> None:
    async with build_engine() as cluster, aiohttp.ClientSession(cluster.url) as http, http.get(WATCH_NODES):
        await cluster.advance("1h")
        await cluster.advance("1h")
    assert pauses == [0]  # This one is for the watch's initial events.


async def test_change_outside_a_watchs_selector_causes_no_pause(pauses: list[float]) -> None:
    path = f"{WATCH_NODES}&fieldSelector=metadata.name=esp32-node-01"
    async with build_engine() as cluster, aiohttp.ClientSession(cluster.url) as http, http.get(path):
        await start_outage(cluster)
        await cluster.advance("6m")
    assert pauses == [0]


@pytest.mark.usefixtures("short_interval")
@pytest.mark.parametrize(("short_periods", "count"), [(10, 4), (0, 3)])
async def test_close_changes_share_a_pause(
    short_periods: int, count: int, pauses: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(advance, "SHORT_PERIODS", short_periods)
    async with build_engine() as cluster, aiohttp.ClientSession(cluster.url) as http, http.get(WATCH_NODES):

        async def relabel() -> None:
            for number, delay in enumerate([10, 0.1, 0.1, 2, 10]):
                await cluster.clock.sleep(delay)
                await cluster.client.patch(NODES, "", BOARD, {"metadata": {"labels": {"step": str(number)}}})

        cluster.clock.spawn(relabel(), "relabel")
        await cluster.advance("1m")
    assert len(pauses) == count


@pytest.mark.parametrize("headers", [{"Sim-Kube32-Client": "ui"}, {"User-Agent": "kubelet/v1.33.0"}])
async def test_dashboard_and_kubelets_cause_no_pause(headers: dict[str, str], pauses: list[float]) -> None:
    async with (
        build_engine() as cluster,
        aiohttp.ClientSession(cluster.url, headers=headers) as http,
        http.get(WATCH_NODES),
    ):
        await start_outage(cluster)
        await cluster.advance("6m")
    assert pauses == []


@pytest.mark.usefixtures("short_interval")
def test_script_that_polls_its_pods_is_no_poller(pauses: list[float]) -> None:
    def sync() -> None:
        script.renew()
        urlopen(f"{kube32.url}/api/v1/pods?fieldSelector=spec.nodeName=desk").close()

    with build_cluster() as kube32:
        script = Script(kube32.port, lease_seconds=100)
        script.register()
        kube32.apply(named_pod("p", nodeName=BOARD))
        kube32.fault(BOARD, "stopped")
        with repeat_in_thread(sync, 0.05):
            kube32.advance("6m")
    assert pauses == [0]  # This one lets the thread start.


@pytest.mark.parametrize("options", [{"clock": "virtual"}, {"clock": "ticking", "reaction_time": 0}])
async def test_virtual_clock_and_zero_reaction_time_never_pause(options: dict[str, Any], pauses: list[float]) -> None:
    async with Engine(**options) as cluster, aiohttp.ClientSession(cluster.url) as http, http.get(WATCH_NODES):
        await start_outage(cluster)
        await cluster.advance("6m")
    assert pauses == []


@pytest.mark.parametrize("value", [-1, "-1s", "soon", float("nan")])
def test_invalid_reaction_time_is_a_usage_error(value: Any) -> None:
    with pytest.raises(OptionError, match=r"reaction.time"):
        Cluster(clock="ticking", reaction_time=value)


@pytest.mark.usefixtures("short_interval")
def test_constantly_busy_thread_is_named_once_and_then_ignored(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(processes, "MAX_BUSY_THREAD", 0.2)
    with build_cluster() as kube32, urlopen(kube32.url + WATCH_NODES), repeat_in_thread(lambda: compute(0.05), 0):
        kube32.fault(BOARD, "stopped")
        kube32.advance("20s")
        assert get_engine(kube32).history.log_requests().pop_warnings() == []
    name = "thread 'program'" if sys.platform == "linux" else ""  # Other systems do not tell threads apart.
    assert caplog.text.count(f"{name} uses the CPU without a break") == 1


@pytest.mark.skipif(sys.platform != "linux", reason="Other systems use psutil.")
@pytest.mark.parametrize("function", ["builtins.open", "os.listdir", "os.open"])
@pytest.mark.usefixtures("short_interval")
def test_advance_does_not_call_a_mock_of_a_file_function(function: str) -> None:
    with (
        build_cluster(reaction_time=0.01) as kube32,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE),
        urlopen(kube32.url + WATCH_NODES),
    ):
        kube32.fault(BOARD, "stopped")
        with patch(function, mock_open()) as mock:
            kube32.advance("20s")
    mock.assert_not_called()


def test_advance_warns_once_when_its_real_time_is_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(advance, "MAX_PAUSED_SECONDS", 0.1)
    with build_cluster(reaction_time=NEVER) as kube32, urlopen(kube32.url + WATCH_NODES):
        kube32.fault(BOARD, "stopped")
        kube32.advance("6m")
        (warning,) = get_engine(kube32).history.log_requests().pop_warnings()
        assert kube32.now.timestamp() == pytest.approx(EPOCH + 360, abs=0.01)
    assert "did not wait for them from 2026-01-01T00:00:00Z on" in warning
    assert "advance in shorter steps" in warning


async def test_advance_over_http_sends_its_warning_as_a_header(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(advance, "MAX_PAUSED_SECONDS", 0.1)
    async with (
        build_engine(reaction_time=NEVER) as cluster,
        aiohttp.ClientSession(cluster.url) as http,
        http.get(WATCH_NODES),
        http.post(ADVANCE, json={"spec": {"duration": "1m"}}) as response,
    ):
        assert "did not wait for them" in response.headers["Warning"]


async def test_blocking_advance_beside_a_task_names_aio() -> None:
    with build_cluster() as kube32:
        async with run_task(confirm_failures(kube32.url, [])):
            kube32.advance("1m")
        (warning,) = get_engine(kube32).history.log_requests().pop_warnings()
    assert "use `await kube32.aio.advance(...)`" in warning


async def test_blocking_wait_beside_a_watching_task_names_aio() -> None:
    with build_cluster() as kube32:
        async with run_task(confirm_failures(kube32.url, [])):
            await kube32.aio.wait_for_watch("nodes")
            kube32.wait_for(f"node/{BOARD}", lambda _: kube32.now.timestamp() > EPOCH + 1)
        (warning,) = get_engine(kube32).history.log_requests().pop_warnings()
    assert "use `await kube32.aio.wait_for(...)`" in warning


async def test_blocking_advance_without_other_tasks_does_not_warn() -> None:
    with build_cluster() as kube32:
        kube32.advance("1m")
        assert get_engine(kube32).history.log_requests().pop_warnings() == []


async def test_board_in_a_blocked_task_is_not_told_to_renew_in_the_background(caplog: pytest.LogCaptureFixture) -> None:
    async def renew() -> None:
        while True:
            await asyncio.sleep(0.1)
            script.renew()

    with build_cluster(nodes=0) as kube32:
        script = Script(kube32.port, lease_seconds=1)
        script.register()
        async with run_task(renew()):
            kube32.advance("1m")
    assert "node desk failed because its Lease was not renewed for 1s; advance() blocked" in caplog.text
    assert "in the background" not in caplog.text
