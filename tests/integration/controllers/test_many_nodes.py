"""Check that no event loop iteration decodes all nodes of a large cluster."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client import DEVICES, FIRMWARE_ROLLOUTS, NODES, SERVICES
from tests.support.batches import run_in_small_steps
from tests.support.firmware import stage_firmware

COUNT = 450


async def create(cluster, resource, namespace, spec, **metadata):
    """Create an object, check the nodes decoded per iteration, and return the object after it was reconciled."""
    await cluster.settle()
    work = cluster.client.create(resource, namespace, {"metadata": {"name": "a", **metadata}, "spec": spec})
    await run_in_small_steps(cluster, work, wait=1, resource=NODES)
    return await cluster.client.get(resource, namespace, "a")


@pytest.mark.slow
async def test_topology_hints_read_nodes_in_batches():
    async with Cluster(profile="kubernetes", nodes=COUNT, clock="virtual") as cluster:
        spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
        await create(cluster, SERVICES, "default", spec, annotations={"service.kubernetes.io/topology-mode": "Auto"})


@pytest.mark.slow
async def test_devices_and_firmware_rollouts_decode_few_nodes_at_a_time():
    async with Cluster(nodes=COUNT, clock="virtual") as cluster:
        spec = {"driver": "chip-temp", "nodeSelector": {"kube32.io/simulator": "true"}}
        assert (await create(cluster, DEVICES, "default", spec))["status"]["nodeName"]
        spec = {"sha256": await stage_firmware(cluster.url, "v2")}
        assert (await create(cluster, FIRMWARE_ROLLOUTS, "", spec))["status"]["totalNodes"] == COUNT
