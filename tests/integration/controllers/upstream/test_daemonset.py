"""Test the placement, adoption and validation of DaemonSet pods."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DAEMONSETS, NODES
from tests.support import objects
from tests.support.rules.daemonsets import create, get_rejection_causes, running_on
from tests.support.rules.environment import ClusterEnv, MakeEnv, events_of, pods_of
from tests.support.rules.workloads import daemonset, get_daemonset, names, owned_pods


async def test_template_with_node_name_creates_one_pod(env: ClusterEnv):
    owner = await create(env, daemonset(pod={"nodeName": env.nodes[1]}))
    before = await running_on(env, owner, env.nodes[1])
    await env.wait(30)
    assert names(await owned_pods(env, owner)) == names(before.values())
    assert (await get_daemonset(env))["status"]["desiredNumberScheduled"] == 1


async def test_pods_run_on_cordoned_nodes_and_wait_for_taint_removal(env: ClusterEnv):
    cordoned, tainted = env.nodes
    await env.client.patch(NODES, "", cordoned, {"spec": {"unschedulable": True}})
    await env.client.patch(NODES, "", tainted, {"spec": {"taints": [{"key": "x", "effect": "NoSchedule"}]}})
    owner = await create(env)
    await running_on(env, owner, cordoned)
    assert len(await pods_of(env)) == 1
    await env.client.patch(NODES, "", tainted, {"spec": {"taints": None}})
    await env.wait(0)
    assert len(await pods_of(env)) == 2


async def test_recreated_daemonset_adopts_orphaned_pods(env: ClusterEnv):
    before = await running_on(env, await create(env), *env.nodes)
    await env.client.delete(DAEMONSETS, env.namespace, "agent", options={"propagationPolicy": "Orphan"})
    await env.wait(1)
    after = await running_on(env, await create(env), *env.nodes)
    assert names(after.values()) == names(before.values())


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
async def test_restart_policy_other_than_always_is_rejected(env: ClusterEnv, policy: str):
    assert await get_rejection_causes(env, daemonset(pod={"restartPolicy": policy})) == [
        ("spec.template.spec.restartPolicy", f'Unsupported value: "{policy}": supported values: "Always"')
    ]


async def test_restart_policy_defaults_to_always_and_cannot_change(env: ClusterEnv):
    created = await create(env)
    assert created["spec"]["template"]["spec"]["restartPolicy"] == "Always"
    patch = {"spec": {"template": {"spec": {"restartPolicy": "Never"}}}}
    with pytest.raises(ApiError) as caught:
        await env.client.patch(DAEMONSETS, env.namespace, "agent", patch)
    assert caught.value.code == 422
    # As in upstream, an update is validated twice, so the cause is repeated.
    assert {cause["field"] for cause in (caught.value.details or {})["causes"]} == {"spec.template.spec.restartPolicy"}


async def test_pods_rejected_by_kubelet_are_replaced_with_backoff(make_env: MakeEnv):
    env = await make_env(nodes=1, board="esp32-c3", scheduler_profile="kube32")
    container = objects.container(resources={"limits": {"esp32.io/gpio-99": "1"}})
    owner = await create(env, daemonset(pod={"containers": [container]}))
    await env.wait(600)
    (pod,) = await owned_pods(env, owner)
    assert (pod["status"]["phase"], pod["status"]["reason"]) == ("Failed", "CapabilityAdmissionFailed")
    created = len(await events_of(env, "agent", "SuccessfulCreate"))
    assert 10 <= created <= 20
    event = (await events_of(env, "agent", "FailedDaemonPod"))[-1]
    assert event["type"] == "Warning"
    assert event["message"].startswith("Found failed daemon pod default/agent-")
    assert event["message"].endswith(f" on node {env.nodes[0]}, will try to kill it")
    status = (await get_daemonset(env))["status"]
    assert (status["currentNumberScheduled"], status["numberReady"], status["numberUnavailable"]) == (1, 0, 1)


async def test_kestrel_binds_a_daemon_pod_to_a_cordoned_node(make_env: MakeEnv):
    env = await make_env(scheduler_profile="kestrel")
    await env.client.patch(NODES, "", env.nodes[0], {"spec": {"unschedulable": True}})
    await running_on(env, await create(env), *env.nodes)


async def test_scheduler_of_kube32_binds_a_daemon_pod_only_after_the_cordon_is_lifted(make_env: MakeEnv):
    env = await make_env(scheduler_profile="kube32")
    await env.client.patch(NODES, "", env.nodes[0], {"spec": {"unschedulable": True}})
    owner = await create(env)
    await env.cluster.advance(10)
    assert (await get_daemonset(env))["status"]["numberReady"] == 1
    await env.client.patch(NODES, "", env.nodes[0], {"spec": {"unschedulable": False}})
    await running_on(env, owner, *env.nodes)
