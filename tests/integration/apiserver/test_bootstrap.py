"""Test the objects created at startup and their field managers."""

import json

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac.bootstrap import load_bootstrap_objects
from kube32_sim.apiserver import bootstrap as bootstrapping
from kube32_sim.apiserver.bootstrap import build_endpoint_slice, get_advertise_address
from kube32_sim.apiserver.registry.custom_types import API_SERVER_MANAGER
from kube32_sim.client import (
    API_SERVICES,
    DEPLOYMENTS,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    FLOW_SCHEMAS,
    IP_ADDRESSES,
    NAMESPACES,
    PRIORITY_CLASSES,
    PRIORITY_LEVELS,
    SERVICE_CIDRS,
    SERVICES,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.apiserver import bare_cluster
from tests.support.objects import DEPLOYMENT


def managers(obj: JsonObject) -> set[str]:
    return {entry["manager"] for entry in obj["metadata"]["managedFields"]}


async def test_bootstrap_objects_are_managed_by_kube_apiserver(bare: Engine) -> None:
    everything = [
        *(await bare.client.list(NAMESPACES)).items,
        *(await bare.client.list(SERVICES)).items,
        *(await bare.client.list(IP_ADDRESSES)).items,
        *(await bare.client.list(SERVICE_CIDRS)).items,
        *(await bare.client.list(PRIORITY_CLASSES)).items,
    ]
    assert len(everything) == 9
    assert {name for obj in everything for name in managers(obj)} == {"kube-apiserver"}


async def test_bootstrap_ip_address_has_same_managed_fields_as_client_create(bare: Engine) -> None:
    bootstrapped = await bare.client.get(IP_ADDRESSES, "", "10.96.0.1")
    body = {
        "metadata": {"name": "10.96.0.9", "labels": bootstrapped["metadata"]["labels"]},
        "spec": bootstrapped["spec"],
    }
    created = await bare.client.create(IP_ADDRESSES, "", body)
    (entry,), entries = bootstrapped["metadata"]["managedFields"], created["metadata"]["managedFields"]
    assert [entry | {"manager": "", "time": ""}] == [item | {"manager": "", "time": ""} for item in entries]


async def test_bootstrap_roles_are_byte_identical_to_client_creates(bare: Engine) -> None:
    async with bare_cluster(authorization_mode="AlwaysAllow") as empty_cluster:
        client = empty_cluster.client.with_identity(API_SERVER_MANAGER)
        for policy in load_bootstrap_objects():
            resource = Resource("rbac.authorization.k8s.io", "v1", policy.plural)
            created = await client.create(resource, policy.namespace, policy.obj)
            bootstrapped = await bare.client.get(resource, policy.namespace, policy.obj["metadata"]["name"])
            for metadata in (bootstrapped["metadata"], created["metadata"]):
                (entry,) = metadata["managedFields"]
                metadata |= {"uid": "", "creationTimestamp": "", "resourceVersion": ""}
                entry["time"] = ""
            assert json.dumps(bootstrapped) == json.dumps(created)


async def test_bootstrap_apiservices_equal_client_creates() -> None:
    async with bare_cluster(clock="virtual") as cluster:
        client = cluster.client.with_identity(API_SERVER_MANAGER)
        for template in bootstrapping.build_api_services():
            name = template["metadata"]["name"]
            bootstrapped = await client.get(API_SERVICES, "", name)
            await client.delete(API_SERVICES, "", name)
            created = await client.create(API_SERVICES, "", template)
            for obj in (bootstrapped, created):
                obj["metadata"] |= {"uid": "", "resourceVersion": ""}
            assert json.dumps(bootstrapped) == json.dumps(created)


async def test_bootstrap_creates_apiservices_for_builtin_groups(bare: Engine) -> None:
    served = {(resource_type.group, resource_type.version) for resource_type in bare.registry.table}
    api_services = {
        (obj["spec"].get("group", ""), obj["spec"]["version"]): obj
        for obj in (await bare.client.list(API_SERVICES)).items
    }
    assert served - api_services.keys() == {("apiregistration.k8s.io", "v1"), ("sim.kube32.io", "v1alpha1")}
    assert api_services.keys() <= served
    for (group, version), obj in api_services.items():
        assert obj["metadata"]["name"] == f"{version}.{group}"
        condition = obj["status"]["conditions"][0]
        assert (condition["type"], condition["status"], condition["reason"]) == ("Available", "True", "Local")
    in_order = sorted(api_services.values(), key=lambda obj: -obj["spec"]["groupPriorityMinimum"])
    groups = list(dict.fromkeys(obj["spec"].get("group", "") for obj in in_order))
    assert groups[:3] == ["", "apps", "events.k8s.io"]


async def test_bootstrap_creates_mandatory_flow_control_objects(bare: Engine) -> None:
    levels = {obj["metadata"]["name"]: obj["spec"] for obj in (await bare.client.list(PRIORITY_LEVELS)).items}
    schemas = {obj["metadata"]["name"]: obj for obj in (await bare.client.list(FLOW_SCHEMAS)).items}
    assert {name: spec["type"] for name, spec in levels.items()} == {"exempt": "Exempt", "catch-all": "Limited"}
    assert schemas.keys() == levels.keys()
    for name, schema in schemas.items():
        assert schema["spec"]["priorityLevelConfiguration"] == {"name": name}
        assert [condition["status"] for condition in schema["status"]["conditions"]] == ["False"]


@pytest.mark.parametrize("controllers", ["none", "default"])
async def test_kubernetes_service_points_to_api_server(controllers: str) -> None:
    overrides = {"controllers": "none"} if controllers == "none" else {}
    async with Engine(ServeOptions(port=0, nodes=0, clock="virtual"), **overrides) as cluster:
        endpoints = await cluster.client.get(ENDPOINTS, "default", "kubernetes")
        subset = {
            "addresses": [{"ip": "127.0.0.1"}],
            "ports": [{"name": "https", "port": cluster.port, "protocol": "TCP"}],
        }
        assert endpoints["subsets"] == [subset]
        slices = (await cluster.client.list(ENDPOINT_SLICES, "default")).items
        assert [(item["metadata"]["name"], item["endpoints"][0]["addresses"]) for item in slices] == [
            ("kubernetes", ["127.0.0.1"])
        ]
        await cluster.advance("120s")
        assert await cluster.client.get(ENDPOINTS, "default", "kubernetes") == endpoints
        service = await cluster.client.get(SERVICES, "default", "kubernetes")
        assert service["spec"]["ports"][0]["targetPort"] == cluster.port


@pytest.mark.parametrize(
    ("host", "address"),
    [
        ("192.0.2.7", "192.0.2.7"),
        ("0.0.0.0", "127.0.0.1"),
        ("::", "::1"),
        ("localhost", "127.0.0.1"),
        ("2001:db8::1", "2001:db8::1"),
    ],
)
def test_advertise_address_is_derived_from_host(host: str, address: str) -> None:
    assert get_advertise_address(host) == address
    assert build_endpoint_slice(address, 6443)["addressType"] == ("IPv6" if ":" in address else "IPv4")


async def test_events_are_managed_by_their_component(virtual_cluster: Engine) -> None:
    await virtual_cluster.client.create(DEPLOYMENTS, "default", DEPLOYMENT)
    await virtual_cluster.advance("30s")
    by_component: dict[str, set[str]] = {}
    for event in (await virtual_cluster.client.list(EVENTS)).items:
        by_component.setdefault(event["source"]["component"], set()).update(managers(event))
    assert by_component["default-scheduler"] == {"kube-scheduler"}
    assert by_component["deployment-controller"] == {"kube-controller-manager"}
    assert by_component["kubelet"] == {"kubelet"}


async def test_managed_fields_cache_produces_identical_roles(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first start fills the cache, and the second uses it."""
    monkeypatch.setattr(bootstrapping, "_managed_fields", {})
    stored = []
    for _ in range(2):
        async with bare_cluster(clock="virtual") as cluster:
            roles = [
                cluster.store.list(("rbac.authorization.k8s.io", kind)) for kind in ("clusterroles", "rolebindings")
            ]
            stored.append([item.raw for group in roles for item in group])
        assert bootstrapping._managed_fields
    assert stored[0] == stored[1]
    async with bare_cluster() as cluster:
        (role, *_) = cluster.store.list(("rbac.authorization.k8s.io", "clusterroles"))
        metadata = role.get_object()["metadata"]
        assert metadata["managedFields"][0]["time"] == metadata["creationTimestamp"]
        assert metadata["creationTimestamp"] != "2026-01-01T00:00:00Z"
