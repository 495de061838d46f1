"""Test the deletion and finalization of empty namespaces."""

from copy import deepcopy

from kube32_sim.client import CONFIG_MAPS, NAMESPACES
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import list_names


async def test_kube32_profile_keeps_a_deleted_namespace_for_five_seconds(make_env):
    env = await make_env(profile="kube32", nodes=0)
    await env.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
    await env.wait(0)
    await env.client.create(CONFIG_MAPS, "play", {"metadata": {"name": "toy"}})
    await env.client.delete(NAMESPACES, "", "play")
    await env.wait(4.9)
    assert await env.client.get(CONFIG_MAPS, "play", "toy")
    await env.wait(0.1)
    assert "play" not in await list_names(env.cluster, NAMESPACES)


async def test_finalizing_a_namespace_does_not_modify_the_callers_object(plane):
    namespace = await plane.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
    namespace["spec"]["finalizers"] = []
    original = deepcopy(namespace)
    await plane.client.update(NAMESPACES, "", namespace, subresource="finalize")
    assert namespace == original


async def test_namespace_that_was_deleted_after_a_skip_is_removed_on_the_real_clock(tmp_path):
    store = f"sqlite:{tmp_path / 'state'}"
    async with Engine(nodes=0, store=store) as cluster:
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "play"}})
        await cluster.advance("1h")
        await cluster.client.delete(NAMESPACES, "", "play")
    async with Engine(nodes=0, store=store, clock="real") as cluster:
        await cluster.settle()
        assert "play" not in await list_names(cluster, NAMESPACES)
