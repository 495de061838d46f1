"""Tests for DaemonSet updates (rules DS5 to DS8 and W1)."""

from itertools import pairwise
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, PODS
from tests.support.rules.daemonsets import start, update, wait_for_rollout
from tests.support.rules.deployments import image_of
from tests.support.rules.environment import ClusterEnv, MakeEnv, count_available, is_ready, pods_of, record
from tests.support.rules.workloads import HASH, READY_AFTER, by_node, daemonset, get_daemonset, names, owned_pods

FINALIZER = "example.com/keep"


async def patch_metadata(env: ClusterEnv, pod: JsonObject, **metadata: Any) -> None:
    await env.client.patch(PODS, env.namespace, pod["metadata"]["name"], {"metadata": metadata})


async def ready_nodes(env: ClusterEnv, owner: JsonObject) -> set[str]:
    return {name for name, pod in (await by_node(env, owner)).items() if is_ready(pod)}


@pytest.mark.rule("W1")
async def test_daemonset_is_reconciled_every_second(env: ClusterEnv):
    await env.wait(0.25)
    await env.client.create(DAEMONSETS, env.namespace, daemonset())
    await env.wait(0.7)
    assert await pods_of(env) == []
    await env.wait(0.05)
    assert len(await pods_of(env)) == 2


@pytest.mark.all_environments
@pytest.mark.rule("DS5", "DS7")
async def test_update_replaces_one_node_at_a_time(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await start(env, pod={"annotations": {READY_AFTER: "1"}})
    history = await record(env, PODS)
    await update(env)
    await wait_for_rollout(env, owner, "i:2", 30)
    assert min(map(count_available, await history())) == 2


@pytest.mark.rule("DS5", "DS7", "W1")
async def test_update_waits_for_each_replacement_to_be_ready(make_env: MakeEnv):
    """Each node takes 5 s: one pass to delete, one to create, and 3 s to become ready."""
    env = await make_env(nodes=3)
    owner = await start(env, pod={"annotations": {READY_AFTER: "3"}})
    started = await env.now()
    await update(env)
    pods = await wait_for_rollout(env, owner, "i:2", 60)
    created = [parse_time(pods[name]["metadata"]["creationTimestamp"]) - started for name in env.nodes]
    assert [round(later - earlier) for earlier, later in pairwise(created)] == [5, 5]


@pytest.mark.rule("DS5")
@pytest.mark.parametrize(
    ("rolling", "concurrent"),
    [
        ({}, 1),
        ({"maxUnavailable": 2}, 2),
        ({"maxUnavailable": "50%"}, 3),  # of 5 nodes, rounded up
        ({"maxUnavailable": "1%"}, 1),
        ({"maxUnavailable": "100%"}, 5),
        ({"maxUnavailable": 0, "maxSurge": 2}, 1),  # maxSurge is ignored
    ],
)
async def test_max_unavailable_limits_concurrent_replacements(make_env: MakeEnv, rolling, concurrent):
    env = await make_env(nodes=5)
    strategy = {"type": "RollingUpdate", "rollingUpdate": rolling}
    owner = await start(env, updateStrategy=strategy, pod={"annotations": {READY_AFTER: "2"}})
    history = await record(env, PODS)
    await update(env)
    await wait_for_rollout(env, owner, "i:2", 60)
    states = await history()
    assert min(map(count_available, states)) == 5 - concurrent
    assert max(map(len, states)) == 5


@pytest.mark.rule("DS5")
async def test_status_tracks_update_progress(make_env: MakeEnv):
    env = await make_env(nodes=3)
    await start(env, pod={"annotations": {READY_AFTER: "3"}})
    await env.wait(2)
    changed = await update(env)
    assert changed["metadata"]["generation"] == 2
    seen = []
    for _ in range(16):
        await env.wait(1)
        status = (await get_daemonset(env))["status"]
        assert (status["desiredNumberScheduled"], status["observedGeneration"]) == (3, 2)
        assert status["numberAvailable"] == status["numberReady"] == 3 - status.get("numberUnavailable", 0)
        fields = ("currentNumberScheduled", "updatedNumberScheduled", "numberUnavailable")
        seen.append(tuple(status.get(field, 0) for field in fields))
    one_node = [(2, 0, 1), (3, 1, 1), (3, 1, 1), (3, 1, 1), (3, 1, 0)]
    assert seen == [(3, 0, 0), *((now, done + nodes, idle) for nodes in range(3) for now, done, idle in one_node)]


@pytest.mark.rule("DS5")
async def test_rollback_reuses_pods_of_original_revision(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await start(env, pod={"annotations": {READY_AFTER: "3"}})
    before = await by_node(env, owner)
    await update(env)
    await env.wait(3)
    await update(env, "i:1")
    after = await wait_for_rollout(env, owner, "i:1", 30)
    last = env.nodes[-1]
    assert after[last]["metadata"]["uid"] == before[last]["metadata"]["uid"]
    assert {pod["metadata"]["labels"][HASH] for pod in after.values()} == {before[last]["metadata"]["labels"][HASH]}


@pytest.mark.rule("DS5", "DS4")
async def test_update_stalls_until_unreachable_node_recovers(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await start(env)
    await env.unplug(env.nodes[0])
    await env.wait(400)
    await update(env)
    await env.wait(60)
    pods = await by_node(env, owner)
    assert [image_of(pods[name]) for name in env.nodes] == ["i:1", "i:1", "i:1"]
    assert "deletionTimestamp" in pods[env.nodes[0]]["metadata"]
    await env.plug_in(env.nodes[0])
    await wait_for_rollout(env, owner, "i:2", 30)


@pytest.mark.rule("DS6")
async def test_unready_pods_are_replaced_first_regardless_of_budget(make_env: MakeEnv):
    env = await make_env(nodes=4)
    owner = await start(env)
    pods = await by_node(env, owner)
    for name in env.nodes[2:]:
        await patch_metadata(env, pods[name], annotations={READY_AFTER: "100000"})
    await env.wait(2)
    assert await ready_nodes(env, owner) == set(env.nodes[:2])
    await update(env)
    await env.wait(2)
    images = {name: image_of(pod) for name, pod in (await by_node(env, owner)).items()}
    assert [images[name] for name in env.nodes] == ["i:1", "i:1", "i:2", "i:2"]
    await wait_for_rollout(env, owner, "i:2", 30)


@pytest.mark.rule("DS6")
async def test_update_stops_if_first_replacement_never_becomes_ready(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await start(env)
    template = {"metadata": {"annotations": {READY_AFTER: "100000"}}}
    await env.client.patch(DAEMONSETS, env.namespace, "agent", {"spec": {"template": template}})
    await env.wait(300)
    assert await ready_nodes(env, owner) == set(env.nodes[1:])
    template = {"metadata": {"annotations": {READY_AFTER: None}}}
    await env.client.patch(DAEMONSETS, env.namespace, "agent", {"spec": {"template": template}})
    await env.wait(2)
    assert await ready_nodes(env, owner) == set(env.nodes)


@pytest.mark.rule("DS7")
async def test_replacement_waits_for_grace_period(make_env: MakeEnv):
    env = await make_env(board="linux")  # Boards do not run preStop hooks.
    spec = {"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}
    owner = await start(env, pod={"containers": [{"name": "c", "image": "i:1", **spec}]})
    await env.wait(0.5)
    before = await by_node(env, owner)
    await update(env)
    await env.wait(20)
    pods = await owned_pods(env, owner)
    assert names(pods) == names(before.values())
    terminating = [pod for pod in pods if "deletionTimestamp" in pod["metadata"]]
    assert [pod["spec"]["nodeName"] for pod in terminating] == [env.nodes[0]]
    await env.wait(2)
    assert image_of((await by_node(env, owner))[env.nodes[0]]) == "i:2"


@pytest.mark.rule("DS7")
async def test_replacement_waits_for_finalizer(env: ClusterEnv):
    owner = await start(env)
    pod = (await by_node(env, owner))[env.nodes[0]]
    await patch_metadata(env, pod, finalizers=[FINALIZER])
    await env.client.delete(PODS, env.namespace, pod["metadata"]["name"])
    await env.wait(300)
    assert (await by_node(env, owner))[env.nodes[0]]["metadata"]["uid"] == pod["metadata"]["uid"]
    status = (await get_daemonset(env))["status"]
    assert (status["currentNumberScheduled"], status["numberReady"], status["numberUnavailable"]) == (1, 1, 1)
    await patch_metadata(env, pod, finalizers=None)
    await env.wait(1)
    after = (await by_node(env, owner))[env.nodes[0]]
    assert after["metadata"]["uid"] != pod["metadata"]["uid"]


@pytest.mark.rule("DS8")
async def test_on_delete_replaces_only_deleted_pods(env: ClusterEnv):
    owner = await start(env, updateStrategy={"type": "OnDelete"})
    before = await by_node(env, owner)
    await update(env)
    await env.wait(5)
    assert (await get_daemonset(env))["status"]["observedGeneration"] == 2
    await env.wait(5 * env.timings.reconcile)
    assert names(await owned_pods(env, owner)) == names(before.values())
    first, second = env.nodes
    await env.client.delete(PODS, env.namespace, before[first]["metadata"]["name"])
    await env.wait(10)
    after = await by_node(env, owner)
    assert image_of(after[first]) == "i:2"
    assert is_ready(after[first])
    assert after[second]["metadata"]["uid"] == before[second]["metadata"]["uid"]
    assert (await get_daemonset(env))["status"]["updatedNumberScheduled"] == 1
