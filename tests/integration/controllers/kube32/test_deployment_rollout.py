"""Test how a Deployment replaces outdated pods."""

import pytest
from kube32_controllers.common.util.pod_control import compute_template_hash

from kube32_sim.client import PODS
from tests.support.objects import container
from tests.support.rules import workloads
from tests.support.rules.deployments import (
    HASH,
    TOO_LARGE,
    create,
    deploy,
    get,
    images,
    live,
    names,
    new_image,
    patch,
    rolled_out,
    rolling,
)
from tests.support.rules.environment import ClusterEnv, condition


@pytest.mark.rule("D5")
async def test_pod_without_hash_label_is_replaced(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    first, second = await names(env)
    await env.client.patch(PODS, "default", first, {"metadata": {"labels": {"pod-template-hash": None}}})
    await env.wait(20)
    remaining = await names(env)
    assert len(remaining) == 2
    assert first not in remaining
    assert second in remaining


@pytest.mark.rule("D5", "D10")
@pytest.mark.parametrize(
    "spec", [{}, {"strategy": {"type": "Recreate"}}, {"strategy": rolling(0)}, {"paused": True, "minReadySeconds": 500}]
)
async def test_rollout_deletes_first_stale_pod_per_pass_regardless_of_availability(env: ClusterEnv, spec) -> None:
    await deploy(env, replicas=4, **spec)
    old = await names(env)
    await patch(env, {"spec": {"template": {"spec": {"containers": [container(image="i:2", resources=TOO_LARGE)]}}}})
    for passes in range(1, 6):
        await env.wait(1)
        running = [item for item in await live(env) if item["status"]["phase"] == "Running"]
        assert workloads.names(running) == old[passes:]
        assert (await images(env)).count("i:2") == passes - 1


@pytest.mark.rule("D5")
@pytest.mark.all_environments
async def test_rollout_replaces_all_pods(env: ClusterEnv) -> None:
    await deploy(env, replicas=2)
    await patch(env, new_image("i:2"))
    assert condition(await rolled_out(env), "Progressing")["reason"] == "NewReplicaSetAvailable"
    assert await images(env, ready=True) == ["i:2", "i:2"]


@pytest.mark.rule("D11")
async def test_unfinished_rollout_is_progressing_past_its_deadline(env: ClusterEnv) -> None:
    await create(env, replicas=2, resources=TOO_LARGE, progressDeadlineSeconds=5)
    await env.wait(20)
    progressing = condition(await get(env), "Progressing")
    assert (progressing["status"], progressing["reason"]) == ("True", "PodsUpdating")
    assert progressing["message"] == 'Deployment "web" is progressing: 2 of 2 pods updated, 0 available'


async def test_pod_with_full_length_hash_is_up_to_date(env: ClusterEnv) -> None:
    created = await deploy(env, replicas=1)
    (name,), full = await names(env), compute_template_hash(created["spec"]["template"])
    assert len(full) > 8
    await env.client.patch(PODS, "default", name, {"metadata": {"labels": {HASH: full}}})
    await env.wait(3)
    assert await names(env) == [name]
