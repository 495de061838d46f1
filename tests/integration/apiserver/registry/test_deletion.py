"""Test finalizers, graceful pod deletion, deletecollection and concurrent deletes."""

import asyncio
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, NODES, PODS, Client
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import list_names, patch_pod_status
from tests.support.objects import config_map, node, pod, with_metadata
from tests.support.stores import check_consistency
from tests.support.webhook import expect_api_error


async def is_deleted(client: Client, name: str, resource: Any = CONFIG_MAPS) -> bool:
    listed = await client.list(resource, "default", field_selector=f"metadata.name={name}")
    return not listed.items


async def test_object_remains_until_last_finalizer_is_removed(cluster: Engine) -> None:
    client = cluster.client
    await client.create(
        CONFIG_MAPS, "default", with_metadata(config_map("a"), finalizers=["x.example/one", "x.example/two"])
    )
    start = cluster.store.revision
    await client.delete(CONFIG_MAPS, "default", "a")
    marked = await client.get(CONFIG_MAPS, "default", "a")
    assert marked["metadata"]["deletionTimestamp"] == cluster.clock.now_rfc3339()
    assert marked["metadata"]["deletionGracePeriodSeconds"] == 0
    revision = cluster.store.revision
    await client.delete(CONFIG_MAPS, "default", "a")
    assert cluster.store.revision == revision  # a repeated delete is a no-op
    await client.patch(CONFIG_MAPS, "default", "a", {"metadata": {"finalizers": ["x.example/two"]}})
    last = await client.patch(CONFIG_MAPS, "default", "a", {"metadata": {"finalizers": None}})
    assert "finalizers" not in last["metadata"]
    assert await is_deleted(client, "a")
    events = cluster.store.list_events_since(CONFIG_MAPS.group_resource, start)
    assert [event.type for event in events] == ["MODIFIED", "MODIFIED", "DELETED"]


@pytest.mark.parametrize(("policy", "finalizer"), [("Foreground", "foregroundDeletion"), ("Orphan", "orphan")])
async def test_propagation_policy_sets_finalizer(cluster: Engine, policy: str, finalizer: str) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    marked = await cluster.client.delete(CONFIG_MAPS, "default", "a", options={"propagationPolicy": policy})
    assert marked["metadata"]["finalizers"] == [finalizer]
    assert await cluster.client.delete(CONFIG_MAPS, "default", "a") == marked, "the first policy still applies"
    response = await cluster.client.delete(CONFIG_MAPS, "default", "a", options={"propagationPolicy": "Background"})
    assert response["kind"] == "Status"
    assert await is_deleted(cluster.client, "a")


async def bound_pod(cluster: Engine, **spec: Any) -> JsonObject:
    await cluster.client.create(NODES, "", node("n1"))
    return await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "n1", **spec}))


async def test_bound_pod_gets_its_grace_period(cluster: Engine) -> None:
    await bound_pod(cluster, terminationGracePeriodSeconds=40)
    marked = await cluster.client.delete(PODS, "default", "p")
    assert marked["metadata"]["deletionGracePeriodSeconds"] == 40
    assert marked["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:40Z"
    assert marked["metadata"]["generation"] == 2
    await patch_pod_status(cluster, "p", phase="Running")  # An update must not end the grace period.
    assert not await is_deleted(cluster.client, "p", PODS)


async def test_grace_period_can_only_be_shortened(cluster: Engine) -> None:
    await bound_pod(cluster)
    client = cluster.client
    await client.delete(PODS, "default", "p")
    await cluster.clock.advance(3)  # type: ignore[attr-defined]
    shorter = await client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 10})
    assert shorter["metadata"]["deletionGracePeriodSeconds"] == 10
    assert shorter["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:10Z"
    before = cluster.store.revision
    for options in ({"gracePeriodSeconds": 20}, {"gracePeriodSeconds": 10}, None):
        same = await client.delete(PODS, "default", "p", options=options)
        assert same["metadata"] == shorter["metadata"]
    assert cluster.store.revision == before
    await client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert await is_deleted(client, "p", PODS)


@pytest.mark.parametrize(("requested", "granted"), [(10, 10), (9, 1), (-1, 1)])
async def test_shortened_grace_period_never_ends_in_the_past(cluster: Engine, requested: int, granted: int) -> None:
    await bound_pod(cluster)
    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(10)
    shorter = await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": requested})
    assert shorter["metadata"]["deletionGracePeriodSeconds"] == granted
    assert shorter["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:10Z"


async def test_force_delete_waits_for_finalizers(cluster: Engine) -> None:
    created = await bound_pod(cluster)
    await cluster.client.patch(PODS, "default", "p", {"metadata": {"finalizers": ["x.example/one"]}})
    await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    held = await cluster.client.get(PODS, "default", "p")
    assert held["metadata"]["uid"] == created["metadata"]["uid"]
    await cluster.client.patch(PODS, "default", "p", {"metadata": {"finalizers": []}})
    assert await is_deleted(cluster.client, "p", PODS)


async def test_deletion_timestamp_is_capped_at_year_9999(cluster: Engine) -> None:
    await bound_pod(cluster)
    marked = await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 2**62})
    assert marked["metadata"]["deletionTimestamp"] == "9999-12-31T23:59:59Z"
    await cluster.clock.advance(5)  # type: ignore[attr-defined]
    shorter = await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 10})
    assert shorter["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:15Z"


async def test_deletecollection_skips_objects_deleted_or_created_after_listing(cluster: Engine) -> None:
    client, group_resource = cluster.client, ("", "configmaps")
    for name in "abc":
        await client.create(CONFIG_MAPS, "default", config_map(name))
    listed = cluster.store.list(group_resource, "default")
    await client.delete(CONFIG_MAPS, "default", "a")
    await client.delete(CONFIG_MAPS, "default", "b")
    await client.create(CONFIG_MAPS, "default", config_map("b", new="yes"))
    await client.create(CONFIG_MAPS, "default", config_map("d"))
    await client.patch(CONFIG_MAPS, "default", "c", {"data": {"changed": "meanwhile"}})
    await cluster.registry.delete_collection(write_request(cluster, CONFIG_MAPS), listed, DeleteOptions())
    assert await list_names(cluster, CONFIG_MAPS, "default") == ["b", "d"]


async def test_deletecollection_enforces_preconditions(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    listed = cluster.store.list(("", "configmaps"), "default")
    for options in (DeleteOptions(uid="other"), DeleteOptions(resource_version="1")):
        delete = cluster.registry.delete_collection(write_request(cluster, CONFIG_MAPS), listed, options)
        assert (await expect_api_error(delete)).reason == "Conflict"
    assert not await is_deleted(cluster.client, "a")


async def test_deletecollection_deletes_bound_pods_gracefully(cluster: Engine) -> None:
    await bound_pod(cluster)
    await cluster.client.create(PODS, "default", pod("unbound"))
    listed = cluster.store.list(("", "pods"), "default")
    await cluster.registry.delete_collection(
        write_request(cluster, PODS), listed, DeleteOptions(grace_period_seconds=7)
    )
    remaining = (await cluster.client.list(PODS, "default")).items
    assert [(p["metadata"]["name"], p["metadata"]["deletionGracePeriodSeconds"]) for p in remaining] == [("p", 7)]


async def test_concurrent_writes_and_deletes_produce_consistent_events(cluster: Engine) -> None:
    client = cluster.client
    start = cluster.store.revision

    async def write(number: int) -> None:
        for step in range(30):
            name = f"m{(number + step) % 3}"
            try:
                if (number + step) % 4 == 0:
                    await client.delete(CONFIG_MAPS, "default", name)
                elif (number + step) % 4 == 1:
                    await client.create(CONFIG_MAPS, "default", config_map(name))
                else:
                    await client.patch(CONFIG_MAPS, "default", name, {"data": {f"k{number}": str(step)}})
            except ApiError as error:
                if error.code not in (404, 409):
                    raise
            await asyncio.sleep(0)

    await asyncio.gather(*(write(number) for number in range(8)))
    check_consistency(cluster.store)
    alive: set[str] = set()
    for event in cluster.store.list_events_since(("", "configmaps"), start):
        name = event.stored.name
        assert (name in alive) == (event.type != "ADDED")
        if event.type == "DELETED":
            alive.discard(name)
        else:
            alive.add(name)
    assert alive == {stored.name for stored in cluster.store.list(("", "configmaps"))}


@pytest.mark.parametrize("condition", [DeleteOptions(uid=""), DeleteOptions(resource_version="")])
async def test_empty_precondition_never_matches(cluster: Engine, condition: DeleteOptions) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    error = await expect_api_error(cluster.registry.delete(write_request(cluster, CONFIG_MAPS, "a"), condition))
    assert error.code == 409
    assert "in the precondition ()" in error.message
