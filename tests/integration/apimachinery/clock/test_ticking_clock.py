"""Test the ticking clock and the options that set a clock's speed and start time."""

import asyncio
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH, VirtualClock
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import CLOCKS, JOBS, NODES
from kube32_sim.cluster.engine import Engine
from tests.support.objects import job, pod_template
from tests.support.waiting import eventually

PROFILES = ("kube32", "kubernetes")
START = "2020-05-06T07:08:09Z"
CRAWL = 1e-9  # a speed at which the clock does not noticeably move by itself


def record_nodes_not_ready(cluster: Engine) -> set[str]:
    names: set[str] = set()
    cluster.store.subscribe(
        lambda event: is_node_ready(event.stored.get_object()) or names.add(event.stored.name), [("", "nodes")]
    )
    return names


async def test_starts_at_the_system_time_and_advances_add_to_it() -> None:
    before = RealClock().now()
    async with Engine(clock="ticking") as cluster:
        assert before <= cluster.clock.now() <= RealClock().now() + 0.001
        await cluster.advance("1h")
        advanced = cluster.clock.now()
        assert before + 3600 <= advanced <= RealClock().now() + 3600.001
        await eventually(lambda: cluster.clock.now() > advanced, "the clock keeps moving")
        status = (await cluster.client.get(CLOCKS, "", "cluster"))["status"]
        assert (status["mode"], status["speed"]) == ("Ticking", "1")


@pytest.mark.parametrize("profile", PROFILES)
async def test_long_job_finishes_at_high_speed_and_nodes_stay_ready(profile: str) -> None:
    async with Engine(profile=profile, clock="ticking", clock_speed=1_000_000) as cluster:
        not_ready = record_nodes_not_ready(cluster)
        template = pod_template("j", restartPolicy="Never")
        template["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "7200"}
        await cluster.client.create(JOBS, "default", job("j", template))

        async def has_succeeded() -> object:
            return (await cluster.client.get(JOBS, "default", "j"))["status"].get("succeeded")

        await eventually(has_succeeded, "the Job succeeds")
        assert not not_ready


async def test_timers_fire_in_order_at_their_exact_times() -> None:
    async with Engine(clock="ticking", clock_speed=100_000, nodes=0, controllers="none") as cluster:
        clock = cluster.clock
        times: list[float] = []

        async def sleep_repeatedly() -> None:
            for _ in range(20):
                await clock.sleep(0.5)
                times.append(clock.now())

        await clock.spawn(sleep_repeatedly(), "sleeper")
        assert times == pytest.approx([times[0] + 0.5 * number for number in range(20)], abs=1e-4, rel=0)


async def test_task_that_is_never_idle_does_not_stop_the_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.apimachinery.clock.ticking.MAX_WAIT_FOR_IDLE", 0.01)
    async with Engine(clock="ticking", clock_speed=1000) as cluster:
        start = cluster.clock.now()
        cluster.clock.task_counter.increment()
        await eventually(lambda: cluster.clock.now() > start + 60, "a minute passes")
        cluster.clock.task_counter.decrement()


async def test_clock_waits_for_work_again_after_an_overload(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.apimachinery.clock.ticking.MAX_WAIT_FOR_IDLE", 0.05)
    clock = TickingClock(speed=1_000_000)
    signal = clock.new_signal()

    async def work() -> None:
        while True:
            for _ in range(10):
                await yield_to_loop()
            await signal.wait()

    clock.call_periodically(clock.now() + 1, 1, signal.set)
    worker = clock.spawn(work(), "worker")
    clock.task_counter.increment()
    clock.start()
    start = clock.now()
    await eventually(lambda: clock.now() > start + 10, "the clock gives up waiting")
    clock.task_counter.decrement()
    await eventually(lambda: clock.task_counter.times_idle > 0, "the worker catches up")
    await clock.stop()
    worker.cancel()
    await asyncio.gather(worker, return_exceptions=True)


@pytest.mark.parametrize("clock", [{"clock": "virtual"}, {"clock": "ticking", "clock_speed": CRAWL}])
async def test_start_time_applies_only_to_a_new_store(clock: dict[str, Any], tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path / 'db'}"
    async with Engine(store=store, start_time=START, **clock) as cluster:
        assert (await cluster.client.list(NODES)).items[0]["metadata"]["creationTimestamp"] == START
        await cluster.advance("1h")
    async with Engine(store=store, start_time="2030-01-01T00:00:00Z", **clock) as cluster:
        assert cluster.clock.now_rfc3339() == "2020-05-06T08:08:09Z"


async def test_restart_resumes_from_the_later_of_the_stored_and_the_system_time(tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path / 'db'}"
    async with Engine(store=store, clock="virtual", start_time=START):
        pass
    before = RealClock().now()
    async with Engine(store=store, clock="ticking") as cluster:
        assert cluster.clock.now() >= before
        await cluster.advance("24h")
    async with Engine(store=store, clock="ticking") as cluster:
        assert cluster.clock.now() >= before + 86400


async def test_jump_forward_moves_a_ticking_clock_which_keeps_running() -> None:
    """Loading a snapshot from the future makes such a jump."""
    async with Engine(clock="ticking", clock_speed=1000, start_time=START) as cluster:
        not_ready = record_nodes_not_ready(cluster)
        assert isinstance(cluster.clock, VirtualClock)
        cluster.clock.jump_forward(EPOCH)
        await eventually(lambda: cluster.clock.now() > EPOCH + 60, "a minute passes")
        assert not not_ready


async def test_virtual_clock_can_start_now_or_at_a_datetime() -> None:
    before = RealClock().now()
    async with Engine(clock="virtual", start_time="now", nodes=0) as cluster:
        assert before - 1 <= cluster.clock.now() <= RealClock().now()
    async with Engine(clock="virtual", start_time=datetime(2026, 1, 2, tzinfo=UTC), nodes=0) as cluster:
        assert cluster.clock.now() == EPOCH + 86400


async def test_copy_continues_on_a_virtual_clock() -> None:
    async with (
        Engine(clock="ticking", clock_speed=100, start_time=START) as cluster,
        cluster.copy(clock="virtual", clock_speed=1) as copy,
    ):
        copied_at = copy.clock.now()
        assert parse_time(START) <= copied_at <= cluster.clock.now()
        await eventually(lambda: cluster.clock.now() > copied_at + 1, "the original moves on")
        await copy.advance("10m")
        assert copy.clock.now() == pytest.approx(copied_at + 600, abs=1e-5, rel=0)
        assert all(map(is_node_ready, (await copy.client.list(NODES)).items))
