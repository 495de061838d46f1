"""Test Job defaults, parallelism, backoff and failure."""

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import JOBS, PODS
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, pods_of
from tests.support.rules.jobs import BACKOFF, REACHED, active, conditions, create, wait_until_finished
from tests.support.rules.workloads import controller_reference, get_job, job, names, owned_pods, slow_to_stop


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


async def test_repeated_failures_back_off_with_high_limit(env: ClusterEnv):
    owner = await create(env, seconds=1, code=1, backoffLimit=1_000_000)
    await env.wait(3600)
    assert len(await owned_pods(env, owner)) == 11
    assert condition(await get_job(env), "Failed") == {}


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
