"""Tests for Deployment rollouts (rules D5 and D7)."""

import pytest

from kube32_sim.client import DEPLOYMENTS, PODS, REPLICA_SETS
from tests.support.rules.deployments import (
    NEVER,
    READY_AFTER,
    REVISION,
    TOO_LARGE,
    create,
    delete_pod,
    deploy,
    get,
    images,
    live,
    names,
    new_image,
    patch,
    rolled_out,
    rolling,
    web_deployment,
)
from tests.support.rules.environment import ClusterEnv, count_available, events_of, is_ready, pods_of, record

RECREATE = {"type": "Recreate", "rollingUpdate": None}


async def test_rollout_replaces_all_pods_within_max_unavailable(env: ClusterEnv) -> None:
    await deploy(env, replicas=4, annotations={READY_AFTER: "0.5"})
    old = await names(env)
    history = await record(env, PODS)
    await patch(env, new_image("i:2"))

    async def done() -> bool:
        ready = await images(env, ready=True)
        assert len(await live(env)) <= 5
        return ready == ["i:2"] * 4

    await env.until(done, "all pods are new", 100 * env.timings.reconcile)
    assert min(map(count_available, await history())) == 3
    assert set(old).isdisjoint(await names(env))
    await rolled_out(env)


async def test_unready_stale_pods_do_not_block_a_rollout(env: ClusterEnv) -> None:
    await create(env, replicas=3, resources=TOO_LARGE, strategy=rolling(1))
    await env.wait(5)
    await patch(env, new_image("i:2"))
    await rolled_out(env)
    assert await images(env) == ["i:2"] * 3


async def test_unready_stale_pod_is_replaced_first(env: ClusterEnv) -> None:
    await deploy(env, replicas=3, strategy=rolling(1))
    await patch(env, new_image("i:2", NEVER))
    await env.wait(30)
    assert await images(env) == ["i:1", "i:1", "i:2", "i:2"], "at most 1 of 3 may be unavailable"
    await patch(env, new_image("i:3"))
    await env.wait(0)
    assert await images(env) == ["i:1", "i:1", "i:3", "i:3"]


async def test_rollout_honors_min_ready_seconds(env: ClusterEnv) -> None:
    await create(env, replicas=2, minReadySeconds=60)
    await env.wait(20)
    status = (await get(env))["status"]
    assert (status["readyReplicas"], status.get("availableReplicas")) == (2, None)
    await env.wait(60)
    assert (await get(env))["status"]["availableReplicas"] == 2
    await patch(env, new_image("i:2"))
    await env.wait(59)
    assert await images(env) == ["i:1", "i:1", "i:2"]
    await env.wait(10)
    assert await images(env) == ["i:1", "i:2", "i:2"]


async def test_rollback_reuses_pods_of_original_template(env: ClusterEnv) -> None:
    await deploy(env, replicas=4)
    old = await names(env)
    await patch(env, new_image("i:2", NEVER))
    await env.wait(5)
    await patch(env, new_image("i:1", {READY_AFTER: None}))
    current = await rolled_out(env)
    assert len(set(old) & set(await names(env))) == 3
    assert await images(env) == ["i:1"] * 4
    assert current["metadata"]["annotations"][REVISION] == "3"


async def test_paused_deployment_defers_rollout_until_resumed(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await patch(env, {"spec": {"paused": True, **new_image("i:2")["spec"]}})
    await env.wait(5)
    assert (await get(env))["status"]["observedGeneration"] == 2
    assert await images(env) == ["i:1", "i:1"]
    assert (await get(env))["metadata"]["annotations"][REVISION] == "1"
    await patch(env, {"spec": {"replicas": 3}})
    await env.wait(60)
    assert await images(env, ready=True) == ["i:1"] * 3
    await patch(env, {"spec": {"paused": False}})
    await rolled_out(env)
    assert await images(env, ready=True) == ["i:2"] * 3
    assert (await get(env))["metadata"]["annotations"][REVISION] == "2"


async def test_paused_rollout_scales_and_maintains_both_replica_sets(env: ClusterEnv) -> None:
    await deploy(env, replicas=4)
    await patch(env, new_image("i:2", NEVER))
    await env.wait(5)
    await patch(env, {"spec": {"paused": True, "replicas": 5}})
    await env.wait(5)
    assert await images(env) == ["i:1"] * 4 + ["i:2"] * 3
    stale = next(pod for pod in await live(env) if is_ready(pod))
    await delete_pod(env, stale["metadata"]["name"])
    await env.wait(5)
    assert await images(env) == ["i:1"] * 4 + ["i:2"] * 3


async def test_deployment_created_paused_has_no_pods_until_resumed(env: ClusterEnv) -> None:
    await create(env, replicas=2, paused=True)
    await env.wait(10)
    assert await pods_of(env) == []
    assert REVISION not in (await get(env))["metadata"].get("annotations", {})
    await patch(env, {"spec": {"paused": False}})
    await rolled_out(env)


async def test_paused_deployment_scales_its_latest_replica_set_up_from_zero(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await patch(env, {"spec": {"paused": True, "replicas": 0, **new_image("i:2")["spec"]}})
    await env.wait(20)
    await patch(env, {"spec": {"replicas": 2}})
    await env.wait(20)
    assert await images(env) == ["i:1", "i:1"]
    await patch(env, {"spec": {"paused": False}})
    await rolled_out(env)
    assert await images(env) == ["i:2", "i:2"]


async def test_revision_increments_only_on_template_change(env: ClusterEnv) -> None:
    async def revision() -> str:
        await rolled_out(env)
        current: str = (await get(env))["metadata"]["annotations"][REVISION]
        return current

    await create(env, replicas=1)
    assert await revision() == "1"
    await patch(env, {"spec": {"replicas": 2, "minReadySeconds": 1}})
    assert await revision() == "1"
    await patch(env, new_image("i:2"))
    assert await revision() == "2"
    for image, expected in (("i:3", "3"), ("i:4", "4"), ("i:4", "4")):  # like `kubectl replace`
        manifest = web_deployment(2, image=image)
        await env.client.update(DEPLOYMENTS, env.namespace, manifest)
        assert await revision() == expected
    copy = await get(env)
    copied = {"metadata": {"name": "copy", "annotations": copy["metadata"]["annotations"]}, "spec": copy["spec"]}
    await env.client.create(DEPLOYMENTS, env.namespace, copied)
    await env.wait(1)
    assert (await get(env, "copy"))["metadata"]["annotations"][REVISION] == "1"


async def test_deployment_replaced_while_paused_scales_old_template(env: ClusterEnv) -> None:
    await deploy(env, replicas=1)
    await env.client.update(DEPLOYMENTS, env.namespace, web_deployment(3, image="i:2", paused=True))
    await env.wait(5)
    assert await images(env, ready=True) == ["i:1"] * 3


def limits(surge: int | str, unavailable: int | str) -> dict[str, object]:
    return {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}


async def replica_sets(env: ClusterEnv):
    """Return the ReplicaSets by revision, in ascending order."""
    items = (await env.client.list(REPLICA_SETS)).items
    return dict(sorted((int(item["metadata"]["annotations"][REVISION]), item) for item in items))


async def sizes(env: ClusterEnv) -> list[int]:
    await env.wait(5)
    return [item["spec"]["replicas"] for item in (await replica_sets(env)).values()]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("replicas", "surge", "unavailable", "expected"),
    [(7, "25%", "25%", [6, 3]), (1, "25%", "25%", [1, 1]), (3, 0, "10%", [2, 1]), (2, 3, 0, [2, 2]), (2, 0, 5, [0, 2])],
)
async def test_surge_and_unavailability_limit_a_stalled_rollout(env, replicas, surge, unavailable, expected) -> None:
    await deploy(env, replicas=replicas, strategy=limits(surge, unavailable))
    await patch(env, new_image("i:2", NEVER))
    assert await sizes(env) == expected


async def test_scaling_during_a_rollout_is_proportional(make_env) -> None:
    env = await make_env(board="linux")
    await deploy(env, replicas=10, strategy=limits(3, 2))
    await patch(env, new_image("i:2", NEVER))
    assert await sizes(env) == [8, 5]
    for replicas, expected in ((15, [11, 7]), (10, [8, 5]), (0, [0, 0])):
        await patch(env, {"spec": {"replicas": replicas}})
        assert await sizes(env) == expected


async def test_recreate_waits_until_old_pods_have_terminated(env: ClusterEnv) -> None:
    await deploy(env, replicas=3, strategy=RECREATE)
    node = (await live(env))[0]["spec"]["nodeName"]
    await env.unplug(node)
    await patch(env, new_image("i:2"))
    assert await sizes(env) == [0]
    await env.plug_in(node)
    await rolled_out(env)
    assert await images(env) == ["i:2"] * 3


async def test_history_records_rollbacks_and_is_pruned_by_revision(env: ClusterEnv) -> None:
    await create(env, replicas=1, revisionHistoryLimit=1)
    for image in ("i:2", "i:1", "i:3"):
        await rolled_out(env)
        await patch(env, new_image(image) | {"metadata": {"annotations": {"kubernetes.io/change-cause": image}}})
    await rolled_out(env)
    history = await replica_sets(env)
    assert list(history) == [3, 4]
    assert history[3]["metadata"]["annotations"] == {
        REVISION: "3",
        "deployment.kubernetes.io/revision-history": "1",
        "deployment.kubernetes.io/desired-replicas": "1",
        "deployment.kubernetes.io/max-replicas": "2",
        "kubernetes.io/change-cause": "i:1",
    }


@pytest.mark.parametrize(("revision", "expected"), [(str(2**63 - 2), str(2**63 - 1)), ("+7", "8"), (str(2**63), "1")])
async def test_revision_is_parsed_as_int64(env: ClusterEnv, revision: str, expected: str) -> None:
    await deploy(env, replicas=1)
    await patch(env, {"spec": {"paused": True}})
    await patch(env, new_image("i:2"))
    metadata = (await replica_sets(env))[1]["metadata"]
    annotated = {"metadata": {"annotations": {REVISION: revision}}}
    await env.client.patch(REPLICA_SETS, metadata["namespace"], metadata["name"], annotated)
    await patch(env, {"spec": {"paused": False}})
    await rolled_out(env)
    assert (await get(env))["metadata"]["annotations"][REVISION] == expected


async def test_rollout_emits_scaling_event_per_step(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await patch(env, new_image("i:2"))
    await rolled_out(env)
    old, new = (item["metadata"]["name"] for item in (await replica_sets(env)).values())
    assert [event["message"] for event in await events_of(env, "web", "ScalingReplicaSet")] == [
        f"Scaled up replica set {old} from 0 to 2",
        f"Scaled up replica set {new} from 0 to 1",
        f"Scaled down replica set {old} from 2 to 1",
        f"Scaled up replica set {new} from 1 to 2",
        f"Scaled down replica set {old} from 1 to 0",
    ]
