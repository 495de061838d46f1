"""Test Linux nodes, alone and in clusters that also have boards."""

import gc
import ipaddress
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node_types import NodeType, load_board_types, load_machine_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.state.grant import FreeResources, ResourceGrant
from kube32_sim.kubelet.state.rejection import Rejection
from kube32_sim.options import LINUX
from tests.integration.features.preview.helpers import create_placer, simulate_pods
from tests.support import objects
from tests.support.objects import pod
from tests.support.pod_cluster import PodCluster

MACHINE = load_machine_types()[LINUX]
PLATFORM = select_platform(MACHINE)
MI = 1024 * 1024


def nginx_spec(requests: dict[str, str] | None = None, **spec: Any) -> JsonObject:
    return {"containers": [{"name": "web", "image": "nginx:1.29", "resources": {"requests": requests or {}}}], **spec}


def linux_deployment(replicas: int) -> JsonObject:
    """Build a Deployment that is typical of a Helm chart."""
    spec = nginx_spec({"cpu": "100m", "memory": "100Mi"}, nodeSelector={"kubernetes.io/os": "linux"})
    return objects.deployment("web", replicas, template=objects.pod_template("web", **spec))


async def pod_placements(pods: PodCluster) -> list[tuple[str, str]]:
    """Return the sorted (node, phase) of all pods."""
    items = (await pods.client.list(PODS, "default")).items
    return sorted((pod["spec"].get("nodeName", ""), pod["status"]["phase"]) for pod in items)


async def memory_left(pods: PodCluster, node: str = "linux-0") -> int:
    """Return the free memory of a node as the scheduler counts it."""
    state = ClusterState((await pods.client.list(NODES)).items, (await pods.client.list(PODS)).items)
    cache = create_dry_run(state, "kube32", ()).cache
    return cache.table.nodes[node].free[0]


def test_linux_node_has_no_board_resources_or_labels() -> None:
    node = PLATFORM.node_builder.build_node("linux-0", FreeResources(MACHINE.compute_allocatable()), 0.0)
    amounts = {"cpu": "4", "memory": "16Gi", "ephemeral-storage": "100Gi", "pods": "110"}
    assert node["status"]["capacity"] == amounts
    assert node["status"]["allocatable"] == amounts | {"memory": "15Gi"}
    labels = node["metadata"]["labels"]
    assert labels.items() >= {"kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}.items()
    assert "node.kubernetes.io/instance-type" in labels
    assert not [label for label in labels if "esp32" in label or "kube32.io" in label]


async def test_kubelet_holds_a_running_pod_only_as_the_stored_bytes() -> None:
    async with Engine(nodes=1, board=LINUX, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("web", spec=nginx_spec()))
        await cluster.advance(1)
        (stored,) = cluster.store.list(("", "pods"))
        (cached,) = (obj for obj in gc.get_objects() if type(obj) is CachedPod and obj._reload == stored.get_object)
        assert cached._decoded is None
        assert cached.get_object()["status"]["phase"] == "Running"


def test_node_info_reports_simulated_linux() -> None:
    info = PLATFORM.node_builder.build_node("linux-0", FreeResources({}), 0.0)["status"]["nodeInfo"]
    assert (info["operatingSystem"], info["architecture"]) == ("linux", "amd64")
    assert all("kube32-sim" in info[key] for key in ("osImage", "kernelVersion", "containerRuntimeVersion"))
    assert "ESP" not in str(info)


@pytest.mark.parametrize("runs_as", ["{}", LINUX])
async def test_pod_on_hand_written_node_gets_an_address_from_the_linux_range(runs_as: str) -> None:
    metadata = {"annotations": {"sim.kube32.io/runs-as": runs_as}, "labels": {"kubernetes.io/os": "linux"}}
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(NODES, "", objects.node("big", metadata=metadata))
        await cluster.client.create(PODS, "default", pod("web", spec=nginx_spec({"memory": "100Ki"}, nodeName="big")))
        await cluster.advance("5s")
        address = ipaddress.ip_address((await cluster.client.get(PODS, "default", "web"))["status"]["podIP"])
    assert address in ipaddress.ip_network("100.64.0.0/10")
    assert address in ipaddress.ip_network(
        PLATFORM.node_builder.build_node("big", FreeResources({}), 0.0)["spec"]["podCIDR"]
    )


async def test_hand_written_board_with_empty_runs_as_offers_its_capacity(pods: PodCluster) -> None:
    node = objects.node("own", metadata={"annotations": {"sim.kube32.io/runs-as": "{}"}})
    await pods.client.create(NODES, "", node)
    await pods.create(name="web", wait=5, **nginx_spec(nodeName="own"))
    assert await pod_placements(pods) == [("own", "Running")]


def test_linux_pod_cidrs_use_separate_range() -> None:
    number = addresses.compute_node_cidr_index("linux-16383")
    assert ipaddress.ip_address(addresses.format_node_ip(number)) in ipaddress.ip_network("172.16.0.0/16")
    pods = ipaddress.ip_network(addresses.format_pod_cidr(number))
    assert pods.subnet_of(ipaddress.ip_network("100.64.0.0/10"))
    assert ipaddress.ip_address(addresses.allocate_pod_ip(number, set())) in pods


@pytest.mark.parametrize(
    "resource", ["esp32.io/gpio", "esp32.io/gpio-5", "esp32.io/i2c-0", "esp32.io/rmt-tx", "hardware.kube32.io/wifi"]
)
def test_linux_node_rejects_board_resources(resource: str) -> None:
    rejection = PLATFORM.create_ledger().check(pod("p", namespace="default", spec=nginx_spec({resource: "1"})))
    assert isinstance(rejection, Rejection)
    assert rejection.reason == f"OutOf{resource}"
    assert rejection.message.endswith("requested: 1, used: 0, capacity: 0")


def test_allocatable_does_not_depend_on_running_pods() -> None:
    allocatable = PLATFORM.create_ledger().compute_free([ResourceGrant({"memory": 100 * MI, "cpu": 2})]).amounts
    assert allocatable == MACHINE.compute_allocatable()


@pytest.mark.pod_cluster(profile="kube32", nodes="esp32-s3=2,linux=1", controllers="*")
async def test_linux_workload_runs_only_on_linux_node(pods: PodCluster) -> None:
    before = await memory_left(pods, "esp32-s3-0")
    await pods.client.create(DEPLOYMENTS, "default", linux_deployment(3))
    await pods.advance("30s")
    assert await pod_placements(pods) == [("linux-0", "Running")] * 3
    assert (await pods.client.get(DEPLOYMENTS, "default", "web"))["status"]["readyReplicas"] == 3
    assert await memory_left(pods) == MACHINE.compute_allocatable()["memory"] - 300 * MI
    assert await memory_left(pods, "esp32-s3-0") == before


@pytest.mark.pod_cluster(profile="kube32", nodes=2, controllers="*")
async def test_linux_workload_stays_pending_without_linux_node(pods: PodCluster) -> None:
    await pods.client.create(DEPLOYMENTS, "default", linux_deployment(1))
    await pods.advance("30s")
    assert await pod_placements(pods) == [("", "Pending")]


@pytest.mark.pod_cluster(profile="kube32", nodes=2, board=LINUX, controllers="*")
async def test_pods_spread_by_memory_until_nodes_are_full(pods: PodCluster) -> None:
    assert [node["metadata"]["name"] for node in (await pods.client.list(NODES)).items] == ["linux-0", "linux-1"]
    for number in range(5):
        await pods.create(name=f"p{number}", wait=5, **nginx_spec({"memory": "7Gi"}))
    assert await pod_placements(pods) == [
        ("", "Pending"),
        *[("linux-0", "Running")] * 2,
        *[("linux-1", "Running")] * 2,
    ]


@pytest.mark.pod_cluster(profile="kube32", nodes=1, board=LINUX)
async def test_pod_without_memory_request_counts_16_kib(pods: PodCluster) -> None:
    await pods.create(name="p", wait=5, **nginx_spec())
    assert await pod_placements(pods) == [("linux-0", "Running")]
    assert await memory_left(pods) == MACHINE.compute_allocatable()["memory"] - 16 * 1024


@pytest.mark.pod_cluster(profile="kube32", nodes="linux=1,esp32-s3=1")
async def test_small_pods_prefer_linux_nodes(pods: PodCluster) -> None:
    """A node without pins gets the full GPIO score."""
    for name, requests in (("pins", {"esp32.io/gpio": "2"}), ("small", {"memory": "16Ki"})):
        await pods.create(name=name, wait=5, **nginx_spec(requests))
    assert await pod_placements(pods) == [("esp32-s3-0", "Running"), ("linux-0", "Running")]


async def test_kubelet_does_not_recreate_a_deleted_node(pods: PodCluster) -> None:
    await pods.advance(1)
    await pods.client.delete(NODES, "", "linux-0")
    await pods.advance(60)
    assert not (await pods.client.list(NODES)).items


def stored_node(name: str, node_type: NodeType) -> JsonObject:
    node = select_platform(node_type).node_builder.build_node(name, FreeResources(node_type.compute_allocatable()), 0.0)
    return objects.with_metadata(node, resourceVersion="5")


async def test_preview_places_pods_on_matching_node_type() -> None:
    pods = (
        pod("web", namespace="default", spec=linux_deployment(1)["spec"]["template"]["spec"]),
        pod("led", namespace="default", spec=nginx_spec({"esp32.io/gpio": "1"})),
    )
    state = ClusterState(
        [stored_node("esp32-node-01", load_board_types()["esp32-s3"]), stored_node("linux-0", MACHINE)], []
    )
    assert await simulate_pods(state, *pods) == [("linux-0", ""), ("esp32-node-01", "")]


def test_preview_counts_a_running_pod_once_on_a_simulated_linux_node() -> None:
    spec = nginx_spec({"memory": "10Gi"}, nodeName="linux-0")
    running = objects.stored_pod("a", spec=spec, status={"phase": "Running"}, resourceVersion="1")
    state = ClusterState([stored_node("linux-0", MACHINE)], [running])
    candidates = [
        CandidatePod(pod("b", namespace="default", spec=nginx_spec({"memory": "5Gi"}))),
        CandidatePod(pod("c", namespace="default", spec=nginx_spec({"memory": "1Gi"}))),
    ]
    for profile in ("kube32", "kestrel"):
        assert list(map(create_placer(profile, state, candidates), candidates)) == ["linux-0", ""], profile


async def test_preview_warns_about_kubelet_rejection() -> None:
    spec = nginx_spec({"hardware.kube32.io/wifi": "1"})
    ((_, note),) = await simulate_pods(
        ClusterState([stored_node("linux-0", MACHINE)], []), pod("p", namespace="default", spec=spec)
    )
    assert note.startswith("linux-0 rejects the pod: OutOfhardware.kube32.io/wifi")
