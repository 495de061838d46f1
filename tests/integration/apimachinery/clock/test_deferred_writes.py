"""Test that heartbeats and Event counts are put off during an advance, and that no client can tell."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import pairwise

import aiohttp
import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, LEASES, NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.storage.objects import Event
from tests.support.objects import container, pod

LEASE_NAMESPACE = "kube-node-lease"
LEASES_PATH = f"/apis/coordination.k8s.io/v1/namespaces/{LEASE_NAMESPACE}/leases"
IDLE_BOARD = "esp32-node-02"


async def start_active_pod(cluster: Engine, rounds: int = 100, period: int = 5) -> None:
    """Start a pod on the first node that has work every `period` seconds, so that no time is idle."""
    node = (await cluster.client.list(NODES)).items[0]["metadata"]["name"]
    script = container(command=["sh", "-c", f"for i in $(seq {rounds}); do sleep {period}; done"])
    spec = {"nodeName": node, "restartPolicy": "Never", "containers": [script]}
    await cluster.client.create(PODS, "default", pod("active", spec=spec))


async def queue_pod(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("queued", spec={"nodeSelector": {"disk": "ssd"}}))
    await cluster.settle()


async def get_scheduling_event(cluster: Engine) -> JsonObject:
    (event,) = (await cluster.client.list(EVENTS, "default", field_selector="reason=FailedScheduling")).items
    return event


def record_write_times(cluster: Engine, resource: Resource, prefix: str) -> list[float]:
    times: list[float] = []

    def record(event: Event) -> None:
        if event.stored.name.startswith(prefix):
            times.append(event.time)

    cluster.store.subscribe(record, [resource.group_resource], [resource.group_resource])
    return times


@asynccontextmanager
async def interrupt_advance(cluster: Engine, seconds: float) -> AsyncIterator[None]:
    """Run the block in the middle of an advance, which is held up as a webhook would do it."""
    reached, finished = asyncio.Event(), asyncio.Event()

    async def hold() -> None:
        await cluster.clock.sleep(seconds)
        with cluster.clock.track_external_wait():
            reached.set()
            await finished.wait()

    tasks = cluster.clock.spawn(hold(), "hold"), asyncio.create_task(cluster.advance(2 * seconds))
    await reached.wait()
    try:
        assert cluster.clock.deferred_writes
        yield
    finally:
        finished.set()
        await asyncio.gather(*tasks)


@pytest.mark.parametrize(("profile", "node"), [("kube32", IDLE_BOARD), ("kubernetes", "linux-1")])
@pytest.mark.parametrize(("clock", "waits"), [("virtual", False), ("virtual", True), ("ticking", True)])
async def test_active_pod_does_not_make_an_idle_node_write(profile: str, node: str, clock: str, waits: bool) -> None:
    async with Engine(profile=profile, clock=clock) as cluster:
        await start_active_pod(cluster)
        renewals = record_write_times(cluster, LEASES, node)
        if waits:
            await ClusterOperations(cluster).wait_for("pod/active", "jsonpath={.status.phase}=Succeeded", timeout="1h")
        else:
            await cluster.advance(500)
        assert len(renewals) < 15
        assert renewals[-1] > renewals[0] + 400


@pytest.mark.parametrize("reader", ["get", "list", "http"])
async def test_read_during_an_advance_sees_the_latest_heartbeat(reader: str) -> None:
    async with Engine(clock="virtual") as cluster, interrupt_advance(cluster, 1000):
        if reader == "get":
            lease = await cluster.client.get(LEASES, LEASE_NAMESPACE, IDLE_BOARD)
        elif reader == "list":
            lease = (await cluster.client.list(LEASES, LEASE_NAMESPACE)).items[-1]
        else:
            async with aiohttp.request("GET", f"{cluster.url}{LEASES_PATH}/{IDLE_BOARD}") as response:
                lease = await response.json()
        assert 995 < parse_time(lease["spec"]["renewTime"]) - EPOCH <= 1000


async def test_read_during_an_advance_sees_the_latest_count_of_an_event() -> None:
    async with Engine(clock="virtual") as cluster:
        await queue_pod(cluster)
        async with interrupt_advance(cluster, 20.5):
            assert parse_time((await get_scheduling_event(cluster))["lastTimestamp"]) == EPOCH + 20


@pytest.mark.parametrize(("path", "sees_leases"), [(LEASES_PATH, True), ("/api/v1/pods", False)])
async def test_only_a_watch_that_can_see_heartbeats_keeps_them_current(path: str, sees_leases: bool) -> None:
    async with Engine(clock="virtual") as cluster:
        await start_active_pod(cluster)
        renewals = record_write_times(cluster, LEASES, IDLE_BOARD)
        async with aiohttp.request("GET", f"{cluster.url}{path}?watch=true", raise_for_status=True):
            await cluster.advance(100)
        assert all(later - earlier <= 10 for earlier, later in pairwise(renewals)) == sees_leases


async def test_in_process_watch_keeps_heartbeats_current() -> None:
    async with Engine(clock="virtual") as cluster, cluster.client.watch(LEASES):
        await start_active_pod(cluster)
        renewals = record_write_times(cluster, LEASES, IDLE_BOARD)
        await cluster.advance(100)
        assert len(renewals) == 20


@pytest.mark.slow
async def test_event_of_a_queued_pod_is_written_rarely_but_does_not_expire() -> None:
    async with Engine(clock="virtual") as cluster:
        await queue_pod(cluster)
        await cluster.advance(60)
        before = await get_scheduling_event(cluster)
        await start_active_pod(cluster, rounds=1000, period=9)
        writes = record_write_times(cluster, EVENTS, "queued")
        await cluster.advance(4500)
        after = await get_scheduling_event(cluster)
        assert after["metadata"]["uid"] == before["metadata"]["uid"]
        assert after["count"] == before["count"] + 450
        assert len(writes) < 10
