"""Test endpoints, load balancers and published objects under the `kubernetes` profile."""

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
from kube32_sim.cluster.engine import Engine
from tests.support.objects import pod, service


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(profile="kubernetes", clock="virtual") as started:
        await started.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})
        await started.settle()
        yield started


async def settled(cluster: Engine, resource: Resource) -> list[JsonObject]:
    await cluster.advance(0.6)  # Pods take 0.5 s to start and to be removed.
    return (await cluster.client.list(resource, "n")).items


async def test_slice_follows_the_selector_and_drops_finished_pods_and_missing_nodes(cluster: Engine) -> None:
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
    (placeholder,) = await settled(cluster, ENDPOINT_SLICES)
    assert not placeholder.get("endpoints")
    await cluster.client.delete(ENDPOINT_SLICES, "n", placeholder["metadata"]["name"])
    assert not (await settled(cluster, ENDPOINT_SLICES))[0].get("endpoints")


async def test_load_balancers_get_addresses_unless_they_have_a_class(cluster: Engine) -> None:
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


async def test_root_ca_is_repaired_until_namespace_is_deleted(cluster: Engine) -> None:
    await cluster.client.patch(CONFIG_MAPS, "n", "kube-root-ca.crt", {"data": {"ca.crt": "wrong"}})
    assert (await settled(cluster, CONFIG_MAPS))[0]["data"] == {"ca.crt": ""}
    await cluster.client.delete(CONFIG_MAPS, "n", "kube-root-ca.crt")
    assert len(await settled(cluster, CONFIG_MAPS)) == 1
    await cluster.client.delete(NAMESPACES, "", "n")
    assert len(await settled(cluster, CONFIG_MAPS)) == 1, "the namespace controller waits five seconds"
    await cluster.advance(5)
    assert await settled(cluster, CONFIG_MAPS) == []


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
    cluster: Engine, mode: str, distribution: str, count: int, expected: list[str]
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


async def test_mirroring_warns_about_skipped_addresses(cluster: Engine) -> None:
    addresses = [{"ip": f"10.1.{number // 250}.{number % 250 + 1}"} for number in range(1002)]
    await cluster.client.create(SERVICES, "n", service("s", None))
    await cluster.client.create(ENDPOINTS, "n", {"metadata": {"name": "s"}, "subsets": [{"addresses": addresses}]})
    (event,) = await settled(cluster, EVENTS)
    assert event["reason"] == "TooManyAddressesToMirror"
    assert event["message"].endswith("2 addresses were skipped")
    assert len((await settled(cluster, ENDPOINT_SLICES))[0]["endpoints"]) == 1000
