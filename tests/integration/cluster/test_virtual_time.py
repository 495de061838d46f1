"""`advance`, `settle` and `run_until` with virtual and real clocks."""

from __future__ import annotations

from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.util.clock import EPOCH, MAX_TIME, ClockNotVirtualError, format_rfc3339
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import pod
from tests.support.waiting import WAIT_TIMEOUT

READY_LATER = {"sim.kube32.io/ready-after-seconds": "20"}


@pytest_asyncio.fixture
async def real_cluster() -> AsyncIterator[Cluster]:
    """Start a cluster with one node, all controllers and a real clock."""
    async with Cluster(nodes=1) as cluster:
        yield cluster


def elapsed(cluster: Cluster) -> float:
    return cluster.clock.now() - EPOCH


async def is_ready(cluster: Cluster, name: str) -> bool:
    current = await cluster.client.get(PODS, "default", name)
    conditions = current["status"].get("conditions", ())
    return any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("duration", "seconds"),
    [("330s", 330), ("1m30s", 90), ("2", 2), (1.5, 1.5), (7, 7), (timedelta(minutes=2), 120), ("0s", 0), (0, 0)],
)
async def test_advance_accepts_strings_numbers_and_timedeltas(
    virtual_cluster: Cluster, duration: Any, seconds: float
) -> None:
    await virtual_cluster.advance(duration)
    assert elapsed(virtual_cluster) == seconds


@pytest.mark.sample(2)
@pytest.mark.parametrize("duration", ["soon", "", "-5s", -1, timedelta(seconds=-1), float("nan"), float("inf")])
async def test_advance_rejects_invalid_duration(virtual_cluster: Cluster, duration: Any) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        await virtual_cluster.advance(duration)
    assert elapsed(virtual_cluster) == 0


async def test_advance_rejects_time_beyond_year_9999(virtual_cluster: Cluster) -> None:
    with pytest.raises(ValueError, match="cannot advance the clock beyond 9999-12-31T23:59:59Z"):
        await virtual_cluster.advance(MAX_TIME)
    assert format_rfc3339(MAX_TIME) == "9999-12-31T23:59:59Z"
    assert elapsed(virtual_cluster) == 0


async def test_advance_rejects_real_clock(real_cluster: Cluster) -> None:
    with pytest.raises(ClockNotVirtualError, match="the clock is real; only a virtual clock"):
        await real_cluster.advance("1s")


async def test_settle_runs_due_work_without_advancing_time(virtual_cluster: Cluster) -> None:
    created = await virtual_cluster.client.create(PODS, "default", pod("p", annotations=READY_LATER))
    assert created["status"]["phase"] == "Pending"
    await virtual_cluster.settle()
    assert (await virtual_cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"
    assert not await is_ready(virtual_cluster, "p")
    assert elapsed(virtual_cluster) == 0


async def test_settle_waits_until_idle_with_real_clock(real_cluster: Cluster) -> None:
    await real_cluster.client.create(PODS, "default", pod("p"))
    await real_cluster.settle()
    assert (await real_cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"


async def test_run_until_stops_when_condition_becomes_true(virtual_cluster: Cluster) -> None:
    await virtual_cluster.client.create(PODS, "default", pod("p", annotations=READY_LATER))

    async def ready() -> bool:
        return await is_ready(virtual_cluster, "p")

    assert await virtual_cluster.run_until(ready, "1m") is True
    assert elapsed(virtual_cluster) == 20
    await virtual_cluster.run_until(ready, 0)
    assert elapsed(virtual_cluster) == 20


async def test_run_until_returns_first_truthy_value_of_sync_condition(virtual_cluster: Cluster) -> None:
    def late() -> list[float]:
        return [elapsed(virtual_cluster)] if elapsed(virtual_cluster) > 30 else []

    (moment,) = await virtual_cluster.run_until(late, timedelta(minutes=1))
    assert 30 < moment < 40
    assert elapsed(virtual_cluster) == moment


async def test_run_until_times_out_and_reports_last_value(virtual_cluster: Cluster) -> None:
    async def nodes() -> list[Any]:
        return [node for node in (await virtual_cluster.client.list(NODES)).items if "gone" in node]

    with pytest.raises(TimeoutError) as caught:
        await virtual_cluster.run_until(nodes, 90, "a node that is gone")
    assert str(caught.value) == "timed out after 1m30s waiting for a node that is gone; last value: []"
    assert elapsed(virtual_cluster) == 90
    with pytest.raises(TimeoutError, match=r"^timed out after 500ms waiting for the condition; last value: None$"):
        await virtual_cluster.run_until(lambda: None, "500ms")


async def test_run_until_propagates_condition_exception(virtual_cluster: Cluster) -> None:
    def failing_condition() -> bool:
        raise LookupError("there is none")

    with pytest.raises(LookupError, match="there is none"):
        await virtual_cluster.run_until(failing_condition, "1m")
    await virtual_cluster.advance("1s")
    assert elapsed(virtual_cluster) == 1


@pytest.mark.parametrize("limit", ["soon", -1, float("nan"), float("inf")])
async def test_run_until_rejects_invalid_timeout(virtual_cluster: Cluster, limit: Any) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        await virtual_cluster.run_until(lambda: False, limit)
    assert elapsed(virtual_cluster) == 0


async def test_run_until_stops_at_maximum_time() -> None:
    async with Cluster(nodes=0, controllers="none", clock="virtual") as cluster:
        with pytest.raises(TimeoutError):
            await cluster.run_until(lambda: False, MAX_TIME)
        assert cluster.clock.now() == MAX_TIME
        await cluster.client.create(PODS, "default", pod("p"))


async def test_run_until_works_with_real_clock(real_cluster: Cluster) -> None:
    annotations = {"sim.kube32.io/ready-after-seconds": "0.1"}
    started = real_cluster.clock.now()
    await real_cluster.client.create(PODS, "default", pod("p", annotations=annotations))
    await real_cluster.run_until(lambda: is_ready(real_cluster, "p"), WAIT_TIMEOUT)
    assert real_cluster.clock.now() - started >= 0.09
    with pytest.raises(TimeoutError, match="last value: False"):
        await real_cluster.run_until(lambda: False, "50ms")
