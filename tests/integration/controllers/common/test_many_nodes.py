"""Check that no event loop iteration decodes all nodes of a large cluster."""

from collections import Counter

import pytest

from kube32_sim.client import DEVICES, ENDPOINT_SLICES, EVENTS, FIRMWARE_ROLLOUTS, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.scheduler.cache import ZONE_LABEL
from tests.support.batches import run_in_small_steps
from tests.support.firmware import stage_firmware
from tests.support.objects import pod

COUNT = 450


async def create(cluster, resource, namespace, spec, **metadata):
    """Create an object, check the nodes decoded per iteration, and return the object after it was reconciled."""
    await cluster.settle()
    work = cluster.client.create(resource, namespace, {"metadata": {"name": "a", **metadata}, "spec": spec})
    await run_in_small_steps(cluster, work, wait=1, resource=NODES)
    return await cluster.client.get(resource, namespace, "a")


@pytest.mark.slow
async def test_topology_hints_read_nodes_in_batches():
    async with Engine(profile="kubernetes", nodes=COUNT, clock="virtual") as cluster:
        # Zone b has a third of the CPU and none of the pods.
        for number in range(COUNT):
            zone = "b" if number >= 2 * COUNT // 3 else "a"
            await cluster.client.patch(NODES, "", f"linux-{number}", {"metadata": {"labels": {ZONE_LABEL: zone}}})
        for number in range(6):
            await cluster.client.create(
                PODS, "default", pod(f"web-{number}", labels={"app": "web"}, spec={"nodeName": "linux-0"})
            )
        await cluster.advance("5s")
        spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
        await create(cluster, SERVICES, "default", spec, annotations={"service.kubernetes.io/topology-mode": "Auto"})
        selector = "kubernetes.io/service-name=a"
        (endpoint_slice,) = (await cluster.client.list(ENDPOINT_SLICES, "default", label_selector=selector)).items
        hints = [endpoint["hints"]["forZones"][0]["name"] for endpoint in endpoint_slice["endpoints"]]
        assert Counter(hints) == {"a": 4, "b": 2}
        events = (await cluster.client.list(EVENTS, "default", field_selector="involvedObject.kind=Service")).items
        assert [(event["type"], event["reason"]) for event in events] == [("Normal", "TopologyAwareHintsEnabled")]


@pytest.mark.slow
async def test_devices_and_firmware_rollouts_decode_few_nodes_at_a_time():
    async with Engine(nodes=COUNT, clock="virtual") as cluster:
        spec = {"driver": "chip-temp", "nodeSelector": {"kube32.io/simulator": "true"}}
        assert (await create(cluster, DEVICES, "default", spec))["status"]["nodeName"]
        spec = {"sha256": await stage_firmware(cluster.url, "v2")}
        assert (await create(cluster, FIRMWARE_ROLLOUTS, "", spec))["status"]["totalNodes"] == COUNT
