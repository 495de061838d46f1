"""Tests for pod ownership and cascading deletion of Deployments (rules D1 and D4)."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, NAMESPACES, PODS, Resource
from tests.integration.rules.deployments import create, deployment, get, live, names, patch, rolled_out
from tests.integration.rules.world import World, pods_of
from tests.support.objects import pod


async def delete(world: World, policy: str = "") -> None:
    options = {"propagationPolicy": policy} if policy else {}
    await world.client.delete(DEPLOYMENTS, world.namespace, "web", options=options)


async def is_deleted(world: World) -> bool:
    current = (await world.client.list(DEPLOYMENTS, world.namespace)).items
    return "web" not in [obj["metadata"]["name"] for obj in current]


@pytest.mark.rule("D4")
@pytest.mark.everywhere
async def test_d4_deleting_deployment_deletes_its_pods(world: World) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    await delete(world)
    assert await is_deleted(world)

    async def deleted() -> bool:
        return not await pods_of(world)

    await world.until(deleted, "the pods are gone", 60)


@pytest.mark.rule("D4")
@pytest.mark.parametrize("disabled", ["garbage-collector", "deployment"])
async def test_d4_either_controller_alone_deletes_orphaned_pods(make_world, disabled) -> None:
    world = await make_world(controllers="*")
    await create(world, deployment(2))
    await rolled_out(world)
    other = await make_world(controllers=f"*,-{disabled}")
    created = await create(other, deployment(2))
    for item in await live(world):
        owner = item["metadata"]["ownerReferences"][0] | {"uid": created["metadata"]["uid"]}
        metadata = {key: item["metadata"][key] for key in ("name", "labels")}
        await other.client.create(
            PODS, "default", {"metadata": metadata | {"ownerReferences": [owner]}, "spec": item["spec"]}
        )
    await other.wait(10)
    await delete(other)
    await other.wait(60)
    assert await pods_of(other) == []


@pytest.mark.rule("D4")
async def test_d4_foreground_deletion_waits_for_pods(world: World) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    held, _ = await names(world)
    await world.client.patch(PODS, "default", held, {"metadata": {"finalizers": ["example.com/wait"]}})
    await delete(world, "Foreground")
    await world.wait(30)
    assert [item["metadata"]["name"] for item in await pods_of(world)] == [held]
    current = await get(world)
    assert current["metadata"]["finalizers"] == ["foregroundDeletion"]
    assert current["status"]["terminatingReplicas"] == 1
    await world.client.patch(PODS, "default", held, {"metadata": {"finalizers": None}})
    await world.wait(5)
    assert await pods_of(world) == []
    assert await is_deleted(world)


@pytest.mark.rule("D4", "D1")
async def test_d4_orphaned_pods_survive_and_are_not_adopted(world: World) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    orphans = await names(world)
    await delete(world, "Orphan")
    await world.wait(30)
    assert await is_deleted(world)
    assert await names(world) == orphans
    assert [item["metadata"].get("ownerReferences") for item in await live(world)] == [None, None]
    await create(world, deployment(2))
    await rolled_out(world)
    assert len(await names(world)) == 4
    await delete(world)
    await world.wait(30)
    assert await names(world) == orphans


@pytest.mark.rule("D4", "D1")
async def test_d4_recreated_deployment_ignores_old_terminating_pods(world) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    held, old = await names(world)
    await world.client.patch(PODS, "default", held, {"metadata": {"finalizers": ["example.com/wait"]}})
    await delete(world)
    await create(world, deployment(1, image="i:2"))
    await world.wait(1)
    current = await get(world)
    assert current["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"
    assert (current["status"]["unavailableReplicas"], current["status"]["terminatingReplicas"]) == (1, 0)
    await rolled_out(world)
    remaining = [item["metadata"]["name"] for item in await pods_of(world)]
    assert held in remaining
    assert old not in remaining
    assert len(remaining) == 2


def pod_with_owner(pod_name: str, **owner: Any) -> JsonObject:
    """Build a pod with the Deployment's labels and a modified owner reference."""
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "x", "controller": True}
    return pod(pod_name, labels={"app": "web"}, ownerReferences=[reference | owner])


@pytest.mark.rule("D1")
async def test_d1_pods_with_matching_labels_are_not_adopted(world: World) -> None:
    await create(world, deployment(1))
    await world.client.create(PODS, "default", pod("alone", labels={"app": "web"}))
    config = {"apiVersion": "v1", "kind": "ServiceAccount", "name": "default", "uid": await service_account_uid(world)}
    await world.client.create(PODS, "default", pod_with_owner("accounts", **config))
    await world.wait(20)
    status = (await get(world))["status"]
    assert (status["replicas"], status["readyReplicas"]) == (1, 1)
    assert {"alone", "accounts"} < set(await names(world))
    await patch(world, {"spec": {"replicas": 0}})
    await world.wait(20)
    assert await names(world) == ["accounts", "alone"]
    assert "ownerReferences" not in (await world.client.get(PODS, "default", "alone"))["metadata"]


async def service_account_uid(world: World) -> str:
    current = await world.client.get(Resource("", "v1", "serviceaccounts"), "default", "default")
    uid: str = current["metadata"]["uid"]
    return uid


@pytest.mark.rule("D1", "D4")
@pytest.mark.parametrize(
    "wrong", [{"uid": "gone"}, {"name": "wbe"}, {"kind": "DaemonSet"}], ids=["uid", "name", "kind"]
)
async def test_d4_pod_with_dangling_owner_is_deleted_without_affecting_others(world, wrong) -> None:
    created = await create(world, deployment(2))
    await rolled_out(world)
    before = await names(world)
    await world.client.create(PODS, "default", pod_with_owner("stray", **{"uid": created["metadata"]["uid"], **wrong}))
    await world.wait(40)
    assert await names(world) == before


@pytest.mark.rule("D1", "D4")
async def test_d4_cross_namespace_owner_reference_is_treated_as_dangling(world: World) -> None:
    created = await create(world, deployment(2))
    await rolled_out(world)
    before = await names(world)
    await world.client.create(NAMESPACES, "", {"metadata": {"name": "elsewhere"}})
    await world.client.create(PODS, "elsewhere", pod_with_owner("stray", uid=created["metadata"]["uid"]))
    await world.wait(40)
    assert await names(world) == before
    assert await pods_of(world, "elsewhere") == []


@pytest.mark.rule("D1")
async def test_d1_ownership_uses_references_not_labels(world: World) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    first, _ = before = await names(world)
    await world.client.patch(PODS, "default", first, {"metadata": {"labels": {"app": "debug"}}})
    await world.wait(20)
    assert sorted(item["metadata"]["name"] for item in await pods_of(world)) == before
    assert (await get(world))["status"]["readyReplicas"] == 2
    await world.client.patch(PODS, "default", first, {"metadata": {"ownerReferences": None}})
    await world.wait(20)
    assert len(await pods_of(world)) == 3, "a disowned pod is replaced"
    assert len(await live(world)) == 2


@pytest.mark.rule("D4")
async def test_d4_deleting_namespace_deletes_deployment_pods(world: World) -> None:
    await world.client.create(NAMESPACES, "", {"metadata": {"name": "short"}})
    await world.client.create(DEPLOYMENTS, "short", deployment(3))
    await world.wait(20)
    assert len(await pods_of(world, "short")) == 3
    await world.client.delete(NAMESPACES, "", "short")
    await world.wait(60)
    assert await pods_of(world, "short") == []
    with pytest.raises(ApiError):
        await world.client.get(NAMESPACES, "", "short")
