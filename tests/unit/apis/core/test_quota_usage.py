"""Test what an object counts against a ResourceQuota, and which scopes it is in."""

import pytest

from kube32_sim.apimachinery.group_resources import CLAIMS, PODS, RESOURCE_CLAIMS, SERVICES
from kube32_sim.apimachinery.quantity import parse_resource_list
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core import quota_usage
from tests.support.objects import claim_manifest, container, pod, pod_manifest, pod_spec, service_manifest


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("count/widgets.example.com", ("example.com", "widgets")),
        ("count/events", None),
        ("secrets", ("", "secrets")),
        ("services.nodeports", SERVICES),
        ("requests.storage", CLAIMS),
        ("fast.storageclass.storage.k8s.io/persistentvolumeclaims", CLAIMS),
        ("gpu.deviceclass.resource.k8s.io/devices", RESOURCE_CLAIMS),
        ("memory", PODS),
        ("limits.cpu", PODS),
        ("hugepages-2Mi", PODS),
        ("requests.esp32.io/gpio", PODS),
        ("esp32.io/gpio", None),
    ],
)
def test_quota_resource_name_selects_a_type(name: str, expected: GroupResource | None) -> None:
    assert quota_usage.find_group_resource(name) == expected


def test_extended_resource_of_a_pod_counts_only_as_a_request() -> None:
    resources = {"requests": {"cpu": "2", "a.io/b": "4"}, "limits": {"cpu": "3", "a.io/b": "4"}}
    assert quota_usage.compute_object_usage(PODS, pod_manifest({"resources": resources})) == parse_resource_list(
        {"count/pods": "1", "pods": "1", "cpu": "2", "requests.cpu": "2", "limits.cpu": "3", "requests.a.io/b": "4"}
    )


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_finished_pod_counts_only_as_an_object(phase: str) -> None:
    finished = pod(requests={"cpu": "1"}, status={"phase": phase})
    assert list(quota_usage.compute_object_usage(PODS, finished)) == ["count/pods"]


@pytest.mark.parametrize(("now", "cpu"), [(89, "6"), (91, "0")])
def test_stuck_pods_release_their_requests_one_grace_period_after_their_deadline(now: int, cpu: str) -> None:
    stuck = pod(requests={"cpu": "3"}, deletionTimestamp="1970-01-01T00:01:00Z", deletionGracePeriodSeconds=30)
    usage = quota_usage.get_usage_summarizer(PODS)(stuck)
    used = quota_usage.compute_total_usage({}, ["cpu", "count/pods"], PODS, [usage, usage], now)
    assert used == parse_resource_list({"cpu": cpu, "count/pods": "2"})


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, {}),
        ({"type": "NodePort"}, {"services.nodeports": "2"}),
        ({"type": "LoadBalancer"}, {"services.nodeports": "2", "services.loadbalancers": "1"}),
        (
            {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False},
            {"services.nodeports": "1", "services.loadbalancers": "1"},
        ),
    ],
)
def test_service_counts_the_node_ports_that_it_gets(spec: JsonObject, expected: JsonObject) -> None:
    service = service_manifest(ports=[{"port": 80}, {"port": 81, "nodePort": 30001}], **spec)
    usage = quota_usage.compute_scoped_usage({}, ["services.nodeports", "services.loadbalancers"], SERVICES, service)
    assert usage == parse_resource_list(expected)


@pytest.mark.parametrize(("allocated", "expected"), [("1Mi", 1 << 30), ("2Gi", 2 << 30)])
def test_claim_counts_the_larger_of_its_requested_and_allocated_sizes(allocated: str, expected: int) -> None:
    claim = claim_manifest("c", storageClassName="fast", resources={"requests": {"storage": "1Gi"}})
    claim["status"] = {"allocatedResources": {"storage": allocated}}
    usage = quota_usage.compute_object_usage(CLAIMS, claim)
    assert usage["requests.storage"].value == expected
    assert usage["fast.storageclass.storage.k8s.io/requests.storage"].value == expected


def test_each_container_must_specify_cpu_and_memory_unless_the_pod_does() -> None:
    names = ["cpu", "limits.memory", "ephemeral-storage"]
    resources = {"requests": {"cpu": "1"}}
    spec = pod_spec(initContainers=[container(name="init", resources=resources)])
    assert quota_usage.find_missing_resources(names, spec) == {"cpu": ["c"], "limits.memory": ["c", "init"]}
    assert quota_usage.find_missing_resources(names, spec | {"resources": resources}) == {}


IN_ALL_NAMESPACES = {"requiredDuringSchedulingIgnoredDuringExecution": [{"namespaceSelector": {}}]}


@pytest.mark.parametrize(
    ("scopes", "obj", "expected"),
    [
        (["NotTerminating", "NotBestEffort"], pod(), True),
        (["NotTerminating", "BestEffort"], pod(), False),
        (["BestEffort"], pod(status={"qosClass": "BestEffort"}), True),
        (["Terminating"], pod_manifest(activeDeadlineSeconds=1), True),
        (["CrossNamespacePodAffinity"], pod(), False),
        (["CrossNamespacePodAffinity"], pod_manifest(affinity={"podAntiAffinity": IN_ALL_NAMESPACES}), True),
    ],
)
def test_pod_must_be_in_every_scope(scopes: list[str], obj: JsonObject, expected: bool) -> None:
    assert quota_usage.matches_scopes({"scopes": scopes}, PODS, obj) is expected


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ({"operator": "In", "values": ["high"]}, ["high"]),
        ({"operator": "NotIn", "values": ["high"]}, ["low", ""]),
        ({"operator": "Exists"}, ["high", "low"]),
        ({"operator": "DoesNotExist"}, [""]),
    ],
)
def test_scope_selector_selects_priority_classes(expression: JsonObject, expected: list[str]) -> None:
    spec = {"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", **expression}]}}
    pods = {name: pod_manifest(priorityClassName=name) for name in ("high", "low", "")}
    assert [name for name, obj in pods.items() if quota_usage.matches_scopes(spec, PODS, obj)] == expected
