"""Tests for Service defaults, allocation and updates, and for related networking kinds."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from tests.support.objects import service_manifest
from tests.support.strategies import (
    builtin_object,
    create_errors,
    create_valid,
    fields_of,
    update_errors,
    update_valid,
)


def create_service(allocators: ServiceAllocators, **spec: Any) -> JsonObject:
    obj = create_valid(service_manifest(**spec))
    allocate(obj, None, allocators)
    allocators.observe(obj, None)
    return obj


def allocation_error(allocators: ServiceAllocators, **spec: Any) -> str:
    obj = create_valid(service_manifest(**spec))
    with pytest.raises(ApiError) as caught:
        allocate(obj, None, allocators)
    assert caught.value.code == 422
    return caught.value.message.removeprefix('Service "s" is invalid: ')


def test_service_gets_defaults_and_cluster_ip() -> None:
    spec = create_service(ServiceAllocators())["spec"]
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
    spec = create_service(ServiceAllocators(), type="NodePort", sessionAffinity="ClientIP")["spec"]
    assert 30000 <= spec["ports"][0]["nodePort"] <= 32767
    assert spec["externalTrafficPolicy"] == "Cluster"
    assert spec["sessionAffinityConfig"] == {"clientIP": {"timeoutSeconds": 10800}}


def test_tcp_and_udp_on_same_port_share_node_port() -> None:
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}, {"name": "x", "port": 80}]
    tcp, udp, other = (
        port["nodePort"] for port in create_service(ServiceAllocators(), type="NodePort", ports=ports)["spec"]["ports"]
    )
    assert tcp == udp
    assert tcp != other


def test_headless_services_have_no_address() -> None:
    spec = create_service(ServiceAllocators(), clusterIP="None", selector={"a": "b"})["spec"]
    assert (spec["clusterIPs"], spec["ipFamilies"], spec["ipFamilyPolicy"]) == (["None"], ["IPv4"], "SingleStack")
    selectorless = create_service(ServiceAllocators(), clusterIP="None")["spec"]
    assert (selectorless["ipFamilies"], selectorless["ipFamilyPolicy"]) == (["IPv4", "IPv6"], "RequireDualStack")


def test_external_name_service_gets_no_allocations() -> None:
    spec = create_service(ServiceAllocators(), type="ExternalName", externalName="a.example.com", ports=[])["spec"]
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
        (
            {"ipFamilies": ["IPv6"]},
            'spec.ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster',
        ),
        (
            {"ipFamilyPolicy": "RequireDualStack"},
            'spec.ipFamilyPolicy: Invalid value: "RequireDualStack": this cluster is not configured for dual-stack '
            "services",
        ),
    ],
)
def test_unavailable_ip_port_or_family_is_rejected(spec: JsonObject, expected: str) -> None:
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
    new = update_valid(old, service_manifest(type="NodePort"))
    allocate(new, old, allocators)
    assert new["spec"] == old["spec"]


def test_type_change_releases_node_ports_and_cluster_ip() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    body = service_manifest(**(old["spec"] | {"type": "ClusterIP"}))
    plain = update_valid(old, body)
    assert "nodePort" not in plain["spec"]["ports"][0]
    assert "externalTrafficPolicy" not in plain["spec"]
    allocators.observe(plain, old)
    port = old["spec"]["ports"][0]["nodePort"]
    create_service(allocators, type="NodePort", ports=[{"port": 80, "nodePort": port}])
    external = update_valid(
        plain, service_manifest(**(plain["spec"] | {"type": "ExternalName", "externalName": "x.y"}))
    )
    assert "clusterIP" not in external["spec"]
    assert "ipFamilies" not in external["spec"]


def test_cluster_ip_is_immutable() -> None:
    old = create_service(ServiceAllocators())
    body = service_manifest(**(old["spec"] | {"clusterIP": "10.96.0.250"}))
    assert update_errors(old, body) == ['spec.clusterIPs[0]: Invalid value: ["10.96.0.250"]: may not change once set']


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"ports": []}, ["spec.ports: Required value"]),
        (
            {"externalIPs": ["127.0.0.1"]},
            [
                'spec.externalIPs[0]: Invalid value: "127.0.0.1": may not be in the loopback range (127.0.0.0/8, '
                "::1/128)"
            ],
        ),
        (
            {"clusterIPs": ["10.96.0.9"]},
            ['spec.clusterIPs: Invalid value: ["10.96.0.9"]: must be empty when `clusterIP` is not specified'],
        ),
        (
            {"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 0}}},
            [
                "spec.sessionAffinityConfig.clientIP.timeoutSeconds: Invalid value: 0: must be greater than 0 and less "
                "than 86400"
            ],
        ),
        (
            {"loadBalancerSourceRanges": ["10.0.0.0/8"]},
            ["spec.LoadBalancerSourceRanges: Forbidden: may only be used when `type` is 'LoadBalancer'"],
        ),
        (
            {"trafficDistribution": "Odd"},
            [
                'spec.trafficDistribution: Unsupported value: "Odd": supported values: "PreferClose", '
                '"PreferSameZone", "PreferSameNode"'
            ],
        ),
    ],
)
def test_invalid_services_are_rejected(spec: JsonObject, expected: list[str]) -> None:
    assert create_errors(service_manifest(**spec)) == expected


def test_network_policies_default_their_types_and_protocols() -> None:
    body = builtin_object(
        "NetworkPolicy",
        spec={"podSelector": {}, "egress": [{"ports": [{"port": 53}], "to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}]},
    )
    obj = create_valid(body)
    assert obj["spec"]["policyTypes"] == ["Ingress", "Egress"]
    assert obj["spec"]["egress"][0]["ports"] == [{"port": 53, "protocol": "TCP"}]
    body["spec"]["egress"][0]["to"] = [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["11.0.0.0/16"]}}]
    assert create_errors(body) == [
        'spec.egress[0].to[0].ipBlock.except[0]: Invalid value: "11.0.0.0/16": must be a strict subset of `cidr`'
    ]


def test_ingress_hosts_paths_and_backends_are_validated() -> None:
    def body(**spec: Any) -> JsonObject:
        return builtin_object("Ingress", spec=spec)

    good = {"service": {"name": "s", "port": {"number": 80}}}
    obj = create_valid(body(defaultBackend=good))
    assert obj["status"] == {"loadBalancer": {}}
    paths = [{"path": "x", "pathType": "Prefix", "backend": {"service": {"name": "s", "port": {}}}}]
    assert create_errors(body(rules=[{"host": "10.0.0.1", "http": {"paths": paths}}])) == [
        'spec.rules[0].host: Invalid value: "10.0.0.1": must be a DNS name, not an IP address',
        'spec.rules[0].http.paths[0].path: Invalid value: "x": must be an absolute path',
        "spec.rules[0].http.paths[0].backend: Required value: port name or number is required",
    ]


def test_endpoint_slice_is_defaulted_validated_and_tracks_generation() -> None:
    body = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "e", "labels": {"a": "b"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["10.1.2.3"]}],
        "ports": [{"port": 80}],
    }
    old = create_valid(body)
    assert old["ports"] == [{"name": "", "port": 80, "protocol": "TCP"}]
    relabelled = body | {"metadata": {"name": "e", "labels": {"a": "c"}}}
    assert update_valid(old, relabelled)["metadata"]["generation"] == 2
    invalid = body | {"endpoints": [{"addresses": ["2001:db8::1"]}]}
    assert fields_of(create_errors(invalid)) == ["endpoints[0].addresses"]
    assert fields_of(update_errors(old, body | {"addressType": "IPv6"}))[-1] == "addressType"


def test_allocating_all_node_ports_takes_linear_time() -> None:
    class CountingAllocators(ServiceAllocators):
        probes = 0

    allocators = CountingAllocators(ids=IdGenerator(1))
    allocated = allocators._node_ports._allocated

    class CountingContainer(type(allocated)):  # type: ignore[misc]
        def __contains__(self, key: object) -> bool:
            CountingAllocators.probes += 1
            return super().__contains__(key)

    allocators._node_ports._allocated = CountingContainer()
    ports = [{"name": f"p{n}", "port": n + 1} for n in range(2768)]
    spec = create_service(allocators, type="NodePort", ports=ports)["spec"]
    assert len({port["nodePort"] for port in spec["ports"]}) == 2768
    assert CountingAllocators.probes < 12 * 2768
