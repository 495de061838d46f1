"""Tests for pod ownership and cascading deletion of Deployments (rules D1 and D4)."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, NAMESPACES, PODS, SERVICE_ACCOUNTS
from tests.support.objects import pod
from tests.support.rules.deployments import create, deploy, get, live, names, patch, rolled_out, web_deployment
from tests.support.rules.environment import ClusterEnv, pods_of


async def delete(env: ClusterEnv, policy: str = "") -> None:
    options = {"propagationPolicy": policy} if policy else {}
    await env.client.delete(DEPLOYMENTS, env.namespace, "web", options=options)


async def is_deleted(env: ClusterEnv) -> bool:
    current = (await env.client.list(DEPLOYMENTS, env.namespace)).items
    return "web" not in [obj["metadata"]["name"] for obj in current]


@pytest.mark.rule("D4")
@pytest.mark.all_environments
async def test_deleting_deployment_deletes_its_pods(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await delete(env)
    assert await is_deleted(env)

    async def deleted() -> bool:
        return not await pods_of(env)

    await env.until(deleted, "the pods are gone", 60)


@pytest.mark.rule("D4")
@pytest.mark.parametrize("disabled", ["garbage-collector", "deployment"])
async def test_either_controller_alone_deletes_orphaned_pods(make_env, disabled) -> None:
    env = await make_env(controllers="*")
    await deploy(env, replicas=2)
    other = await make_env(controllers=f"*,-{disabled}")
    created = await create(other, replicas=2)
    for item in await live(env):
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
async def test_foreground_deletion_waits_for_pods(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    held, _ = await names(env)
    await env.client.patch(PODS, "default", held, {"metadata": {"finalizers": ["example.com/wait"]}})
    await delete(env, "Foreground")
    await env.wait(30)
    assert [item["metadata"]["name"] for item in await pods_of(env)] == [held]
    current = await get(env)
    assert current["metadata"]["finalizers"] == ["foregroundDeletion"]
    assert current["status"]["replicas"] == 0
    await env.client.patch(PODS, "default", held, {"metadata": {"finalizers": None}})
    await env.wait(5)
    assert await pods_of(env) == []
    assert await is_deleted(env)


@pytest.mark.rule("D4", "D1")
async def test_orphaned_pods_survive_and_are_not_adopted(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    orphans = await names(env)
    await delete(env, "Orphan")
    await env.wait(30)
    assert await is_deleted(env)
    assert await names(env) == orphans
    assert [item["metadata"].get("ownerReferences") for item in await live(env)] == [None, None]
    await deploy(env, replicas=2)
    assert len(await names(env)) == 4
    await delete(env)
    await env.wait(30)
    assert await names(env) == orphans


@pytest.mark.rule("D4", "D1")
async def test_recreated_deployment_ignores_old_terminating_pods(env) -> None:
    await deploy(env, replicas=2)
    held, old = await names(env)
    await env.client.patch(PODS, "default", held, {"metadata": {"finalizers": ["example.com/wait"]}})
    await delete(env)
    await create(env, replicas=1, image="i:2")
    await env.wait(1)
    current = await get(env)
    assert (current["status"]["unavailableReplicas"], current["status"]["replicas"]) == (1, 1)
    await rolled_out(env)
    remaining = [item["metadata"]["name"] for item in await pods_of(env)]
    assert held in remaining
    assert old not in remaining
    assert len(remaining) == 2


def pod_with_owner(pod_name: str, **owner: Any) -> JsonObject:
    """Build a pod with the Deployment's labels and a modified owner reference."""
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "x", "controller": True}
    return pod(pod_name, labels={"app": "web"}, ownerReferences=[reference | owner])


@pytest.mark.rule("D1")
async def test_pods_with_matching_labels_are_not_adopted(env: ClusterEnv) -> None:
    await create(env, replicas=1)
    await env.client.create(PODS, "default", pod("alone", labels={"app": "web"}))
    account = await env.client.get(SERVICE_ACCOUNTS, "default", "default")
    config = {"apiVersion": "v1", "kind": "ServiceAccount", "name": "default", "uid": account["metadata"]["uid"]}
    await env.client.create(PODS, "default", pod_with_owner("accounts", **config))
    await env.wait(20)
    status = (await get(env))["status"]
    assert (status["replicas"], status["readyReplicas"]) == (1, 1)
    assert {"alone", "accounts"} < set(await names(env))
    await patch(env, {"spec": {"replicas": 0}})
    await env.wait(20)
    assert await names(env) == ["accounts", "alone"]
    assert "ownerReferences" not in (await env.client.get(PODS, "default", "alone"))["metadata"]


@pytest.mark.rule("D1", "D4")
@pytest.mark.parametrize(
    "wrong", [{"uid": "gone"}, {"name": "wbe"}, {"kind": "DaemonSet"}], ids=["uid", "name", "kind"]
)
async def test_pod_with_dangling_owner_is_deleted_without_affecting_others(env, wrong) -> None:
    created = await deploy(env, replicas=2)
    before = await names(env)
    await env.client.create(PODS, "default", pod_with_owner("stray", **{"uid": created["metadata"]["uid"], **wrong}))
    await env.wait(40)
    assert await names(env) == before


@pytest.mark.rule("D1", "D4")
async def test_cross_namespace_owner_reference_is_treated_as_dangling(env: ClusterEnv) -> None:
    created = await deploy(env, replicas=2)
    before = await names(env)
    await env.client.create(NAMESPACES, "", {"metadata": {"name": "elsewhere"}})
    await env.client.create(PODS, "elsewhere", pod_with_owner("stray", uid=created["metadata"]["uid"]))
    await env.wait(40)
    assert await names(env) == before
    assert await pods_of(env, "elsewhere") == []


@pytest.mark.rule("D1")
async def test_ownership_uses_references_not_labels(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    first, _ = before = await names(env)
    await env.client.patch(PODS, "default", first, {"metadata": {"labels": {"app": "debug"}}})
    await env.wait(20)
    assert sorted(item["metadata"]["name"] for item in await pods_of(env)) == before
    assert (await get(env))["status"]["readyReplicas"] == 2
    await env.client.patch(PODS, "default", first, {"metadata": {"ownerReferences": None}})
    await env.wait(20)
    assert len(await pods_of(env)) == 3, "a disowned pod is replaced"
    assert len(await live(env)) == 2


@pytest.mark.rule("D4")
async def test_deleting_namespace_deletes_deployment_pods(env: ClusterEnv) -> None:
    await env.client.create(NAMESPACES, "", {"metadata": {"name": "short"}})
    await env.client.create(DEPLOYMENTS, "short", web_deployment(3))
    await env.wait(20)
    assert len(await pods_of(env, "short")) == 3
    await env.client.delete(NAMESPACES, "", "short")
    await env.wait(60)
    assert await pods_of(env, "short") == []
    with pytest.raises(ApiError):
        await env.client.get(NAMESPACES, "", "short")
