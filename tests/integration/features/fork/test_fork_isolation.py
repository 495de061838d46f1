"""Test that a fork shares its parent's history, but neither sees the other's later writes."""

from __future__ import annotations

import asyncio
import gc
import random
import weakref
from contextlib import suppress
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import DEPLOYMENTS, EVENTS, NAMESPACES, NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.storage.clone import clone_store
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.objects import MAPS, config_map, pod
from tests.support.scenario import template, workload
from tests.support.seeds import seeds
from tests.support.stores import check_consistency

PORT_DEPENDENT_RESOURCES = {("", "services"), ("", "endpoints"), ("discovery.k8s.io", "endpointslices")}


def dump_store(cluster: Cluster) -> dict[tuple[object, str], bytes]:
    """Return the raw bytes of every stored object."""
    store = cluster.store
    return {
        (group_resource, item.key): item.raw
        for group_resource in store.list_group_resources()
        for item in store.list(group_resource)
    }


async def churn(cluster: Cluster, rng: random.Random, steps: int, side: str) -> None:
    """Randomly create, patch and delete objects, including ones that exist in both clusters."""
    client = cluster.client
    for step in range(steps):
        name = f"{rng.choice(('both', side))}-{rng.randrange(12)}"
        match rng.randrange(6):
            case 0 | 1:
                write = client.create(MAPS, "default", config_map(name, side=side, step=str(step)))
            case 2:
                write = client.patch(MAPS, "default", name, {"data": {"side": side, "step": str(step)}})
            case 3:
                write = client.delete(MAPS, "default", name)
            case 4:
                write = client.create(PODS, "default", pod(name))
            case _:
                write = client.delete(PODS, "default", name)
        with suppress(ApiError):  # AlreadyExists or NotFound
            await write
        if rng.random() < 0.2:
            await cluster.advance(rng.choice((0.5, 7, 31)))
    await cluster.settle()


@pytest.mark.parametrize("seed", seeds(range(4)))
async def test_random_writes_do_not_cross_between_fork_and_parent(seed: int) -> None:
    rng = random.Random(seed)
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await churn(cluster, rng, 40, "both")
        async with cluster.fork() as fork:
            before = dump_store(cluster)
            await churn(fork, random.Random(seed + 100), 60, "fork")
            assert dump_store(cluster) == before
            fork_contents = dump_store(fork)
            await churn(cluster, random.Random(seed + 200), 60, "original")
            assert dump_store(fork) == fork_contents
            check_consistency(fork.store)  # type: ignore[attr-defined]
            check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_forking_does_not_change_parent_behavior() -> None:
    async def run_parent(*, forked: bool) -> dict[tuple[object, str], bytes]:
        async with Cluster(nodes=2, clock="virtual", port=0) as cluster:
            await churn(cluster, random.Random(1), 30, "x")
            if forked:
                async with cluster.fork() as fork:
                    await churn(fork, random.Random(2), 30, "y")
            await churn(cluster, random.Random(3), 30, "z")
            return {key: raw for key, raw in dump_store(cluster).items() if key[0] not in PORT_DEPENDENT_RESOURCES}

    assert await run_parent(forked=True) == await run_parent(forked=False)


async def test_forks_of_same_state_are_deterministic() -> None:
    async with Cluster(nodes=3, clock="virtual") as cluster:
        await churn(cluster, random.Random(5), 30, "both")
        async with cluster.fork("one") as first, cluster.fork("other") as second:
            results = []
            for fork in (first, second):
                await fork.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=3))
                await churn(fork, random.Random(6), 40, "fork")
                results.append(
                    {
                        location: raw
                        for location, raw in dump_store(fork).items()
                        if location[0] not in PORT_DEPENDENT_RESOURCES
                    }
                )
                await churn(cluster, random.Random(7), 10, "original")
            assert results[0] == results[1]
            names = {key for (group_resource, key) in results[0] if group_resource == ("", "pods") and "web" in key}
            assert len(names) == 3


async def test_forks_of_different_states_generate_different_uids() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        uids = set()
        for moment in range(3):
            async with cluster.fork() as fork:
                created = await fork.client.create(MAPS, "default", config_map("new"))
            uids.add(created["metadata"]["uid"])
            await cluster.client.create(MAPS, "default", config_map(f"moment-{moment}"))
        own = await cluster.client.create(MAPS, "default", config_map("new"))
        assert len(uids | {own["metadata"]["uid"]}) == 4


async def test_forked_id_generator_depends_on_parent_and_label() -> None:
    first, second = IdGenerator(), IdGenerator()
    assert first.fork("x").generate_uid() == first.fork("x").generate_uid() != first.fork("y").generate_uid()
    assert first.fork("x").generate_uid() != second.fork("x").generate_uid()
    assert (
        first.fork("x").fork("x").generate_uid()
        == first.fork("x").fork("x").generate_uid()
        != first.fork("x").generate_uid()
    )


async def test_fork_serves_watches_and_lists_from_parent_revisions() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        first = await cluster.client.create(MAPS, "default", config_map("before"))
        await cluster.client.patch(MAPS, "default", "before", {"data": {"now": "1"}})
        async with cluster.fork() as fork:
            since = first["metadata"]["resourceVersion"]
            created = await fork.client.create(MAPS, "default", config_map("after"))
            assert int(created["metadata"]["resourceVersion"]) > cluster.store.revision
            seen = []
            async with fork.client.watch(MAPS, "default", resource_version=since) as events:
                async for event in events:
                    seen.append((event.type, event.object["metadata"]["name"]))
                    if len(seen) == 2:
                        break
            assert seen == [("MODIFIED", "before"), ("ADDED", "after")]
            old = await fork.client.list(MAPS, "default", at=since)
            assert [item["metadata"]["name"] for item in old.items if "data" not in item] == ["before"]


async def test_watches_receive_only_events_of_their_own_cluster() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster, cluster.fork() as fork:
        received: dict[str, list[str]] = {"original": [], "fork": []}

        async def listen(source: Cluster, side: str) -> None:
            revision = str(source.store.revision)
            async with source.client.watch(MAPS, "default", resource_version=revision) as events:
                async for event in events:
                    received[side].append(event.object["metadata"]["name"])

        tasks = [cluster.clock.spawn(listen(cluster, "original"), "w"), fork.clock.spawn(listen(fork, "fork"), "w")]
        await cluster.settle()
        await fork.settle()
        await cluster.client.create(MAPS, "default", config_map("mine"))
        await fork.client.create(MAPS, "default", config_map("theirs"))
        await cluster.settle()
        await fork.settle()
        assert received == {"original": ["mine"], "fork": ["theirs"]}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def test_crds_are_inherited_and_then_independent(caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        things = crd_resource("things")
        crd_version = version(schema=object_schema(spec=object_schema(size={"type": "integer"})))
        await cluster.client.create(CRDS, "", definition("things", "Thing", crd_version))
        group = f"{things.group}/{things.version}"
        await cluster.client.create(things, "default", custom_object("one", "Thing", group, spec={"size": 1}))
        async with cluster.fork() as fork:
            inherited = await fork.client.get(things, "default", "one")
            assert inherited == await cluster.client.get(things, "default", "one")
            await fork.client.create(things, "default", custom_object("two", "Thing", group, spec={"size": 2}))
            await fork.client.delete(CRDS, "", f"things.{things.group}")
            with pytest.raises(ApiError):
                await fork.client.list(things, "default")
            assert [item["metadata"]["name"] for item in (await cluster.client.list(things, "default")).items] == [
                "one"
            ]
            check_consistency(fork.store)  # type: ignore[attr-defined]
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_pending_parent_work_does_not_reach_fork() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "busy"}})
        creates = [cluster.client.create(PODS, "busy", pod(f"p{number}")) for number in range(20)]
        pending = asyncio.gather(*creates)
        async with cluster.fork() as fork:
            await pending
            before = dump_store(fork)
            await cluster.advance("40s")
            assert dump_store(fork) == before
            events = {item["metadata"]["uid"] for item in (await fork.client.list(EVENTS, "busy")).items}
            assert events <= {item["metadata"]["uid"] for item in (await cluster.client.list(EVENTS, "busy")).items}


async def test_deleted_fork_leaks_no_tasks_listeners_or_store() -> None:
    async with Cluster(nodes=3, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("p"))
        await cluster.advance("30s")
        tasks = len(asyncio.all_tasks())
        listeners = cluster.store._listeners._all  # type: ignore[attr-defined]
        before = {key: len(item) for key, item in listeners.items()}
        async with cluster.fork() as fork:
            await fork.advance("60s")
            async with fork.fork() as nested:
                await nested.advance("5s")
            store = weakref.ref(fork.store)
        del fork, nested
        await asyncio.sleep(0)
        gc.collect()
        assert store() is None
        assert len(asyncio.all_tasks()) == tasks
        assert {key: len(item) for key, item in listeners.items()} == before
        assert list((await cluster.registry.virtual.list_page(_fork_resource_type(cluster), _select_all())).items) == []


def _fork_resource_type(cluster: Cluster) -> Any:
    return cluster.registry.table.get_by_path("sim.kube32.io", "v1alpha1", "forks")


def _select_all() -> Any:
    from kube32_sim.storage.watch import Selection

    return Selection()


async def test_cloned_store_shares_objects_but_not_deletions() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await cluster.client.create(MAPS, "default", config_map("shared"))
        store = cluster.store
        clone = clone_store(store, cluster.registry.table, VirtualClock(store._clock.now()))  # type: ignore
        check_consistency(clone)
        key = MAPS.group, MAPS.plural
        assert clone.get(key, "default/shared") is store.get(key, "default/shared")
        assert clone.revision == store.revision
        await clone.delete(key, "default/shared", lambda _: None)
        assert store.get(key, "default/shared") is not None
        check_consistency(store)  # type: ignore[attr-defined]
        check_consistency(clone)


async def test_node_deleted_before_kubelets_start_is_not_recreated() -> None:
    async with Cluster(nodes=2, clock="virtual") as cluster:
        await cluster.advance("20s")
        async with cluster.fork() as fork:
            await fork.client.delete(NODES, "", "esp32-node-01")
            await fork.advance("120s")
            assert [item["metadata"]["name"] for item in (await fork.client.list(NODES)).items] == ["esp32-node-02"]
        assert len((await cluster.client.list(NODES)).items) == 2
