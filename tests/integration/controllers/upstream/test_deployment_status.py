"""Tests for Deployment generations, status and conditions (rules D6 and D7)."""

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.client import QUOTAS
from tests.support.rules.deployments import (
    AVAILABLE,
    NEVER,
    READY_AFTER,
    TOO_LARGE,
    UNAVAILABLE,
    condition_state,
    create,
    delete_pod,
    deploy,
    get,
    names,
    new_image,
    patch,
    rolled_out,
)
from tests.support.rules.environment import ClusterEnv, condition, events_of

SLOW_START = {READY_AFTER: "10"}
PROGRESSED = ("True", "NewReplicaSetAvailable", 'ReplicaSet "web-HASH" has successfully progressed.')
PROGRESSING = ("True", "ReplicaSetUpdated", 'ReplicaSet "web-HASH" is progressing.')
TIMED_OUT = ("False", "ProgressDeadlineExceeded", 'ReplicaSet "web-HASH" has timed out progressing.')


async def test_conditions_track_creation_rollout_and_pod_loss(env: ClusterEnv) -> None:
    await create(env, replicas=4, annotations=SLOW_START)
    await env.wait(0)
    started = await env.now()
    replica_set = (await names(env))[0].rpartition("-")[0]
    assert condition_state(await get(env), "Available") == UNAVAILABLE
    assert condition_state(await get(env), "Progressing") == PROGRESSING
    current = await rolled_out(env)
    finished = await env.now()
    assert current["status"] == {
        "observedGeneration": 1,
        "replicas": 4,
        "updatedReplicas": 4,
        "readyReplicas": 4,
        "availableReplicas": 4,
        "terminatingReplicas": 0,
        "conditions": [
            {
                "type": "Available",
                "status": "True",
                "reason": "MinimumReplicasAvailable",
                "message": "Deployment has minimum availability.",
                "lastUpdateTime": format_rfc3339(finished),
                "lastTransitionTime": format_rfc3339(finished),
            },
            {
                "type": "Progressing",
                "status": "True",
                "reason": "NewReplicaSetAvailable",
                "message": f'ReplicaSet "{replica_set}" has successfully progressed.',
                "lastUpdateTime": format_rfc3339(finished),
                "lastTransitionTime": format_rfc3339(started),
            },
        ],
    }
    await delete_pod(env, (await names(env))[0])
    await env.wait(1)
    current = await get(env)
    assert condition_state(current, "Available") == AVAILABLE, "3 of 4 are enough"
    assert condition_state(current, "Progressing") == PROGRESSED
    await delete_pod(env, (await names(env))[0])
    await delete_pod(env, (await names(env))[1])
    await env.wait(1)
    current = await get(env)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (UNAVAILABLE, PROGRESSED)
    assert condition(current, "Available")["lastTransitionTime"] == format_rfc3339(await env.now() - 1)
    await rolled_out(env)


async def test_status_counts_replicas_during_rollout(env: ClusterEnv) -> None:
    await deploy(env, replicas=4)
    for node in env.nodes:
        await env.unplug(node)
    await patch(env, {"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": 4}}}})
    await patch(env, new_image("i:2", NEVER))
    await env.wait(10)
    status = {key: value for key, value in (await get(env))["status"].items() if key != "conditions"}
    assert status == {
        "observedGeneration": 3,
        "replicas": 4,
        "updatedReplicas": 4,
        "unavailableReplicas": 4,
        "terminatingReplicas": 4,
    }


async def test_stalled_rollout_exceeds_deadline_and_can_recover(env) -> None:
    await create(env, replicas=2, resources=TOO_LARGE, progressDeadlineSeconds=30)
    await env.wait(2)
    since = parse_time(condition(await get(env), "Progressing")["lastUpdateTime"])
    await env.wait(since + 30 - await env.now())
    assert condition_state(await get(env), "Progressing") == PROGRESSING
    await env.wait(1)
    current = await get(env)
    assert condition_state(current, "Progressing") == TIMED_OUT
    version = current["metadata"]["resourceVersion"]
    await env.wait(600)
    assert (await get(env))["metadata"]["resourceVersion"] == version
    small = {"containers": [{"name": "c", "image": "i:2", "resources": {}}]}
    await patch(env, {"spec": {"template": {"spec": small}}})
    current = await rolled_out(env)
    assert condition_state(current, "Progressing") == PROGRESSED


async def test_progressing_condition_is_absent_without_deadline(env: ClusterEnv) -> None:
    current = await deploy(env, replicas=1, progressDeadlineSeconds=2_147_483_647)
    assert [item["type"] for item in current["status"]["conditions"]] == ["Available"]
    await patch(env, {"spec": {"progressDeadlineSeconds": 60}})
    await patch(env, new_image("i:2"))
    current = await rolled_out(env)
    assert condition_state(current, "Progressing") == PROGRESSED


async def test_pause_suspends_progress_deadline(env: ClusterEnv) -> None:
    await create(env, replicas=1, resources=TOO_LARGE, progressDeadlineSeconds=60)
    await env.wait(5)
    await patch(env, {"spec": {"paused": True}})
    await env.wait(1)
    assert condition_state(await get(env), "Progressing") == ("Unknown", "DeploymentPaused", "Deployment is paused")
    await env.wait(300)
    assert condition_state(await get(env), "Progressing") == ("Unknown", "DeploymentPaused", "Deployment is paused")
    await patch(env, {"spec": {"paused": False}})
    await env.wait(1)
    resumed = await get(env)
    assert condition_state(resumed, "Progressing") == ("Unknown", "DeploymentResumed", "Deployment is resumed")
    await env.wait(59)
    assert condition_state(await get(env), "Progressing")[1] == "DeploymentResumed"
    await env.wait(1)
    assert condition_state(await get(env), "Progressing") == TIMED_OUT


async def test_rejected_pods_set_replica_failure_and_retry_with_backoff(env: ClusterEnv) -> None:
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}
    await env.client.create(QUOTAS, "default", quota)
    await env.wait(1)
    await create(env, replicas=3)
    await env.wait(120)
    current = await get(env)
    value, reason, message = condition_state(current, "ReplicaFailure")
    assert (value, reason) == ("True", "FailedCreate")
    assert "is forbidden: exceeded quota: q, requested: pods=1, used: pods=1, limited: pods=1" in message
    failures = await events_of(env, (await names(env))[0].rpartition("-")[0], "FailedCreate")
    assert 5 < sum(event["count"] for event in failures) < 20
    assert failures[0]["message"].startswith('Error creating: pods "web-')
    await env.client.delete(QUOTAS, "default", "q")
    current = await rolled_out(env)
    assert condition(current, "ReplicaFailure") == {}
    assert condition_state(current, "Progressing") == PROGRESSED


async def test_unavailable_replicas_is_capped_when_the_surge_exceeds_int32(env: ClusterEnv) -> None:
    await env.client.create(QUOTAS, "default", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "0"}}})
    await create(env, replicas=2**31 - 1)
    await env.wait(0)
    await patch(env, new_image("other"))
    await env.wait(0)
    status = (await get(env))["status"]
    assert (status["observedGeneration"], status["unavailableReplicas"]) == (2, 2**31 - 1)


async def test_zero_replicas_is_available_and_complete(env: ClusterEnv) -> None:
    await create(env, replicas=0)
    await env.wait(2)
    current = await get(env)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (AVAILABLE, PROGRESSED)
    assert {key: value for key, value in current["status"].items() if key != "conditions"} == {
        "observedGeneration": 1,
        "terminatingReplicas": 0,
    }


async def test_deployment_is_unavailable_while_only_node_is_down(make_env) -> None:
    env = await make_env(nodes=1)
    await deploy(env, replicas=2)
    before = await names(env)
    await env.unplug(env.nodes[0])
    await env.wait(340)
    current = await get(env)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (UNAVAILABLE, PROGRESSED)
    assert await names(env) == before
    await env.plug_in(env.nodes[0])
    await rolled_out(env)
    assert await names(env) == before


async def test_rejected_replica_set_is_reported_and_retried(env: ClusterEnv) -> None:
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"count/replicasets.apps": "0"}}}
    await env.client.create(QUOTAS, "default", quota)
    await env.wait(1)
    await create(env, replicas=1)
    await env.wait(1)
    value, reason, message = condition_state(await get(env), "Progressing")
    assert (value, reason) == ("False", "ReplicaSetCreateError")
    assert "exceeded quota" in message
    await env.client.delete(QUOTAS, "default", "q")
    assert condition_state(await rolled_out(env), "Progressing") == PROGRESSED
