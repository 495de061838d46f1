"""Test kubelet admission in a full cluster, where controllers replace rejected pods."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, EVENTS, JOBS, NODES, PODS, Resource
from kube32_sim.cluster.cluster import Cluster

MakeCluster = Callable[..., Awaitable[Cluster]]


@pytest_asyncio.fixture
async def make_cluster() -> AsyncIterator[MakeCluster]:
    """A factory for clusters on a virtual clock."""
    async with AsyncExitStack() as stack:

        async def make(nodes: int | str, **options: Any) -> Cluster:
            return await stack.enter_async_context(Cluster(nodes=nodes, clock="virtual", **options))

        yield make


def template(limits: dict[str, str], restart: str = "Always", **spec: Any) -> JsonObject:
    container = {"name": "app", "image": "app:1", "resources": {"limits": limits}}
    return {"metadata": {"labels": {"app": "x"}}, "spec": {"restartPolicy": restart, "containers": [container], **spec}}


async def run_pod(cluster: Cluster, name: str, limits: dict[str, str], **spec: Any) -> None:
    body = template(limits, **spec)
    await cluster.client.create(PODS, "default", {**body, "metadata": {"name": name}})
    await cluster.settle()


async def status_of(cluster: Cluster, name: str) -> JsonObject:
    status: JsonObject = (await cluster.client.get(PODS, "default", name))["status"]
    return status


async def phases(cluster: Cluster) -> list[str]:
    return sorted(pod["status"]["phase"] for pod in (await cluster.client.list(PODS, "default")).items)


async def test_linux_node_rejects_unknown_resource(make_cluster: MakeCluster) -> None:
    cluster = await make_cluster("linux=1")
    await run_pod(cluster, "p", {"example.com/laser": "1"}, nodeName="linux-0")
    status = await status_of(cluster, "p")
    message = "Node didn't have enough resource: example.com/laser, requested: 1, used: 0, capacity: 0"
    assert (status["phase"], status["reason"]) == ("Failed", "OutOfexample.com/laser")
    assert status["message"] == f"Pod was rejected: {message}"
    assert not {"containerStatuses", "podIP", "hostIP"} & status.keys()
    (event,) = (await cluster.client.list(EVENTS, "default", field_selector="involvedObject.name=p")).items
    assert (event["type"], event["reason"], event["message"]) == ("Warning", status["reason"], message)


async def test_board_reports_firewall_rejection(make_cluster: MakeCluster) -> None:
    cluster = await make_cluster("esp32-c3=1")
    await run_pod(cluster, "p", {"esp32.io/gpio-11": "1"}, nodeName="esp32-c3-0")
    status = await status_of(cluster, "p")
    terminated = status["containerStatuses"][0]["state"]["terminated"]
    assert (status["phase"], terminated["exitCode"], terminated["reason"]) == ("Failed", 1, "CapabilityAdmissionFailed")
    (event,) = (await cluster.client.list(EVENTS, "default", field_selector="involvedObject.name=p")).items
    assert (event["type"], event["reason"], event["message"]) == ("Warning", "Failed", f"Error: {status['message']}")


async def test_pin_is_released_when_pod_is_deleted(make_cluster: MakeCluster) -> None:
    cluster = await make_cluster(1)
    await run_pod(cluster, "a", {"esp32.io/gpio-5": "1"})
    await cluster.client.delete(PODS, "default", "a")
    await cluster.settle()
    await run_pod(cluster, "b", {"esp32.io/gpio-5": "1"})
    assert (await status_of(cluster, "b"))["phase"] == "Running"


async def test_deployment_gets_pin_after_holder_is_deleted(make_cluster: MakeCluster) -> None:
    cluster = await make_cluster("generic=1", profile="kubernetes", scheduler_profile="kube32")
    await run_pod(cluster, "holder", {"esp32.io/gpio-5": "1"})
    await create_workload(cluster, DEPLOYMENTS, {"esp32.io/gpio-5": "1"}, replicas=1)
    await cluster.advance(120)
    assert set(await phases(cluster)) == {"Running", "Failed"}
    await cluster.client.delete(PODS, "default", "holder")
    await cluster.advance(300)
    assert (await phases(cluster)).count("Running") == 1


async def create_workload(cluster: Cluster, resource: Resource, limits: dict[str, str], **spec: Any) -> None:
    """Create a Deployment, DaemonSet or Job named x."""
    kind = {DEPLOYMENTS: "Deployment", DAEMONSETS: "DaemonSet", JOBS: "Job"}[resource]
    restart = "Always" if resource.group == "apps" else "Never"
    selector = {"selector": {"matchLabels": {"app": "x"}}} if resource.group == "apps" else {}
    body = {
        "apiVersion": f"{resource.group}/v1",
        "kind": kind,
        "metadata": {"name": "x"},
        "spec": {"template": template(limits, restart), **selector, **spec},
    }
    await cluster.client.create(resource, "default", body)


async def count_creations_after(cluster: Cluster, seconds: int) -> int:
    """Advance the clock and return the total number of SuccessfulCreate events."""
    await cluster.advance(seconds)
    events = (await cluster.client.list(EVENTS, "default")).items
    return sum(event["count"] for event in events if event["reason"] == "SuccessfulCreate")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("resource", "spec", "first_minute", "later"),
    [
        (DEPLOYMENTS, {"replicas": 1}, range(4, 11), range(10, 11)),
        (DAEMONSETS, {}, range(2, 11), range(2, 64)),
        (JOBS, {}, range(2, 8), range(7)),
    ],
    ids=["Deployment", "DaemonSet", "Job"],
)
async def test_rejected_pods_are_recreated_with_backoff(
    make_cluster: MakeCluster, resource: Resource, spec: JsonObject, first_minute: range, later: range
) -> None:
    """Count creations in the first minute, and from minute 11 until just before events expire."""
    cluster = await make_cluster("generic=1", profile="kubernetes", scheduler_profile="kube32")
    await create_workload(cluster, resource, {"esp32.io/gpio-19": "1"}, **spec)
    assert await count_creations_after(cluster, 60) in first_minute
    await cluster.advance(600)
    before = await count_creations_after(cluster, 0)
    assert await count_creations_after(cluster, 2900) - before in later
    if resource == DEPLOYMENTS:  # A ReplicaSet leaves failed pods to the pod garbage collector.
        assert len(await phases(cluster)) == await count_creations_after(cluster, 0)
    else:
        assert len(await phases(cluster)) <= 10


async def test_mixed_cluster_nodes_match_their_types(make_cluster: MakeCluster) -> None:
    cluster = await make_cluster("esp32-s3=2,esp32-c3=1,esp32=1")
    nodes = (await cluster.client.list(NODES)).items
    actual = {
        node["metadata"]["name"]: (node["metadata"]["labels"]["kube32.io/board"], node["status"]["capacity"]["memory"])
        for node in nodes
    }
    assert actual == {
        "esp32-0": ("esp32", "296Ki"),
        "esp32-c3-0": ("esp32-c3", "320Ki"),
        "esp32-s3-0": ("esp32-s3", "384Ki"),
        "esp32-s3-1": ("esp32-s3", "384Ki"),
    }
    assert len({node["status"]["addresses"][0]["address"] for node in nodes}) == 4
    await run_pod(cluster, "p", {}, nodeSelector={"kube32.io/board": "esp32"})
    pod = await cluster.client.get(PODS, "default", "p")
    assert (pod["spec"]["nodeName"], pod["status"]["phase"]) == ("esp32-0", "Running")
