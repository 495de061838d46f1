"""`advance`, `settle` and `wait_for` with virtual and real clocks."""

from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.base import ClockNotVirtualError
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, format_rfc3339
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.support.objects import pod
from tests.support.waiting import WAIT_TIMEOUT

READY_LATER = {"sim.kube32.io/ready-after-seconds": "20"}


@pytest.fixture
async def real_cluster() -> AsyncIterator[Engine]:
    """Start a cluster with one node, all controllers and a real clock."""
    async with Engine(nodes=1, clock="real") as cluster:
        yield cluster


def elapsed(cluster: Engine) -> float:
    return cluster.clock.now() - EPOCH


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("duration", "seconds"),
    [("330s", 330), ("1m30s", 90), ("2", 2), (1.5, 1.5), (7, 7), (timedelta(minutes=2), 120), ("0s", 0), (0, 0)],
)
async def test_advance_accepts_strings_numbers_and_timedeltas(
    virtual_cluster: Engine, duration: Any, seconds: float
) -> None:
    await virtual_cluster.advance(duration)
    assert elapsed(virtual_cluster) == seconds


@pytest.mark.parametrize("duration", ["soon", "", "-5s", -1, timedelta(seconds=-1), float("nan"), float("inf")])
async def test_invalid_duration_is_rejected(virtual_cluster: Engine, duration: Any) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        await virtual_cluster.advance(duration)
    with pytest.raises(ValueError, match="invalid duration"):
        await ClusterOperations(virtual_cluster).wait_for("pod/none", "create", timeout=duration)
    assert elapsed(virtual_cluster) == 0


async def test_advance_rejects_time_beyond_year_9999(virtual_cluster: Engine) -> None:
    with pytest.raises(ValueError, match="cannot advance the clock beyond 9999-12-31T23:59:59Z"):
        await virtual_cluster.advance(MAX_TIME)
    assert format_rfc3339(MAX_TIME) == "9999-12-31T23:59:59Z"
    assert elapsed(virtual_cluster) == 0


async def test_advance_rejects_real_clock(real_cluster: Engine) -> None:
    with pytest.raises(ClockNotVirtualError, match="the real clock cannot be advanced"):
        await real_cluster.advance("1s")


async def test_settle_runs_due_work_without_advancing_time() -> None:
    async with Engine(clock="virtual", pod_start_latency=0) as cluster:  # The pod's start is due at once.
        created = await cluster.client.create(PODS, "default", pod("p", annotations=READY_LATER))
        assert created["status"]["phase"] == "Pending"
        await cluster.settle()
        assert (await cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"
        assert not is_ready(await cluster.client.get(PODS, "default", "p"))
        assert elapsed(cluster) == 0


async def test_settle_waits_until_idle_with_real_clock() -> None:
    async with Engine(nodes=1, clock="real", pod_start_latency=0) as cluster:  # The pod's start is due at once.
        await cluster.client.create(PODS, "default", pod("p"))
        await cluster.settle()
        assert (await cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"


async def test_wait_for_stops_when_condition_becomes_true(virtual_cluster: Engine) -> None:
    await virtual_cluster.client.create(PODS, "default", pod("p", annotations=READY_LATER))
    (ready,) = await ClusterOperations(virtual_cluster).wait_for(
        "pod/p", "condition=Ready", timeout=timedelta(minutes=1)
    )
    assert ready == await virtual_cluster.client.get(PODS, "default", "p")
    assert elapsed(virtual_cluster) == 20.5  # including the start latency
    await ClusterOperations(virtual_cluster).wait_for("pod/p", "condition=Ready", timeout=0)
    assert elapsed(virtual_cluster) == 20.5


async def test_wait_for_skips_idle_time_until_its_timeout(virtual_cluster: Engine) -> None:
    checks = []
    with pytest.raises(TimeoutError, match="was not met within 6h"):
        await ClusterOperations(virtual_cluster).wait_for("namespace/default", checks.append, timeout="6h")
    assert elapsed(virtual_cluster) == 6 * 3600
    assert len(checks) < 100  # The nodes send more than 8,000 heartbeats in that time.


async def test_wait_for_stops_at_maximum_time() -> None:
    async with Engine(nodes=0, controllers="none", clock="virtual") as cluster:
        with pytest.raises(TimeoutError):
            await ClusterOperations(cluster).wait_for("pod/none", "create", timeout=MAX_TIME)
        assert cluster.clock.now() == MAX_TIME
        await cluster.client.create(PODS, "default", pod("p"))


async def test_wait_for_works_with_real_clock(real_cluster: Engine) -> None:
    annotations = {"sim.kube32.io/ready-after-seconds": "0.1"}
    started = real_cluster.clock.now()
    await real_cluster.client.create(PODS, "default", pod("p", annotations=annotations))
    await ClusterOperations(real_cluster).wait_for("pod/p", "condition=Ready", timeout=WAIT_TIMEOUT)
    assert real_cluster.clock.now() - started >= 0.09
    with pytest.raises(TimeoutError, match=r"was not met within 50ms \(real time\)"):
        await ClusterOperations(real_cluster).wait_for("pod/none", "create", timeout="50ms")
