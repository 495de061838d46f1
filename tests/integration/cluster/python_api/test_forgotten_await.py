"""A call of the awaitable handle that is never awaited fails the block."""

import asyncio
import inspect
import unittest

import pytest

from kube32_sim import ApiError, Cluster
from kube32_sim.testing import AsyncKube32


def forget_to_wait(cluster: AsyncKube32) -> object:
    return cluster.wait_for("pod/none", "condition=Ready")


async def test_forgotten_await_fails_the_block_and_names_the_method_and_the_line() -> None:
    with pytest.raises(RuntimeError) as raised:
        async with Cluster(nodes=0) as cluster:
            _kept = forget_to_wait(cluster)
    line = forget_to_wait.__code__.co_firstlineno + 1
    assert str(raised.value).startswith(f"{__file__}:{line}: wait_for() was never awaited")


@pytest.mark.parametrize("method", ["close", "start", "settle"])
def test_forgotten_await_fails_a_blocking_block(method: str) -> None:
    with pytest.raises(RuntimeError, match=rf"{method}\(\) was never awaited"), Cluster(nodes=0) as cluster:
        getattr(cluster.aio, method)()


def test_forgotten_await_is_a_note_on_the_blocks_own_error() -> None:
    with pytest.raises(ApiError, match="was never awaited"), Cluster(nodes=0) as cluster:  # noqa: PT012
        forget_to_wait(cluster.aio)
        cluster.get("pod/none")


async def test_call_that_is_awaited_later_cancelled_or_closed_is_not_forgotten() -> None:
    with Cluster(nodes=0) as cluster:
        later = cluster.aio.list("pods")
        cluster.aio.list("pods").close()
        asyncio.create_task(cluster.aio.list("pods")).cancel()
        assert await later == []
        asyncio.create_task(cluster.aio.list("pods")).cancel()  # The loop does not run again before the block ends.


class TestCleanup(unittest.IsolatedAsyncioTestCase):
    async def test_method_can_be_a_cleanup(self) -> None:
        cluster = await self.enterAsyncContext(Cluster(nodes=0))
        self.addAsyncCleanup(cluster.clear_api_faults)
        assert inspect.iscoroutinefunction(cluster.clear_api_faults)
