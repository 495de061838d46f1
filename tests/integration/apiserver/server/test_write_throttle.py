"""Check that writes are limited per event loop iteration so that they cannot starve reads."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

from kube32_sim.apimachinery.util.throttle import WriteThrottle
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import config_map
from tests.support.waiting import eventually
from tests.support.wire import connected

MAPS = "/api/v1/namespaces/default/configmaps"
WRITERS = 150


async def test_throttle_admits_limited_writes_per_iteration_in_order() -> None:
    throttle, started = WriteThrottle(3), []

    async def write(number: int) -> None:
        await throttle.acquire()
        started.append(number)

    waiting = [asyncio.create_task(write(number)) for number in range(10)]
    await asyncio.sleep(0)
    assert started == [0, 1, 2]
    waiting[4].cancel()
    for _ in range(10):
        before = len(started)
        await asyncio.sleep(0)
        assert len(started) - before <= 3
    assert started == [0, 1, 2, 3, 5, 6, 7, 8, 9]
    await write(10)
    assert started[-1] == 10, "an uncontended write must not wait"


async def test_writes_admitted_together_are_all_processed_before_any_responds() -> None:
    throttle, steps = WriteThrottle(3), []

    async def write(number: int) -> None:
        await throttle.acquire()
        steps.append(f"process {number}")
        await throttle.wait_for_batch()
        steps.append(f"respond {number}")

    await asyncio.gather(*map(write, range(6)))
    assert steps[:2] == ["process 0", "respond 0"], "an uncontended write must not wait"
    assert steps[6:] == ["process 3", "process 4", "process 5", "respond 3", "respond 4", "respond 5"]


async def test_read_overtakes_queued_writes() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, AsyncExitStack() as stack:
        writers = [await stack.enter_async_context(connected(cluster.port)) for _ in range(WRITERS)]
        reader = await stack.enter_async_context(connected(cluster.port))
        await reader("GET", "/api/v1/namespaces/default")
        written: list[str] = []
        cluster.store.subscribe(lambda event: written.append(event.stored.name), [("", "configmaps")])
        for number, wire in enumerate(writers):
            await wire.send_request("POST", MAPS, config_map(f"m{number}"))
        response = await reader("GET", "/api/v1/namespaces/default")
        assert response.status == 200
        assert len(written) < WRITERS / 2, "the read waited for the queued writes"
        await eventually(lambda: len(written) == WRITERS, "all writes")
        for wire in writers:
            assert (await wire.read_response()).status == 201
