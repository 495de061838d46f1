"""Test the ReplicaSet and ReplicationController controllers of the `kubernetes` profile."""

import pytest

from kube32_sim.client import BUDGETS, DEPLOYMENTS, PODS, REPLICA_SETS, REPLICATION_CONTROLLERS
from kube32_sim.features.why.causal_chain import build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex
from tests.support.objects import pod, replica_set
from tests.support.rules.deployments import (
    create,
    delete_pod,
    deploy,
    live,
    names,
    new_image,
    patch,
    rolled_out,
)
from tests.support.rules.environment import events_of, pods_of

WEB = {"app": "web"}


async def owners(env, name):
    metadata = (await env.client.get(PODS, "default", name))["metadata"]
    return [owner["name"] for owner in metadata.get("ownerReferences", ())]


@pytest.mark.parametrize("resource", [REPLICA_SETS, REPLICATION_CONTROLLERS], ids=lambda resource: resource.plural)
async def test_matching_pods_are_adopted_released_and_replaced(env, resource):
    body = replica_set("web", 2)
    if resource == REPLICATION_CONTROLLERS:
        body["spec"]["selector"] = WEB
    await env.client.create(PODS, "default", pod("stray", labels=WEB))
    await env.client.create(PODS, "default", pod("other"))
    await env.client.create(resource, "default", body)
    await env.wait(0)
    assert (await owners(env, "stray"), await owners(env, "other"), len(await live(env))) == (["web"], [], 2)
    await env.client.patch(PODS, "default", "stray", {"metadata": {"labels": None}})
    await env.wait(0)
    assert await owners(env, "stray") == ["web"], "a pod is not released during its first second"
    await env.wait(10)
    assert (await owners(env, "stray"), len(await live(env))) == ([], 2)
    status = (await env.client.get(resource, "default", "web"))["status"]
    assert status["fullyLabeledReplicas"] == status["readyReplicas"] == status["availableReplicas"] == 2
    await env.client.create(PODS, "default", pod("surplus", labels=WEB))
    await env.wait(0)
    assert "surplus" not in await names(env)
    assert [event["message"] for event in await events_of(env, "web", "SuccessfulDelete")] == ["Deleted pod: surplus"]


async def test_overlapping_replica_sets_keep_their_own_pods(env):
    for name in ("a", "b"):
        await env.client.create(REPLICA_SETS, "default", replica_set("web") | {"metadata": {"name": name}})
        await env.wait(2)
    assert [await owners(env, name) for name in await names(env)] == [["a"], ["b"]]


async def test_pods_that_the_kubelet_rejects_are_replaced_with_backoff(make_env):
    env = await make_env(scheduler_profile="kube32")
    await create(env, replicas=1, resources={"limits": {"esp32.io/gpio-99": "1"}})
    await env.wait(20)
    assert [item["status"]["phase"] for item in await pods_of(env)] == ["Failed"] * 5


async def test_recreated_deployment_adopts_its_replica_set(env):
    await deploy(env, replicas=2)
    before = await names(env)
    await env.client.delete(DEPLOYMENTS, "default", "web", options={"propagationPolicy": "Orphan"})
    await env.wait(1)
    await deploy(env, replicas=2)
    assert await names(env) == before


async def test_released_replica_set_causes_a_hash_collision(env):
    await deploy(env, replicas=1)
    (name,) = await owners(env, *await names(env))
    await env.client.patch(REPLICA_SETS, "default", name, {"metadata": {"labels": None}})
    await env.wait(2)
    assert (await rolled_out(env))["status"]["collisionCount"] == 1
    assert len(await live(env)) == 2


async def test_disruption_budget_expects_the_deployment_replicas_during_a_surge(env):
    budget = {"metadata": {"name": "b"}, "spec": {"maxUnavailable": 1, "selector": {"matchLabels": WEB}}}
    await env.client.create(BUDGETS, "default", budget)
    await deploy(env, replicas=2)
    await patch(env, {"spec": {"minReadySeconds": 60, **new_image("i:2")["spec"]}})
    await env.wait(10)
    status = (await env.client.get(BUDGETS, "default", "b"))["status"]
    assert (status["expectedPods"], status["currentHealthy"]) == (2, 3)


async def test_explanation_traces_pod_through_replica_set_to_deployment(env):
    def explain(obj):
        chain = build_causal_chain(JournalIndex(env.cluster.journal), obj["metadata"]["uid"])
        return ", ".join(f"{link.about.kind} {link.reason}" for link in chain)

    await deploy(env, replicas=1)
    (old,) = await live(env)
    await patch(env, new_image("i:2"))
    await rolled_out(env)
    (new,) = await live(env)
    assert "Deployment TemplateChanged, ReplicaSet OldTemplate, Pod ScaledDown" in explain(old)
    assert explain(new).startswith("Deployment TemplateChanged, ReplicaSet RolledOut, Pod ScaledUp")
    await delete_pod(env, new["metadata"]["name"])
    await env.wait(0)
    assert explain(*await live(env)).startswith("Pod Deleted, Pod Missing")
    for replicas in (0, 1):
        await patch(env, {"spec": {"replicas": replicas}})
        await rolled_out(env)
    assert explain(*await live(env)).startswith("Deployment Scaled, ReplicaSet ScaledUp, Pod ScaledUp")
