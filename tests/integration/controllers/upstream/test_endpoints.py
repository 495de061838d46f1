"""Test stored Endpoints, and the distribution of pods over EndpointSlices."""

import random

import pytest
import pytest_asyncio

from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, NODES, PODS, Resource
from tests.support.rules.endpoints import (
    WEB_SELECTOR,
    create_service,
    next_event,
    slices,
    start_pod,
    verified_addresses,
)
from tests.support.rules.environment import ClusterEnv, MakeEnv
from tests.support.rules.scheduling import patch_pod_status


@pytest_asyncio.fixture
async def bare(make_env: MakeEnv) -> ClusterEnv:
    """Return a cluster with no nodes and only the endpoints controller, so that tests control pod status."""
    return await make_env(nodes=0, controllers="endpoints,endpointslice")


async def stop_pod(env: ClusterEnv, name: str) -> None:
    await env.client.delete(PODS, env.namespace, name, options={"gracePeriodSeconds": 0})


@pytest.mark.rule("E1")
async def test_endpoints_are_writable_when_controller_is_disabled(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0, controllers="*,-endpoints,-endpointslice")
    await create_service(env)
    await start_pod(env, "p", "10.0.0.1")
    assert await slices(env) == []
    written = {"metadata": {"name": "web"}, "subsets": [{"addresses": [{"ip": "10.9.9.9"}], "ports": [{"port": 1}]}]}
    await env.client.create(ENDPOINTS, "default", written)
    await env.wait(60)
    current = await env.client.get(ENDPOINTS, "default", "web")
    assert current["subsets"][0]["addresses"] == [{"ip": "10.9.9.9"}]
    await env.client.delete(ENDPOINTS, "default", "web")


async def test_pod_that_has_none_of_the_named_ports_is_left_out_of_the_endpoints(bare: ClusterEnv) -> None:
    await bare.client.create(NODES, "", {"metadata": {"name": "n"}})
    await create_service(bare, ports=[{"port": 80, "targetPort": "web"}])
    await create_service(bare, "numbered", ports=[{"port": 80}])
    await start_pod(bare, "p", "10.0.0.1")
    await bare.wait(0)
    assert (await bare.client.get(ENDPOINTS, "default", "numbered"))["subsets"]
    assert not (await bare.client.get(ENDPOINTS, "default", "web")).get("subsets")


async def layout(env: ClusterEnv) -> dict[str, str]:
    """Return the slice name of each pod."""
    await env.wait(0)
    current = await slices(env)
    assert all(len(item["endpoints"]) <= 100 for item in current)
    return {
        endpoint["targetRef"]["name"]: item["metadata"]["name"] for item in current for endpoint in item["endpoints"]
    }


@pytest.mark.slow
async def test_pods_keep_their_slice_under_churn(bare: ClusterEnv) -> None:
    rng = random.Random(1)
    await bare.client.create(NODES, "", {"metadata": {"name": "n"}})  # Slices omit the pods of a missing node.
    await create_service(bare)
    for number in range(1000):
        await start_pod(bare, f"p{number}", f"10.0.{number // 250}.{number % 250}")
    before = await layout(bare)
    assert (len(before), len(set(before.values()))) == (1000, 10)
    names = set(before.values())
    for step in range(3):
        deleted = rng.sample(sorted(before), 20)
        for name in deleted:
            await stop_pod(bare, name)
        for number in range(15):
            await start_pod(bare, f"new-{step}-{number}", f"10.1.{step}.{number}")
        after = await layout(bare)
        assert {pod: location for pod, location in after.items() if pod in before} == {
            pod: location for pod, location in before.items() if pod not in deleted
        }
        assert set(after.values()) == names
        before = after
    assert len((await verified_addresses(bare))[0]) == len(before) == 985


@pytest.mark.slow
async def test_pod_change_updates_only_its_slice(bare: ClusterEnv) -> None:
    await bare.client.create(NODES, "", {"metadata": {"name": "n"}})  # Slices omit the pods of a missing node.
    await create_service(bare)
    for number in range(1000):
        await start_pod(bare, f"p{number}", f"10.0.{number // 250}.{number % 250}")
    location = await layout(bare)
    async with bare.client.watch(ENDPOINT_SLICES, "default", label_selector=WEB_SELECTOR) as events:
        for _ in range(10):
            await next_event(events)
        for change in ("False", "True"):
            await patch_pod_status(bare, "p500", conditions=[{"type": "Ready", "status": change}])
            await bare.wait(0)
            event = await next_event(events)
            assert (event.type, event.object["metadata"]["name"]) == ("MODIFIED", location["p500"])
        await stop_pod(bare, "p7")
        await bare.wait(0)
        assert (await next_event(events)).object["metadata"]["name"] == location["p7"]
        await start_pod(bare, "last", "10.1.0.0")
        await bare.wait(0)
        # The slice that p7 left is the only one that is not full.
        assert (await next_event(events)).object["metadata"]["name"] == location["p7"]


@pytest.mark.parametrize("resource", [ENDPOINTS, ENDPOINT_SLICES], ids=["endpoints", "slices"])
async def test_endpoints_can_be_patched_and_deleted_when_controller_is_disabled(
    make_env: MakeEnv, resource: Resource
) -> None:
    env = await make_env(nodes=0, controllers="*,-endpoints,-endpointslice")
    client = env.client
    await create_service(env, "s")
    await start_pod(env, "p", "10.0.0.1")
    assert [o["metadata"]["name"] for o in (await client.list(resource, "default")).items] == ["kubernetes"]
    obj = {"metadata": {"name": "s"}, "addressType": "IPv4", "endpoints": []}
    await client.create(resource, "default", obj if resource is ENDPOINT_SLICES else {"metadata": {"name": "s"}})
    changed = await client.patch(resource, "default", "s", {"metadata": {"labels": {"a": "b"}}})
    assert changed["metadata"]["labels"] == {"a": "b"}
    await client.delete(resource, "default", "s")
