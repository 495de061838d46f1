"""Tests for Deployment generations, status and conditions (rules D6 and D7)."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339
from kube32_sim.client import DEPLOYMENTS, PODS, Resource
from tests.integration.rules.deployments import (
    NEVER,
    READY_AFTER,
    TOO_LARGE,
    create,
    delete_pod,
    deployment,
    get,
    images,
    names,
    new_image,
    patch,
    rolled_out,
)
from tests.integration.rules.world import World, condition, events_of

SLOW_START = {READY_AFTER: "10"}
QUOTAS = Resource("", "v1", "resourcequotas")
AVAILABLE = ("True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
UNAVAILABLE = ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")
PROGRESSED = ("True", "NewReplicaSetAvailable", 'Deployment "web" has successfully progressed.')
PROGRESSING = ("True", "ReplicaSetUpdated", 'Deployment "web" is progressing.')
TIMED_OUT = ("False", "ProgressDeadlineExceeded", 'Deployment "web" has timed out progressing.')


def condition_state(obj: JsonObject, kind: str) -> tuple[str, str, str]:
    current = condition(obj, kind)
    return current["status"], current["reason"], current["message"]


@pytest.mark.rule("D6")
async def test_d6_generation_increments_only_on_spec_or_annotation_change(world: World) -> None:
    async def generation() -> tuple[int, int]:
        await world.wait(20)
        current = await get(world)
        return current["metadata"]["generation"], current["status"]["observedGeneration"]

    created = await create(world, deployment(2))
    assert created["metadata"]["generation"] == 1
    assert await generation() == (1, 1), "status and revision writes do not count"
    await patch(world, {"metadata": {"labels": {"a": "b"}}})
    assert await generation() == (1, 1)
    await patch(world, {"spec": {"replicas": 2}})
    assert await generation() == (1, 1), "a no-op patch does not count"
    await patch(world, {"spec": {"replicas": 3}})
    assert await generation() == (2, 2)
    await patch(world, new_image("i:2"))
    assert await generation() == (3, 3)
    await patch(world, {"metadata": {"annotations": {"a": "b"}}})
    assert await generation() == (4, 4)
    await patch(world, {"spec": {"paused": True}, "metadata": {"generation": 99}})
    assert await generation() == (5, 5)
    scale = {"spec": {"replicas": 1}}
    await world.client.patch(DEPLOYMENTS, "default", "web", scale, subresource="scale")
    assert await generation() == (6, 6)
    status = {"status": {"replicas": 7, "observedGeneration": 1}, "spec": {"replicas": 7}}
    await world.client.patch(DEPLOYMENTS, "default", "web", status, subresource="status")
    assert await generation() == (6, 6)
    assert (await get(world))["status"]["replicas"] == 1, "the controller corrects the status"


@pytest.mark.rule("D6")
async def test_d6_observed_generation_updates_in_next_pass(world: World) -> None:
    await create(world, deployment(1))
    await rolled_out(world)
    changed = await patch(world, {"spec": {"replicas": 2}})

    async def seen() -> bool:
        return bool((await get(world))["status"]["observedGeneration"] == changed["metadata"]["generation"])

    await world.until(seen, "the change is seen", world.timings.reconcile)


@pytest.mark.rule("D7")
async def test_d7_conditions_track_creation_rollout_and_pod_loss(world: World) -> None:
    await world.wait(0.25)
    await create(world, deployment(4, annotations=SLOW_START))
    await world.wait(0.75)
    started = await world.now()
    current = await get(world)
    value = current["metadata"]["annotations"]["sim.kube32.io/pod-template-hash"]
    assert condition_state(current, "Available") == UNAVAILABLE
    assert condition_state(current, "Progressing") == (
        "True",
        "NewReplicaSetCreated",
        f'Created new pod template "web-{value}"',
    )
    await world.wait(1)
    assert condition_state(await get(world), "Progressing") == PROGRESSING
    current = await rolled_out(world)
    finished = await world.now()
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
                "lastUpdateTime": rfc3339(finished),
                "lastTransitionTime": rfc3339(finished),
            },
            {
                "type": "Progressing",
                "status": "True",
                "reason": "NewReplicaSetAvailable",
                "message": 'Deployment "web" has successfully progressed.',
                "lastUpdateTime": rfc3339(finished),
                "lastTransitionTime": rfc3339(started),
            },
        ],
    }
    await delete_pod(world, (await names(world))[0])
    await world.wait(1)
    current = await get(world)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (
        AVAILABLE,
        PROGRESSED,
    ), "3 of 4 are enough"
    await delete_pod(world, (await names(world))[0])
    await delete_pod(world, (await names(world))[1])
    await world.wait(1)
    current = await get(world)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (UNAVAILABLE, PROGRESSED)
    assert condition(current, "Available")["lastTransitionTime"] == rfc3339(await world.now())
    await rolled_out(world)


@pytest.mark.rule("D7")
async def test_d7_status_counts_replicas_during_rollout(world: World) -> None:
    await create(world, deployment(4))
    await rolled_out(world)
    held = (await names(world))[0]
    await world.client.patch(PODS, "default", held, {"metadata": {"finalizers": ["example.com/wait"]}})
    await patch(world, {"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": 4}}}})
    await patch(world, new_image("i:2", NEVER))
    await world.wait(10)
    status = {key: value for key, value in (await get(world))["status"].items() if key != "conditions"}
    assert status == {
        "observedGeneration": 3,
        "replicas": 4,
        "updatedReplicas": 4,
        "unavailableReplicas": 4,
        "terminatingReplicas": 1,
    }


@pytest.mark.rule("D7")
async def test_d7_stalled_rollout_exceeds_deadline_and_can_recover(world) -> None:
    await create(world, deployment(2, resources=TOO_LARGE, progressDeadlineSeconds=30))
    await world.wait(2)
    since = parse_time(condition(await get(world), "Progressing")["lastUpdateTime"])
    await world.wait(since + 30 - await world.now())
    assert condition_state(await get(world), "Progressing") == PROGRESSING
    await world.wait(1)
    current = await get(world)
    assert condition_state(current, "Progressing") == TIMED_OUT
    version = current["metadata"]["resourceVersion"]
    await world.wait(600)
    assert (await get(world))["metadata"]["resourceVersion"] == version
    small = {"containers": [{"name": "c", "image": "i:2", "resources": {}}]}
    await patch(world, {"spec": {"template": {"spec": small}}})
    current = await rolled_out(world)
    assert condition_state(current, "Progressing") == PROGRESSED


@pytest.mark.rule("D7")
async def test_d7_progressing_condition_is_absent_without_deadline(world: World) -> None:
    await create(world, deployment(1, progressDeadlineSeconds=2_147_483_647))
    current = await rolled_out(world)
    assert [item["type"] for item in current["status"]["conditions"]] == ["Available"]
    await patch(world, {"spec": {"progressDeadlineSeconds": 60}})
    await patch(world, new_image("i:2"))
    current = await rolled_out(world)
    assert condition_state(current, "Progressing") == PROGRESSED


@pytest.mark.rule("D7")
async def test_d7_pause_suspends_progress_deadline(world: World) -> None:
    await create(world, deployment(1, resources=TOO_LARGE, progressDeadlineSeconds=60))
    await world.wait(5)
    await patch(world, {"spec": {"paused": True}})
    await world.wait(1)
    assert condition_state(await get(world), "Progressing") == ("Unknown", "DeploymentPaused", "Deployment is paused")
    await world.wait(300)
    assert condition_state(await get(world), "Progressing") == ("Unknown", "DeploymentPaused", "Deployment is paused")
    await patch(world, {"spec": {"paused": False}})
    await world.wait(1)
    resumed = await get(world)
    assert condition_state(resumed, "Progressing") == ("Unknown", "DeploymentResumed", "Deployment is resumed")
    await world.wait(60)
    assert condition_state(await get(world), "Progressing")[1] == "DeploymentResumed"
    await world.wait(1)
    assert condition_state(await get(world), "Progressing") == TIMED_OUT


@pytest.mark.rule("D7")
@pytest.mark.parametrize(
    ("replicas", "strategy", "needed"),
    [
        (4, None, 3),  # 25 % unless set
        (9, None, 7),
        (4, {"rollingUpdate": {"maxUnavailable": 3}}, 1),
        (4, {"rollingUpdate": {"maxUnavailable": "50%"}}, 2),
        (1, None, 1),
        (4, {"type": "Recreate"}, 4),
    ],
)
async def test_d7_available_requires_replicas_minus_max_unavailable(world, replicas, strategy, needed) -> None:
    """A ResourceQuota controls how many pods exist."""
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": str(needed - 1)}}}
    await world.client.create(QUOTAS, "default", quota)
    await world.wait(1)
    await create(world, deployment(replicas, **({"strategy": strategy} if strategy else {})))
    await world.wait(30)
    current = await get(world)
    assert (current["status"].get("availableReplicas", 0), condition_state(current, "Available")) == (
        needed - 1,
        UNAVAILABLE,
    )
    await world.client.patch(QUOTAS, "default", "q", {"spec": {"hard": {"pods": str(needed)}}})
    await world.wait(100)
    current = await get(world)
    assert (current["status"]["availableReplicas"], condition_state(current, "Available")) == (needed, AVAILABLE)


@pytest.mark.rule("D7")
async def test_d7_rejected_pods_set_replica_failure_and_retry_with_backoff(world: World) -> None:
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}
    await world.client.create(QUOTAS, "default", quota)
    await world.wait(1)
    await create(world, deployment(3))
    await world.wait(120)
    current = await get(world)
    value, reason, message = condition_state(current, "ReplicaFailure")
    assert (value, reason) == ("True", "FailedCreate")
    assert "is forbidden: exceeded quota: q, requested: pods=1, used: pods=1, limited: pods=1" in message
    assert [item["type"] for item in current["status"]["conditions"]] == ["Available", "Progressing", "ReplicaFailure"]
    failures = await events_of(world, "web", "FailedCreate")
    assert 5 < sum(event["count"] for event in failures) < 20
    assert failures[0]["message"].startswith('Error creating: pods "web-')
    await world.client.delete(QUOTAS, "default", "q")
    current = await rolled_out(world)
    assert condition(current, "ReplicaFailure") == {}
    assert condition_state(current, "Progressing") == PROGRESSED


@pytest.mark.rule("D7")
async def test_d7_zero_replicas_is_available_and_complete(world: World) -> None:
    await create(world, deployment(0))
    await world.wait(2)
    current = await get(world)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (AVAILABLE, PROGRESSED)
    assert {key: value for key, value in current["status"].items() if key != "conditions"} == {
        "observedGeneration": 1,
        "terminatingReplicas": 0,
    }


@pytest.mark.rule("D7")
async def test_d7_deployment_is_unavailable_while_only_node_is_down(make_world) -> None:
    world = await make_world(nodes=1)
    await create(world, deployment(2))
    await rolled_out(world)
    before = await names(world)
    await world.unplug("esp32-0")
    await world.wait(340)
    current = await get(world)
    assert (condition_state(current, "Available"), condition_state(current, "Progressing")) == (UNAVAILABLE, PROGRESSED)
    assert await names(world) == before
    await world.plug_in("esp32-0")
    await rolled_out(world)
    assert await names(world) == before


@pytest.mark.rule("D7")
async def test_d7_idle_deployment_is_not_written(world: World) -> None:
    await create(world, deployment(2))
    await rolled_out(world)
    await world.wait(5)
    before = await get(world)
    await world.wait(3600)
    assert await get(world) == before
    assert await images(world) == ["i:1", "i:1"]
