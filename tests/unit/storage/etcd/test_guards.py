"""Guard locks stay usable when a waiter is cancelled."""

import asyncio

import pytest

from kube32_sim.storage.etcd.guards import GuardManager
from kube32_sim.storage.etcd.keys import KeyLayout
from tests.support.waiting import WAIT_TIMEOUT


@pytest.mark.parametrize("iterations", range(8))
async def test_cancelled_waiter_does_not_block_later_waiters(iterations: int) -> None:
    guards, end = GuardManager(KeyLayout("/test")), asyncio.Event()

    async def decide(until: asyncio.Event | None = None) -> None:
        async with guards.guard(["seats"]):
            if until is not None:
                await until.wait()

    first = asyncio.create_task(decide(end))
    await asyncio.sleep(0)
    second, third = asyncio.create_task(decide()), asyncio.create_task(decide())
    for _ in range(4):
        await asyncio.sleep(0)
    end.set()
    for _ in range(iterations):
        await asyncio.sleep(0)
    second.cancel()
    await asyncio.gather(first, second, return_exceptions=True)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await third
        await decide()
