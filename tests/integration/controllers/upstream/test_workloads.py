"""Test the workload, namespace and garbage collection controllers of the `kubernetes` profile together."""

import pytest

from kube32_sim.client import (
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    SERVICE_ACCOUNTS,
)
from tests.support.apiserver import list_names
from tests.support.rules import jobs
from tests.support.rules.deployments import deploy, get, image_of, new_image, web_deployment
from tests.support.rules.environment import condition, count_available, events_of, pods_of, record
from tests.support.rules.workloads import by_node, daemonset, get_daemonset, get_job, job, names


@pytest.fixture
async def env(make_env):
    """Three nodes and kube32's scheduler, under which the DaemonSet controller binds its own pods."""
    return await make_env(nodes=3, scheduler_profile="kube32")


async def test_orphan_deletion_keeps_pods_and_foreground_deletion_waits(env):
    await deploy(env, replicas=2)
    await env.client.delete(DEPLOYMENTS, "default", "web", options={"propagationPolicy": "Orphan"})
    await env.wait(2)
    assert await list_names(env.cluster, DEPLOYMENTS) == []
    assert len(await pods_of(env)) == 2
    (orphan,) = (await env.client.list(REPLICA_SETS)).items
    assert "ownerReferences" not in orphan["metadata"]

    await deploy(env, replicas=1, name="other")
    await env.client.delete(DEPLOYMENTS, "default", "other", options={"propagationPolicy": "Foreground"})
    await env.wait(0)
    assert (await get(env, "other"))["metadata"]["deletionTimestamp"]
    await env.wait(2)
    assert await list_names(env.cluster, DEPLOYMENTS) == []
    assert len(await pods_of(env)) == 2


async def test_daemonset_tracks_matching_nodes(env):
    async def set_role(node, role):
        await env.client.patch(NODES, "", node, {"metadata": {"labels": {"role": role}}})
        await env.wait(2)

    first, second, _ = env.nodes
    owner = await env.client.create(DAEMONSETS, "default", daemonset(pod={"nodeSelector": {"role": "sensor"}}))
    await set_role(first, "sensor")
    assert [pod["spec"]["nodeName"] for pod in await pods_of(env)] == [first]
    await set_role(second, "sensor")
    assert (await by_node(env, owner)).keys() == {first, second}
    status = (await get_daemonset(env))["status"]
    assert status["desiredNumberScheduled"] == status["numberAvailable"] == 2
    await set_role(first, None)
    assert [pod["spec"]["nodeName"] for pod in await pods_of(env)] == [second]
    await env.client.delete(NODES, "", second)
    await env.wait(2)
    assert (await get_daemonset(env))["status"]["desiredNumberScheduled"] == 0
    (pod,) = await pods_of(env)
    assert "deletionTimestamp" not in pod["metadata"], "bound pods are left to the pod garbage collector"


async def test_daemonset_update_replaces_one_pod_at_a_time(env):
    await env.client.create(DAEMONSETS, "default", daemonset())
    await env.wait(2)
    history = await record(env, PODS)
    await env.client.patch(DAEMONSETS, "default", "agent", new_image("i:2"))
    await env.wait(12)
    assert min(map(count_available, await history())) == 2
    assert {image_of(pod) for pod in await pods_of(env)} == {"i:2"}
    status = (await get_daemonset(env))["status"]
    assert status["updatedNumberScheduled"] == status["numberAvailable"] == 3


async def test_job_completes_and_counts_each_pod_once(env):
    history = await record(env, PODS)
    await jobs.create(env, seconds=1, completions=5, parallelism=2)
    finished = await jobs.wait_until_finished(env, 12)
    assert max(sum(pod["status"]["phase"] != "Succeeded" for pod in pods.values()) for pods in await history()) == 2
    pods = await pods_of(env)
    assert finished["status"]["succeeded"] == len(pods) == 5
    assert jobs.conditions(finished) == [(kind, "True", *jobs.REACHED) for kind in ("SuccessCriteriaMet", "Complete")]
    assert all("finalizers" not in pod["metadata"] for pod in pods)
    events = sorted(f"{event['reason']}: {event['message']}" for event in await events_of(env, "sum"))
    assert events == ["Completed: Job completed", *(f"SuccessfulCreate: Created pod: {name}" for name in names(pods))]
    await env.client.delete(JOBS, "default", "sum", options={"propagationPolicy": "Background"})
    await env.wait(2)
    assert await pods_of(env) == []


async def test_job_fails_at_backoff_limit(env):
    await jobs.create(env, seconds=1, code=1, backoffLimit=2)
    finished = await jobs.wait_until_finished(env, 40)
    assert finished["status"]["failed"] == 3
    assert jobs.conditions(finished) == [("FailureTarget", "True", *jobs.BACKOFF), ("Failed", "True", *jobs.BACKOFF)]
    assert [pod["status"]["phase"] for pod in await pods_of(env)] == ["Failed"] * 3
    (event,) = await events_of(env, "sum", "BackoffLimitExceeded")
    assert event["message"] == "Job has reached the specified backoff limit"


async def test_deleting_running_job_deletes_its_pods(env):
    await jobs.create(env, seconds=1000, parallelism=3, completions=3)
    await env.wait(2)
    assert len(await pods_of(env)) == 3
    await env.client.delete(JOBS, "default", "sum", options={"propagationPolicy": "Background"})
    await env.wait(3)
    assert await pods_of(env) == []


async def test_deleting_namespace_deletes_its_contents(env):
    await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
    await env.wait(0)
    await env.client.delete(SERVICE_ACCOUNTS, "play", "default")
    await env.wait(0)
    assert await list_names(env.cluster, SERVICE_ACCOUNTS, "play") == ["default"], "the account is recreated"
    await env.client.create(DEPLOYMENTS, "play", web_deployment(2))
    await env.client.create(JOBS, "play", job(seconds=1000))
    await env.wait(2)
    assert len(await pods_of(env, "play")) == 3
    await env.client.delete(NAMESPACES, "", "play")
    await env.wait(10)
    assert "play" not in await list_names(env.cluster, NAMESPACES)
    assert await pods_of(env, "play") == []


async def test_daemonset_and_job_status_is_updated_when_pods_are_rejected(env):
    await env.client.create(QUOTAS, "default", {"metadata": {"name": "few"}, "spec": {"hard": {"pods": "1"}}})
    await env.client.create(DAEMONSETS, "default", daemonset())
    await env.wait(2)
    status = (await get_daemonset(env))["status"]
    assert (status["observedGeneration"], status["desiredNumberScheduled"]) == (1, 3)
    assert (status["currentNumberScheduled"], status["numberUnavailable"]) == (1, 2)
    await jobs.create(env, activeDeadlineSeconds=100)
    await env.wait(2)
    status = (await get_job(env))["status"]
    assert status["ready"] == 0
    assert "startTime" in status
    assert "active" not in status
    await env.wait(101)
    assert condition(await get_job(env), "Failed")["status"] == "True", "the deadline applies"
