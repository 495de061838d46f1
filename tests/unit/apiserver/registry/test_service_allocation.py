"""Test the allocation of a Service's cluster IP and node ports."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from tests.support.objects import service_manifest
from tests.support.services import allocation_error, create_service
from tests.support.strategies import create_valid


def test_tcp_and_udp_on_same_port_share_node_port() -> None:
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}, {"name": "x", "port": 80}]
    tcp, udp, other = (port["nodePort"] for port in create_service(type="NodePort", ports=ports)["spec"]["ports"])
    assert tcp == udp
    assert tcp != other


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
        (
            {"type": "NodePort", "ports": [{"port": 80, "protocol": "UDP", "nodePort": 30777}]},
            "spec.ports[0].nodePort: Invalid value: 30777: provided port is already allocated",
        ),
        (
            {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30777},
            "spec.healthCheckNodePort: Invalid value: 30777: failed to allocate requested HealthCheck NodePort 30777: "
            "provided port is already allocated",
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
    assert "range is full" in allocation_error(allocators, create_service(allocators), type="NodePort")
    allocators.observe(None, services[0])
    assert create_service(allocators, type="NodePort")["spec"]["ports"] == services[0]["spec"]["ports"]


def test_service_allocation_is_determined_by_seed() -> None:
    first, second = (create_service(ServiceAllocators(IdGenerator(5)))["spec"]["clusterIP"] for _ in range(2))
    assert first == second != create_service(ServiceAllocators(IdGenerator(6)))["spec"]["clusterIP"]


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


DNS = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]


def test_explicit_node_port_is_shared_only_within_same_port() -> None:
    ports = [DNS[0], DNS[1] | {"nodePort": 30053}]
    spec = create_service(type="NodePort", ports=ports)["spec"]
    assert [port["nodePort"] for port in spec["ports"]] == [30053, 30053]
    first = {"name": "a", "port": 80, "nodePort": 30001}
    apart = [first, {"name": "b", "port": 81, "protocol": "UDP", "nodePort": 30001}]
    assert allocation_error(ServiceAllocators(), type="NodePort", ports=apart).startswith(
        "spec.ports[1].nodePort: Invalid value: 30001: provided port"
    )


def test_tcp_and_udp_on_same_port_can_have_different_node_ports() -> None:
    spec = create_service(type="NodePort", ports=[DNS[0] | {"nodePort": 30001}, DNS[1] | {"nodePort": 30002}])["spec"]
    assert [port["nodePort"] for port in spec["ports"]] == [30001, 30002]


def test_node_port_cannot_be_allocated_twice_in_one_service() -> None:
    ports = [{"name": name, "port": port, "nodePort": 30001} for name, port in (("a", 80), ("b", 81))]
    taken = "spec.ports[1].nodePort: Invalid value: 30001: provided port is already allocated"
    assert allocation_error(ServiceAllocators(), type="NodePort", ports=ports) == taken


def test_explicit_node_port_is_checked_when_allocation_is_disabled() -> None:
    allocators = ServiceAllocators()
    create_service(allocators, type="NodePort", ports=[{"port": 80, "nodePort": 30001}])
    plain = {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False}
    assert "nodePort" not in create_service(allocators, **plain)["spec"]["ports"][0]
    assert allocation_error(allocators, **plain, ports=[{"port": 80, "nodePort": 30001}]).endswith(
        "provided port is already allocated"
    )


def test_allocation_continues_in_additional_range() -> None:
    allocators = ServiceAllocators(cidr="10.0.0.0/28")
    assert [create_service(allocators)["spec"]["clusterIP"] for _ in range(14)][-1] == "10.0.0.14"
    assert "range is full" in allocation_error(allocators)
    allocators.add_range("more", "10.0.0.0/27")
    allocators.add_range("six", "fd00::/64")
    assert create_service(allocators)["spec"]["clusterIP"] == "10.0.0.17"
    allocators.drop_range("more", "10.0.0.0/27")
    assert "range is full" in allocation_error(allocators)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"ipFamilyPolicy": "PreferDualStack", "ipFamilies": ["IPv4", "IPv6"]},
            'spec.ipFamilies[1]: Invalid value: "IPv6": not configured on this cluster',
        ),
        (
            {"clusterIP": "10.96.0.0"},
            'spec.clusterIPs: Invalid value: ["10.96.0.0"]: failed to allocate IP 10.96.0.0: the provided IP '
            "(10.96.0.0) is not in the valid range. The range of valid IPs is 10.96.0.0/16",
        ),
    ],
)
def test_single_stack_cluster_rejects_ipv6_and_network_address(spec: JsonObject, expected: str) -> None:
    assert allocation_error(ServiceAllocators(), **spec) == expected


def test_prefer_dual_stack_falls_back_to_single_stack() -> None:
    spec = create_service(ipFamilyPolicy="PreferDualStack")["spec"]
    assert (spec["ipFamilies"], spec["ipFamilyPolicy"], len(spec["clusterIPs"])) == (["IPv4"], "PreferDualStack", 1)


def test_headless_services_have_no_address() -> None:
    spec = create_service(clusterIP="None", selector={"a": "b"})["spec"]
    assert (spec["clusterIPs"], spec["ipFamilies"], spec["ipFamilyPolicy"]) == (["None"], ["IPv4"], "SingleStack")
    selectorless = create_service(clusterIP="None")["spec"]
    assert (selectorless["ipFamilies"], selectorless["ipFamilyPolicy"]) == (["IPv4", "IPv6"], "RequireDualStack")
