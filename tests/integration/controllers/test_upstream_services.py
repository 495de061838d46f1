"""Test endpoints, load balancers and published objects under the `kubernetes` profile."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    CONFIG_MAPS,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    NAMESPACES,
    NODES,
    PODS,
    SERVICES,
    Resource,
)
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import container, pod, service


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Cluster]:
    async with Cluster(profile="kubernetes", clock="virtual") as started:
        await started.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})
        await started.settle()
        yield started


async def settled(cluster: Cluster, resource: Resource) -> list[JsonObject]:
    await cluster.advance(0.6)  # Pods take 0.5 s to start and to be removed.
    return (await cluster.client.list(resource, "n")).items


async def test_terminating_pod_stays_in_slice_but_is_removed_from_endpoints(cluster: Cluster) -> None:
    client, spec = cluster.client, {"containers": [container(lifecycle={"preStop": {"sleep": {"seconds": 5}}})]}
    await client.create(SERVICES, "n", service("s", {"app": "x"}))
    await client.create(PODS, "n", pod("p", labels={"app": "x"}, spec=spec))
    assert len((await settled(cluster, ENDPOINTS))[0]["subsets"][0]["addresses"]) == 1
    await client.delete(PODS, "n", "p")
    for publish in (False, True):
        await client.patch(SERVICES, "n", "s", {"spec": {"publishNotReadyAddresses": publish}})
        (endpoint,) = (await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]
        assert endpoint["conditions"] == {"ready": publish, "serving": True, "terminating": True}
        assert ("subsets" in (await settled(cluster, ENDPOINTS))[0]) == publish
    await cluster.advance(5)
    await client.delete(ENDPOINT_SLICES, "n", (await settled(cluster, ENDPOINT_SLICES))[0]["metadata"]["name"])
    assert not (await settled(cluster, ENDPOINT_SLICES))[0].get("endpoints")
    await client.delete(SERVICES, "n", "s")
    assert await settled(cluster, ENDPOINT_SLICES) == await settled(cluster, ENDPOINTS) == []


async def test_slice_follows_the_selector_and_drops_finished_pods_and_missing_nodes(cluster: Cluster) -> None:
    await cluster.client.create(SERVICES, "n", service("s", {"app": "old"}))
    for name, node in {"kept": "linux-0", "failed": "linux-0", "lost": "linux-1"}.items():
        await cluster.client.create(PODS, "n", pod(name, labels={"app": "x", "other": "y"}, spec={"nodeName": node}))
    assert not (await settled(cluster, ENDPOINT_SLICES))[0].get("endpoints")
    await cluster.client.patch(SERVICES, "n", "s", {"spec": {"selector": {"app": "x"}}})
    assert len((await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]) == 3
    await cluster.client.delete(NODES, "", "linux-1")
    await cluster.client.patch(PODS, "n", "failed", {"status": {"phase": "Failed"}}, subresource="status")
    (endpoint,) = (await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]
    assert endpoint["targetRef"]["name"] == "kept"
    await cluster.client.patch(PODS, "n", "kept", {"metadata": {"labels": None}})
    assert not (await settled(cluster, ENDPOINT_SLICES))[0].get("endpoints")


async def test_endpoints_of_selectorless_service_are_mirrored(cluster: Cluster) -> None:
    client = cluster.client
    subset = {"addresses": [{"ip": "10.0.0.1"}], "notReadyAddresses": [{"ip": "fd00::1"}], "ports": [{"port": 1}]}
    await client.create(ENDPOINTS, "n", {"metadata": {"name": "s"}, "subsets": [subset]})
    assert await settled(cluster, ENDPOINT_SLICES) == []
    await client.create(SERVICES, "n", service("s", None))
    assert {obj["addressType"]: obj["endpoints"] for obj in await settled(cluster, ENDPOINT_SLICES)} == {
        "IPv4": [{"addresses": ["10.0.0.1"], "conditions": {"ready": True}}],
        "IPv6": [{"addresses": ["fd00::1"], "conditions": {"ready": False}}],
    }
    metadata = {"name": "own", "labels": {"kubernetes.io/service-name": "s"}}
    await client.create(ENDPOINT_SLICES, "n", {"metadata": metadata, "addressType": "IPv4"})
    await client.patch(
        ENDPOINTS, "n", "s", {"metadata": {"labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}}}
    )
    assert [obj["metadata"]["name"] for obj in await settled(cluster, ENDPOINT_SLICES)] == ["own"]
    await client.delete(SERVICES, "n", "s")
    assert await settled(cluster, ENDPOINTS) == []


async def test_load_balancers_get_addresses_unless_they_have_a_class(cluster: Cluster) -> None:
    for name, spec in {
        "a": {},
        "b": {},
        "c": {"loadBalancerIP": "10.1.1.1"},
        "d": {"loadBalancerClass": "x.io/y"},
    }.items():
        await cluster.client.create(SERVICES, "n", service(name, None, type="LoadBalancer", **spec))
    statuses = [obj["status"]["loadBalancer"] for obj in await settled(cluster, SERVICES)]
    assert [entry["ip"] for status in statuses for entry in status.get("ingress", ())] == [
        "198.18.0.1",
        "198.18.0.2",
        "10.1.1.1",
    ]
    await cluster.client.patch(SERVICES, "n", "a", {"spec": {"type": "NodePort"}})
    assert (await settled(cluster, SERVICES))[0]["status"]["loadBalancer"] == {}


async def test_root_ca_is_repaired_until_namespace_is_deleted(cluster: Cluster) -> None:
    await cluster.client.patch(CONFIG_MAPS, "n", "kube-root-ca.crt", {"data": {"ca.crt": "wrong"}})
    assert (await settled(cluster, CONFIG_MAPS))[0]["data"] == {"ca.crt": ""}
    await cluster.client.delete(CONFIG_MAPS, "n", "kube-root-ca.crt")
    assert len(await settled(cluster, CONFIG_MAPS)) == 1
    await cluster.client.delete(NAMESPACES, "", "n")
    assert len(await settled(cluster, CONFIG_MAPS)) == 1, "the namespace controller waits five seconds"
    await cluster.advance(5)
    assert await settled(cluster, CONFIG_MAPS) == []


async def test_endpoints_list_each_port_in_one_subset(cluster: Cluster) -> None:
    ports = [{"name": "some", "port": 1, "targetPort": "http"}, {"name": "all", "port": 2}]
    await cluster.client.create(SERVICES, "n", service("s", {"app": "x"}, ports=ports))
    for name in ("http", "other"):
        spec = {"containers": [container(ports=[{"name": name, "containerPort": 8}])]}
        await cluster.client.create(PODS, "n", pod(name, labels={"app": "x"}, spec=spec))
    subsets = (await settled(cluster, ENDPOINTS))[0]["subsets"]
    counts = [(port["name"], len(subset["addresses"])) for subset in subsets for port in subset["ports"]]
    assert sorted(counts) == [("all", 2), ("some", 1)]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("mode", "distribution", "count", "expected"),
    [
        ("", "PreferClose", 2, ["east", "east"]),
        ("", "PreferSameNode", 1, ["east", "linux-0"]),
        ("Auto", "PreferSameNode", 2, ["east", "west"]),
        ("Auto", "PreferSameNode", 3, []),
    ],
)
async def test_slices_have_topology_hints(
    cluster: Cluster, mode: str, distribution: str, count: int, expected: list[str]
) -> None:
    for name, zone in (("linux-0", "east"), ("linux-1", "west")):
        labels = {"topology.kubernetes.io/zone": zone, "node-role.kubernetes.io/control-plane": None}
        await cluster.client.patch(NODES, "", name, {"metadata": {"labels": labels}})
    obj = service("s", {"app": "x"}, trafficDistribution=distribution)
    obj["metadata"]["annotations"] = {"service.kubernetes.io/topology-mode": mode}
    await cluster.client.create(SERVICES, "n", obj)
    for number in range(count):
        await cluster.client.create(PODS, "n", pod(f"p{number}", labels={"app": "x"}, spec={"nodeName": "linux-0"}))
    endpoints = (await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]
    assert sorted(hint["name"] for item in endpoints for (hint,) in item.get("hints", {}).values()) == expected


async def test_namespace_deletion_removes_pods_before_other_objects(cluster: Cluster) -> None:
    await cluster.client.create(PODS, "n", pod("p", finalizers=["example.com/hold"]))
    await cluster.client.delete(NAMESPACES, "", "n")
    await cluster.advance(10)
    assert len(await settled(cluster, CONFIG_MAPS)) == 1
    await cluster.client.patch(PODS, "n", "p", {"metadata": {"finalizers": None}})
    assert await settled(cluster, CONFIG_MAPS) == []


async def test_mirroring_warns_about_skipped_addresses(cluster: Cluster) -> None:
    addresses = [{"ip": f"10.1.{number // 250}.{number % 250 + 1}"} for number in range(1002)]
    await cluster.client.create(SERVICES, "n", service("s", None))
    await cluster.client.create(ENDPOINTS, "n", {"metadata": {"name": "s"}, "subsets": [{"addresses": addresses}]})
    (event,) = await settled(cluster, EVENTS)
    assert event["reason"] == "TooManyAddressesToMirror"
    assert event["message"].endswith("2 addresses were skipped")
    assert len((await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]) == 1000
