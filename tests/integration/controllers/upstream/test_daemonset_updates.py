"""Test minReadySeconds, surges and revisions in DaemonSet updates."""

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.client import CONTROLLER_REVISIONS, DAEMONSETS, PODS
from tests.support.rules.daemonsets import start, update, wait_for_rollout
from tests.support.rules.deployments import image_of
from tests.support.rules.environment import ClusterEnv, count_available, pods_of, record
from tests.support.rules.workloads import READY_AFTER, daemonset, get_daemonset


async def test_update_honors_min_ready_seconds(env: ClusterEnv):
    owner = await env.client.create(DAEMONSETS, env.namespace, daemonset(minReadySeconds=20))
    await env.wait(10)
    status = (await get_daemonset(env))["status"]
    assert (status["numberReady"], status.get("numberAvailable", 0), status["numberUnavailable"]) == (2, 0, 2)
    await env.wait(15)
    assert (await get_daemonset(env))["status"]["numberAvailable"] == 2
    started = await env.now()
    await update(env)
    pods = await wait_for_rollout(env, owner, "i:2", 60)
    first, second = (parse_time(pods[name]["metadata"]["creationTimestamp"]) for name in env.nodes)
    assert first - started <= 2
    assert 20 <= second - first <= 23


async def test_surge_keeps_every_node_available(env: ClusterEnv):
    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    owner = await start(env, updateStrategy=strategy, pod={"annotations": {READY_AFTER: "2"}})
    history = await record(env, PODS)
    await update(env)
    await env.wait(1)
    assert len(await pods_of(env)) == 3
    await wait_for_rollout(env, owner, "i:2", 30)
    assert min(map(count_available, await history())) == 2


async def test_revisions_are_renumbered_on_rollback_and_pruned(env: ClusterEnv):
    owner = await start(env, revisionHistoryLimit=1)
    for image in ("i:2", "i:3", "i:2"):
        await update(env, image)
        await wait_for_rollout(env, owner, image)
    revisions = (await env.client.list(CONTROLLER_REVISIONS)).items
    assert {item["revision"]: image_of(item["data"]["spec"]["template"]) for item in revisions} == {3: "i:3", 4: "i:2"}
