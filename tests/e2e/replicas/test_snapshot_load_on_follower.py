"""Tests that the leader's controllers ignore a partially loaded snapshot."""

from collections.abc import Sequence

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.etcd import Etcd
from tests.support.objects import deployment, namespaced_config_map
from tests.support.replicas import ELECTION
from tests.support.snapshots import load_objects, owner_reference, save_all
from tests.support.waiting import eventually

REPLICAS, DEPENDENTS = 80, 100
OWNER = "10000000-0000-4000-8000-000000000000"


def available(cluster: Engine, name: str, replicas: int) -> bool:
    stored = cluster.store.get(("apps", "deployments"), f"default/{name}")
    return stored is not None and (stored.get_object().get("status") or {}).get("availableReplicas") == replicas


async def build_snapshot() -> Sequence[JsonObject]:
    """Return a snapshot with a running Deployment, and an owner that is listed after its dependents."""
    async with Engine(nodes=3, board="linux", port=0, reconcile_interval=0.05) as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", deployment("web", REPLICAS))
        await eventually(lambda: available(cluster, "web", REPLICAS), "all pods run")
        header, *objects = await save_all(cluster)
    references = [owner_reference("owner", OWNER)]
    dependents = [
        namespaced_config_map(f"kid-{number}", uid=f"00000000-0000-4000-8000-{number:012}", ownerReferences=references)
        for number in range(DEPENDENTS)
    ]
    return [header, *objects, *dependents, namespaced_config_map("owner", uid=OWNER)]


@pytest.mark.slow
async def test_load_on_follower_neither_duplicates_pods_nor_collects_dependents(etcd: Etcd) -> None:
    header, *objects = await build_snapshot()
    pods = {obj["metadata"]["uid"] for obj in objects if obj["kind"] == "Pod"}
    common = {"port": 0, "reconcile_interval": 0.05, "store": f"{etcd.url}/beside", "election": ELECTION}
    async with Engine(nodes=0, **common) as leader, Engine(nodes=0, **common) as follower:
        first = leader.loops.candidate
        assert first is not None
        assert first.elector.is_leader
        seen: set[str] = set()
        leader.store.subscribe(lambda event: seen.add(event.stored.uid), [("", "pods")])
        await load_objects(follower, objects, header)
        await eventually(lambda: seen >= pods, "the leader has seen all pods")
        assert seen == pods
        await follower.client.create(DEPLOYMENTS, "default", deployment("after", 1))
        await follower.client.create(
            CONFIG_MAPS, "default", namespaced_config_map("stray", ownerReferences=[owner_reference("none", "x")])
        )
        await eventually(lambda: available(leader, "after", 1), "controllers resume")
        await eventually(lambda: leader.store.get(("", "configmaps"), "default/stray") is None, "the collector resumes")
        uids = {pod["metadata"]["uid"] for pod in (await leader.client.list(PODS, label_selector="app=web")).items}
        assert uids == pods
        dependents = [
            stored.name for stored in leader.store.list(("", "configmaps"), "default") if stored.name.startswith("kid")
        ]
        assert len(dependents) == DEPENDENTS
