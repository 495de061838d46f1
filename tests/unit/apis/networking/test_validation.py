"""Test the validation messages for Ingress, NetworkPolicy, Endpoints and related kinds."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import with_metadata
from tests.support.strategies import (
    builtin_object,
    create_errors,
    create_valid,
    create_warnings,
    update_errors,
    update_valid,
)
from tests.support.validation_messages import BAD_DNS_LABEL, BAD_IP, BAD_SUBDOMAIN


def backend(**port: Any) -> JsonObject:
    return {"service": {"name": "s", "port": port}}


def ingress(*paths: JsonObject, **spec: Any) -> JsonObject:
    return builtin_object("Ingress", spec=({"rules": [{"http": {"paths": list(paths)}}]} if paths else {}) | spec)


def ingress_class(**spec: Any) -> JsonObject:
    return builtin_object("IngressClass", spec=spec)


def policy(**spec: Any) -> JsonObject:
    return builtin_object("NetworkPolicy", spec={"podSelector": {}} | spec)


def ip_block_policy(cidr: str, *excepted: str) -> JsonObject:
    return policy(egress=[{"to": [{"ipBlock": {"cidr": cidr, "except": list(excepted)}}]}])


def endpoints(**subset: Any) -> JsonObject:
    return builtin_object("Endpoints", subsets=[subset])


def endpoint_slice(kind: str = "IPv4", ports: list[JsonObject] | None = None, **endpoint: Any) -> JsonObject:
    body = builtin_object("EndpointSlice", addressType=kind, endpoints=[endpoint])
    return body | ({"ports": ports} if ports else {})


HTTP = "spec.rules[0].http.paths[0]"
TO = "spec.egress[0].to[0]"


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (ingress(), ["spec: Invalid value: null: either `defaultBackend` or `rules` must be specified"]),
        (ingress(rules=[]), ["spec: Invalid value: []: either `defaultBackend` or `rules` must be specified"]),
        (ingress({"path": "/"}), [f"{HTTP}.pathType: Required value: pathType must be specified"]),
        (
            ingress({"path": "/a//b/..", "pathType": "Exact", "backend": backend(number=80, name="x")}),
            [
                f"{HTTP}.path: Invalid value: \"/a//b/..\": must not contain '//'",
                f"{HTTP}.path: Invalid value: \"/a//b/..\": cannot end with '/..'",
                f'{HTTP}.backend: Invalid value: "": cannot set both port name & port number',
            ],
        ),
        (
            ingress({"pathType": "Odd", "backend": {"resource": {"kind": "a/b"}}}),
            [
                f'{HTTP}.pathType: Unsupported value: "Odd": supported values: "Exact", "ImplementationSpecific", '
                '"Prefix"',
                f"{HTTP}.backend.resource.kind: Invalid value: \"a/b\": may not contain '/'",
                f"{HTTP}.backend.resource.name: Required value",
            ],
        ),
        (
            ingress(defaultBackend=backend(number=80), tls=[{"secretName": "A_B"}]),
            [f'spec.tls[0].secretName: Invalid value: "A_B": {BAD_SUBDOMAIN}'],
        ),
        (ingress_class(), ["spec.controller: Required value"]),
        (
            ingress_class(controller="acme"),
            ['spec.controller: Invalid value: "acme": must be a domain-prefixed path (such as "acme.io/foo")'],
        ),
        (
            ingress_class(controller="acme.io/a b", parameters={"kind": "K", "scope": "Odd"}),
            [
                'spec.controller: Invalid value: "a b": Invalid path (regex used for validation is '
                "'[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')",
                "spec.parameters.name: Required value",
                'spec.parameters.scope: Unsupported value: "Odd": supported values: "Cluster", "Namespace"',
            ],
        ),
        (
            ingress_class(controller="a/b", parameters={"kind": "K", "name": "n", "namespace": "x"}),
            ["spec.parameters.namespace: Forbidden: `parameters.scope` is set to 'Cluster'"],
        ),
        (
            policy(policyTypes=["Odd"]),
            ['spec.policyTypes[0]: Unsupported value: "Odd": supported values: "Ingress", "Egress"'],
        ),
        (
            policy(egress=[{"ports": [{"protocol": "ICMP", "endPort": 9}, {"port": 90, "endPort": 9}]}]),
            [
                'spec.egress[0].ports[0].protocol: Unsupported value: "ICMP": supported values: "TCP", "UDP", "SCTP"',
                "spec.egress[0].ports[0].endPort: Invalid value: 9: may not be specified when `port` is not specified",
                "spec.egress[0].ports[1].endPort: Invalid value: 90: must be greater than or equal to `port`",
            ],
        ),
        (policy(egress=[{"to": [{}]}]), [f"{TO}: Required value: must specify a peer"]),
        (
            policy(egress=[{"to": [{"podSelector": {}, "ipBlock": {}}]}]),
            [f"{TO}.ipBlock.cidr: Required value", f"{TO}: Forbidden: may not specify both ipBlock and another peer"],
        ),
        (
            ip_block_policy("10.0.0.0/8", "10.1.0.1/16", "11.0.0.0/16"),
            [
                f'{TO}.ipBlock.except[0]: Invalid value: "10.1.0.1/16": must not have bits set beyond the prefix '
                "length",
                f'{TO}.ipBlock.except[1]: Invalid value: "11.0.0.0/16": must be a strict subset of `cidr`',
            ],
        ),
        (
            endpoint_slice("IPv6", addresses=["2001:DB8::1"]),
            ['endpoints[0].addresses[0]: Invalid value: "2001:DB8::1": must be in canonical form ("2001:db8::1")'],
        ),
        (builtin_object("IPAddress", "10.1.2.3", spec={}), ["spec.parentRef: Required value"]),
        (
            builtin_object("IPAddress", "2001:DB8::1", spec={"parentRef": {"resource": "services", "name": "a/b"}}),
            [
                'metadata.name: Invalid value: "2001:DB8::1": must be in canonical form ("2001:db8::1")',
                "spec.parentRef.name: Invalid value: \"a/b\": may not contain '/'",
            ],
        ),
        (
            builtin_object("ServiceCIDR", spec={"cidrs": ["10.0.0.0/24", "10.1.0.0/24"]}),
            [
                'spec.cidrs: Invalid value: ["10.0.0.0/24","10.1.0.0/24"]: may specify no more than one IP for each IP '
                "family, i.e 192.168.0.0/24 and 2001:db8::/64"
            ],
        ),
        (
            builtin_object("ServiceCIDR", spec={"cidrs": ["a", "b", "c"]}),
            ['spec.cidrs: Invalid value: {"CIDRs":["a","b","c"]}: may only hold up to 2 values'],
        ),
        (endpoints(), ["subsets[0]: Required value: must specify `addresses` or `notReadyAddresses`"]),
        (
            endpoints(addresses=[{"ip": "x", "hostname": "A_B"}], ports=[{"port": 0}, {"port": 1}]),
            [
                f'subsets[0].addresses[0].ip: Invalid value: "x": {BAD_IP}',
                f'subsets[0].addresses[0].hostname: Invalid value: "A_B": {BAD_DNS_LABEL}',
                'subsets[0].addresses[0].ip: Invalid value: "x": must be a valid IP address',
                "subsets[0].ports[0].name: Required value",
                "subsets[0].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive",
                "subsets[0].ports[1].name: Required value",
            ],
        ),
        (
            endpoint_slice(addresses=["x", "2001:db8::1"], hints={"forZones": [{"name": "a"}, {"name": "a"}]}),
            [
                f'endpoints[0].addresses[0]: Invalid value: "x": {BAD_IP}',
                'endpoints[0].addresses: Invalid value: "2001:db8::1": must be an IPv4 address',
                'endpoints[0].hints.forZones[1].name: Duplicate value: "a"',
            ],
        ),
        (
            endpoint_slice("FQDN", addresses=["one"]),
            [
                'endpoints[0].addresses[0]: Invalid value: "one": should be a domain with at least two segments '
                "separated by dots"
            ],
        ),
        (
            endpoint_slice("Odd", addresses=["x"], ports=[{"port": 0}, {"port": 1}]),
            [
                'addressType: Unsupported value: "Odd": supported values: "FQDN", "IPv4", "IPv6"',
                'ports[1].name: Duplicate value: ""',
            ],
        ),
    ],
)
def test_invalid_object_reports_upstream_errors(body: JsonObject, expected: list[str]) -> None:
    assert create_errors(body) == expected


def test_network_policies_default_their_types_and_protocols() -> None:
    spec = create_valid(policy(egress=[{"ports": [{"port": 53}], "to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}]))["spec"]
    assert spec["policyTypes"] == ["Ingress", "Egress"]
    assert spec["egress"][0]["ports"] == [{"port": 53, "protocol": "TCP"}]


def test_endpoint_slice_defaults_ports_and_counts_label_changes_as_generations() -> None:
    body = endpoint_slice(addresses=["10.1.2.3"], ports=[{"port": 80}])
    old = create_valid(with_metadata(body, labels={"a": "b"}))
    assert old["ports"] == [{"name": "", "port": 80, "protocol": "TCP"}]
    assert update_valid(old, with_metadata(body, labels={"a": "c"}))["metadata"]["generation"] == 2


def test_ingress_hosts_paths_and_backends_are_validated() -> None:
    assert create_valid(ingress(defaultBackend=backend(number=80)))["status"] == {"loadBalancer": {}}
    paths = [{"path": "x", "pathType": "Prefix", "backend": backend()}]
    assert create_errors(ingress(rules=[{"host": "10.0.0.1", "http": {"paths": paths}}])) == [
        'spec.rules[0].host: Invalid value: "10.0.0.1": must be a DNS name, not an IP address',
        'spec.rules[0].http.paths[0].path: Invalid value: "x": must be an absolute path',
        "spec.rules[0].http.paths[0].backend: Required value: port name or number is required",
    ]


def test_ingress_class_annotation_must_match_field() -> None:
    body = ingress(defaultBackend=backend(number=80), ingressClassName="a")
    body["metadata"]["annotations"] = {"kubernetes.io/ingress.class": "b"}
    assert create_errors(body) == [
        'annotations.kubernetes.io/ingress.class: Invalid value: "b": must match `ingressClassName` when both are '
        "specified"
    ]
    body["metadata"]["annotations"] = {"kubernetes.io/ingress.class": "a"}
    assert create_errors(body) == []


REFERENCE = {"resource": "services", "namespace": "ns", "name": "s"}


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (
            ingress_class(controller="a.io/b"),
            ingress_class(controller="a.io/c"),
            ['spec.controller: Invalid value: "a.io/c": field is immutable'],
        ),
        (
            builtin_object("IPAddress", "10.1.2.3", spec={"parentRef": REFERENCE}),
            builtin_object("IPAddress", "10.1.2.3", spec={"parentRef": REFERENCE | {"name": "t"}}),
            [
                'spec.parentRef: Invalid value: {"Group":"","Resource":"services","Namespace":"ns","Name":"t"}: field '
                "is immutable"
            ],
        ),
        (
            builtin_object("ServiceCIDR", spec={"cidrs": ["10.0.0.0/24"]}),
            builtin_object("ServiceCIDR", spec={"cidrs": ["10.1.0.0/24"]}),
            ['spec.cidrs[0]: Invalid value: "10.1.0.0/24": field is immutable'],
        ),
        (
            builtin_object("ServiceCIDR", spec={"cidrs": ["10.0.0.0/24"]}),
            builtin_object("ServiceCIDR", spec={"cidrs": ["10.0.0.0/24", "2001:db8::/64"]}),
            [],
        ),
        (
            endpoint_slice(addresses=["10.1.2.3"]),
            endpoint_slice("IPv6", addresses=["2001:db8::1"]),
            ['addressType: Invalid value: "IPv6": field is immutable'],
        ),
    ],
)
def test_immutable_fields_cannot_change(before: JsonObject, after: JsonObject, expected: list[str]) -> None:
    assert update_errors(create_valid(before), after) == expected


def test_empty_ingress_rules_are_dropped() -> None:
    spec = {"defaultBackend": backend(number=80)}
    obj = create_valid(ingress(rules=[], **spec))
    assert obj["spec"] == spec


def test_ingress_status_addresses_are_validated() -> None:
    body = ingress(defaultBackend=backend(number=80))
    report = body | {"status": {"loadBalancer": {"ingress": [{"ip": "x"}, {"hostname": "10.1.2.3"}]}}}
    assert update_errors(create_valid(body), report, "status") == [
        f'status.loadBalancer.ingress[0].ip: Invalid value: "x": {BAD_IP}',
        'status.loadBalancer.ingress[1].hostname: Invalid value: "10.1.2.3": must be a DNS name, not an IP address',
    ]


def test_network_policy_update_keeps_existing_noncanonical_cidr() -> None:
    old = create_valid(ip_block_policy("10.0.0.0/8"))
    old["spec"]["egress"][0]["to"][0]["ipBlock"]["cidr"] = "10.0.0.1/8"
    assert update_errors(old, ip_block_policy("10.0.0.1/8")) == []
    assert update_errors(old, ip_block_policy("10.0.0.2/8")) != []


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (endpoint_slice("FQDN", addresses=["a.example.com"]), ["spec.addressType: FQDN endpoints are deprecated"]),
        (
            ip_block_policy("2001:DB8::/32"),
            [
                f'{TO}.ipBlock.cidr: IPv6 CIDR value "2001:DB8::/32" should be in RFC 5952 canonical format '
                '("2001:db8::/32")'
            ],
        ),
    ],
)
def test_noncanonical_and_fqdn_addresses_produce_warnings(body: JsonObject, expected: list[str]) -> None:
    assert create_warnings(body) == expected


CERTIFICATE, KEY = (f"-----BEGIN {kind}-----\nAAAA\n-----END {kind}-----\n" for kind in ("CERTIFICATE", "PRIVATE KEY"))


@pytest.mark.parametrize(
    ("certificate", "key", "expected"),
    [
        ("x", KEY, ["tls: failed to find any PEM data in certificate input"]),
        (
            KEY,
            CERTIFICATE,
            [
                "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs "
                "may have been switched"
            ],
        ),
        (CERTIFICATE, "x", ["tls: failed to find any PEM data in key input"]),
        (CERTIFICATE, CERTIFICATE, ["tls: found a certificate rather than a key in the PEM for the private key"]),
        (CERTIFICATE, KEY, []),
    ],
)
def test_malformed_tls_secret_produces_warnings(certificate: str, key: str, expected: list[str]) -> None:
    texts = {"tls.crt": certificate, "tls.key": key}
    body = builtin_object("Secret", type="kubernetes.io/tls", stringData=texts)
    assert create_warnings(body) == expected
