"""Test kubelet admission in a full cluster, where controllers replace rejected pods."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, EVENTS, JOBS, NODES, PODS, Resource
from tests.support.objects import deployment, job, pod_template, workload
from tests.support.pod_cluster import PodCluster, container, sim_annotations

with_upstream_controllers = pytest.mark.pod_cluster(nodes="generic=1", scheduler_profile="kube32")


def claiming(resource: str) -> JsonObject:
    return container(resources={"limits": {resource: "1"}})


def template_with_pin(pin: int, **spec: Any) -> JsonObject:
    return pod_template("x", containers=[claiming(f"esp32.io/gpio-{pin}")], **spec)


@pytest.mark.pod_cluster(profile="kube32", nodes="linux=1")
async def test_linux_node_rejects_unknown_resource(pods: PodCluster) -> None:
    await pods.create(claiming("example.com/laser"), nodeName="linux-0")
    status = await pods.get_status()
    message = "Node didn't have enough resource: example.com/laser, requested: 1, used: 0, capacity: 0"
    assert (status["phase"], status["reason"]) == ("Failed", "OutOfexample.com/laser")
    assert status["message"] == f"Pod was rejected: {message}"
    assert not {"containerStatuses", "podIP", "hostIP"} & status.keys()
    (event,) = await pods.list_events()
    assert (event["type"], event["reason"], event["message"]) == ("Warning", status["reason"], message)


@pytest.mark.pod_cluster(profile="kube32", nodes="esp32-c3=1")
async def test_board_reports_firewall_rejection(pods: PodCluster) -> None:
    await pods.create(claiming("esp32.io/gpio-11"), nodeName="esp32-c3-0")
    status = await pods.get_status()
    terminated = status["containerStatuses"][0]["state"]["terminated"]
    assert (status["phase"], terminated["exitCode"], terminated["reason"]) == ("Failed", 1, "CapabilityAdmissionFailed")
    (event,) = await pods.list_events()
    assert (event["type"], event["reason"], event["message"]) == ("Warning", "Failed", f"Error: {status['message']}")


@pytest.mark.pod_cluster(profile="kube32", nodes=1)
async def test_pin_is_released_when_pod_finishes_or_is_deleted(pods: PodCluster) -> None:
    metadata = sim_annotations(run_seconds="0")
    await pods.create(claiming("esp32.io/gpio-5"), name="a", metadata=metadata, restartPolicy="Never")
    await pods.create(claiming("esp32.io/gpio-5"), name="b")
    assert await pods.list_phases() == ["Running", "Succeeded"]
    await pods.delete("b")
    await pods.create(claiming("esp32.io/gpio-5"), name="c")
    assert (await pods.get_status("c"))["phase"] == "Running"


@with_upstream_controllers
async def test_deployment_gets_pin_after_holder_is_deleted(pods: PodCluster) -> None:
    await pods.create(claiming("esp32.io/gpio-5"), name="holder")
    await pods.client.create(DEPLOYMENTS, "default", deployment("x", template=template_with_pin(5)))
    await pods.advance(120)
    assert set(await pods.list_phases()) == {"Running", "Failed"}
    await pods.client.delete(PODS, "default", "holder")
    await pods.advance(300)
    assert (await pods.list_phases()).count("Running") == 1


async def count_creations_after(pods: PodCluster, seconds: int) -> int:
    """Advance the clock and return the total number of SuccessfulCreate events."""
    await pods.advance(seconds)
    events = (await pods.client.list(EVENTS, "default")).items
    return sum(event["count"] for event in events if event["reason"] == "SuccessfulCreate")


@with_upstream_controllers
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("resource", "body", "first_minute", "later"),
    [
        (DEPLOYMENTS, deployment("x", template=template_with_pin(19)), range(4, 11), range(10, 11)),
        (DAEMONSETS, workload("x", template=template_with_pin(19)), range(2, 11), range(2, 64)),
        (JOBS, job("x", template_with_pin(19, restartPolicy="Never")), range(2, 8), range(7)),
    ],
    ids=["Deployment", "DaemonSet", "Job"],
)
async def test_rejected_pods_are_recreated_with_backoff(
    pods: PodCluster, resource: Resource, body: JsonObject, first_minute: range, later: range
) -> None:
    """Count creations in the first minute, and from minute 11 until just before events expire."""
    await pods.client.create(resource, "default", body)
    assert await count_creations_after(pods, 60) in first_minute
    await pods.advance(600)
    before = await count_creations_after(pods, 0)
    assert await count_creations_after(pods, 2900) - before in later
    if resource == DEPLOYMENTS:  # A ReplicaSet leaves failed pods to the pod garbage collector.
        assert len(await pods.list_phases()) == await count_creations_after(pods, 0)
    else:
        assert len(await pods.list_phases()) <= 10


@pytest.mark.pod_cluster(profile="kube32", nodes="esp32-s3=2,esp32-c3=1,esp32=1")
async def test_mixed_cluster_nodes_match_their_types(pods: PodCluster) -> None:
    nodes = (await pods.client.list(NODES)).items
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
    await pods.create(nodeSelector={"kube32.io/board": "esp32"})
    pod = await pods.get_pod()
    assert (pod["spec"]["nodeName"], pod["status"]["phase"]) == ("esp32-0", "Running")
