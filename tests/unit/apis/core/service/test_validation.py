"""Tests for Service validation messages and type changes."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators
from tests.support.objects import service_manifest
from tests.support.services import create_service, patch_service, update_service
from tests.support.strategies import create_errors, create_warnings, update_errors
from tests.support.validation_messages import BAD_IP, BAD_NAME_PART

BALANCER = "may only be used when `type` is 'LoadBalancer'"
RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
HINTS, MODE = "service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode"


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        # Cluster IP errors suppress all other errors.
        (
            {"clusterIP": "x", "ports": []},
            [f'spec.clusterIPs[0]: Invalid value: "x": {BAD_IP}'],
        ),
        ({"clusterIP": "10.96.000.1"}, ['spec.clusterIPs[0]: Invalid value: "10.96.000.1": must not have leading 0s']),
        (
            {"clusterIP": "None", "clusterIPs": ["None", "10.96.0.1"]},
            ['spec.clusterIPs: Invalid value: ["None","10.96.0.1"]: \'None\' must be the first and only value'],
        ),
        (
            {"clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9", "10.96.0.8"]},
            [
                'spec.clusterIPs: Invalid value: ["10.96.0.9","10.96.0.8"]: may specify no more than one IP for each '
                "IP family"
            ],
        ),
        (
            {"clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.8"]},
            ['spec.clusterIPs: Invalid value: ["10.96.0.8"]: first value must match `clusterIP`'],
        ),
        (
            {"ipFamilies": ["IPv5", "IPv4", "IPv4"], "ipFamilyPolicy": "Odd"},
            [
                'spec.ipFamilies[0]: Unsupported value: "IPv5": supported values: "IPv4", "IPv6"',
                'spec.ipFamilies[2]: Duplicate value: "IPv4"',
                'spec.ipFamilyPolicy: Unsupported value: "Odd": supported values: "PreferDualStack", '
                '"RequireDualStack", "SingleStack"',
            ],
        ),
        (
            {"clusterIP": "10.96.0.9", "ipFamilies": ["IPv6"]},
            ['spec.clusterIPs[0]: Invalid value: "10.96.0.9": expected an IPv6 value as indicated by `ipFamilies[0]`'],
        ),
        # Errors in other fields.
        (
            {"type": "LoadBalancer", "loadBalancerClass": "a b", "ports": [{"port": 10250}]},
            [f'spec.loadBalancerClass: Invalid value: "a b": {BAD_NAME_PART}'],
        ),
        ({"loadBalancerClass": "a b"}, [f"spec.loadBalancerClass: Forbidden: {BALANCER}"]),
        ({"allocateLoadBalancerNodePorts": False}, [f"spec.allocateLoadBalancerNodePorts: Forbidden: {BALANCER}"]),
        (
            {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.1/8", "10.0.0.0", " 10.0.0.0/8 "]},
            [
                'spec.LoadBalancerSourceRanges[0]: Invalid value: "10.0.0.1/8": must not have bits set beyond the '
                "prefix length",
                'spec.LoadBalancerSourceRanges[1]: Invalid value: "10.0.0.0": must be a valid CIDR value, '
                "(e.g. 10.9.8.0/24 or 2001:db8::/64)",
            ],
        ),
        (
            {"annotations": {RANGES: "x"}},
            [
                f"metadata.annotations[{RANGES}]: Forbidden: {BALANCER}",
                f'metadata.annotations[{RANGES}]: Invalid value: "x": must be a valid CIDR value, (e.g. 10.9.8.0/24 '
                "or 2001:db8::/64)",
            ],
        ),
        (
            {"annotations": {HINTS: "auto", MODE: "disabled"}},
            [
                f'metadata.annotations[{MODE}]: Invalid value: "disabled": must match annotations[{HINTS}] when both '
                "are specified"
            ],
        ),
        (
            {"healthCheckNodePort": 30001},
            [
                "spec.healthCheckNodePort: Invalid value: 30001: may only be set when `type` is 'LoadBalancer' and "
                "`externalTrafficPolicy` is 'Local'"
            ],
        ),
        (
            {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": -1},
            ["spec.healthCheckNodePort: Invalid value: -1: must be between 1 and 65535, inclusive"],
        ),
        (
            {"type": "NodePort", "ports": [{"name": n, "port": p, "nodePort": 30001} for n, p in (("a", 1), ("b", 1))]},
            [
                "spec.ports[1].nodePort: Duplicate value: 30001",
                'spec.ports[1]: Duplicate value: {"Name":"","Protocol":"TCP","AppProtocol":null,"Port":1,'
                '"TargetPort":0,"NodePort":0}',
            ],
        ),
        (
            {"type": "ExternalName", "externalName": "a", "clusterIP": "10.96.0.7", "ipFamilies": ["IPv4"]},
            [
                "spec.clusterIPs: Forbidden: may not be set for ExternalName services",
                "spec.ipFamilies: Forbidden: may not be set for ExternalName services",
            ],
        ),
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


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (
            {"type": "LoadBalancer", "loadBalancerClass": "a"},
            {"type": "LoadBalancer", "loadBalancerClass": "b"},
            ['spec.loadBalancerClass: Invalid value: "b": may not change once set'],
        ),
        (
            {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30005},
            {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30006},
            ["spec.healthCheckNodePort: Forbidden: field is immutable"],
        ),
        (
            {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30001}]},
            {"type": "ClusterIP", "ports": [{"port": 80, "nodePort": 30002}]},
            ["spec.ports[0].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'"],
        ),
        (
            {"clusterIP": "None", "selector": {"a": "b"}},
            {"clusterIP": "10.96.0.7", "selector": {"a": "b"}},
            ['spec.clusterIPs[0]: Invalid value: ["10.96.0.7"]: may not change once set'],
        ),
    ],
)
def test_invalid_updates_are_rejected(before: JsonObject, after: JsonObject, expected: list[str]) -> None:
    assert update_errors(create_service(**before), service_manifest(**after)) == expected


def test_update_preserves_node_ports_by_port_name() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort", ports=[{"name": "a", "port": 80}, {"name": "b", "port": 81}])
    a, b = (port["nodePort"] for port in old["spec"]["ports"])
    new = update_service(old, allocators, type="NodePort", ports=[{"name": "b", "port": 90}, {"name": "c", "port": 80}])
    kept, fresh = (port["nodePort"] for port in new["spec"]["ports"])
    assert kept == b
    assert fresh not in (a, b)


def test_node_ports_are_kept_for_load_balancer_and_dropped_for_cluster_ip() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="NodePort")
    balancer = patch_service(old, allocators, type="LoadBalancer", externalTrafficPolicy="Local")
    spec = balancer["spec"]
    assert spec["ports"][0]["nodePort"] == old["spec"]["ports"][0]["nodePort"]
    assert 30000 <= spec["healthCheckNodePort"] <= 32767
    allocators.observe(balancer, old)
    plain = patch_service(balancer, allocators, type="ClusterIP")["spec"]
    dropped = {"healthCheckNodePort", "externalTrafficPolicy", "allocateLoadBalancerNodePorts"}
    assert not dropped & plain.keys()
    assert "nodePort" not in plain["ports"][0]
    assert plain["clusterIP"] == old["spec"]["clusterIP"]


def test_changing_from_external_name_allocates_cluster_ip() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators)
    named = patch_service(old, allocators, type="ExternalName", externalName="a.example.com")
    assert not {"clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"} & named["spec"].keys()
    allocators.observe(named, old)
    restored = patch_service(named, allocators, type="ClusterIP", clusterIP="10.96.0.77")["spec"]
    assert restored["clusterIPs"] == ["10.96.0.77"]
    assert restored["ipFamilies"] == ["IPv4"]
    assert restored["externalName"] == "a.example.com"


def test_type_change_clears_load_balancer_status() -> None:
    allocators = ServiceAllocators()
    old = create_service(allocators, type="LoadBalancer")
    with_status = old | {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1", "ipMode": "VIP"}]}}}
    assert patch_service(with_status, allocators, type="LoadBalancer")["status"] == with_status["status"]
    assert patch_service(with_status, allocators, type="NodePort")["status"] == {"loadBalancer": {}}


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({"ip": "192.0.2.1"}, []),
        (
            {"ip": "x", "ipMode": "Odd"},
            [
                f'ip: Invalid value: "x": {BAD_IP}',
                'ipMode: Unsupported value: "Odd": supported values: "Proxy", "VIP"',
            ],
        ),
        (
            {"hostname": "192.0.2.1", "ipMode": "VIP"},
            [
                "ipMode: Forbidden: may not be specified when `ip` is not set",
                'hostname: Invalid value: "192.0.2.1": must be a DNS name, not an IP address',
            ],
        ),
    ],
)
def test_load_balancer_status_is_validated(entry: JsonObject, expected: list[str]) -> None:
    old = create_service(type="LoadBalancer")
    body = service_manifest(type="LoadBalancer") | {"status": {"loadBalancer": {"ingress": [entry]}}}
    prefix = "status.loadBalancer.ingress[0]."
    assert update_errors(old, body, "status") == [prefix + item for item in expected]


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"clusterIP": "None", "sessionAffinity": "ClientIP", "loadBalancerIP": "192.0.2.1"},
            [
                "spec.loadBalancerIP is ignored for headless services",
                "spec.SessionAffinity is ignored for headless services",
            ],
        ),
        ({"externalName": "x"}, ['spec.externalName is ignored when spec.type is not "ExternalName"']),
        (
            {"trafficDistribution": "PreferClose"},
            ['spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'],
        ),
        (
            {"annotations": {HINTS: "auto"}},
            [f"annotation {HINTS} is deprecated, please use {MODE} instead"],
        ),
        (
            {"loadBalancerIP": "FD00::1"},
            ['spec.loadBalancerIP: IPv6 address "FD00::1" should be in RFC 5952 canonical format ("fd00::1")'],
        ),
    ],
)
def test_ignored_and_deprecated_fields_produce_warnings(spec: JsonObject, expected: list[str]) -> None:
    assert create_warnings(service_manifest(**spec)) == expected
