"""Check that derived state stays correct when the SQLite store rolls back writes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import DEPLOYMENTS, ENDPOINT_SLICES, ENDPOINTS, EXPLANATIONS, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.local_kubelets import LocalKubelets
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.integration.apiserver.registry.helpers import SERVICE, Disk
from tests.support.apiserver import bare_cluster
from tests.support.objects import pod
from tests.support.scenario import template, workload
from tests.support.waiting import eventually


async def count_addresses(cluster: Engine) -> tuple[int, int]:
    """Count the addresses in the Endpoints and in the EndpointSlices."""
    subsets = (await cluster.client.get(ENDPOINTS, "default", "web")).get("subsets") or ()
    slices = (
        await cluster.client.list(ENDPOINT_SLICES, "default", label_selector="kubernetes.io/service-name=web")
    ).items
    groups = [
        *(item.get("addresses") or () for item in subsets),
        *(item.get("notReadyAddresses") or () for item in subsets),
    ]
    return sum(map(len, groups)), sum(len(item["endpoints"] or ()) for item in slices)


@pytest.mark.parametrize("read_before", [False, True])
async def test_rolled_back_endpoints_are_recomputed(sqlite_url: str, read_before: bool) -> None:
    async with Engine(nodes=1, store=sqlite_url) as cluster:
        store = cluster.store
        assert isinstance(store, SqliteStore)
        disk = Disk(store)
        await cluster.client.create(SERVICES, "default", SERVICE)
        if read_before:
            assert await count_addresses(cluster) == (0, 0)
        await cluster.client.create(PODS, "default", pod("one", labels={"app": "web"}))

        def running() -> bool:
            stored = store.get(("", "pods"), "default/one")
            return stored is not None and stored.get_object()["status"].get("phase") == "Running"

        await eventually(running, "the pod runs")
        await store.wait_until_durable(store.revision)
        disk.full = True
        assert await count_addresses(cluster) == (1, 1)
        await disk.wait_for_failure()
        await disk.free_space()
        assert await count_addresses(cluster) == (1, 1)


@asynccontextmanager
async def rolled_back(cluster: Engine) -> AsyncIterator[None]:
    """Roll back all writes made in the block."""
    store = cluster.store
    assert isinstance(store, SqliteStore)
    await store.wait_until_durable(store.revision)
    disk = Disk(store)
    disk.full = True
    disk.responsive.clear()
    yield
    disk.responsive.set()
    await disk.wait_for_failure()
    await disk.free_space()


async def test_kubelet_clears_rolled_back_fault(sqlite_url: str) -> None:
    async with Engine(nodes=1, store=sqlite_url) as cluster:
        (local,) = (part for part in cluster._stop_stack if isinstance(part, LocalKubelets))
        assert local._kubelets is not None
        (kubelet,) = local._kubelets._kubelets.values()
        async with rolled_back(cluster):
            await cluster.client.patch(NODES, "", "esp32-node-01", {"metadata": {"annotations": {FAULT: "stopped"}}})
            await eventually(lambda: kubelet._node.fault.kind == "stopped", "the kubelet sees the fault")
        await eventually(lambda: not kubelet._node.fault.kind, "the kubelet clears the fault")


async def cause_reasons(cluster: Engine, pod: str) -> list[str]:
    body = {"spec": {"pod": {"name": pod}}}
    status: dict[str, Any] = (await cluster.client.create(EXPLANATIONS, "", body))["status"]
    return [cause["reason"] for cause in status["causes"]]


async def test_rolled_back_writes_are_excluded_from_explanations(sqlite_url: str) -> None:
    async with bare_cluster(store=sqlite_url) as cluster:
        await cluster.client.create(PODS, "default", pod("one", labels={"app": "web"}))
        before = await cause_reasons(cluster, "one")
        async with rolled_back(cluster):
            await cluster.client.delete(PODS, "default", "one", options={"gracePeriodSeconds": 0})
            await cluster.client.create(PODS, "default", pod("two", labels={"app": "web"}))
            await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web")))
        assert await cause_reasons(cluster, "one") == before
        assert [(entry.action, entry.name) for entry in cluster.journal if entry.name in ("one", "two", "web")] == [
            ("created", "one")
        ]
        assert len(list(cluster.journal)) < len(cluster.journal)
