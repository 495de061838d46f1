"""Dynamic Resource Allocation in a cluster. tests/conformance compares it with the real scheduler and controller."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.expressions import encode_device, match_device
from kube32_sim.apis.resource.pod_claims import FINALIZER
from kube32_sim.client import EXPLANATIONS
from kube32_sim.testing import Kube32
from tests.conformance.scheduler.results import build_algorithm, put_objects, simulate
from tests.integration.scheduler.harness import scheduling_message
from tests.support import objects
from tests.support.handles import BlockingClient

DRIVER = "gpu.example.com"
GPU = f'device.attributes["{DRIVER}"]'


def build(kind: str, name: str, **spec: Any) -> JsonObject:
    return {"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def build_slice(count: int, node: str = "linux-1", **device: Any) -> JsonObject:
    """Build a slice whose GPUs alternate between two NUMA nodes."""
    devices = [{"name": f"gpu-{n}", "attributes": {"numa": {"int": n % 2}}, **device} for n in range(count)]
    pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
    return build("ResourceSlice", node, driver=DRIVER, nodeName=node, pool=pool, devices=devices)


def build_request(expression: str = "", **fields: Any) -> JsonObject:
    selectors = [{"cel": {"expression": expression}}] if expression else []
    return {"deviceClassName": "gpu", "selectors": selectors, **fields}


def exactly(expression: str = "", **fields: Any) -> JsonObject:
    return {"requests": [{"name": "gpu", "exactly": build_request(expression, **fields)}]}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", kubeconfig=tmp_path / "kubeconfig") as started:
        started.apply(build("DeviceClass", "gpu"))
        yield started


def start_pod(cluster: Kube32, name: str, *claims: JsonObject, **spec: Any) -> JsonObject:
    entries = [{"name": f"c{index}", **claim} for index, claim in enumerate(claims or [{"resourceClaimName": "gpu"}])]
    cluster.apply(objects.named_pod(name, resourceClaims=entries, **spec))
    cluster.advance(5)
    return cluster.get(f"pod/{name}")


def list_devices(cluster: Kube32) -> list[str]:
    allocation = cluster.get("resourceclaim/gpu")["status"].get("allocation")
    return [result["device"] for result in allocation["devices"]["results"]] if allocation else []


ALTERNATIVES = [build_request(name="many", count=5), build_request(name="few", count=2)]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        (exactly(f"{GPU}.numa == 1", count=2), ["gpu-1", "gpu-3"]),
        (exactly(f"{GPU}.numa == 0", allocationMode="All"), ["gpu-0", "gpu-2"]),
        (exactly(count=2) | {"constraints": [{"matchAttribute": f"{DRIVER}/numa"}]}, ["gpu-0", "gpu-2"]),
        ({"requests": [{"name": "gpu", "firstAvailable": ALTERNATIVES}]}, ["gpu-0", "gpu-1"]),
    ],
)
def test_claim_gets_matching_devices(cluster: Kube32, devices: JsonObject, expected: list[str]) -> None:
    cluster.apply([build_slice(4), build("ResourceClaim", "gpu", devices=devices)])
    assert start_pod(cluster, "p")["spec"]["nodeName"] == "linux-1"
    assert list_devices(cluster) == expected


def test_shared_claim_is_released_after_its_last_pod(cluster: Kube32) -> None:
    cluster.apply([build_slice(1), build("ResourceClaim", "gpu", devices=exactly())])
    pods = [start_pod(cluster, name) for name in ("a", "b")]
    assert [pod["spec"]["nodeName"] for pod in pods] == ["linux-1", "linux-1"]
    cluster.delete("pod/a")
    cluster.advance(60)
    claim = cluster.get("resourceclaim/gpu")
    assert [consumer["name"] for consumer in claim["status"]["reservedFor"]] == ["b"]
    assert claim["metadata"]["finalizers"] == [FINALIZER]
    cluster.delete("pod/b")
    cluster.advance(60)
    claim = cluster.get("resourceclaim/gpu")
    assert not claim["status"]
    assert "finalizers" not in claim["metadata"]


def test_pod_that_bypasses_the_scheduler_waits_until_its_claim_is_allocated(cluster: Kube32) -> None:
    cluster.apply([build_slice(1), build("ResourceClaim", "gpu", devices=exactly())])
    assert start_pod(cluster, "pinned", nodeName="linux-1")["status"]["phase"] == "Pending"
    explanation = BlockingClient(cluster).create(EXPLANATIONS, "", {"spec": {"pod": {"name": "pinned"}}})
    assert "is not allowed to use ResourceClaim gpu" in explanation["status"]["problems"][0]
    start_pod(cluster, "scheduled")
    assert cluster.get("pod/pinned")["status"]["phase"] == "Running"


def test_pod_waits_for_template_and_official_client_reads_the_results(cluster: Kube32) -> None:
    cluster.apply(build_slice(1))
    assert not find_condition(start_pod(cluster, "p", {"resourceClaimTemplateName": "gpu"}), "PodScheduled")
    assert "FailedResourceClaimCreation" in [event["reason"] for event in cluster.list("events")]
    cluster.apply(build("ResourceClaimTemplate", "gpu", spec={"devices": exactly()}))
    cluster.advance(5)
    with config.new_client_from_config(cluster.kubeconfig) as api:
        [claim] = client.ResourceV1Api(api).list_namespaced_resource_claim("default").items
        pod = client.CoreV1Api(api).read_namespaced_pod("p", "default")
        assert client.CoreV1Api(api).list_namespaced_event("default").items
    assert pod.status.phase == "Running"
    assert pod.status.resource_claim_statuses[0].resource_claim_name == claim.metadata.name
    assert claim.status.reserved_for[0].uid == pod.metadata.uid
    assert claim.status.allocation.node_selector.node_selector_terms[0].match_fields[0].values == ["linux-1"]


def test_more_claims_than_devices_fail_without_trying_every_permutation(cluster: Kube32) -> None:
    cluster.apply([build_slice(8), build("ResourceClaimTemplate", "gpu", spec={"devices": exactly()})])
    pod = start_pod(cluster, "p", *[{"resourceClaimTemplateName": "gpu"}] * 9)
    assert "2 cannot allocate all claims. still not schedulable" in scheduling_message(pod)


def test_unused_allocation_on_unsuitable_node_is_replaced(cluster: Kube32) -> None:
    cluster.apply([build_slice(1), build("ResourceClaim", "gpu", devices=exactly())])
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["gone"]}]}
    status = {"allocation": {"nodeSelector": {"nodeSelectorTerms": [term]}}}
    with config.new_client_from_config(cluster.kubeconfig) as api:
        client.ResourceV1Api(api).patch_namespaced_resource_claim_status("gpu", "default", {"status": status})
    assert start_pod(cluster, "p")["spec"]["nodeName"] == "linux-1"


def test_quota_limits_devices_of_class(cluster: Kube32) -> None:
    hard = {"gpu.deviceclass.resource.k8s.io/devices": "2"}
    cluster.apply({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": {"hard": hard}})
    cluster.advance(1)
    cluster.apply(build("ResourceClaim", "a", devices=exactly(count=2)))
    with pytest.raises(ApiError, match="exceeded quota"):
        cluster.apply(build("ResourceClaim", "b", devices=exactly()))


def test_why_explains_missing_claim(cluster: Kube32) -> None:
    start_pod(cluster, "p")
    explanation = BlockingClient(cluster).create(
        EXPLANATIONS, "", {"spec": {"pod": {"namespace": "default", "name": "p"}}}
    )
    assert explanation["status"]["nodes"][0]["reason"] == 'could not find ResourceClaim "default/gpu"'


def test_why_compares_an_unallocated_claim_with_the_devices(cluster: Kube32) -> None:
    cluster.apply([build_slice(1), build("ResourceClaim", "gpu", devices=exactly(count=2))])
    start_pod(cluster, "p")
    assert BlockingClient(cluster).create(EXPLANATIONS, "", {"spec": {"pod": {"name": "p"}}})["status"]["problems"] == [
        "ResourceClaim gpu needs 2 devices of class gpu",
        "the ResourceSlices list 1 device of all classes, and claims hold 0",
    ]


@pytest.mark.parametrize(
    ("slices", "slice_count", "devices", "error"),
    [
        (["a"], 1, exactly(count=33), "number of requested devices 33 exceeds the claim limit of 32"),
        (["a"], 2, exactly(allocationMode="All"), "is currently being updated"),
        (["a", "b"], 2, exactly(allocationMode="All"), "is currently invalid"),
        (["a", "b"], 2, exactly(count=1), "is invalid: duplicate device name gpu-0"),
    ],
)
def test_oversized_claim_or_inconsistent_pool_is_an_error(slices, slice_count, devices, error) -> None:
    template = build_slice(1)
    template["spec"]["pool"]["resourceSliceCount"] = slice_count
    claim = objects.with_metadata(build("ResourceClaim", "gpu", devices=devices), namespace="default")
    algorithm = build_algorithm(
        [objects.with_kind("Node", objects.node("linux-1")), build("DeviceClass", "gpu"), claim]
    )
    put_objects(algorithm, (objects.with_metadata(template, name=name) for name in slices))
    pod = objects.stored_pod("p", spec={"resourceClaims": [{"name": "c", "resourceClaimName": "gpu"}]})
    assert simulate(algorithm, pod)["message"].endswith(error)


def test_failing_selector_is_a_scheduler_error(cluster: Kube32) -> None:
    cluster.apply([build_slice(1), build("ResourceClaim", "gpu", devices=exactly(f"{GPU}.unknown"))])
    scheduled = find_condition(start_pod(cluster, "p"), "PodScheduled")
    assert scheduled["reason"] == "SchedulerError"
    assert scheduled["message"].endswith("claim default/gpu: selector #0: CEL runtime error: no such key: unknown")


def test_selector_that_fails_during_preemption_replaces_the_other_reasons(cluster: Kube32) -> None:
    high = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 1}
    cluster.apply([high, build_slice(1), build("ResourceClaim", "gpu", devices=exactly(f"{GPU}.unknown"))])
    containers = [{"name": "c", "image": "i", "ports": [{"containerPort": 80, "hostPort": 80}]}]
    cluster.apply(objects.with_kind("Pod", objects.pod("low", spec={"containers": containers, "nodeName": "linux-1"})))
    pod = start_pod(cluster, "p", containers=containers, priorityClassName="high")
    assert 'pod ports. preemption: running "DynamicResources" filter plugin' in scheduling_message(pod)


@pytest.mark.parametrize(
    ("device", "devices", "field"),
    [
        ({"taints": [{"key": "broken", "effect": "NoSchedule"}]}, exactly(), "taints"),
        ({"allowMultipleAllocations": True}, exactly(), "allowMultipleAllocations"),
        ({}, exactly() | {"constraints": [{"distinctAttribute": f"{DRIVER}/numa"}]}, "distinctAttribute"),
    ],
)
def test_unsupported_feature_is_named_in_warning_and_reason(
    cluster: Kube32, device: JsonObject, devices: JsonObject, field: str
) -> None:
    with config.new_client_from_config(cluster.kubeconfig) as api:
        resources = client.ResourceV1Api(api)
        claim = build("ResourceClaim", "gpu", devices=devices)
        responses = [
            resources.create_resource_slice_with_http_info(build_slice(1, **device)),
            resources.create_namespaced_resource_claim_with_http_info("default", claim),
        ]
    headers = [response[2] if isinstance(response, tuple) else response.headers for response in responses]
    [warning] = [entry["Warning"] for entry in headers if "Warning" in entry]
    assert f"does not support {field}" in warning
    assert f"does not support {field}" in scheduling_message(start_pod(cluster, "p"))


@pytest.mark.parametrize(
    "expression",
    [
        f'cel.bind(gpu, {GPU}, gpu.firmware.isLessThan(semver("1.10.0")))',
        f'device.capacity["{DRIVER}"].memory == quantity("1024Mi")',
        'device.attributes["example.com"].healthy',
        '!("other.com" in device.attributes) && size(device.attributes["other.com"]) == 0',
    ],
)
def test_selector_reads_typed_values_by_domain(expression: str) -> None:
    attributes = {"firmware": {"version": "1.2.0"}, "example.com/healthy": {"bool": True}}
    device = {"attributes": attributes, "capacity": {"memory": {"value": "1Gi"}}}
    assert match_device(expression, encode_device(DRIVER, device))
