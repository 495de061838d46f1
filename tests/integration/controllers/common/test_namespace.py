"""Test the deletion and finalization of empty namespaces."""

from copy import deepcopy

from kube32_sim.client import NAMESPACES
from tests.support.apiserver import list_names


async def test_kube32_profile_deletes_empty_namespace_immediately(make_env):
    env = await make_env(profile="kube32", nodes=0)
    await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
    await env.wait(0)
    await env.client.delete(NAMESPACES, "", "play")
    await env.wait(0)
    assert "play" not in await list_names(env.cluster, NAMESPACES)


async def test_finalizing_a_namespace_does_not_modify_the_callers_object(plane):
    namespace = await plane.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
    namespace["spec"]["finalizers"] = []
    original = deepcopy(namespace)
    await plane.client.update(NAMESPACES, "", namespace, subresource="finalize")
    assert namespace == original
