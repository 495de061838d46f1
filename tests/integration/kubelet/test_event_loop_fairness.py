"""Test that a kubelet with many pods to sync does not starve the event loop."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.client import PODS
from kube32_sim.kubelet.kubelet import YIELD_EVERY, Kubelet

SPEC = {"nodeName": "linux-0", "containers": [{"name": "c", "image": "i"}]}


async def test_kubelet_yields_between_batches_of_pods(monkeypatch: pytest.MonkeyPatch) -> None:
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

    async with Cluster(nodes=1, board="linux", clock="virtual") as cluster:
        await cluster.settle()
        for number in range(YIELD_EVERY * 5):
            await cluster.client.create(PODS, "default", {"metadata": {"name": f"p{number}"}, "spec": SPEC})
        monkeypatch.setattr(Kubelet, "_sync_pod", recording_sync)
        task = asyncio.create_task(count_iterations())
        await cluster.settle()
        task.cancel()
        assert len(synced_at) >= YIELD_EVERY * 5
        assert max(map(synced_at.count, synced_at)) <= YIELD_EVERY
        pods = (await cluster.client.list(PODS, "default")).items
        assert {pod["status"]["phase"] for pod in pods} == {"Running"}
