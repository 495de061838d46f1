"""Test how Jobs handle container restarts, lost nodes, and deleted or foreign pods."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS, NODES, PODS, QUOTAS
from tests.support.rules.environment import ClusterEnv, condition, events_of, is_ready, pods_of
from tests.support.rules.jobs import conditions, create, wait_for_ready_pod, wait_until_finished
from tests.support.rules.workloads import EXIT_CODE, RUN_SECONDS, get_job, names, owned_pods, template


async def only_pod(env: ClusterEnv, owner: JsonObject) -> JsonObject:
    (pod,) = await owned_pods(env, owner)
    return pod


async def annotate(env: ClusterEnv, pod: JsonObject, annotations: dict[str, str | None]) -> None:
    await env.client.patch(PODS, env.namespace, pod["metadata"]["name"], {"metadata": {"annotations": annotations}})


def restarts(pod: JsonObject) -> int:
    return sum(entry["restartCount"] for entry in pod["status"].get("containerStatuses") or ())


@pytest.mark.rule("J7", "J4")
async def test_container_restarts_back_off_and_do_not_count_as_failures(env: ClusterEnv):
    """Each run takes 2 s. The restart delay is 10, 20, 40 s and so on, up to 5 minutes."""
    owner = await create(env, seconds=2, code=1, backoffLimit=0, pod={"restartPolicy": "OnFailure"})
    await env.wait(1)
    before = await only_pod(env, owner)
    elapsed, counts = 0.0, []
    for until in (11.5, 12.5, 33.5, 34.5, 75.5, 76.5, 3600):
        await env.wait(until - elapsed)
        elapsed = until
        counts.append(restarts(await only_pod(env, owner)))
    assert counts[:-1] == [0, 1, 1, 2, 2, 3]
    assert 14 <= counts[-1] <= 18  # one restart every 302 s at the maximum delay
    pod = await only_pod(env, owner)
    assert pod["metadata"]["uid"] == before["metadata"]["uid"]
    status = (await get_job(env))["status"]
    assert (status["active"], status.get("failed", 0), status.get("conditions")) == (1, 0, None)


@pytest.mark.rule("J7", "J3")
async def test_a_pod_that_succeeds_after_restarts_completes_its_job(env: ClusterEnv):
    owner = await create(env, seconds=2, code=1, pod={"restartPolicy": "OnFailure"})
    await env.wait(8)
    pod = await only_pod(env, owner)
    assert pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    await annotate(env, pod, {EXIT_CODE: "0"})
    current = await wait_until_finished(env, 60)
    assert conditions(current)[-1][0] == "Complete"
    pod = await only_pod(env, owner)
    assert (pod["status"]["phase"], restarts(pod)) == ("Succeeded", 1)


@pytest.mark.rule("J7", "J4")
async def test_restart_policy_never_does_not_restart_containers(env: ClusterEnv):
    owner = await create(env, seconds=2, code=1, backoffLimit=2)
    await wait_until_finished(env, 30)
    assert [restarts(pod) for pod in await owned_pods(env, owner)] == [0, 0, 0]


@pytest.mark.rule("J1", "J4", "N19", "N20")
async def test_evicted_pod_is_rescheduled_without_counting_as_failure(env: ClusterEnv):
    timings = env.timings
    owner = await create(env, seconds=100_000, backoffLimit=0)
    before = await wait_for_ready_pod(env, owner)
    lost = before["spec"]["nodeName"]
    await env.unplug(lost)

    async def moved() -> JsonObject | None:
        pod = await only_pod(env, owner)
        return pod if pod["spec"].get("nodeName") not in (lost, None) and is_ready(pod) else None

    timeout = timings.lease + timings.eviction + timings.toleration + 10
    after = await env.until(moved, "its pod runs on the other node", timeout)
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert condition(after, "DisruptionTarget") == {}
    assert condition(after, "PodScheduled")["status"] == "True"
    await annotate(env, after, {RUN_SECONDS: "0"})
    current = await wait_until_finished(env, 10)
    assert conditions(current)[-1][0] == "Complete"
    assert (current["status"]["succeeded"], current["status"].get("failed", 0)) == (1, 0)
    await env.plug_in(lost)


@pytest.mark.rule("J4", "N22")
async def test_finished_pods_on_lost_node_stay_bound_and_counted(env: ClusterEnv):
    owner = await create(env, seconds=2, completions=2)
    await env.wait(6)
    done = next(pod for pod in await owned_pods(env, owner) if pod["status"]["phase"] == "Succeeded")
    await env.unplug(done["spec"]["nodeName"])
    await env.wait(400)
    current = await get_job(env)
    assert (conditions(current)[-1][0], current["status"]["succeeded"]) == ("Complete", 2)
    after = await env.client.get(PODS, env.namespace, done["metadata"]["name"])
    assert after["spec"]["nodeName"] == done["spec"]["nodeName"]


@pytest.mark.rule("J4")
async def test_pod_on_deleted_node_is_rescheduled(env: ClusterEnv):
    owner = await create(env, seconds=100_000)
    before = await wait_for_ready_pod(env, owner)
    await env.unplug(before["spec"]["nodeName"])
    await env.client.delete(NODES, "", before["spec"]["nodeName"])
    await env.wait(90)
    after = await wait_for_ready_pod(env, owner)
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert (await get_job(env))["status"]["failed"] == 0


@pytest.mark.rule("J1", "S22")
async def test_unschedulable_pod_does_not_count_as_failure(env: ClusterEnv):
    large = {"containers": [{"name": "c", "image": "i", "resources": {"limits": {"memory": "1Gi"}}}]}
    owner = await create(env, seconds=1, pod=large)
    await env.wait(900)
    pod = await only_pod(env, owner)
    assert condition(pod, "PodScheduled")["reason"] == "Unschedulable"
    status = (await get_job(env))["status"]
    assert (status["active"], status["ready"], status.get("failed", 0)) == (1, 0, 0)


@pytest.mark.rule("J1")
async def test_rejected_pod_creation_emits_event_and_is_retried(env: ClusterEnv):
    quota: JsonObject = {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}}
    await env.client.create(QUOTAS, env.namespace, quota)
    owner = await create(env, seconds=1)
    await env.wait(10)
    assert await owned_pods(env, owner) == []
    events = await events_of(env, "sum", "FailedCreate")
    assert events
    assert "exceeded quota: none" in events[0]["message"]
    await env.client.delete(QUOTAS, env.namespace, "none")
    assert conditions(await wait_until_finished(env, 120))[-1][0] == "Complete"


@pytest.mark.rule("W2", "J2")
async def test_job_does_not_adopt_pod_with_matching_labels(env: ClusterEnv):
    owner = await create(env, seconds=100_000)
    await env.wait(2)
    owned = await only_pod(env, owner)
    body = {"metadata": {"name": "mine", "labels": owned["metadata"]["labels"]}, "spec": template()["spec"]}
    await env.client.create(PODS, env.namespace, body)
    await env.wait(5)
    assert (await get_job(env))["status"]["active"] == 1
    await env.client.delete(JOBS, env.namespace, "sum")
    await env.wait(5)
    assert names(await pods_of(env)) == ["mine"]
