"""Tests for the helpers for asyncio's tasks and futures."""

import asyncio

import pytest

from kube32_sim.apimachinery.util.tasks import finish_despite_cancellation, yield_to_loop


@pytest.mark.parametrize("is_cancelled", [False, True], ids=["waiting", "cancelled"])
async def test_finish_despite_cancellation_raises_the_error_of_its_future(is_cancelled: bool) -> None:
    future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    caller = asyncio.create_task(finish_despite_cancellation(future))
    await yield_to_loop()
    if is_cancelled:
        caller.cancel()
    future.set_exception(OSError("the disk is full"))
    with pytest.raises(OSError, match="the disk is full"):
        await caller
