"""Test that controllers replace the pods that a Linux node loses in a power cycle."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, PODS, Resource
from kube32_sim.cluster.cluster import Cluster
from tests.support.node_health import set_node_fault

WORKLOADS: list[tuple[Resource, str, dict[str, Any]]] = [
    (DEPLOYMENTS, "Deployment", {"replicas": 2, "selector": {"matchLabels": {"app": "x"}}}),
    (DAEMONSETS, "DaemonSet", {"selector": {"matchLabels": {"app": "x"}}}),
    (JOBS, "Job", {"parallelism": 2, "completions": 2}),
]


async def running_pods(cluster: Cluster) -> dict[str, str]:
    """Return the node of each running pod, by UID."""
    pods = (await cluster.client.list(PODS, "default")).items
    alive = (pod for pod in pods if pod["status"]["phase"] == "Running" and "deletionTimestamp" not in pod["metadata"])
    return {pod["metadata"]["uid"]: pod["spec"]["nodeName"] for pod in alive}


@pytest.mark.sample(3)
@pytest.mark.parametrize(("resource", "kind", "spec"), WORKLOADS, ids=[kind for _, kind, _ in WORKLOADS])
@pytest.mark.parametrize("downtime", [5, 60])
async def test_containers_restart_after_node_power_cycle(
    downtime: int, resource: Resource, kind: str, spec: dict[str, Any]
) -> None:
    """A 5 s outage goes undetected. After 60 s the node is tainted, but its pods are not yet evicted."""
    async with Cluster(profile="kubernetes", clock="virtual") as cluster:
        restart = "OnFailure" if kind == "Job" else "Always"
        pod = {
            "metadata": {"labels": {"app": "x"}, "annotations": {"sim.kube32.io/run-seconds": "forever"}},
            "spec": {"restartPolicy": restart, "containers": [{"name": "c", "image": "i"}]},
        }
        body = {"apiVersion": f"{resource.group}/v1", "kind": kind, "metadata": {"name": "x"}}
        await cluster.client.create(resource, "default", {**body, "spec": {**spec, "template": pod}})
        await cluster.advance(10)
        before = await running_pods(cluster)
        assert sorted(before.values()) == ["linux-0", "linux-1"]

        await set_node_fault(cluster, "linux-0", "stopped")
        await cluster.advance(downtime)
        assert await running_pods(cluster) == before
        await set_node_fault(cluster, "linux-0", None)
        await cluster.settle()
        assert await running_pods(cluster) == before
        pods = (await cluster.client.list(PODS, "default")).items
        restarts = {item["spec"]["nodeName"]: item["status"]["containerStatuses"][0]["restartCount"] for item in pods}
        assert restarts == {"linux-0": 1, "linux-1": 0}
