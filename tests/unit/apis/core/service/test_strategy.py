"""Tests for Service defaults, allocation and updates."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from tests.support.objects import service_manifest
from tests.support.strategies import create_valid, update_errors
from tests.unit.apis.core.service.helpers import allocation_error, create_service, patch_service, update_service


def test_service_gets_defaults_and_cluster_ip() -> None:
    spec = create_service()["spec"]
    address = spec["clusterIP"]
    assert address.startswith("10.96.")
    assert spec == {
        "clusterIP": address,
        "clusterIPs": [address],
        "internalTrafficPolicy": "Cluster",
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "SingleStack",
        "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}],
        "sessionAffinity": "None",
        "type": "ClusterIP",
    }


def test_node_port_service_gets_port_and_traffic_defaults() -> None:
    spec = create_service(type="NodePort", sessionAffinity="ClientIP")["spec"]
    assert 30000 <= spec["ports"][0]["nodePort"] <= 32767
    assert spec["externalTrafficPolicy"] == "Cluster"
    assert spec["sessionAffinityConfig"] == {"clientIP": {"timeoutSeconds": 10800}}


def test_tcp_and_udp_on_same_port_share_node_port() -> None:
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}, {"name": "x", "port": 80}]
    tcp, udp, other = (port["nodePort"] for port in create_service(type="NodePort", ports=ports)["spec"]["ports"])
    assert tcp == udp
    assert tcp != other


def test_headless_services_have_no_address() -> None:
    spec = create_service(clusterIP="None", selector={"a": "b"})["spec"]
    assert (spec["clusterIPs"], spec["ipFamilies"], spec["ipFamilyPolicy"]) == (["None"], ["IPv4"], "SingleStack")
    selectorless = create_service(clusterIP="None")["spec"]
    assert (selectorless["ipFamilies"], selectorless["ipFamilyPolicy"]) == (["IPv4", "IPv6"], "RequireDualStack")


def test_external_name_service_gets_no_allocations() -> None:
    spec = create_service(type="ExternalName", externalName="a.example.com", ports=[])["spec"]
    assert spec == {"externalName": "a.example.com", "sessionAffinity": "None", "type": "ExternalName"}


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"clusterIP": "1.2.3.4"},
            'spec.clusterIPs: Invalid value: ["1.2.3.4"]: failed to allocate IP 1.2.3.4: the provided network does not '
            "match the current range",
        ),
        (
            {"clusterIP": "10.96.7.7"},
            'spec.clusterIPs: Invalid value: ["10.96.7.7"]: failed to allocate IP 10.96.7.7: provided IP is already '
            "allocated",
        ),
        (
            {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30777}]},
            "spec.ports[0].nodePort: Invalid value: 30777: provided port is already allocated",
        ),
        (
            {"type": "NodePort", "ports": [{"port": 80, "nodePort": 80}]},
            "spec.ports[0].nodePort: Invalid value: 80: provided port is not in the valid range. The range of valid "
            "ports is 30000-32767",
        ),
    ],
)
def test_unavailable_ip_or_port_is_rejected(spec: JsonObject, expected: str) -> None:
    allocators = ServiceAllocators()
    create_service(allocators, clusterIP="10.96.7.7", type="NodePort", ports=[{"port": 80, "nodePort": 30777}])
    assert allocation_error(allocators, **spec) == expected


def test_allocation_takes_effect_only_when_service_is_stored() -> None:
    allocators = ServiceAllocators()
    dry = create_valid(service_manifest(clusterIP="10.96.7.7"))
    allocate(dry, None, allocators)
    created = create_service(allocators, clusterIP="10.96.7.7")
    assert "already allocated" in allocation_error(allocators, clusterIP="10.96.7.7")
    allocators.observe(None, created)
    create_service(allocators, clusterIP="10.96.7.7")


def test_cluster_ips_are_unique_and_reused_after_release() -> None:
    allocators = ServiceAllocators(cidr="10.1.0.0/28")
    services = [create_service(allocators) for _ in range(14)]
    assert len({item["spec"]["clusterIP"] for item in services}) == 14
    assert "range is full" in allocation_error(allocators)
    allocators.observe(None, services[3])
    assert create_service(allocators)["spec"]["clusterIP"] == services[3]["spec"]["clusterIP"]


def test_node_ports_can_be_exhausted_and_reused() -> None:
    allocators = ServiceAllocators(ports=(30000, 30002))
    services = [create_service(allocators, type="NodePort") for _ in range(3)]
    assert "range is full" in allocation_error(allocators, type="NodePort")
    allocators.observe(None, services[0])
    assert create_service(allocators, type="NodePort")["spec"]["ports"] == services[0]["spec"]["ports"]


def test_service_allocation_is_determined_by_seed() -> None:
    first, second = (create_service(ServiceAllocators(IdGenerator(5)))["spec"]["clusterIP"] for _ in range(2))
    assert first == second != create_service(ServiceAllocators(IdGenerator(6)))["spec"]["clusterIP"]


def test_update_preserves_omitted_allocations() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    new = update_service(old, allocators, type="NodePort")
    assert new["spec"] == old["spec"]


def test_type_change_releases_node_ports_and_cluster_ip() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    plain = patch_service(old, allocators, type="ClusterIP")
    assert "nodePort" not in plain["spec"]["ports"][0]
    assert "externalTrafficPolicy" not in plain["spec"]
    allocators.observe(plain, old)
    port = old["spec"]["ports"][0]["nodePort"]
    create_service(allocators, type="NodePort", ports=[{"port": 80, "nodePort": port}])
    external = patch_service(plain, allocators, type="ExternalName", externalName="x.y")
    assert "clusterIP" not in external["spec"]
    assert "ipFamilies" not in external["spec"]


def test_cluster_ip_is_immutable() -> None:
    old = create_service()
    body = service_manifest(**(old["spec"] | {"clusterIP": "10.96.0.250"}))
    assert update_errors(old, body) == ['spec.clusterIPs[0]: Invalid value: ["10.96.0.250"]: may not change once set']


def test_allocating_all_node_ports_takes_linear_time() -> None:
    probes = 0
    allocators = ServiceAllocators(ids=IdGenerator(1))
    allocated = allocators._node_ports._allocated

    class CountingContainer(type(allocated)):  # type: ignore[misc]
        def __contains__(self, key: object) -> bool:
            nonlocal probes
            probes += 1
            return super().__contains__(key)

    allocators._node_ports._allocated = CountingContainer()
    ports = [{"name": f"p{n}", "port": n + 1} for n in range(2768)]
    spec = create_service(allocators, type="NodePort", ports=ports)["spec"]
    assert len({port["nodePort"] for port in spec["ports"]}) == 2768
    assert probes < 12 * 2768
