"""Tests for pod status updates, resizing and creation warnings."""

from itertools import count
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.status import get_pod_status_warnings
from kube32_sim.apis.core.pod.validation.warnings import get_overlapping_path_warnings, get_pod_template_warnings
from tests.support.objects import pod_manifest
from tests.support.pod_validation import pod_status_errors
from tests.support.strategies import (
    create_valid,
    create_warnings,
    fields_of,
    update_errors,
    update_valid,
    update_warnings,
)


def test_qos_class_is_immutable() -> None:
    old = create_valid(pod_manifest())
    assert pod_status_errors(old, {"phase": "Running"}) == []
    assert pod_status_errors(old, {"qosClass": "Guaranteed"}) == [
        'status.qosClass: Invalid value: "Guaranteed": field is immutable'
    ]


def test_status_update_preserves_omitted_observed_generations() -> None:
    old = create_valid(pod_manifest())
    old["status"] |= {"observedGeneration": 3, "conditions": [{"type": "Ready", "observedGeneration": 2}]}
    conditions = [{"type": "Ready", "status": "True"}, {"type": "PodScheduled", "status": "True"}]
    new = update_valid(old, {**pod_manifest(), "status": {"conditions": conditions}}, "status")
    assert new["status"]["observedGeneration"] == 3
    assert [condition.get("observedGeneration") for condition in new["status"]["conditions"]] == [2, None]


def test_pod_ips_allow_one_address_per_family() -> None:
    old = create_valid(pod_manifest())
    addresses = [{"ip": "10.0.0.1"}, {"ip": "10.0.0.1"}]
    assert pod_status_errors(old, {"podIP": "10.0.0.1", "podIPs": addresses}) == [
        'status.podIPs: Invalid value: [{"IP":"10.0.0.1"},{"IP":"10.0.0.1"}]: may specify no more than one IP for each '
        "IP family",
    ]
    old["status"] |= {"podIP": "10.0.0.01", "podIPs": [{"ip": "10.0.0.01"}]}
    assert pod_status_errors(old, {"podIP": "10.0.0.01", "podIPs": [{"ip": "10.0.0.01"}]}) == []


def test_status_update_validates_conditions_nomination_and_generation() -> None:
    old = create_valid(pod_manifest(nodeName="n"))
    status = {"nominatedNodeName": "m", "observedGeneration": -1, "conditions": [{"type": "a b"}]}
    messages = pod_status_errors(old, status)
    assert messages[0].startswith('status.conditions[0].Type: Invalid value: "a b": name part must consist of')
    assert messages[1:] == [
        "status.nominatedNodeName: Forbidden: may not be set on pods that are already bound to a node",
        "status.observedGeneration: Invalid value: -1: must be a non-negative integer",
    ]


def rule(action: str, *values: int) -> JsonObject:
    return {"action": action, "exitCodes": {"operator": "In", "values": list(values)}}


@pytest.mark.parametrize(
    ("container", "stays"),
    [
        ({}, True),
        ({"restartPolicy": "OnFailure"}, False),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("Restart", 3)]}, False),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("Restart", 4)]}, True),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("RestartAllContainers", 4)]}, False),
    ],
)
def test_terminated_container_restarts_only_if_policy_allows(container: JsonObject, stays: bool) -> None:
    old = create_valid(pod_manifest(container, restartPolicy="Never"))
    old["status"]["containerStatuses"] = [{"name": "c", "state": {"terminated": {"exitCode": 3}}}]
    messages = pod_status_errors(old, {"containerStatuses": [{"name": "c", "state": {"running": {}}}]})
    message = "status.containerStatuses[0].state: Forbidden: may not be transitioned to non-terminated state"
    assert messages == ([message] if stays else [])


def test_extended_resource_claim_status_is_validated() -> None:
    resources = {"limits": {"example.com/a": "1"}}
    old = create_valid(pod_manifest(containers=[{"name": "c", "image": "i", "resources": resources}]))
    good = {"containerName": "c", "resourceName": "example.com/a", "requestName": "r"}
    claim = {"resourceClaimName": "x", "requestMappings": [good]}
    path = "status.extendedResourceClaimStatus"
    assert pod_status_errors(old, {"extendedResourceClaimStatus": claim}) == []
    assert pod_status_errors(old, {"extendedResourceClaimStatus": {}}) == [
        f"{path}.requestMappings: Required value: at least one request mapping is required",
        f"{path}.resourceClaimName: Required value",
    ]
    invalid = [good, good, {**good, "containerName": "d"}, {**good, "resourceName": "cpu"}]
    assert fields_of(
        pod_status_errors(old, {"extendedResourceClaimStatus": {**claim, "requestMappings": invalid}})
    ) == [
        f"{path}.requestMappings[1].containerName",
        f"{path}.requestMappings[1].resourceName",
        f"{path}.requestMappings[1].requestName",
        f"{path}.requestMappings[2].containerName",
        f"{path}.requestMappings[3].resourceName",
    ]


def test_claim_user_and_resource_health_statuses_are_validated() -> None:
    old = create_valid(pod_manifest())
    health = {"name": "cpu", "resources": [{"resourceID": "a", "health": "Odd"}]}
    container = {"name": "c", "image": "i", "user": {"linux": {"uid": -1, "gid": 0}}}
    status = {
        "resourceClaimStatuses": [{"name": "x"}],
        "containerStatuses": [{**container, "allocatedResourcesStatus": [health]}],
    }
    path = "status.containerStatuses[0]"
    assert pod_status_errors(old, status) == [
        'status.resourceClaimStatuses[0].name: Invalid value: "x": must match the name of an entry in '
        "`spec.resourceClaims`",
        f"{path}.user.linux.uid: Invalid value: -1: must be between 0 and 2147483647, inclusive",
        f'{path}.allocatedResourcesStatus[0].name: Invalid value: "cpu": must match one of the container\'s '
        "resource requests",
        f'{path}.allocatedResourcesStatus[0].resources[0].health: Unsupported value: "Odd": supported values: '
        '"Healthy", "Unhealthy", "Unknown"',
    ]


def resize_errors(old: JsonObject, body: JsonObject) -> list[str]:
    return update_errors(old, body, "resize")


def pod_with_resources(*, limits: JsonObject | None = None, **requests: str) -> JsonObject:
    return pod_manifest({"resources": {"requests": requests, **({"limits": limits} if limits else {})}})


def test_resize_can_change_but_not_remove_requests() -> None:
    old = create_valid(pod_with_resources(cpu="1", memory="1Mi"))
    new = update_valid(old, pod_with_resources(cpu="2", memory="1Mi"), "resize")
    assert new["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "2"
    assert resize_errors(old, pod_with_resources(cpu="2")) == [
        "spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed"
    ]


def test_resize_can_lower_memory_limit() -> None:
    old = create_valid(pod_with_resources(limits={"memory": "2Mi"}, memory="1Mi"))
    assert resize_errors(old, pod_with_resources(limits={"memory": "1Mi"}, memory="1Mi")) == []


def test_resize_rejects_other_changes() -> None:
    old = create_valid(pod_with_resources(cpu="1"))
    only = "spec: Forbidden: only cpu and memory resources are mutable"
    assert resize_errors(old, pod_with_resources(**{"cpu": "1", "ephemeral-storage": "1"})) == [only]
    policy = [{"resourceName": "cpu", "restartPolicy": "NotRequired"}]
    assert resize_errors(old, pod_manifest({"resources": {"requests": {"cpu": "1"}}, "resizePolicy": policy})) == [only]
    renamed = pod_manifest({"name": "d", "resources": {"requests": {"cpu": "1"}}})
    assert resize_errors(old, renamed) == [
        "spec.containers[0].name: Forbidden: containers may not be renamed or reordered on resize"
    ]
    two = pod_with_resources(cpu="1")
    two["spec"]["containers"].append({"name": "d", "image": "i"})
    assert resize_errors(old, two) == ["spec.containers: Forbidden: containers may not be added or removed on resize"]


def test_init_containers_can_be_resized() -> None:
    first = {"name": "first", "image": "i", "resources": {"requests": {"cpu": "1"}}}
    old = create_valid(pod_manifest({"resources": {"requests": {"cpu": "1"}}}, initContainers=[first]))
    bigger = {**first, "resources": {"requests": {"cpu": "2"}}}
    assert resize_errors(old, pod_manifest({"resources": {"requests": {"cpu": "1"}}}, initContainers=[bigger])) == []
    more = {**first, "resources": {"requests": {"cpu": "1", "ephemeral-storage": "1"}}}
    assert resize_errors(old, pod_manifest({"resources": {"requests": {"cpu": "1"}}}, initContainers=[more])) == [
        "spec.initContainers[0]: Forbidden: only cpu and memory resources for init or sidecar containers are mutable"
    ]


def test_pod_level_resources_can_be_resized() -> None:
    old = create_valid(pod_manifest(resources={"requests": {"cpu": "1"}}))
    assert resize_errors(old, pod_manifest(resources={"requests": {"cpu": "2"}})) == []
    assert resize_errors(old, pod_manifest()) == [
        'spec: Invalid value: "Burstable": Pod QOS Class may not change as a result of resizing',
        "spec.resources: Forbidden: pod-level resources cannot be removed",
    ]
    assert resize_errors(old, pod_manifest(resources={"requests": {"memory": "1"}})) == [
        "spec.resources.requests: Forbidden: pod-level resource requests cannot be removed"
    ]
    assert resize_errors(
        old,
        pod_manifest(resources={"requests": {"cpu": "1", "hugepages-2Mi": "2Mi"}, "limits": {"hugepages-2Mi": "2Mi"}}),
    ) == ["spec: Forbidden: only cpu and memory resources are mutable at pod-level"]


def pod_warnings(container: JsonObject | None = None, **spec: Any) -> list[str]:
    return create_warnings(pod_manifest(container, **spec))


def test_pod_updates_produce_no_warnings() -> None:
    body = pod_manifest(imagePullSecrets=[{"name": ""}])
    assert create_warnings(body)
    assert update_warnings(create_valid(body), body) == []


def test_non_canonical_ipv6_addresses_produce_warnings() -> None:
    config = {"nameservers": ["2001:DB8::1", "1.1.1.1"]}
    assert pod_warnings(dnsConfig=config, hostAliases=[{"ip": "2001:db8:0::1", "hostnames": ["h"]}]) == [
        'spec.dnsConfig.nameservers[0]: IPv6 address "2001:DB8::1" should be in RFC 5952 canonical format '
        '("2001:db8::1")',
        'spec.hostAliases[0].ip: IPv6 address "2001:db8:0::1" should be in RFC 5952 canonical format ("2001:db8::1")',
    ]
    reported = {"podIPs": [{"ip": "2001:DB8::1"}], "hostIPs": [{"ip": "10.0.0.1"}]}
    assert get_pod_status_warnings({"status": reported}) == [
        'status.podIPs[0].ip: IPv6 address "2001:DB8::1" should be in RFC 5952 canonical format ("2001:db8::1")'
    ]


def test_overlapping_volume_paths_produce_warnings() -> None:
    items = [{"key": "a", "path": "x"}, {"key": "b", "path": "x/y"}, {"key": "c", "path": "xy"}]
    assert pod_warnings(volumes=[{"name": "v", "configMap": {"name": "m", "items": items}}]) == [
        'volume "v" (ConfigMap "m"): overlapping paths: "x/y" with "x"'
    ]
    sources = [
        {"secret": {"name": "s", "items": [{"key": "k", "path": "t"}]}},
        {"downwardAPI": {"items": [{"path": "t/l", "fieldRef": {"fieldPath": "metadata.name"}}]}},
        {},
    ]
    assert pod_warnings(volumes=[{"name": "v", "projected": {"sources": sources}}]) == [
        'volume "v" (Projected): overlapping paths: "t/l" (DownwardAPI) with "t" (Secret "s")',
        'volume "v" (Projected) has no sources provided',
    ]


PROJECTED: dict[str, JsonObject] = {
    'ConfigMap "Test"': {"configMap": {"name": "Test", "items": [{"key": "k", "path": "PATH"}]}},
    'Secret "Test"': {"secret": {"name": "Test", "items": [{"key": "k", "path": "PATH"}]}},
    "DownwardAPI": {"downwardAPI": {"items": [{"path": "PATH", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    "ServiceAccountToken": {"serviceAccountToken": {"path": "PATH"}},
    'ClusterTrustBundle "Test"': {"clusterTrustBundle": {"name": "Test", "path": "PATH"}},
    'ClusterTrustBundle "example.com/s"': {
        "clusterTrustBundle": {"signerName": "example.com/s", "path": "PATH", "labelSelector": {}}
    },
    "PodCertificate key": {"podCertificate": {"keyPath": "PATH", "signerName": "e.com/s", "keyType": "ED25519"}},
}


def source_at(name: str, path: str) -> JsonObject:
    source: JsonObject = orjson.loads(orjson.dumps(PROJECTED[name]).replace(b"PATH", path.encode()))
    return source


@pytest.mark.parametrize("paths", [("test", "test"), ("test", "test/file"), ("test/file", "test")])
@pytest.mark.parametrize("name", PROJECTED)
def test_projected_overlap_warning_names_sources(name: str, paths: tuple[str, str]) -> None:
    sources = [source_at('Secret "Test"', paths[0]), source_at(name, paths[1])]
    assert get_overlapping_path_warnings([{"name": "v", "projected": {"sources": sources}}]) == [
        f'volume "v" (Projected): overlapping paths: "{paths[1]}" ({name}) with "{paths[0]}" (Secret "Test")'
    ]


def test_each_overlapping_pair_is_reported_once() -> None:
    sources = [
        source_at("DownwardAPI", "a/b"),
        source_at('Secret "Test"', "a/"),
        source_at("ServiceAccountToken", "a"),
        source_at('ConfigMap "Test"', "ab"),
    ]
    prefix = 'volume "v" (Projected): overlapping paths: '
    assert get_overlapping_path_warnings([{"name": "v", "projected": {"sources": sources}}]) == [
        f'{prefix}"a" (Secret "Test") with "a/b" (DownwardAPI)',
        f'{prefix}"a" (ServiceAccountToken) with "a/b" (DownwardAPI)',
        f'{prefix}"a" (ServiceAccountToken) with "a" (Secret "Test")',
    ]


def named_port(name: str, port: int) -> JsonObject:
    return {"name": name, "containerPort": port}


@pytest.mark.parametrize(
    ("init_ports", "app_ports", "duplicates"),
    [
        ([], [["x"], ["x"]], [("containers[1].ports[0]", "containers[0].ports[0]")]),
        ([], [["x"], ["y", "x"]], [("containers[1].ports[1]", "containers[0].ports[0]")]),
        ([["x"], ["x"]], [[]], [("initContainers[1].ports[0]", "initContainers[0].ports[0]")]),
        ([["x"]], [["x"]], [("containers[0].ports[0]", "initContainers[0].ports[0]")]),
        (
            [["x"]],
            [["x"], ["x"]],
            [(f"containers[{n}].ports[0]", "initContainers[0].ports[0]") for n in (0, 1)],
        ),
        ([["x"]], [["y"], ["", ""]], []),
    ],
)
@pytest.mark.parametrize("path", ["", "spec.template"])
def test_duplicate_port_names_produce_warnings(
    init_ports: list[list[str]], app_ports: list[list[str]], duplicates: Any, path: str
) -> None:
    numbers = count(1)
    containers = [
        [{"ports": [named_port(n, next(numbers)) for n in names]} for names in group]
        for group in (init_ports, app_ports)
    ]
    template = {"spec": {"initContainers": containers[0], "containers": containers[1]}}
    spec = f"{path}.spec" if path else "spec"
    assert get_pod_template_warnings(template, path) == [
        f'{spec}.{duplicate}: duplicate port name "x" with {spec}.{first}, services and probes that select ports '
        f"by name will use {spec}.{first}"
        for duplicate, first in duplicates
    ]


@pytest.mark.parametrize(
    ("value", "warns"), [("a b", True), ("-1", True), ("x" * 64, True), ("", False), ("ok", False)]
)
def test_invalid_preferred_affinity_values_produce_warnings(value: str, warns: bool) -> None:
    expression = {"key": "k", "operator": "In", "values": ["fine", value]}
    preferred = [{"weight": 1, "preference": {"matchExpressions": [expression]}}]
    messages = pod_warnings(affinity={"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}})
    path = "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].preference"
    assert [text.partition(" is invalid, ")[0] for text in messages] == (
        [f"{path}.matchExpressions[0].values[1]: {value}"] if warns else []
    )


def test_host_ip_without_host_port_produces_warning() -> None:
    assert pod_warnings({"ports": [{"containerPort": 80, "hostIP": "127.0.0.1"}]}) == [
        "spec.containers[0].ports[0]: hostIP set without hostPort: {Name: HostPort:0 ContainerPort:80 Protocol:TCP "
        "HostIP:127.0.0.1}"
    ]


def test_null_affinity_selector_produces_warning() -> None:
    terms = [{"weight": 1, "podAffinityTerm": {"topologyKey": "z"}}]
    field = "preferredDuringSchedulingIgnoredDuringExecution"
    assert pod_warnings(affinity={"podAffinity": {field: terms}}) == [
        f"spec.affinity.podAffinity.{field}[0].podAffinityTerm.labelSelector: a null labelSelector results in matching "
        "no pod"
    ]
