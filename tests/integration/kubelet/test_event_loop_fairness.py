"""Test that kubelets with many pods to sync do not starve the event loop."""

import asyncio
from typing import Any

import pytest

from kube32_sim.client import EVENTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.kubelet import YIELD_EVERY, Kubelet
from kube32_sim.kubelet.publish import MAX_EVENTS_PER_SYNC
from tests.support.objects import named_pod


@pytest.mark.parametrize(("nodes", "limit"), [(1, 100), (3, 2)])
async def test_kubelets_yield_between_batches_of_pods(nodes: int, limit: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.kubelet.process.SYNCS_PER_ITERATION", limit)
    iterations, synced_at = 0, list[int]()
    sync_pod = Kubelet._sync_pod

    async def recording_sync(kubelet: Kubelet, *entries: Any) -> None:
        synced_at.append(iterations)
        await sync_pod(kubelet, *entries)

    async def count_iterations() -> None:
        nonlocal iterations
        while True:
            await asyncio.sleep(0)
            iterations += 1

    async with Engine(nodes=nodes, board="linux", clock="virtual") as cluster:
        await cluster.settle()
        for number in range(YIELD_EVERY * 5):
            await cluster.client.create(PODS, "default", named_pod(f"p{number}", nodeName=f"linux-{number % nodes}"))
        monkeypatch.setattr(Kubelet, "_sync_pod", recording_sync)
        task = asyncio.create_task(count_iterations())
        await cluster.advance(1)
        task.cancel()
        assert len(synced_at) >= YIELD_EVERY * 5
        assert max(map(synced_at.count, synced_at)) <= YIELD_EVERY
        pods = (await cluster.client.list(PODS, "default")).items
        assert {pod["status"]["phase"] for pod in pods} == {"Running"}


async def test_events_of_a_pod_with_many_containers_are_limited() -> None:
    containers = [{"name": f"c{number}", "image": "i"} for number in range(MAX_EVENTS_PER_SYNC)]
    async with Engine(nodes=1, board="linux", clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", named_pod("p", nodeName="linux-0", containers=containers))
        await cluster.advance(1)
        events = await cluster.client.list(EVENTS, field_selector="involvedObject.name=p")
        assert len(events.items) == MAX_EVENTS_PER_SYNC
