"""Test that kubelets of imported nodes are tied to the leadership term."""

import asyncio
from typing import Any

import pytest

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.local_kubelets import LocalKubelets
from kube32_sim.storage.fencing import CURRENT_TERM, fence_writes
from kube32_sim.storage.memory import MemoryStore
from tests.support.waiting import eventually

LEASES = ("coordination.k8s.io", "leases")
LOADED: JsonObject = {"metadata": {"name": "loaded", "annotations": {RUNS_AS: "esp32-s3"}}}


async def replace_kubelets(cluster: Engine) -> LocalKubelets:
    """Stop the cluster's own kubelets so that they do not pick up the node, and return new ones."""
    for component in [component for component in cluster._stop_stack if isinstance(component, LocalKubelets)]:
        cluster._stop_stack.remove(component)
        await component.stop()
    return LocalKubelets(
        cluster.options, cluster.profile, cluster.store, cluster.client, cluster.clock, cluster.ids, cluster.runtime
    )


def kubelet_task_names() -> list[str]:
    return [task.get_name() for task in asyncio.all_tasks() if task.get_name().startswith("kubelet ")]


async def test_imported_node_kubelet_writes_under_leader_term(monkeypatch: pytest.MonkeyPatch) -> None:
    terms: dict[str, str] = {}
    create = MemoryStore.create

    async def record_term(store: MemoryStore, group_resource: GroupResource, key: str, obj: JsonObject) -> Any:
        if group_resource == LEASES:
            terms[key] = CURRENT_TERM.get()
        return await create(store, group_resource, key, obj)

    monkeypatch.setattr(MemoryStore, "create", record_term)
    async with Engine(nodes=0, port=0, controllers="none") as cluster:
        kubelets = await replace_kubelets(cluster)
        with fence_writes("the first term"):
            await kubelets.start()
        await cluster.client.create(NODES, "", LOADED)
        await eventually(lambda: "kube-node-lease/loaded" in terms, "the imported node has a lease")
        await kubelets.stop()
    assert terms == {"kube-node-lease/loaded": "the first term"}


@pytest.mark.parametrize("iterations", range(6))
async def test_stop_leaves_no_kubelet_task_at_any_stage_of_startup(iterations: int) -> None:
    async with Engine(nodes=0, port=0, controllers="none") as cluster:
        kubelets = await replace_kubelets(cluster)
        await kubelets.start()
        await cluster.client.create(NODES, "", LOADED)
        for _ in range(iterations):
            await asyncio.sleep(0)
        await kubelets.stop()
        assert kubelet_task_names() == []
