"""Test the rules in which kube32's workload controllers differ from upstream's."""

from __future__ import annotations

import re

import pytest
from kube32_controllers.common.util.pod_control import compute_template_hash

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DAEMONSETS, EVENTS, JOBS, NODES, PODS
from tests.support.objects import container, pod, with_metadata, workload
from tests.support.rules import jobs, workloads
from tests.support.rules.deployments import (
    HASH,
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
)
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, pods_of
from tests.support.rules.scheduling import add_node, patch_pod_status
from tests.support.rules.workloads import HOSTNAME, daemonset, get_daemonset, get_job, job

READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


async def pod_names(env: ClusterEnv) -> list[str]:
    return workloads.names(await pods_of(env))


@pytest.mark.sample(2)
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


@pytest.mark.rule("D3")
async def test_scale_down_deletes_unready_then_stale_then_greatest_name(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0)
    await create(env, replicas=1)
    await env.wait(1)
    (first,) = await live(env)
    current = {key: first["metadata"][key] for key in ("labels", "ownerReferences")}
    await delete_pod(env, first["metadata"]["name"])
    for name in ("x-f0000", "x-10000"):
        await env.client.create(PODS, "default", pod(name, **current))
        await patch_pod_status(env, name, **READY)
        await patch(env, {"spec": {"replicas": len(await live(env))}})
        await env.wait(1)
    await env.client.create(PODS, "default", pod("a-unready", **current))
    await env.client.create(PODS, "default", pod("b-stale", **current | {"labels": {"app": "web"}}))
    await patch_pod_status(env, "b-stale", **READY)
    await patch(env, {"spec": {"replicas": 1}})
    await env.wait(1)
    assert await names(env) == ["x-10000"]
    messages = [event["message"] for event in await events_of(env, "web", "SuccessfulDelete")]
    assert messages == [f"Deleted pod: {name}" for name in ("a-unready", "b-stale", "x-f0000")]


@pytest.mark.rule("W3", "W4")
async def test_failed_deployment_and_daemonset_pods_are_not_replaced(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0)
    await add_node(env, "a", labels={HOSTNAME: "a"})
    await create(env, replicas=1)
    await env.client.create(DAEMONSETS, "default", daemonset())
    await env.wait(1)
    before = await pod_names(env)
    assert re.fullmatch(r"agent-[0-9a-f]{5} web-\w{8}-[0-9a-f]{5}", " ".join(before))
    assert len((await pods_of(env))[0]["metadata"]["labels"][workloads.HASH]) == 10
    for name in before:
        await patch_pod_status(env, name, phase="Failed")
    await env.wait(100)
    assert await pod_names(env) == before
    assert (await get(env))["status"]["replicas"] == (await get_daemonset(env))["status"]["currentNumberScheduled"] == 1


async def test_pod_with_full_length_hash_is_up_to_date(env: ClusterEnv) -> None:
    created = await deploy(env, replicas=1)
    (name,), full = await names(env), compute_template_hash(created["spec"]["template"])
    assert len(full) > 8
    await env.client.patch(PODS, "default", name, {"metadata": {"labels": {HASH: full}}})
    await env.wait(3)
    assert await names(env) == [name]


@pytest.mark.rule("DS2")
@pytest.mark.parametrize("labels", [{HOSTNAME: "b"}, {}])
async def test_daemon_pod_is_pending_until_hostname_label_equals_node_name(make_env: MakeEnv, labels) -> None:
    env = await make_env(nodes=0)
    await add_node(env, "a", labels=labels)
    await env.client.create(DAEMONSETS, "default", daemonset(pod={"nodeName": "ignored"}))
    await env.wait(3)
    (waiting,) = await pods_of(env)
    assert (waiting["spec"]["nodeSelector"], waiting["spec"].get("nodeName")) == ({HOSTNAME: "a"}, None)
    await env.client.patch(NODES, "", "a", {"metadata": {"labels": {HOSTNAME: "a"}}})
    await env.wait(1)
    assert [item["spec"]["nodeName"] for item in await pods_of(env)] == ["a"]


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


async def test_daemonset_that_is_being_deleted_creates_no_pods(env: ClusterEnv) -> None:
    await env.client.create(
        DAEMONSETS, env.namespace, with_metadata(workload("agent"), finalizers=["example.com/hold"])
    )
    await env.client.delete(DAEMONSETS, env.namespace, "agent")
    before = await pod_names(env)
    await add_node(env, "new")
    await env.wait(5)
    assert await pod_names(env) == before


async def test_large_scale_down_deletes_all_pods_but_limits_its_events(make_env: MakeEnv, monkeypatch) -> None:
    monkeypatch.setattr("kube32_controllers.kube32.deployment.MAX_EVENTS", 2)
    env = await make_env(nodes=0)
    await create(env, replicas=5)
    await env.wait(2)
    await patch(env, {"spec": {"replicas": 0}})
    await env.wait(2)
    assert await pod_names(env) == []
    reasons = [event["reason"] for event in (await env.client.list(EVENTS, env.namespace)).items]
    assert reasons.count("SuccessfulDelete") == 2
    assert reasons.count("SuccessfulCreate") == 2
