"""Seeded tests in which controllers, kubelets and clients race on the same objects."""

import asyncio
import logging
import random
from collections import Counter
from typing import Any

import pytest

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    CONFIG_MAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    ENDPOINTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.objects import config_map, pod, pod_spec, service, sized_deployment, workload
from tests.support.seeds import seeds
from tests.support.stores import check_consistency

EXPECTED_ERROR_CODES = (404, 409, 403, 422, 429)


def template(app: str, **spec: Any) -> JsonObject:
    container = {"name": "c", "image": "i", "resources": {"requests": {"memory": "40Ki"}}}
    return {"metadata": {"labels": {"app": app}}, "spec": {**pod_spec(containers=[container]), **spec}}


class RandomClients:
    """Clients that perform random operations on a small set of names."""

    def __init__(self, cluster: Engine, seed: int) -> None:
        self._cluster = cluster
        self._rng = random.Random(seed)
        self.outcomes: Counter[str] = Counter()

    async def run(self, steps: int) -> None:
        for _ in range(steps):
            action = self._rng.choice(self._actions())
            try:
                await action()
            except ApiError as error:
                if error.code not in EXPECTED_ERROR_CODES:
                    raise
                self.outcomes[str(error.code)] += 1
            else:
                self.outcomes["done"] += 1
            await asyncio.sleep(0)

    def _actions(self) -> list[Any]:
        client, rng = self._cluster.client, self._rng
        name, app, node = f"x{rng.randrange(4)}", f"d{rng.randrange(2)}", f"esp32-node-{rng.randrange(2) + 1:02}"
        pods = [stored.name for stored in self._cluster.store.list(("", "pods"), "default")] or ["none"]
        pod_name = rng.choice(pods)
        binding = {"metadata": {"name": pod_name}, "target": {"kind": "Node", "name": node}}
        grace = {"gracePeriodSeconds": rng.choice([0, 1, 30])}
        kind = rng.choice([DEPLOYMENTS, DAEMONSETS])
        job = {"metadata": {"name": "j"}, "spec": {"template": {"spec": pod_spec(restartPolicy="Never")}}}
        return [
            lambda: client.create(PODS, "default", {"metadata": {"name": name}, "spec": template(app)["spec"]}),
            lambda: client.create(
                PODS, "default", pod(name, labels={"app": app}, spec={"nodeSelector": {"pool": "spare"}})
            ),
            lambda: client.create(PODS, "default", binding, subresource="binding", name=pod_name),
            lambda: client.create(
                PODS, "default", {"metadata": {"name": pod_name}}, subresource="eviction", name=pod_name
            ),
            lambda: client.delete(PODS, "default", pod_name, options=grace),
            lambda: client.patch(PODS, "default", pod_name, {"metadata": {"labels": {"app": app}}}),
            lambda: client.patch(
                PODS, "default", pod_name, {"metadata": {"finalizers": rng.choice([None, ["x.example/f"]])}}
            ),
            lambda: client.patch(NODES, "", node, {"metadata": {"labels": {"pool": rng.choice([None, "spare"])}}}),
            lambda: client.create(kind, "default", workload(app, template=template(app))),
            lambda: client.delete(
                kind, "default", app, options={"propagationPolicy": rng.choice(["Foreground", "Orphan"])}
            ),
            lambda: client.patch(DEPLOYMENTS, "default", app, {"spec": {"replicas": rng.randrange(5)}}),
            lambda: client.patch(
                DEPLOYMENTS, "default", app, {"spec": {"template": {"metadata": {"annotations": {"a": name}}}}}
            ),
            lambda: client.create(JOBS, "default", job),
            lambda: client.delete(JOBS, "default", "j"),
            lambda: client.create(
                SERVICES, "default", service(app, {"app": app}, type=rng.choice(["ClusterIP", "NodePort"]))
            ),
            lambda: client.delete(SERVICES, "default", app),
            lambda: client.patch(NODES, "", node, {"spec": {"unschedulable": rng.choice([True, False])}}),
            lambda: client.list(ENDPOINTS),
        ]


async def unblock_and_converge(cluster: Engine) -> None:
    """Uncordon the nodes, remove pod finalizers and let the controllers converge."""
    assert isinstance(cluster.clock, VirtualClock)
    for node in (await cluster.client.list(NODES)).items:
        await cluster.client.patch(NODES, "", node["metadata"]["name"], {"spec": {"unschedulable": False}})
    for item in (await cluster.client.list(PODS)).items:
        namespace, name = item["metadata"]["namespace"], item["metadata"]["name"]
        if item["metadata"].get("finalizers"):
            await cluster.client.patch(PODS, namespace, name, {"metadata": {"finalizers": None}})
    await cluster.clock.advance(120)


@pytest.mark.parametrize("seed", seeds(range(4)))
async def test_cluster_converges_after_random_concurrent_writes(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    async with Engine(ServeOptions(port=0, nodes=2, board="generic", clock="virtual", seed=seed)) as cluster:
        assert isinstance(cluster.clock, VirtualClock)
        clients = RandomClients(cluster, seed)
        for _ in range(12):
            await asyncio.gather(*(clients.run(6) for _ in range(5)), cluster.clock.advance(1.5))
            check_consistency(cluster.store)
        await unblock_and_converge(cluster)
        check_consistency(cluster.store)
        pods = (await cluster.client.list(PODS)).items
        check_owners(cluster, pods)
        check_capacity(cluster, pods)
        await check_workloads(cluster, pods)
    assert clients.outcomes["done"] > 100
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


def check_owners(cluster: Engine, pods: list[JsonObject]) -> None:
    for item in pods:
        for owner in item["metadata"].get("ownerReferences", ()):
            assert cluster.store.get_by_uid(owner["uid"]) is not None, f"{item['metadata']['name']} outlived its owner"
        assert "deletionTimestamp" not in item["metadata"], item["metadata"]


def check_capacity(cluster: Engine, pods: list[JsonObject]) -> None:
    """Assert that no node's memory is overcommitted. Manually bound pods have no requests."""
    for node in cluster.store.list(("", "nodes")):
        capacity = node.get_object()["status"]["capacity"]["memory"]
        requests = [
            container.get("resources", {}).get("requests", {}).get("memory", "0")
            for item in pods
            if item["spec"].get("nodeName") == node.name
            for container in item["spec"]["containers"]
        ]
        assert sum(map(quantity.parse_value, requests)) <= quantity.parse_value(capacity)


async def check_workloads(cluster: Engine, pods: list[JsonObject]) -> None:
    for kind, desired in ((DEPLOYMENTS, lambda o: o["spec"]["replicas"]), (DAEMONSETS, lambda o: 2)):
        for obj in (await cluster.client.list(kind)).items:
            owned = [p for p in pods if owner_of(p) == obj["metadata"]["uid"]]
            assert len(owned) == desired(obj), (obj["metadata"]["name"], [p["metadata"]["name"] for p in owned])
            assert obj["status"]["observedGeneration"] == obj["metadata"]["generation"]


def owner_of(obj: JsonObject) -> str:
    return next((o["uid"] for o in obj["metadata"].get("ownerReferences", ()) if o.get("controller")), "")


@pytest.mark.parametrize("seed", seeds(range(3)))
async def test_namespace_deletion_removes_concurrently_created_objects(seed: int) -> None:
    rng = random.Random(seed)
    async with Engine(ServeOptions(port=0, nodes=1, clock="virtual", seed=seed)) as cluster:
        assert isinstance(cluster.clock, VirtualClock)
        client = cluster.client
        await client.create(NAMESPACES, "", {"metadata": {"name": "going"}})
        rejections: Counter[str] = Counter()

        async def create(number: int) -> None:
            for step in range(20):
                name = f"o-{number}-{step}"
                try:
                    await client.create(CONFIG_MAPS, "going", config_map(name))
                    await client.create(DEPLOYMENTS, "going", sized_deployment(name, rng.randrange(3), "40Ki"))
                    await client.create(SERVICES, "going", service(name, {"app": name}))
                except ApiError as error:
                    rejections[error.reason] += 1
                await asyncio.sleep(0)

        async def delete_namespace() -> None:
            await asyncio.sleep(0)
            await client.delete(NAMESPACES, "", "going")

        await asyncio.gather(*(create(number) for number in range(3)), delete_namespace(), cluster.clock.advance(2))
        await cluster.clock.advance(120)
        await client.list(ENDPOINTS)
        await client.list(Resource("discovery.k8s.io", "v1", "endpointslices"))
        remaining = [
            f"{s[1]}/{o.name}" for s in cluster.store.list_group_resources() for o in cluster.store.list(s, "going")
        ]
        assert remaining == []
        with pytest.raises(ApiError, match="not found"):
            await client.get(NAMESPACES, "", "going")
        assert set(rejections) <= {"Forbidden", "NotFound"}
        assert rejections
        check_consistency(cluster.store)


async def test_concurrent_owner_deletion_collects_dependents() -> None:
    async with Engine(ServeOptions(port=0, nodes=0, clock="virtual")) as cluster:
        assert isinstance(cluster.clock, VirtualClock)
        client = cluster.client
        owners = [await client.create(CONFIG_MAPS, "default", config_map(f"owner{n}")) for n in range(5)]
        rng = random.Random(1)
        for number in range(60):
            refs = [
                {"apiVersion": "v1", "kind": "ConfigMap", "name": o["metadata"]["name"], "uid": o["metadata"]["uid"]}
                for o in rng.sample(owners, rng.randrange(1, 4))
            ]
            obj = config_map(f"dependent{number}")
            obj["metadata"]["ownerReferences"] = refs
            await client.create(CONFIG_MAPS, "default", obj)

        async def delete(number: int, policy: str) -> None:
            await client.delete(CONFIG_MAPS, "default", f"owner{number}", options={"propagationPolicy": policy})

        policies = ("Background", "Foreground", "Background", "Foreground")
        await asyncio.gather(*(delete(number, policy) for number, policy in enumerate(policies)))
        await cluster.clock.advance(30)
        remaining = (await client.list(CONFIG_MAPS, "default")).items
        alive = owners[4]["metadata"]["uid"]
        assert [o["metadata"]["name"] for o in remaining if o["metadata"]["name"].startswith("owner")] == ["owner4"]
        for obj in remaining:
            owned_by = [ref["uid"] for ref in obj["metadata"].get("ownerReferences", ())]
            assert owned_by in ([], [alive]), obj["metadata"]
        check_consistency(cluster.store)


@pytest.mark.slow
async def test_same_seed_produces_identical_history() -> None:
    async def history() -> list[bytes]:
        async with Engine(ServeOptions(port=0, nodes=2, board="generic", clock="virtual", seed=7)) as cluster:
            assert isinstance(cluster.clock, VirtualClock)
            seen: list[bytes] = []
            cluster.store.subscribe(lambda event: seen.append(event.type.encode() + event.stored.raw))
            await cluster.client.create(SERVICES, "default", service("d0", {"app": "d0"}))
            clients = RandomClients(cluster, 7)
            for _ in range(5):
                await clients.run(20)
                await cluster.clock.advance(3)
            await cluster.clock.advance(60)
            return seen

    first, second = await history(), await history()
    assert len(first) > 100
    assert first == second
