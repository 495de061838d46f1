"""Test concurrent scheduling and Service allocation by two servers that share one etcd."""

import asyncio
from collections.abc import AsyncIterator, Sequence

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.registry import registry
from kube32_sim.apiserver.registry.binding import SCHEDULER_USER
from kube32_sim.client import CONFIG_MAPS, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.objects import config_map, sized_pod
from tests.support.waiting import eventually

NAMES = ("board-0", "board-1")
PODS_PER_NODE = 4


@pytest_asyncio.fixture
async def clusters(etcd: Etcd) -> AsyncIterator[list[Engine]]:
    """Two servers with schedulers but no kubelets, so that bound pods do not change."""
    store = f"{etcd.url}{fresh_prefix()}"
    async with (
        Engine(store=store, nodes=0, controllers="scheduler", reconcile_interval=0.05) as first,
        Engine(store=store, nodes=0, controllers="scheduler", reconcile_interval=0.05) as second,
    ):
        yield [first, second]


async def add_node(cluster: Engine, name: str) -> None:
    await cluster.client.create(NODES, "", {"metadata": {"name": name}})
    node = await cluster.client.get(NODES, "", name)
    status = {
        "capacity": {"memory": f"{PODS_PER_NODE * 100}Ki", "pods": "110"},
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    await cluster.client.update(NODES, "", {**node, "status": status}, subresource="status")


def pods_by_node(cluster: Engine) -> dict[str, list[str]]:
    pods: dict[str, list[str]] = {name: [] for name in NAMES}
    for stored in cluster.store.list_unordered(("", "pods")):
        if stored.get_field_value("spec.nodeName"):
            pods[stored.get_field_value("spec.nodeName")].append(stored.name)
    return pods


def pod_counts(cluster: Engine) -> Sequence[int]:
    return [len(pods) for pods in pods_by_node(cluster).values()]


@pytest.mark.slow
async def test_concurrent_schedulers_do_not_overcommit_nodes(clusters: list[Engine]) -> None:
    peak = [0]

    def record_peak(event: object) -> None:
        peak[0] = max(peak[0], *pod_counts(clusters[0]))

    clusters[0].store.subscribe(record_peak, [("", "pods")])
    await add_node(clusters[0], NAMES[0])
    await eventually(lambda: clusters[1].store.count(("", "nodes")) == 1, "the second server sees the node")
    await asyncio.gather(
        *(
            cluster.client.create(PODS, "default", sized_pod(f"p{index}-{n}", "100Ki"))
            for n in range(8)
            for index, cluster in enumerate(clusters)
        )
    )
    assert pod_counts(clusters[0]) == [PODS_PER_NODE, 0]
    await add_node(clusters[1], NAMES[1])  # both schedulers now race to bind the pending pods
    await eventually(lambda: pod_counts(clusters[0]) == [PODS_PER_NODE, PODS_PER_NODE], "the second node is full")
    for name in pods_by_node(clusters[0])[NAMES[0]]:
        await clusters[0].client.delete(PODS, "default", name, options={"gracePeriodSeconds": 0})
    await eventually(lambda: pod_counts(clusters[0]) == [PODS_PER_NODE, PODS_PER_NODE], "the freed capacity is reused")
    assert peak[0] == PODS_PER_NODE


async def test_binding_rechecks_fit_only_for_scheduler_user(clusters: list[Engine]) -> None:
    await add_node(clusters[0], NAMES[0])
    for number in range(PODS_PER_NODE + 1):
        await clusters[0].client.create(PODS, "default", sized_pod(f"p{number}", "100Ki"))
    last = f"p{PODS_PER_NODE}"
    binding = {"metadata": {"name": last}, "target": {"kind": "Node", "name": NAMES[0]}}
    scheduler = clusters[0].client.with_identity("kube-scheduler", User(SCHEDULER_USER, "", ("system:authenticated",)))
    with pytest.raises(ApiError, match='does not fit on node "board-0": Insufficient memory') as raised:
        await scheduler.create(PODS, "default", dict(binding), subresource="binding", name=last)
    assert raised.value.code == 409
    await clusters[0].client.create(PODS, "default", dict(binding), subresource="binding", name=last)
    assert pod_counts(clusters[0])[0] == PODS_PER_NODE + 1, "bindings by other users are not checked"


async def test_node_ports_and_cluster_ips_are_allocated_once(clusters: list[Engine]) -> None:
    async def expose(cluster: Engine, name: str) -> str:
        spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30000 + int(name[1:]) % 5}]}
        service = {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        try:
            created = await cluster.client.create(SERVICES, "default", service)
        except ApiError as error:
            if error.code != 422:
                raise
            return ""
        return created["spec"]["clusterIP"]

    addresses = await asyncio.gather(*(expose(clusters[n % 2], f"s{n}") for n in range(30)))
    allocated = [address for address in addresses if address]
    assert len(allocated) == len(set(allocated)) == 5, "each node port once"
    await eventually(lambda: clusters[0].store.revision == clusters[1].store.revision, "both servers are in sync")
    stored_addresses = {stored.name for stored in clusters[1].store.list(("networking.k8s.io", "ipaddresses"))}
    assert set(allocated) <= stored_addresses


async def test_concurrent_patches_from_both_servers_all_succeed(
    clusters: list[Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registry, "MAX_ATTEMPTS", 1)  # It does not limit updates that need no webhook or policy.
    await clusters[0].client.create(CONFIG_MAPS, "default", config_map("shared"))
    keys = [f"key{number}" for number in range(20)]
    await asyncio.gather(
        *(
            clusters[number % 2].client.patch(CONFIG_MAPS, "default", "shared", {"data": {key: "1"}})
            for number, key in enumerate(keys)
        )
    )
    result = await clusters[0].client.patch(CONFIG_MAPS, "default", "shared", {})
    assert result["data"].keys() == set(keys)


@pytest.mark.slow
async def test_update_is_not_rejected_because_of_an_outdated_cache(
    clusters: list[Engine], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = clusters[0]
    await cluster.client.create(CONFIG_MAPS, "default", config_map("shared"))
    outdated = cluster.store.get(("", "configmaps"), "default/shared")
    latest = await cluster.client.patch(CONFIG_MAPS, "default", "shared", {"data": {"a": "1"}})
    get = cluster.store.get
    answers = [outdated, outdated]  # for the size estimate and the first attempt

    def get_outdated(group_resource: tuple[str, str], key: str) -> object:
        return answers.pop() if key == "default/shared" and answers else get(group_resource, key)

    monkeypatch.setattr(cluster.store, "get", get_outdated)
    updated = await cluster.client.update(CONFIG_MAPS, "default", {**latest, "data": {"a": "2"}})
    assert not answers
    assert updated["data"] == {"a": "2"}
