"""Test Job parallelism, completion, failure and deletion (rules J1 to J6, W1 and W2)."""

from __future__ import annotations

from collections import Counter

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339, parse_time
from kube32_sim.client import JOBS, PODS
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, pods_of, record
from tests.support.rules.jobs import BACKOFF, REACHED, active, conditions, create, wait_until_finished
from tests.support.rules.workloads import controller_reference, get_job, job, names, owned_pods, slow_to_stop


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


@pytest.mark.upstream
async def test_default_job_runs_one_pod(env: ClusterEnv):
    started = await env.now()
    owner = await create(env, seconds=5)
    assert (owner["spec"]["completions"], owner["spec"]["parallelism"], owner["spec"]["backoffLimit"]) == (1, 1, 6)
    current = await wait_until_finished(env, 20)
    start, end = format_rfc3339(started), format_rfc3339(started + 5)
    assert current["status"] == {
        "startTime": start,
        "completionTime": end,
        "succeeded": 1,
        "ready": 0,
        "terminating": 0,
        "uncountedTerminatedPods": {},
        "conditions": [
            {
                "type": kind,
                "status": "True",
                "reason": REACHED[0],
                "message": REACHED[1],
                "lastProbeTime": end,
                "lastTransitionTime": end,
            }
            for kind in ("SuccessCriteriaMet", "Complete")
        ],
    }
    (pod,) = await owned_pods(env, owner)
    assert [(event["type"], event["reason"], event["message"]) for event in await events_of(env, "sum")] == [
        ("Normal", "SuccessfulCreate", f"Created pod: {pod['metadata']['name']}"),
        ("Normal", "Completed", "Job completed"),
    ]
    await env.wait(600)
    assert await get_job(env) == current
    assert await owned_pods(env, owner) == [pod]


@pytest.mark.upstream
async def test_pod_has_job_labels_owner_and_finalizer(env: ClusterEnv):
    owner = await create(env, seconds=100)
    await env.wait(2)
    (pod,) = await owned_pods(env, owner)
    metadata, uid = pod["metadata"], owner["metadata"]["uid"]
    assert metadata["name"].startswith("sum-")
    assert len(metadata["name"]) == len("sum-") + 5
    assert metadata["labels"] == {
        "app": "it",
        "batch.kubernetes.io/controller-uid": uid,
        "batch.kubernetes.io/job-name": "sum",
        "controller-uid": uid,
        "job-name": "sum",
    }
    assert metadata["ownerReferences"] == [controller_reference("batch/v1", "Job", owner)]
    assert metadata["finalizers"] == ["batch.kubernetes.io/job-tracking"]
    assert {(entry["key"], entry["tolerationSeconds"]) for entry in pod["spec"]["tolerations"]} == {
        ("node.kubernetes.io/not-ready", 300),
        ("node.kubernetes.io/unreachable", 300),
    }


@pytest.mark.sample(2)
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


@pytest.mark.upstream
async def test_changing_parallelism_scales_active_pods(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await create(env, seconds=1000, completions=10, parallelism=2)
    await env.wait(2)
    first = names(await active(env, owner))
    for parallelism in (5, 3, 0, 1):
        await env.client.patch(JOBS, env.namespace, "sum", {"spec": {"parallelism": parallelism}})
        await env.wait(3)
        running = names(await active(env, owner))
        assert len(running) == parallelism
        assert parallelism not in (3, 5) or set(first) <= set(running)  # the newest pods are deleted first
        status = (await get_job(env))["status"]
        assert (status.get("active", 0), status.get("failed", 0)) == (parallelism, 0)


@pytest.mark.rule("J1", "J2", "J3")
async def test_job_without_completions_runs_one_pod(env: ClusterEnv):
    owner = await create(env, seconds=5, completions=None, parallelism=3)
    await env.wait(2)
    assert len(await owned_pods(env, owner)) == 1
    current = await wait_until_finished(env, 20)
    assert "completions" not in current["spec"]
    assert current["status"]["succeeded"] == 1
    assert len(await owned_pods(env, owner)) == 1


@pytest.mark.sample(2)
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


@pytest.mark.upstream
async def test_repeated_failures_back_off_with_high_limit(env: ClusterEnv):
    owner = await create(env, seconds=1, code=1, backoffLimit=1_000_000)
    await env.wait(3600)
    assert len(await owned_pods(env, owner)) == 11
    assert condition(await get_job(env), "Failed") == {}


@pytest.mark.upstream
async def test_active_pods_are_deleted_before_job_is_marked_failed(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await create(env, seconds=1000, completions=3, parallelism=3, backoffLimit=0, pod=slow_to_stop(10))
    await env.wait(2)
    bad, *others = await owned_pods(env, owner)
    annotations = {"sim.kube32.io/run-seconds": "3", "sim.kube32.io/exit-code": "1"}
    await env.client.patch(PODS, env.namespace, bad["metadata"]["name"], {"metadata": {"annotations": annotations}})
    await env.wait(3)
    current = await get_job(env)
    assert conditions(current) == [("FailureTarget", "True", *BACKOFF)]
    terminating = [pod for pod in await owned_pods(env, owner) if "deletionTimestamp" in pod["metadata"]]
    assert names(terminating) == names(others)
    current = await wait_until_finished(env, 20)
    assert conditions(current) == [("FailureTarget", "True", *BACKOFF), ("Failed", "True", *BACKOFF)]
    first, last = (parse_time(entry["lastTransitionTime"]) for entry in current["status"]["conditions"])
    assert 10 <= last - first <= 12
    assert current["status"]["failed"] == 3
    await env.wait(1)  # Stopped pods are removed after the stop latency.
    assert names(await owned_pods(env, owner)) == names([bad])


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


@pytest.mark.upstream
@pytest.mark.parametrize("policy", ["Always", None])
async def test_restart_policy_always_is_rejected(env: ClusterEnv, policy):
    body = job()
    body["spec"]["template"]["spec"].pop("restartPolicy")
    if policy:
        body["spec"]["template"]["spec"]["restartPolicy"] = policy
    with pytest.raises(ApiError) as caught:
        await env.client.create(JOBS, env.namespace, body)
    assert (caught.value.code, caught.value.reason) == (422, "Invalid")
    causes = [(cause["field"], cause["message"]) for cause in (caught.value.details or {})["causes"]]
    assert causes == [
        ("spec.template.spec.restartPolicy", 'Required value: valid values: "OnFailure", "Never"'),
    ]
    assert await pods_of(env) == []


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
