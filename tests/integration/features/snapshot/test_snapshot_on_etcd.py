"""Test loading snapshots into an etcd-backed cluster, including concurrent writes."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.importer.transaction import BATCH_SIZE
from kube32_sim.storage.etcd.store import EtcdStore
from kube32_sim.storage.interface import StoreUnavailableError
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.objects import manifest, namespaced_config_map, with_metadata
from tests.support.snapshots import KIND, load_files, load_objects, owner_reference, save_all
from tests.support.waiting import WAIT_TIMEOUT, eventually

LEASES = ("coordination.k8s.io", "leases")


async def test_leader_runs_loaded_nodes_and_objects_persist(etcd: Etcd) -> None:
    store = f"etcd://127.0.0.1:{etcd.port}/snapshots"
    async with Engine(nodes=0, store=store) as cluster:
        assert (await load_files(cluster, KIND)).loaded == 48

        def renewed() -> bool:
            lease = cluster.store.get(LEASES, "kube-node-lease/kind-worker")
            return lease is not None and lease.get_object()["spec"]["renewTime"] > "2026-03-03"

        await eventually(renewed, "the lease of a loaded node is renewed")
        pods = {pod["metadata"]["name"] for pod in (await cluster.client.list(PODS, "kube-system")).items}
        assert {"kube-proxy-vvvvv", "kube-proxy-wwwww", "kube-proxy-xxxxx"} <= pods
        await load_objects(cluster, [namespaced_config_map("late")])
    async with Engine(nodes=0, store=store, controllers="none") as cluster:
        saved = {(obj["kind"], obj["metadata"]["name"]) for obj in await save_all(cluster) if obj["kind"] != "Snapshot"}
        assert {("Oven", "first"), ("ConfigMap", "late")} <= saved


ACCOUNTS, MAPS = ("", "serviceaccounts"), ("", "configmaps")
ACCOUNT = with_metadata(manifest("ServiceAccount", "default"), namespace="default", uid="of-the-snapshot")


def inject_concurrent_create(monkeypatch: pytest.MonkeyPatch, key: str, times: int = 1) -> None:
    """Simulate another client that creates `key` just before each of the next `times` attempts to store it."""
    create, remaining = EtcdStore.create, times

    async def create_late(store: EtcdStore, group_resource: Any, requested_key: str, obj: JsonObject) -> Any:
        nonlocal remaining
        if requested_key == key and remaining:
            remaining -= 1
            metadata = {**obj["metadata"], "uid": f"of-others-{remaining}"}
            await create(store, group_resource, requested_key, {**obj, "metadata": metadata})
        return await create(store, group_resource, requested_key, obj)

    monkeypatch.setattr(EtcdStore, "create", create_late)


def uid(cluster: Engine, group_resource: tuple[str, str], key: str) -> str:
    stored = cluster.store.get(group_resource, key)
    return stored.uid if stored is not None else ""


@pytest.mark.parametrize("times", [1, 3])
@pytest.mark.slow
async def test_concurrently_created_default_service_account_is_replaced(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch, times: int
) -> None:
    async with Engine(nodes=0, store=etcd.url + fresh_prefix(), controllers="none") as cluster:
        inject_concurrent_create(monkeypatch, "default/default", times)
        assert (await load_objects(cluster, [ACCOUNT, namespaced_config_map("a")])).loaded == 2
        assert uid(cluster, ACCOUNTS, "default/default") == "of-the-snapshot"


@pytest.mark.parametrize(
    ("policy", "expected_uid"), [("Skip", "of-others-0"), pytest.param("Replace", "mine", marks=pytest.mark.slow)]
)
async def test_concurrent_create_follows_conflict_policy(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch, policy: str, expected_uid: str
) -> None:
    child = namespaced_config_map("child", ownerReferences=[owner_reference("a", "mine")])
    async with Engine(nodes=0, store=etcd.url + fresh_prefix(), controllers="none") as cluster:
        inject_concurrent_create(monkeypatch, "default/a")
        result = await load_objects(cluster, [namespaced_config_map("a", uid="mine"), child], on_conflict=policy)
        assert uid(cluster, MAPS, "default/a") == expected_uid
        assert result.notes == ["ConfigMap: skipped 1 object written by another client during the import"] * (
            policy == "Skip"
        )
        stored = cluster.store.get(MAPS, "default/child")
        assert stored is not None
        assert stored.owners == (expected_uid,)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["Skip", "Replace"])
async def test_interrupted_load_explains_how_to_resume(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch, policy: str
) -> None:
    objects = [namespaced_config_map("a", uid="a"), namespaced_config_map("b", uid="b"), ACCOUNT]
    objects += [namespaced_config_map(f"late-{n}", uid=n, ownerReferences=[owner_reference("b", "b")]) for n in "12"]
    async with Engine(nodes=0, store=etcd.url + fresh_prefix(), controllers="none") as cluster:
        with monkeypatch.context() as patched:
            inject_concurrent_create(patched, "default/a")
            with pytest.raises(ApiError) as raised:
                await load_objects(cluster, objects)
        assert raised.value.message == (
            'Operation cannot be fulfilled on configmaps "default/a": ConfigMap default/a was written by another '
            "client during the import; 2 objects were loaded; to load the rest, retry and use --on-conflict skip "
            "to keep existing objects, or --on-conflict replace to overwrite them"
        )
        assert uid(cluster, MAPS, "default/b") == "b"
        await load_objects(cluster, objects, on_conflict=policy)
        assert uid(cluster, MAPS, "default/a") == ("a" if policy == "Replace" else "of-others-0")
        assert [uid(cluster, MAPS, f"default/late-{n}") for n in "12"] == ["1", "2"]


@pytest.mark.slow
async def test_load_that_loses_lease_explains_how_to_resume(etcd: Etcd, monkeypatch: pytest.MonkeyPatch) -> None:
    objects = [namespaced_config_map(f"map-{n}", uid=f"{n}") for n in range(100)]
    async with Engine(nodes=0, store=etcd.url + fresh_prefix(), controllers="none") as cluster:
        await load_objects(cluster, [namespaced_config_map("first")])
        before = cluster.store.count(MAPS)

        async def lose_lease(work: Callable[[], Coroutine[Any, Any, Any]]) -> None:
            task = asyncio.create_task(work())
            await eventually(lambda: cluster.store.count(MAPS) > before + BATCH_SIZE, "the first batch is stored")
            task.cancel()
            await asyncio.wait([task])
            raise StoreUnavailableError("the lease was lost")

        with monkeypatch.context() as patched:
            patched.setattr(cluster.loops.candidate, "run_exclusive", lose_lease)
            with pytest.raises(ApiError, match=r"the lease was lost; [1-9]\d* objects were loaded; to load "):
                await load_objects(cluster, objects)
        await load_objects(cluster, objects, on_conflict="Skip")
        assert cluster.store.count(MAPS) == before + len(objects)


@pytest.mark.parametrize("policy", ["Skip", "Replace"])
@pytest.mark.slow
async def test_partial_cluster_load_can_be_resumed_with_controllers_running(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch, policy: str
) -> None:
    async with Engine(nodes=0, store=etcd.url + fresh_prefix()) as cluster:
        with monkeypatch.context() as patched:
            inject_concurrent_create(patched, "shop/settings")
            with pytest.raises(ApiError, match="to load the rest"):
                await load_files(cluster, KIND)

        async def has_one_proxy_per_node() -> bool:
            pods = (await cluster.client.list(PODS, "kube-system", label_selector="k8s-app=kube-proxy")).items
            return sum("deletionTimestamp" not in pod["metadata"] for pod in pods) == 4

        # The DaemonSet was loaded without its pods. Its controller replaces them, and later deletes the duplicates.
        await eventually(has_one_proxy_per_node, "the DaemonSet creates its own pods")
        revision = (await cluster.client.list(PODS)).resource_version
        await load_files(cluster, KIND, on_conflict=policy)
        names = {(obj["kind"], obj["metadata"]["name"]) for obj in (await save_all(cluster))[1:]}
        assert {("Oven", "first"), ("Pod", "etcd-kind-control-plane"), ("Node", "kind-worker")} <= names
        async with (
            asyncio.timeout(WAIT_TIMEOUT),
            cluster.client.watch(
                PODS, resource_version=revision, field_selector="metadata.name=kube-proxy-vvvvv"
            ) as events,
        ):
            assert (await anext(events)).type == "ADDED"
        await eventually(has_one_proxy_per_node, "the DaemonSet deletes the duplicates")
