"""Test the IPAddress and ServiceCIDR objects that back Service IP allocation."""

from collections.abc import Awaitable
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import IP_ADDRESSES, SERVICE_CIDRS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support import objects
from tests.support.apiserver import list_names
from tests.support.webhook import expect_api_error


def service(name: str, **spec: Any) -> JsonObject:
    return objects.service(name, None, **{"ports": [{"port": 80}], **spec})


async def create_service(cluster: Engine, name: str, **spec: Any) -> JsonObject:
    return await cluster.client.create(SERVICES, "default", service(name, **spec))


async def expect_invalid(request: Awaitable[Any]) -> str:
    error = await expect_api_error(request)
    assert error.code == 422
    return error.message


async def test_bootstrap_creates_default_ipaddress_and_servicecidr(cluster: Engine) -> None:
    ip_address = await cluster.client.get(IP_ADDRESSES, "", "10.96.0.1")
    assert ip_address["spec"] == {"parentRef": {"resource": "services", "namespace": "default", "name": "kubernetes"}}
    assert ip_address["metadata"]["labels"] == {
        "ipaddress.kubernetes.io/ip-family": "IPv4",
        "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
    }
    cidr = await cluster.client.get(SERVICE_CIDRS, "", "kubernetes")
    assert cidr["spec"] == {"cidrs": ["10.96.0.0/16"]}
    condition = cidr["status"]["conditions"][0]
    assert condition["type"] == "Ready"
    assert condition["status"] == "True"
    assert condition["message"] == "Kubernetes default Service CIDR is ready"


async def test_ipaddress_is_created_before_service_and_deleted_with_it(cluster: Engine) -> None:
    created = await create_service(cluster, "a")
    address = created["spec"]["clusterIP"]
    ip_address = await cluster.client.get(IP_ADDRESSES, "", address)
    assert int(ip_address["metadata"]["resourceVersion"]) < int(created["metadata"]["resourceVersion"])
    assert cluster.store.revision == int(created["metadata"]["resourceVersion"])
    await cluster.client.delete(SERVICES, "default", "a")
    await cluster.clock.wait_until_idle()
    assert await list_names(cluster, IP_ADDRESSES) == ["10.96.0.1"]


async def test_headless_and_externalname_services_have_no_ipaddress(cluster: Engine) -> None:
    await create_service(cluster, "headless", clusterIP="None")
    named = service("named", type="ExternalName", externalName="a.example.com")
    created = await cluster.client.create(SERVICES, "default", named)
    assert await list_names(cluster, IP_ADDRESSES) == ["10.96.0.1"]
    changed = {
        **created,
        "spec": {**created["spec"], "type": "ClusterIP", "clusterIP": "10.96.0.77", "ports": [{"port": 80}]},
    }
    created = await cluster.client.update(SERVICES, "default", changed)
    assert await list_names(cluster, IP_ADDRESSES) == ["10.96.0.1", "10.96.0.77"]
    await cluster.client.update(SERVICES, "default", {**created, "spec": {**created["spec"], "type": "ExternalName"}})
    await cluster.clock.wait_until_idle()
    assert await list_names(cluster, IP_ADDRESSES) == ["10.96.0.1"]


async def test_dry_run_and_rejected_create_allocate_no_address(cluster: Engine) -> None:
    before = cluster.store.revision
    await cluster.registry.create(write_request(cluster, SERVICES, dry_run=True), service("a"))
    assert "already allocated" in await expect_invalid(create_service(cluster, "a", clusterIP="10.96.0.1"))
    with pytest.raises(ApiError):
        await create_service(cluster, "kubernetes")
    assert cluster.store.revision == before


async def test_existing_ipaddress_blocks_allocation(cluster: Engine) -> None:
    spec = {"parentRef": {"resource": "gateways", "group": "example.com", "name": "g"}}
    await cluster.client.create(IP_ADDRESSES, "", {"metadata": {"name": "10.96.0.50"}, "spec": spec})
    manifest = service("a", clusterIP="10.96.0.50")
    assert await expect_invalid(cluster.client.create(SERVICES, "default", manifest)) == (
        'Service "a" is invalid: spec.clusterIPs: Invalid value: ["10.96.0.50"]: failed to allocate IP 10.96.0.50: '
        "provided IP is already allocated"
    )
    await cluster.client.delete(IP_ADDRESSES, "", "10.96.0.50")
    await cluster.client.create(SERVICES, "default", manifest)


async def test_additional_servicecidr_provides_addresses_until_deleted(cluster: Engine) -> None:
    manifest = service("a", clusterIP="10.200.0.7")
    out_of_range = "the provided network does not match the current range"
    assert out_of_range in await expect_invalid(cluster.client.create(SERVICES, "default", manifest))
    await cluster.client.create(SERVICE_CIDRS, "", {"metadata": {"name": "more"}, "spec": {"cidrs": ["10.200.0.0/24"]}})
    created = await cluster.client.create(SERVICES, "default", manifest)
    assert created["spec"]["clusterIPs"] == ["10.200.0.7"]
    assert "already allocated" in await expect_invalid(create_service(cluster, "b", clusterIP="10.200.0.7"))
    await cluster.client.delete(SERVICE_CIDRS, "", "more")
    assert out_of_range in await expect_invalid(create_service(cluster, "b", clusterIP="10.200.0.8"))


async def test_ipaddress_survives_immediate_reuse_by_another_service(cluster: Engine) -> None:
    client = cluster.client
    await create_service(cluster, "one", clusterIP="10.96.0.77")
    await client.delete(SERVICES, "default", "one")
    await create_service(cluster, "two", clusterIP="10.96.0.77")
    await cluster.settle()
    assert (await client.get(IP_ADDRESSES, "", "10.96.0.77"))["spec"]["parentRef"]["name"] == "two"
    await client.delete(SERVICES, "default", "two")
    await cluster.settle()
    assert "10.96.0.77" not in await list_names(cluster, IP_ADDRESSES)


async def test_node_port_must_be_in_range_and_free(cluster: Engine) -> None:
    def expose(name: str, node_port: int) -> Awaitable[JsonObject]:
        ports = [{"port": 80, "nodePort": node_port}]
        return create_service(cluster, name, type="NodePort", ports=ports)

    await expose("lowest", 30000)
    await expose("highest", 32767)
    assert "valid ports is 30000-32767" in await expect_invalid(expose("a", 29999))
    assert "valid ports is 30000-32767" in await expect_invalid(expose("a", 32768))
    assert "already allocated" in await expect_invalid(expose("a", 32767))
    await cluster.client.patch(SERVICES, "default", "lowest", {"metadata": {"labels": {"keeps": "its-port"}}})
    await cluster.client.delete(SERVICES, "default", "highest")
    await expose("a", 32767)


async def test_network_and_broadcast_addresses_are_not_allocated(cluster: Engine) -> None:
    await create_service(cluster, "highest", clusterIP="10.96.255.254")
    for address in ("10.96.0.0", "10.96.255.255"):
        request = create_service(cluster, "a", clusterIP=address)
        assert "is not in the valid range" in await expect_invalid(request)
