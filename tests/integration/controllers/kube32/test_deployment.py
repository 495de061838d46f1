"""Tests for Deployment pod creation and scale-down order."""

import re

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, EVENTS, NODES, PODS, REPLICA_SETS
from tests.support.objects import pod
from tests.support.rules import workloads
from tests.support.rules.deployments import (
    HASH,
    TOO_LARGE,
    create,
    delete_pod,
    deploy,
    get,
    live,
    names,
    new_image,
    patch,
    rolled_out,
    web_deployment,
)
from tests.support.rules.environment import ClusterEnv, MakeEnv, events_of, pods_of
from tests.support.rules.scheduling import add_node, patch_pod_status
from tests.support.rules.workloads import HOSTNAME, controller_reference, daemonset, get_daemonset, pod_names

READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


@pytest.mark.rule("D1", "D2")
@pytest.mark.all_environments
async def test_deleted_pod_is_replaced_within_one_interval(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    first, second = await names(env)
    await delete_pod(env, first)

    async def replaced() -> list[str] | None:
        current = await names(env)
        return current if len(current) == 2 else None

    remaining = await env.until(replaced, "there are two pods again", env.timings.reconcile)
    assert second in remaining
    assert first not in remaining
    await rolled_out(env)


@pytest.mark.rule("D1")
async def test_deployment_is_reconciled_every_second(env: ClusterEnv) -> None:
    await env.wait(0.25)
    await create(env, replicas=1)
    await env.wait(0.5)
    assert await names(env) == []
    await env.wait(0.25)
    (name,) = await names(env)
    await delete_pod(env, name)
    await env.wait(0.75)
    assert await names(env) == []
    await env.wait(0.25)
    assert len(await names(env)) == 1


@pytest.mark.rule("D1")
async def test_reconcile_interval_is_configurable(make_env) -> None:
    env = await make_env(reconcile_interval=5)
    await env.wait(1)
    await create(env, replicas=1)
    await env.wait(3.5)
    assert await names(env) == []
    await env.wait(0.5)
    assert len(await names(env)) == 1


@pytest.mark.rule("D2", "N13")
async def test_pods_get_template_metadata_hash_label_and_owner(env: ClusterEnv) -> None:
    created = await deploy(env, replicas=3, annotations={"team": "blue"})
    pods = await live(env)
    (value,) = {pod["metadata"]["labels"][HASH] for pod in pods}
    assert re.fullmatch("[bcdfghjklmnpqrstvwxz2456789]{8}", value)
    for replica in pods:
        assert re.fullmatch(f"web-{value}-[0-9a-f]{{5}}", replica["metadata"]["name"])
        assert replica["metadata"]["generateName"] == f"web-{value}-"
        assert replica["metadata"]["labels"] == {"app": "web", HASH: value}
        assert replica["metadata"]["annotations"] == {"team": "blue"}
        assert replica["metadata"]["ownerReferences"] == [controller_reference("apps/v1", "Deployment", created)]
        assert [(item["key"], item["effect"], item["operator"]) for item in replica["spec"]["tolerations"]] == [
            ("node.kubernetes.io/not-ready", "NoExecute", "Exists"),
            ("node.kubernetes.io/unreachable", "NoExecute", "Exists"),
        ]


@pytest.mark.rule("N13", "N14")
async def test_pods_get_default_tolerations_missing_from_template(env) -> None:
    own = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 7}
    obj = web_deployment(1)
    obj["spec"]["template"]["spec"]["tolerations"] = [own]
    await env.client.create(DEPLOYMENTS, env.namespace, obj)
    await env.wait(1)
    (pod,) = await live(env)
    added = own | {"key": "node.kubernetes.io/not-ready", "tolerationSeconds": 300}
    assert pod["spec"]["tolerations"] == [own, added]
    assert (await get(env))["spec"]["template"]["spec"]["tolerations"] == [own]


@pytest.mark.rule("D2")
async def test_hash_depends_only_on_template(env: ClusterEnv) -> None:
    async def hashes() -> set[str]:
        await env.wait(20)
        return {pod["metadata"]["labels"][HASH] for pod in await live(env)}

    await create(env, replicas=2)
    first = await hashes()
    await patch(env, {"spec": {"replicas": 3}, "metadata": {"labels": {"a": "b"}, "annotations": {"a": "b"}}})
    assert await hashes() == first
    await patch(env, new_image("i:2"))
    second = await hashes()
    assert second != first
    await patch(env, new_image("i:1"))
    assert await hashes() == first
    await env.client.delete(DEPLOYMENTS, "default", "web")
    await create(env, replicas=1)
    assert await hashes() == first


@pytest.mark.rule("D2")
async def test_long_name_is_truncated_in_pod_names(env: ClusterEnv) -> None:
    name = "w" * 63
    await deploy(env, replicas=2, name=name)
    first, second = await names(env, name)
    assert first[:58] == second[:58] == "w" * 58
    assert len(first) == 63
    assert first != second


@pytest.mark.rule("D2")
async def test_terminating_deployment_creates_no_pods(env: ClusterEnv) -> None:
    obj = web_deployment(2)
    obj["metadata"]["finalizers"] = ["example.com/wait"]
    await env.client.create(DEPLOYMENTS, env.namespace, obj)
    await rolled_out(env)
    await env.client.delete(DEPLOYMENTS, "default", "web")
    before = await names(env)
    await delete_pod(env, before[0])
    await env.wait(5)
    assert await names(env) == before[1:]
    status = (await get(env))["status"]
    assert (status["replicas"], status["observedGeneration"]) == (1, 2)
    await patch(env, {"metadata": {"finalizers": None}})
    await env.wait(5)
    assert await names(env) == []


@pytest.mark.rule("D3", "N20")
async def test_evicted_pods_are_not_replaced(env: ClusterEnv) -> None:
    await deploy(env, replicas=4)
    before = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in await live(env)}
    lost, other = env.nodes
    await env.client.patch(NODES, "", other, {"spec": {"unschedulable": True}})
    await env.unplug(lost)
    await env.wait(340)
    pods = await live(env)
    assert {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods} == before
    evicted = [pod for pod in pods if pod["status"].get("reason") == "Evicted"]
    assert 0 < len(evicted) < 4
    status = (await get(env))["status"]
    assert (status["replicas"], status["readyReplicas"]) == (4, 4 - len(evicted))
    await patch(env, {"spec": {"replicas": 4 - len(evicted)}})
    await env.wait(1)
    assert [pod for pod in await live(env) if not pod["spec"].get("nodeName")] == [], "evicted pods are deleted first"


@pytest.mark.rule("D9")
async def test_rollout_creates_no_replica_sets(env: ClusterEnv) -> None:
    await deploy(env, replicas=1)
    await patch(env, new_image("i:2"))
    await rolled_out(env)
    assert (await env.client.list(REPLICA_SETS, env.namespace)).items == []
    pods = await live(env)
    assert [pod["metadata"]["ownerReferences"][0]["kind"] for pod in pods] == ["Deployment"]


@pytest.mark.rule("D1")
@pytest.mark.slow
async def test_huge_replica_count_is_created_in_bursts_and_scales_down(env: ClusterEnv) -> None:
    await create(env, replicas=2_147_483_647, resources=TOO_LARGE)
    await env.wait(1)
    assert len(await live(env)) == 500
    await env.wait(1)
    assert (await get(env))["status"]["unavailableReplicas"] == 2_147_483_647
    await patch(env, {"spec": {"replicas": 3}})
    await env.wait(3)
    assert len(await pods_of(env)) == 3


@pytest.mark.rule("D3")
async def test_scale_down_deletes_unready_then_stale_then_greatest_name(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0)
    await create(env, replicas=1)
    await env.wait(1)
    (first,) = await live(env)
    current = {key: first["metadata"][key] for key in ("labels", "ownerReferences")}
    await delete_pod(env, first["metadata"]["name"])
    for name in ("x-f0000", "x-10000"):
        await env.client.create(PODS, "default", pod(name, **current))
        await patch_pod_status(env, name, **READY)
        await patch(env, {"spec": {"replicas": len(await live(env))}})
        await env.wait(1)
    await env.client.create(PODS, "default", pod("a-unready", **current))
    await env.client.create(PODS, "default", pod("b-stale", **current | {"labels": {"app": "web"}}))
    await patch_pod_status(env, "b-stale", **READY)
    await patch(env, {"spec": {"replicas": 1}})
    await env.wait(1)
    assert await names(env) == ["x-10000"]
    messages = [event["message"] for event in await events_of(env, "web", "SuccessfulDelete")]
    assert messages == [f"Deleted pod: {name}" for name in ("a-unready", "b-stale", "x-f0000")]


@pytest.mark.rule("W3", "W4")
async def test_failed_deployment_and_daemonset_pods_are_not_replaced(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0)
    await add_node(env, "a", labels={HOSTNAME: "a"})
    await create(env, replicas=1)
    await env.client.create(DAEMONSETS, "default", daemonset())
    await env.wait(1)
    before = await pod_names(env)
    assert re.fullmatch(r"agent-[0-9a-f]{5} web-\w{8}-[0-9a-f]{5}", " ".join(before))
    assert len((await pods_of(env))[0]["metadata"]["labels"][workloads.HASH]) == 10
    for name in before:
        await patch_pod_status(env, name, phase="Failed")
    await env.wait(100)
    assert await pod_names(env) == before
    assert (await get(env))["status"]["replicas"] == (await get_daemonset(env))["status"]["currentNumberScheduled"] == 1


async def test_large_scale_down_deletes_all_pods_but_limits_its_events(make_env: MakeEnv, monkeypatch) -> None:
    monkeypatch.setattr("kube32_controllers.kube32.deployment.MAX_EVENTS", 2)
    env = await make_env(nodes=0)
    await create(env, replicas=5)
    await env.wait(2)
    await patch(env, {"spec": {"replicas": 0}})
    await env.wait(2)
    assert await pod_names(env) == []
    reasons = [event["reason"] for event in (await env.client.list(EVENTS, env.namespace)).items]
    assert reasons.count("SuccessfulDelete") == 2
    assert reasons.count("SuccessfulCreate") == 2
