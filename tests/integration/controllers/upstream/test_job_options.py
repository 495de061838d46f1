"""Test Job suspension, deadlines, TTL, indexed completion, and failure and success policies."""

from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import JOBS, PODS
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, pods_of
from tests.support.rules.jobs import REACHED, active, conditions, create, wait_until_finished
from tests.support.rules.workloads import EXIT_CODE, RUN_SECONDS, get_job, names, owned_pods, slow_to_stop

INDEX = "batch.kubernetes.io/job-completion-index"


async def patch_job(env: ClusterEnv, **spec: Any) -> JsonObject:
    return await env.client.patch(JOBS, env.namespace, "sum", {"spec": spec})


async def exit_pod(env: ClusterEnv, pod: JsonObject, code: int = 0) -> None:
    """Make a pod's containers exit immediately with the given code."""
    annotations = {RUN_SECONDS: "0", EXIT_CODE: str(code)}
    await env.client.patch(PODS, env.namespace, pod["metadata"]["name"], {"metadata": {"annotations": annotations}})


async def pods_by_index(env: ClusterEnv, owner: JsonObject) -> dict[int, JsonObject]:
    """Return a Job's active pods by completion index."""
    pods = await active(env, owner)
    indexed = {int(pod["metadata"]["annotations"][INDEX]): pod for pod in pods}
    assert len(indexed) == len(pods)
    return indexed


async def test_suspend_deletes_pods_and_resume_restarts_job(env: ClusterEnv):
    started = await env.now()
    owner = await create(env, seconds=20, completions=2, parallelism=2)
    await env.wait(10)
    await patch_job(env, suspend=True)
    await env.wait(2)
    assert await pods_of(env) == []
    current = await get_job(env)
    assert conditions(current) == [("Suspended", "True", "JobSuspended", "Job suspended")]
    assert current["status"] == {
        "ready": 0,
        "terminating": 0,
        "uncountedTerminatedPods": {},
        "conditions": current["status"]["conditions"],
    }
    await env.wait(600)
    assert await pods_of(env) == []
    await patch_job(env, suspend=False)
    await env.wait(2)
    assert len(await active(env, owner)) == 2
    current = await wait_until_finished(env, 30)
    assert current["status"]["startTime"] == format_rfc3339(started + 10 + 2 + 600)
    assert conditions(current) == [
        ("Suspended", "False", "JobResumed", "Job resumed"),
        ("SuccessCriteriaMet", "True", *REACHED),
        ("Complete", "True", *REACHED),
    ]
    reasons = [event["reason"] for event in await events_of(env, "sum") if "Successful" not in event["reason"]]
    assert reasons == ["Suspended", "Resumed", "Completed"]


async def test_node_selector_is_mutable_before_suspended_job_starts(env: ClusterEnv):
    owner = await create(env, seconds=5, suspend=True)
    await env.wait(5)
    assert await pods_of(env) == []
    current = await get_job(env)
    assert conditions(current) == [("Suspended", "True", "JobSuspended", "Job suspended")]
    assert "startTime" not in current["status"]
    selector = {"kubernetes.io/hostname": env.nodes[1]}
    await patch_job(env, template={"spec": {"nodeSelector": selector}})
    await patch_job(env, suspend=False)
    await wait_until_finished(env, 20)
    assert [pod["spec"]["nodeName"] for pod in await owned_pods(env, owner)] == [env.nodes[1]]
    with pytest.raises(ApiError) as caught:
        await patch_job(env, template={"spec": {"nodeSelector": {"other": "place"}}})
    assert caught.value.code == 422
    assert "spec.template" in caught.value.message


async def test_job_fails_after_active_deadline(env: ClusterEnv):
    owner = await create(env, seconds=1000, completions=2, parallelism=2, activeDeadlineSeconds=60)
    current = await wait_until_finished(env, 80)
    exceeded = ("DeadlineExceeded", "Job was active longer than specified deadline")
    assert conditions(current) == [("FailureTarget", "True", *exceeded), ("Failed", "True", *exceeded)]
    start = parse_time(current["status"]["startTime"])
    offsets = [parse_time(entry["lastTransitionTime"]) - start for entry in current["status"]["conditions"]]
    assert offsets == [60, 60]
    assert current["status"]["failed"] == 2
    await env.wait(1)  # Stopped pods are removed after the stop latency.
    assert await owned_pods(env, owner) == []
    assert [event["message"] for event in await events_of(env, "sum", exceeded[0])] == [exceeded[1]]


async def test_suspended_time_does_not_count_toward_deadline(env: ClusterEnv):
    await create(env, seconds=50, activeDeadlineSeconds=60)
    await env.wait(40)
    await patch_job(env, suspend=True)
    await env.wait(600)
    await patch_job(env, suspend=False)
    assert conditions(await wait_until_finished(env, 70))[-1] == ("Complete", "True", *REACHED)


@pytest.mark.parametrize(("code", "kind"), [(0, "Complete"), (1, "Failed")])
async def test_finished_job_is_deleted_after_ttl(env: ClusterEnv, code: int, kind: str):
    await create(env, seconds=2, code=code, backoffLimit=0, ttlSecondsAfterFinished=100)
    current = await wait_until_finished(env, 20)
    finished_at = parse_time(condition(current, kind)["lastTransitionTime"])
    await env.wait(finished_at + 99.5 - await env.now())
    assert len(await pods_of(env)) == 1
    await env.wait(3)
    assert await pods_of(env) == []
    assert (await env.client.list(JOBS, env.namespace)).items == []


async def test_zero_ttl_set_after_completion_deletes_job(env: ClusterEnv):
    await create(env, seconds=2)
    await wait_until_finished(env, 20)
    await env.wait(3600)
    await patch_job(env, ttlSecondsAfterFinished=0)
    await env.wait(3)
    assert (await env.client.list(JOBS, env.namespace)).items == []


async def test_each_index_of_an_indexed_job_succeeds_once(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await create(env, seconds=1000, completionMode="Indexed", completions=5, parallelism=3)
    await env.wait(2)
    pods = await pods_by_index(env, owner)
    assert pods.keys() == {0, 1, 2}
    first = pods[0]
    assert first["metadata"]["name"].startswith("sum-0-")
    assert first["metadata"]["labels"][INDEX] == "0"
    assert first["spec"]["hostname"] == "sum-0"
    assert first["spec"]["containers"][0]["env"] == [
        {
            "name": "JOB_COMPLETION_INDEX",
            "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX}']"}},
        }
    ]
    await exit_pod(env, pods[1])
    await exit_pod(env, pods[2], code=1)
    await env.wait(3)
    pods = await pods_by_index(env, owner)
    assert pods.keys() == {0, 2, 3}  # index 2 was replaced
    status = (await get_job(env))["status"]
    assert (status["completedIndexes"], status["succeeded"], status["failed"]) == ("1", 1, 1)
    for index in (0, 3, 2, 4):
        await env.wait(25)
        await exit_pod(env, (await pods_by_index(env, owner))[index])
    current = await wait_until_finished(env, 10)
    assert (current["status"]["completedIndexes"], current["status"]["succeeded"]) == ("0-4", 5)
    assert conditions(current)[-1] == ("Complete", "True", *REACHED)


async def test_indexed_job_can_be_resized(make_env: MakeEnv):
    env = await make_env(nodes=3)
    owner = await create(env, seconds=1000, completionMode="Indexed", completions=2, parallelism=2)
    await env.wait(2)
    await patch_job(env, completions=4, parallelism=4)
    await env.wait(2)
    assert (await pods_by_index(env, owner)).keys() == {0, 1, 2, 3}
    await patch_job(env, completions=1, parallelism=1)
    await env.wait(2)
    pods = await pods_by_index(env, owner)
    assert pods.keys() == {0}
    await exit_pod(env, pods[0])
    current = await wait_until_finished(env, 10)
    assert (current["status"]["completedIndexes"], current["status"].get("failed", 0)) == ("0", 0)


async def test_failed_pod_of_an_index_is_counted_and_released_only_once_it_is_replaced(env: ClusterEnv):
    owner = await create(env, seconds=1000, completionMode="Indexed", completions=1, backoffLimitPerIndex=1)
    await env.wait(2)
    failed = (await pods_by_index(env, owner))[0]
    await exit_pod(env, failed, code=1)
    await env.wait(2)
    await env.client.delete(PODS, env.namespace, failed["metadata"]["name"])
    await env.wait(2)
    assert names(await pods_of(env)) == names([failed])
    assert "failed" not in (await get_job(env))["status"]
    await env.wait(10)
    [replacement] = await pods_of(env)
    assert replacement["metadata"]["annotations"]["batch.kubernetes.io/job-index-failure-count"] == "1"
    assert (await get_job(env))["status"]["failed"] == 1


async def test_success_policy_completes_job_without_counting_stopped_pods_as_failed(make_env: MakeEnv):
    env = await make_env(nodes=3)
    policy = {"rules": [{"succeededIndexes": "3"}, {"succeededIndexes": "0-1", "succeededCount": 1}]}
    indexed = {"completionMode": "Indexed", "completions": 4, "parallelism": 4, "successPolicy": policy}
    owner = await create(env, seconds=1000, pod=slow_to_stop(10), **indexed)
    await env.wait(2)
    await exit_pod(env, (await pods_by_index(env, owner))[2])
    await env.wait(3)
    assert conditions(await get_job(env)) == []
    await exit_pod(env, (await pods_by_index(env, owner))[1])
    await env.wait(2)
    current = await get_job(env)
    met = ("SuccessPolicy", "Matched rules at index 1")
    assert conditions(current) == [("SuccessCriteriaMet", "True", *met)]
    current = await wait_until_finished(env, 20)
    assert conditions(current) == [("SuccessCriteriaMet", "True", *met), ("Complete", "True", *met)]
    assert (current["status"]["succeeded"], current["status"].get("failed", 0)) == (2, 0)
    await env.wait(1)  # Stopped pods are removed after the stop latency.
    assert sorted(pod["status"]["phase"] for pod in await owned_pods(env, owner)) == ["Succeeded", "Succeeded"]


def exit_code_rule(action: str, code: int) -> JsonObject:
    return {"action": action, "onExitCodes": {"operator": "In", "values": [code]}}


async def test_ignored_failures_still_back_off(env: ClusterEnv):
    owner = await create(env, seconds=0, code=7, podFailurePolicy={"rules": [exit_code_rule("Ignore", 7)]})
    await env.wait(1800)
    assert len(await owned_pods(env, owner)) == 8
    assert conditions(await get_job(env)) == []


async def test_job_managed_by_another_controller_is_not_reconciled(env: ClusterEnv):
    owner = await create(env, seconds=1, managedBy="example.com/batch")
    await env.wait(10)
    assert names(await owned_pods(env, owner)) == []
    assert (await get_job(env))["status"] == {}
