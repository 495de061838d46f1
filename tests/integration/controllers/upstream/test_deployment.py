"""Test how a Deployment counts terminating and finished pods."""

from kube32_sim.client import PODS
from tests.support.rules.deployments import TOO_LARGE, create, get, names, patch
from tests.support.rules.environment import ClusterEnv, pods_of


async def test_terminating_and_finished_pods_are_replaced_but_not_scaled_down(env: ClusterEnv) -> None:
    await create(env, replicas=2, resources=TOO_LARGE)
    await env.wait(1)
    terminating, failed = await names(env)
    await env.client.patch(PODS, "default", terminating, {"metadata": {"finalizers": ["example.com/wait"]}})
    await env.client.delete(PODS, "default", terminating)
    await env.client.patch(PODS, "default", failed, {"status": {"phase": "Failed"}}, subresource="status")
    await env.wait(5)
    assert len(await pods_of(env)) == 4
    current = (await get(env))["status"]
    assert (current["replicas"], current["terminatingReplicas"]) == (2, 1)
    await patch(env, {"spec": {"replicas": 0}})
    await env.wait(5)
    assert sorted(pod["metadata"]["name"] for pod in await pods_of(env)) == sorted([terminating, failed])
