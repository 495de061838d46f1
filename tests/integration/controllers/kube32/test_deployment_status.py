"""Test a Deployment's generation and availability."""

import pytest

from kube32_sim.client import DEPLOYMENTS, QUOTAS
from tests.support.rules.deployments import (
    AVAILABLE,
    UNAVAILABLE,
    condition_state,
    create,
    deploy,
    get,
    images,
    new_image,
    patch,
)
from tests.support.rules.environment import ClusterEnv


@pytest.mark.rule("D6")
async def test_generation_increments_only_on_spec_or_annotation_change(env: ClusterEnv) -> None:
    async def generation() -> tuple[int, int]:
        await env.wait(20)
        current = await get(env)
        return current["metadata"]["generation"], current["status"]["observedGeneration"]

    created = await create(env, replicas=2)
    assert created["metadata"]["generation"] == 1
    assert await generation() == (1, 1), "status and revision writes do not count"
    await patch(env, {"metadata": {"labels": {"a": "b"}}})
    assert await generation() == (1, 1)
    await patch(env, {"spec": {"replicas": 2}})
    assert await generation() == (1, 1), "a no-op patch does not count"
    await patch(env, {"spec": {"replicas": 3}})
    assert await generation() == (2, 2)
    await patch(env, new_image("i:2"))
    assert await generation() == (3, 3)
    await patch(env, {"metadata": {"annotations": {"a": "b"}}})
    assert await generation() == (4, 4)
    await patch(env, {"spec": {"paused": True}, "metadata": {"generation": 99}})
    assert await generation() == (5, 5)
    scale = {"spec": {"replicas": 1}}
    await env.client.patch(DEPLOYMENTS, "default", "web", scale, subresource="scale")
    assert await generation() == (6, 6)
    status = {"status": {"replicas": 7, "observedGeneration": 1}, "spec": {"replicas": 7}}
    await env.client.patch(DEPLOYMENTS, "default", "web", status, subresource="status")
    assert await generation() == (6, 6)
    assert (await get(env))["status"]["replicas"] == 1, "the controller corrects the status"


@pytest.mark.rule("D6")
async def test_observed_generation_updates_in_next_pass(env: ClusterEnv) -> None:
    await deploy(env, replicas=1)
    await patch(env, {"spec": {"replicas": 2}})
    await env.wait(env.timings.reconcile)
    assert (await get(env))["status"]["observedGeneration"] == 2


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
async def test_available_requires_replicas_minus_max_unavailable(env, replicas, strategy, needed) -> None:
    """A ResourceQuota controls how many pods exist."""
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": str(needed - 1)}}}
    await env.client.create(QUOTAS, "default", quota)
    await env.wait(1)
    await create(env, replicas=replicas, **({"strategy": strategy} if strategy else {}))
    await env.wait(30)
    current = await get(env)
    assert current["status"].get("availableReplicas", 0) == needed - 1
    assert condition_state(current, "Available") == UNAVAILABLE
    await env.client.patch(QUOTAS, "default", "q", {"spec": {"hard": {"pods": str(needed)}}})
    await env.wait(100)
    current = await get(env)
    assert (current["status"]["availableReplicas"], condition_state(current, "Available")) == (needed, AVAILABLE)


@pytest.mark.rule("D7")
async def test_idle_deployment_is_not_written(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await env.wait(5)
    before = await get(env)
    await env.wait(3600)
    assert await get(env) == before
    assert await images(env) == ["i:1", "i:1"]
