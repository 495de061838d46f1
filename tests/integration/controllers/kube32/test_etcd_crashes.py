"""Moves and module updates lose nothing if the server stops between two etcd transactions."""

import asyncio

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import BLOBS, CHECKPOINTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.interface import StoreUnavailableError
from tests.support.apiserver import list_names
from tests.support.etcd import fresh_prefix
from tests.support.kube32_api import WORKER, wasm_pod
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def fail_after(cluster, monkeypatch, writes):
    """Fail every write to a pod or Checkpoint after the given number. Return an event for the first failure."""
    transact, failed = cluster.store._transact, asyncio.Event()

    async def limited(name, *args):
        nonlocal writes
        if (b"/pods/" in name or b"/checkpoints/" in name) and (writes := writes - 1) < 0:
            failed.set()
            raise StoreUnavailableError("crashed")
        return await transact(name, *args)

    monkeypatch.setattr(cluster.store, "_transact", limited)
    return failed


def phase(cluster, group, plural):
    return cluster.store.get((group, plural), "default/p").get_object()["status"].get("phase")


@pytest.mark.parametrize("writes", [2, 3, 4])
async def test_interrupted_move_completes_after_restart(etcd, monkeypatch, writes):
    store, events = f"{etcd.url}{fresh_prefix()}", []
    async with Engine(store=store, reconcile_interval=0.05) as cluster:
        await cluster.client.create(PODS, "default", wasm_pod())
        await eventually(lambda: phase(cluster, "", "pods") == "Running", "the pod runs")
        cluster.store.subscribe(lambda event: events.append(event.type), [("", "pods")])
        failed = fail_after(cluster, monkeypatch, writes)
        move = {"metadata": {"name": "p"}, "spec": {"podName": "p", "action": "Move"}}
        await cluster.client.create(CHECKPOINTS, "default", move)
        await eventually(failed.is_set, "a write fails")
        await eventually(lambda: writes < 3 or events[:2] == ["DELETED", "ADDED"], "listeners see a new pod")
    async with Engine(store=store, reconcile_interval=0.05) as cluster:
        await eventually(lambda: phase(cluster, "kube32.io", "checkpoints") == "Completed", "the move completes")
        assert (await cluster.client.get(PODS, "default", "p"))["spec"]["nodeName"] == WORKER


async def test_module_is_stored_after_validation_and_before_its_object(etcd):
    async with Engine(store=f"{etcd.url}{fresh_prefix()}", nodes=0, controllers="none") as cluster:
        await cluster.client.create(PODS, "default", wasm_pod())
        patch = {"metadata": {"annotations": {"kube32.io/wasm-base64": "AGFzbQ=="}}}
        with pytest.raises(ApiError, match="restartPolicy"):
            await cluster.client.patch(PODS, "default", "p", patch | {"spec": {"restartPolicy": "x"}})
        assert await list_names(cluster, BLOBS) == []
        pod = (await cluster.client.patch(PODS, "default", "p", patch))["metadata"]
        blob = (await cluster.client.get(BLOBS, "", pod["annotations"]["kube32.io/wasm-sha256"]))["metadata"]
        assert int(blob["resourceVersion"]) < int(pod["resourceVersion"])
