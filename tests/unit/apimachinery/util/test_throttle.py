"""Test the limit on writes per event loop iteration."""

import asyncio

from kube32_sim.apimachinery.util.throttle import WriteThrottle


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


async def test_read_admits_the_write_that_has_waited_longest() -> None:
    throttle, started = WriteThrottle(1), []

    async def write(number: int) -> None:
        await throttle.acquire()
        started.append(number)

    writes = [asyncio.create_task(write(number)) for number in range(4)]
    await asyncio.sleep(0)
    assert started == [0]
    throttle.admit_extra()
    await asyncio.gather(*writes)
    assert started == [0, 1, 2, 3]


async def test_writes_admitted_together_are_all_processed_before_any_responds() -> None:
    throttle, steps = WriteThrottle(3), []

    async def write(number: int) -> None:
        await throttle.acquire()
        steps.append(f"process {number}")
        await throttle.wait_for_batch()
        steps.append(f"respond {number}")

    await asyncio.gather(*map(write, range(6)))
    assert steps[:2] == ["process 0", "respond 0"], "an uncontended write must not wait"
    assert steps[2:6] == ["process 1", "process 2", "respond 1", "respond 2"]
    assert steps[6:] == ["process 3", "process 4", "process 5", "respond 3", "respond 4", "respond 5"]
