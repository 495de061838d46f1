"""Test upstream's DaemonSet controller beside the schedulers that can replace that of Kubernetes."""

import pytest

from kube32_sim.client import DAEMONSETS, PODS
from kube32_sim.cluster.engine import Engine
from tests.integration.controllers.upstream_cluster import UpstreamCluster
from tests.support import objects


@pytest.mark.parametrize("scheduler", ["kube32", "kestrel"])
async def test_daemon_pods_go_through_a_scheduler_that_replaces_that_of_kubernetes(scheduler):
    async with Engine(nodes=2, clock="virtual", scheduler_profile=scheduler, profile="kubernetes") as cluster:
        sim = UpstreamCluster(cluster)
        await sim.create(DAEMONSETS, objects.workload("web"))
        assert sorted((await sim.read(PODS, "spec", "nodeName")).values()) == ["linux-0", "linux-1"]
        assert "Scheduled" in await sim.reasons()


def build_large_spec(priority_class):
    large = objects.container(resources={"requests": {"memory": "10Gi"}})
    return {"containers": [large], "priorityClassName": priority_class}


async def test_kestrel_evicts_a_daemon_pod_only_once_for_a_more_urgent_pod():
    async with Engine(nodes=1, clock="virtual", scheduler_profile="kestrel", profile="kubernetes") as cluster:
        sim = UpstreamCluster(cluster)
        await sim.create(
            DAEMONSETS, objects.workload("web", template=objects.pod_template("web", **build_large_spec("")))
        )
        await sim.create(PODS, objects.named_pod("urgent", **build_large_spec("system-node-critical")), wait=60)
        phases = await sim.phases(PODS)
        assert phases.pop("urgent") == "Running"
        assert list(phases.values()) == ["Pending"]
        await sim.advance(60)
        assert await sim.phases(PODS) == {**phases, "urgent": "Running"}


async def test_urgent_daemon_pod_preempts_under_kestrel():
    async with Engine(nodes=1, clock="virtual", scheduler_profile="kestrel", profile="kubernetes") as cluster:
        sim = UpstreamCluster(cluster)
        await sim.create(PODS, objects.named_pod("batch", **build_large_spec("")))
        urgent = objects.pod_template("web", **build_large_spec("system-node-critical"))
        await sim.create(DAEMONSETS, objects.workload("web", template=urgent), wait=60)
        assert await sim.read(DAEMONSETS, "status", "numberReady") == {"web": 1}
        assert (await sim.phases(PODS))["batch"] == "Pending"
