"""Test how Jobs handle container restarts, lost nodes, and deleted or foreign pods."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS, NODES, PODS, Resource
from tests.integration.rules.jobs import BACKOFF, active, conditions, create, wait_until_finished
from tests.integration.rules.workloads import EXIT_CODE, RUN_SECONDS, get_job, names, owned_pods, template
from tests.integration.rules.world import World, condition, events_of, is_ready, pods_of

QUOTAS = Resource("", "v1", "resourcequotas")


async def only_pod(world: World, owner: JsonObject) -> JsonObject:
    (pod,) = await owned_pods(world, owner)
    return pod


async def annotate(world: World, pod: JsonObject, annotations: dict[str, str | None]) -> None:
    await world.client.patch(PODS, world.namespace, pod["metadata"]["name"], {"metadata": {"annotations": annotations}})


def restarts(pod: JsonObject) -> int:
    return sum(entry["restartCount"] for entry in pod["status"].get("containerStatuses") or ())


@pytest.mark.rule("J7", "J4")
async def test_j7_container_restarts_back_off_and_do_not_count_as_failures(world: World):
    """Each run takes 2 s. The restart delay is 0, 10, 20, 40 s and so on, up to 5 minutes."""
    owner = await create(world, seconds=2, code=1, backoffLimit=0, pod={"restartPolicy": "OnFailure"})
    await world.wait(1)
    before = await only_pod(world, owner)
    elapsed, counts = 0.0, []
    for until in (1.5, 2.5, 4.5, 13.5, 14.5, 35.5, 36.5, 77.5, 78.5, 3600):
        await world.wait(until - elapsed)
        elapsed = until
        counts.append(restarts(await only_pod(world, owner)))
    assert counts[:-1] == [0, 1, 1, 1, 2, 2, 3, 3, 4]
    assert 14 <= counts[-1] <= 18  # one restart every 302 s at the maximum delay
    pod = await only_pod(world, owner)
    assert pod["metadata"]["uid"] == before["metadata"]["uid"]
    status = (await get_job(world))["status"]
    assert (status["active"], status.get("failed", 0), status.get("conditions")) == (1, 0, None)


@pytest.mark.rule("J7", "J3")
async def test_j7_a_pod_that_succeeds_after_restarts_completes_its_job(world: World):
    owner = await create(world, seconds=2, code=1, pod={"restartPolicy": "OnFailure"})
    await world.wait(8)
    pod = await only_pod(world, owner)
    assert pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    await annotate(world, pod, {EXIT_CODE: "0"})
    current = await wait_until_finished(world, 60)
    assert conditions(current)[-1][0] == "Complete"
    pod = await only_pod(world, owner)
    assert (pod["status"]["phase"], restarts(pod)) == ("Succeeded", 2)


@pytest.mark.rule("J7", "J4")
async def test_j7_restart_policy_never_does_not_restart_containers(world: World):
    owner = await create(world, seconds=2, code=1, backoffLimit=2)
    await wait_until_finished(world, 30)
    assert [restarts(pod) for pod in await owned_pods(world, owner)] == [0, 0, 0]


async def wait_for_ready_pod(world: World, owner: JsonObject) -> JsonObject:
    async def ready_pod() -> JsonObject | None:
        pods = await owned_pods(world, owner)
        return pods[0] if len(pods) == 1 and is_ready(pods[0]) else None

    return await world.until(ready_pod, "its pod runs", 10)


@pytest.mark.rule("J1", "J4", "N19", "N20")
async def test_j1_evicted_pod_is_rescheduled_without_counting_as_failure(world: World):
    timings = world.timings
    owner = await create(world, seconds=100_000, backoffLimit=0)
    before = await wait_for_ready_pod(world, owner)
    lost = before["spec"]["nodeName"]
    await world.unplug(lost)

    async def moved() -> JsonObject | None:
        pod = await only_pod(world, owner)
        return pod if pod["spec"].get("nodeName") not in (lost, None) and is_ready(pod) else None

    timeout = timings.lease + timings.eviction + timings.toleration + 10
    after = await world.until(moved, "its pod runs on the other node", timeout)
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert condition(after, "DisruptionTarget")["status"] == "True"
    assert condition(after, "PodScheduled")["status"] == "True"
    await annotate(world, after, {RUN_SECONDS: "0"})
    current = await wait_until_finished(world, 10)
    assert conditions(current)[-1][0] == "Complete"
    assert (current["status"]["succeeded"], current["status"].get("failed", 0)) == (1, 0)
    await world.plug_in(lost)


@pytest.mark.rule("J5", "N21")
async def test_j5_failing_job_waits_for_terminating_pod_on_lost_node(world: World):
    owner = await create(world, seconds=100_000, activeDeadlineSeconds=60)
    before = await wait_for_ready_pod(world, owner)
    started = await world.now()
    await world.unplug(before["spec"]["nodeName"])
    await world.wait(70)
    current = await get_job(world)
    assert [entry["type"] for entry in current["status"]["conditions"]] == ["FailureTarget"]
    assert current["status"]["terminating"] == 1
    current = await wait_until_finished(world, 400)
    assert 320 <= await world.now() - started <= 335
    assert [entry["type"] for entry in current["status"]["conditions"]] == ["FailureTarget", "Failed"]
    assert (current["status"]["failed"], current["status"]["terminating"]) == (1, 0)
    assert await owned_pods(world, owner) == []


@pytest.mark.rule("J4", "N22")
async def test_j4_finished_pods_on_lost_node_stay_bound_and_counted(world: World):
    owner = await create(world, seconds=2, completions=2)
    await world.wait(6)
    done = next(pod for pod in await owned_pods(world, owner) if pod["status"]["phase"] == "Succeeded")
    await world.unplug(done["spec"]["nodeName"])
    await world.wait(400)
    current = await get_job(world)
    assert (conditions(current)[-1][0], current["status"]["succeeded"]) == ("Complete", 2)
    after = await world.client.get(PODS, world.namespace, done["metadata"]["name"])
    assert after["spec"]["nodeName"] == done["spec"]["nodeName"]


@pytest.mark.rule("J4")
async def test_j4_pod_on_deleted_node_is_replaced(world: World):
    owner = await create(world, seconds=100_000)
    before = await wait_for_ready_pod(world, owner)
    await world.unplug(before["spec"]["nodeName"])
    await world.client.delete(NODES, "", before["spec"]["nodeName"])
    await world.wait(90)
    after = await wait_for_ready_pod(world, owner)
    assert after["metadata"]["uid"] != before["metadata"]["uid"]
    assert (await get_job(world))["status"]["failed"] == 1


@pytest.mark.rule("J1")
async def test_j1_deleted_finished_pod_stays_counted(world: World):
    owner = await create(world, seconds=4, completions=3)
    await world.wait(7)
    done = [pod for pod in await owned_pods(world, owner) if pod["status"]["phase"] == "Succeeded"]
    assert len(done) == 1
    await world.client.delete(PODS, world.namespace, done[0]["metadata"]["name"])
    current = await wait_until_finished(world, 30)
    assert current["status"]["succeeded"] == 3
    assert len(await owned_pods(world, owner)) == 2


@pytest.mark.rule("J1")
async def test_j1_finalizer_retains_deleted_pod_until_counted(world: World):
    owner = await create(world, seconds=4, completions=2)
    await world.wait(5.5)
    (pod,) = [pod for pod in await owned_pods(world, owner) if pod["status"]["phase"] == "Succeeded"]
    assert "succeeded" not in (await get_job(world))["status"]
    await world.client.delete(PODS, world.namespace, pod["metadata"]["name"], options={"gracePeriodSeconds": 0})
    assert len(await owned_pods(world, owner)) == 1
    current = await wait_until_finished(world, 30)
    assert current["status"]["succeeded"] == 2
    assert len(await owned_pods(world, owner)) == 1


@pytest.mark.rule("J4")
async def test_j4_deleted_running_pod_counts_as_failure_and_is_replaced(world: World):
    owner = await create(world, seconds=100_000, backoffLimit=1)
    for failed in (1, 2):
        pod = await wait_for_ready_pod(world, owner)
        await world.client.delete(PODS, world.namespace, pod["metadata"]["name"])
        await world.wait(2)
        assert (await get_job(world))["status"]["failed"] == failed
    assert conditions(await get_job(world))[-1] == ("Failed", "True", *BACKOFF)
    assert await pods_of(world) == []


@pytest.mark.rule("J2")
async def test_j2_replacement_policy_failed_waits_for_pod_termination(world: World):
    slow = {"containers": [{"name": "c", "image": "i", "lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}]}
    owner = await create(world, seconds=100_000, podReplacementPolicy="Failed", pod=slow)
    before = await wait_for_ready_pod(world, owner)
    await world.client.delete(PODS, world.namespace, before["metadata"]["name"])
    await world.wait(15)
    assert names(await owned_pods(world, owner)) == names([before])
    status = (await get_job(world))["status"]
    assert (status["terminating"], status.get("active", 0), status.get("failed", 0)) == (1, 0, 0)
    await world.wait(10)
    assert (await wait_for_ready_pod(world, owner))["metadata"]["uid"] != before["metadata"]["uid"]
    assert (await get_job(world))["status"]["failed"] == 1


@pytest.mark.rule("J1", "S22")
async def test_j1_unschedulable_pod_does_not_count_as_failure(world: World):
    large = {"containers": [{"name": "c", "image": "i", "resources": {"limits": {"memory": "1Gi"}}}]}
    owner = await create(world, seconds=1, pod=large)
    await world.wait(900)
    pod = await only_pod(world, owner)
    assert condition(pod, "PodScheduled")["reason"] == "Unschedulable"
    status = (await get_job(world))["status"]
    assert (status["active"], status["ready"], status.get("failed", 0)) == (1, 0, 0)


@pytest.mark.rule("J1")
async def test_j1_rejected_pod_creation_emits_event_and_is_retried(world: World):
    quota: JsonObject = {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}}
    await world.client.create(QUOTAS, world.namespace, quota)
    owner = await create(world, seconds=1)
    await world.wait(10)
    assert await owned_pods(world, owner) == []
    events = await events_of(world, "sum", "FailedCreate")
    assert events
    assert "exceeded quota: none" in events[0]["message"]
    await world.client.delete(QUOTAS, world.namespace, "none")
    assert conditions(await wait_until_finished(world, 120))[-1][0] == "Complete"


@pytest.mark.rule("W2", "J2")
async def test_w2_job_does_not_adopt_pod_with_matching_labels(world: World):
    owner = await create(world, seconds=100_000)
    await world.wait(2)
    owned = await only_pod(world, owner)
    body = {"metadata": {"name": "mine", "labels": owned["metadata"]["labels"]}, "spec": template()["spec"]}
    await world.client.create(PODS, world.namespace, body)
    await world.wait(5)
    assert (await get_job(world))["status"]["active"] == 1
    await world.client.delete(JOBS, world.namespace, "sum")
    await world.wait(5)
    assert names(await pods_of(world)) == ["mine"]


@pytest.mark.rule("W2", "J2")
async def test_w2_pod_with_owner_reference_counts_toward_job(world: World):
    owner = await create(world, seconds=100_000, parallelism=1, completions=3)
    before = await wait_for_ready_pod(world, owner)
    reference = before["metadata"]["ownerReferences"]
    body = {"metadata": {"name": "by-hand", "ownerReferences": reference}, "spec": template()["spec"]}
    await world.client.create(PODS, world.namespace, body)
    await world.wait(3)
    assert len(await active(world, owner)) == 1
    assert (await get_job(world))["status"].get("failed", 0) == 0
