"""Test that `wait_for` gives other programs real time, and only if there are any."""

import asyncio
import subprocess
import threading

import aiohttp
import pytest

from kube32_sim import Cluster, ServeOptions
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.client import DEPLOYMENTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.pacing import programs, waits
from tests.support import kubelet_script
from tests.support.objects import deployment, pod, with_kind
from tests.support.waiting import NEVER, Stopwatch, eventually

CRAWL = 1e-9  # a speed at which the clock does not noticeably move by itself
OPTIONS = ServeOptions(port=0, clock="ticking", clock_speed=CRAWL, start_time="2026-01-01T00:00:00Z", nodes=0)


@pytest.mark.parametrize("speed", [CRAWL, 1, 1000])
@pytest.mark.parametrize(
    ("path", "program"),
    [("/api/v1/pods?watch=1", "a client with an open watch"), ("/version", "a client that had sent a request")],
)
async def test_wait_gives_other_programs_real_time_but_no_more_cluster_time(
    path: str, program: str, speed: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waits, "MAX_REAL_WAIT", 0.3)
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)
    monkeypatch.setattr(waits, "RECENT_SECONDS", NEVER)
    async with Engine(OPTIONS, clock_speed=speed) as cluster, aiohttp.ClientSession(cluster.url) as http:
        times = []
        await cluster.client.create(PODS, "default", pod("p"))
        async with http.get(path):
            stopwatch = Stopwatch()
            with pytest.raises(TimeoutError, match=rf"(?s)s of real time passed\).*real time for {program}"):
                await ClusterOperations(cluster).wait_for(
                    "pod/p", lambda _: times.append(cluster.clock.now()), timeout="4s"
                )
            assert stopwatch.reached(0.3)
        assert times[-1] - times[0] == pytest.approx(4, abs=1e-3)


async def test_slow_program_still_has_cluster_time_for_what_it_creates() -> None:
    async with Engine(OPTIONS, reconcile_interval="100ms") as cluster, aiohttp.ClientSession(cluster.url) as http:
        cluster.clock.call_periodically(EPOCH + 1, 1, lambda: None)  # There is always work.
        await http.get("/version")
        wait = asyncio.create_task(
            ClusterOperations(cluster).wait_for("deployment/web", "condition=Available", timeout="1m")
        )
        await eventually(lambda: cluster.clock.now() >= EPOCH + 49, "the wait skips ahead")
        await cluster.client.create(DEPLOYMENTS, "default", deployment("web", 0))
        await wait


def test_wait_gives_a_new_thread_time_to_send_its_first_request() -> None:
    with Cluster(OPTIONS) as kube32:
        kube32.apply(with_kind("Pod", pod("p")))
        is_waiting = threading.Event()
        thread = threading.Thread(target=lambda: is_waiting.wait() and threading.Event().wait(0.2))
        thread.start()
        kube32.wait_for("pod/p", lambda _: is_waiting.set() or not thread.is_alive())


def test_older_child_process_does_not_hide_a_new_script(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)
    monkeypatch.setattr(waits, "RECENT_SECONDS", NEVER)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE), Cluster(OPTIONS) as kube32:
        with pytest.raises(TimeoutError, match=r"existing objects: none$"):  # No line about a real wait follows.
            kube32.wait_for("node/desk", "create")
        with kubelet_script.run_in_process(kube32.port, lease_seconds=100, renews=True):
            kube32.wait_for("node/desk", "create")


def test_wait_for_a_node_does_not_race_ahead_of_a_script_that_is_starting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "MAX_SPEEDUP", CRAWL)
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)
    monkeypatch.setattr(waits, "RECENT_SECONDS", NEVER)
    with Cluster(OPTIONS, nodes=1) as kube32:
        script = threading.Timer(0.2, kubelet_script.Script(kube32.port, lease_seconds=100).register)
        script.start()
        kube32.wait_for("node/desk", "condition=Ready")
        script.join()
        assert kube32.now.timestamp() < EPOCH + 1


def test_wait_without_other_programs_fails_without_real_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "MAX_REAL_WAIT", NEVER)
    monkeypatch.setattr(programs, "RECENT_SECONDS", NEVER)
    monkeypatch.setattr(waits, "RECENT_SECONDS", NEVER)
    with Cluster(OPTIONS, nodes=2) as kube32, pytest.raises(TimeoutError) as caught:
        kube32.wait_for("pod/p", "create", timeout="720h")
    assert "waited in real time" not in str(caught.value)
