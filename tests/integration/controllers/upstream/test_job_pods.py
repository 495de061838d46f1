"""Test how Jobs count deleted, terminating and adopted pods."""

from kube32_sim.client import JOBS, PODS
from tests.support.rules.environment import ClusterEnv, pods_of
from tests.support.rules.jobs import BACKOFF, active, conditions, create, wait_for_ready_pod, wait_until_finished
from tests.support.rules.workloads import get_job, names, owned_pods, slow_to_stop, template


async def test_failing_job_waits_for_terminating_pod_on_lost_node(env: ClusterEnv):
    owner = await create(env, seconds=100_000, activeDeadlineSeconds=60)
    before = await wait_for_ready_pod(env, owner)
    await env.unplug(before["spec"]["nodeName"])
    await env.wait(400)
    current = await get_job(env)
    assert [entry["type"] for entry in current["status"]["conditions"]] == ["FailureTarget"]
    assert current["status"]["terminating"] == 1
    await env.plug_in(before["spec"]["nodeName"])
    current = await wait_until_finished(env, 10)
    assert [entry["type"] for entry in current["status"]["conditions"]] == ["FailureTarget", "Failed"]
    assert (current["status"]["failed"], current["status"]["terminating"]) == (1, 0)
    await env.wait(1)  # The pod stopped only when its node came back, and its removal takes --pod-stop-latency.
    assert await owned_pods(env, owner) == []


async def test_deleted_finished_pod_stays_counted(env: ClusterEnv):
    owner = await create(env, seconds=4, completions=3)
    await env.wait(7)
    done = [pod for pod in await owned_pods(env, owner) if pod["status"]["phase"] == "Succeeded"]
    assert len(done) == 1
    await env.client.delete(PODS, env.namespace, done[0]["metadata"]["name"])
    current = await wait_until_finished(env, 30)
    assert current["status"]["succeeded"] == 3
    assert len(await owned_pods(env, owner)) == 2


async def test_force_deleted_pod_is_counted_and_replaced_after_backoff(env: ClusterEnv):
    owner = await create(env, seconds=100)
    await env.wait(5)
    (pod,) = await owned_pods(env, owner)
    await env.client.delete(PODS, env.namespace, pod["metadata"]["name"], options={"gracePeriodSeconds": 0})
    await env.wait(9)
    assert ((await get_job(env))["status"]["failed"], await owned_pods(env, owner)) == (1, [])
    await env.wait(1)
    assert len(await owned_pods(env, owner)) == 1


async def test_job_with_manual_selector_adopts_and_counts_orphans(env: ClusterEnv):
    manual = {"manualSelector": True, "selector": {"matchLabels": {"app": "it"}}}
    await create(env, **manual)
    await env.wait(1)
    await env.client.delete(JOBS, env.namespace, "sum")
    await env.wait(1)
    await create(env, **manual)
    assert (await wait_until_finished(env, 10))["status"]["succeeded"] == len(await pods_of(env)) == 1


async def test_deleted_running_pod_counts_as_failure_and_is_replaced(env: ClusterEnv):
    owner = await create(env, seconds=100_000, backoffLimit=1)
    for failed in (1, 2):
        pod = await wait_for_ready_pod(env, owner)
        await env.client.delete(PODS, env.namespace, pod["metadata"]["name"])
        await env.wait(2)
        assert (await get_job(env))["status"]["failed"] == failed
    assert conditions(await get_job(env))[-1] == ("Failed", "True", *BACKOFF)
    assert await pods_of(env) == []


async def test_replacement_policy_failed_waits_for_pod_termination(env: ClusterEnv):
    owner = await create(env, seconds=100_000, podReplacementPolicy="Failed", pod=slow_to_stop(20))
    before = await wait_for_ready_pod(env, owner)
    await env.client.delete(PODS, env.namespace, before["metadata"]["name"])
    await env.wait(15)
    assert names(await owned_pods(env, owner)) == names([before])
    status = (await get_job(env))["status"]
    assert (status["terminating"], status.get("active", 0), status.get("failed", 0)) == (1, 0, 0)
    await env.wait(10)
    assert (await wait_for_ready_pod(env, owner))["metadata"]["uid"] != before["metadata"]["uid"]
    assert (await get_job(env))["status"]["failed"] == 1


async def test_pod_with_owner_reference_counts_toward_job(env: ClusterEnv):
    owner = await create(env, seconds=100_000, parallelism=1, completions=3)
    before = await wait_for_ready_pod(env, owner)
    reference = before["metadata"]["ownerReferences"]
    body = {"metadata": {"name": "by-hand", "ownerReferences": reference}, "spec": template()["spec"]}
    await env.client.create(PODS, env.namespace, body)
    await env.wait(3)
    assert len(await active(env, owner)) == 1
    assert (await get_job(env))["status"].get("failed", 0) == 0
