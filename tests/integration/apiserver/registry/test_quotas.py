"""Test admission for ResourceQuotas, LimitRanges and claim expansion."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLAIMS, PODS, QUOTAS, SERVICES, Resource
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support import objects

RANGES = Resource("", "v1", "limitranges")


@pytest_asyncio.fixture
async def quota_cluster() -> AsyncIterator[Engine]:
    """A cluster with a controller enabled, so that quota usage is computed from stored objects."""
    async with Engine(nodes=0, controllers="job", clock="virtual") as started:
        yield started


async def forbidden_message(call: Awaitable[Any]) -> str:
    with pytest.raises(ApiError) as caught:
        await call
    assert caught.value.code == 403
    return caught.value.message


async def create(cluster: Engine, resource: Resource, name: str, **spec: Any) -> JsonObject:
    return await cluster.client.create(resource, "default", {"metadata": {"name": name}, "spec": spec})


async def create_quota(cluster: Engine, *scopes: str, **hard: str) -> JsonObject:
    names = {name.replace("__", "/").replace("_", "."): value for name, value in hard.items()}
    return await create(cluster, QUOTAS, "q", hard=names, **({"scopes": list(scopes)} if scopes else {}))


def container(name: str = "app", **resources: Any) -> JsonObject:
    return {"name": name, "image": "i", "resources": resources}


async def test_concurrent_creates_do_not_exceed_quota(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, pods="3")
    creates = [create(quota_cluster, PODS, f"p{item}", containers=[container()]) for item in range(8)]
    results = await asyncio.gather(*creates, return_exceptions=True)
    assert [isinstance(item, ApiError) for item in results].count(False) == 3
    message = await forbidden_message(create(quota_cluster, PODS, "more", containers=[container()]))
    assert message == 'pods "more" is forbidden: exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3'
    await quota_cluster.client.delete(PODS, "default", "p0")
    await create(quota_cluster, PODS, "more", containers=[container()])


async def test_dry_run_checks_quota_without_consuming_it(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, pods="1")
    request = write_request(quota_cluster, PODS, dry_run=True)

    await quota_cluster.registry.create(request, objects.pod("p"))
    await quota_cluster.client.create(PODS, "default", objects.pod("p"))
    assert "exceeded quota" in await forbidden_message(quota_cluster.registry.create(request, objects.pod("other")))


async def test_quota_requires_requests_and_limits(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, requests_cpu="1", limits_memory="1Gi")
    first, second = container("a", requests={"cpu": "1"}), container("b")
    assert await forbidden_message(create(quota_cluster, PODS, "p", containers=[first, second])) == (
        'pods "p" is forbidden: failed quota: q: must specify limits.memory for: a,b; requests.cpu for: b'
    )
    pod_resources = {"requests": {"cpu": "1"}, "limits": {"memory": "1Gi"}}
    await create(quota_cluster, PODS, "p", containers=[first, second], resources=pod_resources)


async def test_scoped_quota_ignores_pods_outside_scope(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, "Terminating", cpu="1")
    await create(quota_cluster, PODS, "p", containers=[container()])
    assert "must specify cpu for: app" in await forbidden_message(
        create(quota_cluster, PODS, "q", containers=[container()], activeDeadlineSeconds=5)
    )


async def test_service_writes_respect_node_port_and_load_balancer_quotas(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, services_nodeports="1", services_loadbalancers="0")
    ports = [{"port": 80}]
    await create(quota_cluster, SERVICES, "a", ports=ports, type="NodePort")
    other = await create(quota_cluster, SERVICES, "b", ports=ports)
    grown = {**other, "spec": {**other["spec"], "type": "NodePort"}}
    assert await forbidden_message(quota_cluster.client.update(SERVICES, "default", grown)) == (
        'services "b" is forbidden: exceeded quota: q, requested: services.nodeports=1, used: services.nodeports=1, '
        "limited: services.nodeports=1"
    )
    relabelled = {**other, "metadata": {**other["metadata"], "labels": {"a": "b"}}}
    await quota_cluster.client.update(SERVICES, "default", relabelled)
    plain = {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False}
    assert "services.loadbalancers=1" in await forbidden_message(
        create(quota_cluster, SERVICES, "c", ports=ports, **plain)
    )


async def test_quota_status_is_enforced_without_controllers(cluster: Engine) -> None:
    created = await create_quota(cluster, pods="1")
    await create(cluster, PODS, "a", containers=[container()])
    await create(cluster, PODS, "b", containers=[container()])
    status = {"hard": {"pods": "3"}, "used": {"pods": "2"}}
    await cluster.client.update(QUOTAS, "default", {**created, "status": status}, subresource="status")
    await create(cluster, PODS, "c", containers=[container()])
    assert (await cluster.client.get(QUOTAS, "default", "q"))["status"]["used"] == {"pods": "3"}
    message = await forbidden_message(create(cluster, PODS, "d", containers=[container()]))
    assert message.endswith("exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3")


async def test_quota_with_unknown_usage_rejects_create(cluster: Engine) -> None:
    created = await create_quota(cluster, pods="1")
    status = {"hard": {"pods": "3"}}
    await cluster.client.update(QUOTAS, "default", {**created, "status": status}, subresource="status")
    message = await forbidden_message(create(cluster, PODS, "d", containers=[container()]))
    assert message.endswith('pods "d" is forbidden: status unknown for quota: q, resources: pods')


async def test_only_first_violated_limit_range_is_reported(cluster: Engine) -> None:
    for name, maximum in (("a", "2"), ("b", "1")):
        limits = [{"type": "Pod", "max": {"cpu": maximum}}, {"type": "Container", "max": {"cpu": maximum}}]
        await create(cluster, RANGES, name, limits=limits)
    message = await forbidden_message(create(cluster, PODS, "p", containers=[container(limits={"cpu": "3"})]))
    assert message == (
        'pods "p" is forbidden: [maximum cpu usage per Pod is 2, but limit is 3, maximum cpu usage per Container is 2, '
        "but limit is 3]"
    )


async def test_storage_allocated_to_claim_cannot_exceed_quota(quota_cluster: Engine) -> None:
    await create_quota(quota_cluster, **{"requests.storage": "2Gi"})
    await create(quota_cluster, CLAIMS, "c", accessModes=["ReadWriteOnce"], resources={"requests": {"storage": "1Gi"}})
    patch = {"status": {"allocatedResources": {"storage": "3Gi"}}}
    message = await forbidden_message(quota_cluster.client.patch(CLAIMS, "default", "c", patch, subresource="status"))
    assert "requested: requests.storage=2Gi" in message
