"""Test Job parallelism, completion, failure and deletion."""

import re
from collections import Counter

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, JOBS, PODS
from tests.support.rules import jobs
from tests.support.rules.deployments import delete_pod
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, pods_of, record
from tests.support.rules.jobs import BACKOFF, REACHED, conditions, create, wait_until_finished
from tests.support.rules.scheduling import patch_pod_status
from tests.support.rules.workloads import daemonset, get_job, job, names, owned_pods, pod_names, slow_to_stop


async def phases(env: ClusterEnv, owner: JsonObject) -> list[str]:
    return sorted(pod["status"]["phase"] for pod in await owned_pods(env, owner))


@pytest.mark.all_environments
@pytest.mark.rule("J1", "J2", "J3")
async def test_job_runs_pods_until_completions_are_reached(env: ClusterEnv):
    history = await record(env, PODS)
    owner = await create(env, seconds=1, completions=5, parallelism=2)
    current = await wait_until_finished(env, 30)
    assert max(sum(pod["status"]["phase"] != "Succeeded" for pod in pods.values()) for pods in await history()) == 2
    assert current["status"]["succeeded"] == 5
    assert conditions(current) == [("Complete", "True", *REACHED)]
    assert await phases(env, owner) == ["Succeeded"] * 5
    assert current["status"]["failed"] == 0


@pytest.mark.rule("J2")
@pytest.mark.parametrize(
    ("completions", "parallelism", "waves"),
    [(3, 5, [3]), (5, 2, [2, 2, 1]), (4, 1, [1, 1, 1, 1]), (0, 3, [1]), (None, 3, [1])],
)
async def test_active_pods_are_limited_by_parallelism_and_remaining_completions(
    make_env: MakeEnv, completions, parallelism, waves
):
    env = await make_env(nodes=3)
    owner = await create(env, seconds=5, completions=completions, parallelism=parallelism)
    await wait_until_finished(env, 60)
    created = Counter(pod["metadata"]["creationTimestamp"] for pod in await owned_pods(env, owner))
    assert [created[timestamp] for timestamp in sorted(created)] == waves


@pytest.mark.rule("J4", "J5")
@pytest.mark.parametrize(("limit", "failures"), [(None, 7), (0, 1), (1, 2), (3, 4)])
async def test_job_fails_when_backoff_limit_is_exceeded(env: ClusterEnv, limit, failures):
    owner = await create(env, seconds=1, code=1, **({} if limit is None else {"backoffLimit": limit}))
    current = await wait_until_finished(env, 60)
    assert await phases(env, owner) == ["Failed"] * failures
    assert current["status"]["failed"] == failures
    assert conditions(current) == [("Failed", "True", *BACKOFF)]
    assert "completionTime" not in current["status"]
    (event,) = await events_of(env, "sum", BACKOFF[0])
    assert (event["type"], event["message"]) == ("Warning", BACKOFF[1])
    await env.wait(600)
    assert await get_job(env) == current


@pytest.mark.rule("J4")
async def test_failures_within_default_limit_are_retried_without_delay(env: ClusterEnv):
    started = await env.now()
    await create(env, seconds=1, code=1)
    current = await wait_until_finished(env, 60)
    # Each attempt takes 2 s: the pod's run time plus one reconcile interval.
    assert parse_time(condition(current, "Failed")["lastTransitionTime"]) - started == 1 + 7 * 2


@pytest.mark.all_environments
@pytest.mark.rule("J4", "J5")
async def test_a_job_fails_when_its_pods_fail(env: ClusterEnv):
    owner = await create(env, seconds=0, code=3, backoffLimit=2)
    current = await wait_until_finished(env, 20)
    assert conditions(current) == [("Failed", "True", *BACKOFF)]
    assert await phases(env, owner) == ["Failed"] * 3


@pytest.mark.rule("J4", "S18")
async def test_kubelet_rejections_count_as_failures(make_env: MakeEnv):
    env = await make_env(nodes=1, board="esp32-c3")
    missing_pin = {"resources": {"limits": {"esp32.io/gpio-99": "1"}}}
    owner = await create(env, pod={"containers": [{"name": "c", "image": "i", **missing_pin}]})
    current = await wait_until_finished(env, 30)
    assert conditions(current)[-1] == ("Failed", "True", *BACKOFF)
    reasons = [pod["status"]["reason"] for pod in await owned_pods(env, owner)]
    assert reasons == ["CapabilityAdmissionFailed"] * 7


@pytest.mark.rule("W2")
@pytest.mark.parametrize("policy", [None, "Background", "Foreground"])
async def test_deleting_job_deletes_its_pods(env: ClusterEnv, policy):
    await create(env, seconds=10, completions=4, parallelism=2)
    await env.wait(13)  # two pods have finished and two are running
    assert len(await pods_of(env)) == 4
    options = {"propagationPolicy": policy} if policy else {}
    await env.client.delete(JOBS, env.namespace, "sum", options=options)
    await env.wait(5)
    assert await pods_of(env) == []
    assert (await env.client.list(JOBS, env.namespace)).items == []


@pytest.mark.rule("W2")
async def test_orphaned_pods_lose_owner_and_finalizer(env: ClusterEnv):
    owner = await create(env, seconds=100, parallelism=2, completions=2)
    await env.wait(3)
    before = names(await pods_of(env))
    await env.client.delete(JOBS, env.namespace, "sum", options={"propagationPolicy": "Orphan"})
    await env.wait(200)
    pods = await pods_of(env)
    assert (names(pods), [pod["status"]["phase"] for pod in pods]) == (before, ["Succeeded"] * 2)
    for pod in pods:
        assert "ownerReferences" not in pod["metadata"]
        assert "finalizers" not in pod["metadata"]
    other = await create(env, seconds=5)
    assert other["metadata"]["uid"] != owner["metadata"]["uid"]
    current = await wait_until_finished(env, 20)
    assert current["status"]["succeeded"] == 1
    assert len(await pods_of(env)) == 3


@pytest.mark.rule("W2", "J1")
async def test_recreated_job_ignores_old_pods(make_env: MakeEnv):
    env = await make_env(board="linux")  # Boards do not run preStop hooks.
    old = await create(env, seconds=1000, pod=slow_to_stop(25))
    await env.wait(2)
    await env.client.delete(JOBS, env.namespace, "sum")
    new = await create(env, seconds=5)
    await env.wait(2)
    assert len(await owned_pods(env, old)) == 1
    assert len(await owned_pods(env, new)) == 1
    current = await wait_until_finished(env, 20)
    assert (current["status"]["succeeded"], current["status"].get("failed", 0)) == (1, 0)
    await env.wait(30)
    assert await owned_pods(env, old) == []


@pytest.mark.rule("DS9", "J6")
@pytest.mark.parametrize(
    ("resource", "body"),
    [(DAEMONSETS, daemonset(pod={"restartPolicy": "Never"})), (JOBS, job(pod={"restartPolicy": "Always"}))],
)
async def test_restart_policy_rejection_names_field_only_in_message(env: ClusterEnv, resource, body) -> None:
    with pytest.raises(ApiError, match=r"spec\.template\.spec\.restartPolicy") as caught:
        await env.client.create(resource, "default", body)
    assert (caught.value.code, caught.value.reason, caught.value.details) == (422, "Invalid", None)


@pytest.mark.rule("J8")
async def test_job_ignores_upstream_options(env: ClusterEnv) -> None:
    ignored = {"suspend": True, "activeDeadlineSeconds": 1, "ttlSecondsAfterFinished": 0, "completionMode": "Indexed"}
    await jobs.create(env, seconds=5, completions=1, **ignored)
    await env.wait(20)
    assert jobs.conditions(await get_job(env)) == [("Complete", "True", *jobs.REACHED)]
    assert re.fullmatch("sum-[0-9a-f]{5}", *await pod_names(env))


@pytest.mark.rule("J5", "J9")
async def test_job_counts_only_existing_pods_and_fails_at_once(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0)
    await jobs.create(env, completions=2, parallelism=2, backoffLimit=0)
    await env.wait(1)
    first, second = await pod_names(env)
    await patch_pod_status(env, first, phase="Succeeded")
    await env.wait(1)
    assert (await get_job(env))["status"]["succeeded"] == 1
    for name in (first, second):
        await delete_pod(env, name)
    await env.wait(1)
    status = (await get_job(env))["status"]
    assert status.keys() == {"active", "succeeded", "failed", "ready", "startTime"}
    assert status["succeeded"] == 0
    assert status["failed"] == 0
    failed, _ = await pod_names(env)
    await patch_pod_status(env, failed, phase="Failed")
    await env.wait(1)
    assert jobs.conditions(await get_job(env)) == [("Failed", "True", *jobs.BACKOFF)]
    assert await pod_names(env) == [failed]


async def test_job_records_an_event_for_the_pod_that_it_creates(env: ClusterEnv) -> None:
    await create(env)
    await env.wait(2)
    [name] = await pod_names(env)
    [event] = await events_of(env, "sum", "SuccessfulCreate")
    assert event["type"] == "Normal"
    assert event["message"] == f"Created pod: {name}"
    assert event["source"]["component"] == "job-controller"
