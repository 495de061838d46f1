"""Create nodes and pods for the tests of schedulers that support preemption."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, NODES, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine

ZONE, HOSTNAME = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PRIORITIES = {"low": 10, "middle": 50, "high": 100}
SCHEDULER_ONLY = {"nodes": 0, "clock": "virtual", "controllers": "scheduler"}


class SchedulerHarness:
    """A cluster without kubelets, in which terminating pods remain until the test removes them."""

    def __init__(self, cluster: Engine) -> None:
        self.cluster, self.client = cluster, cluster.client

    async def node(self, name: str, cpu: str = "2", memory: str = "4Gi", zone: str = "a", **spec: Any) -> None:
        labels = {HOSTNAME: name, **({ZONE: zone} if zone else {})}
        await self.client.create(NODES, "", {"metadata": {"name": name, "labels": labels}})
        resources = {"cpu": cpu, "memory": memory, "pods": "110"}
        status = {"capacity": resources, "allocatable": resources}
        await self.client.patch(NODES, "", name, {"status": status}, subresource="status")
        await self.set_node_spec(name, **spec)

    async def set_node_spec(self, name: str, **spec: Any) -> None:
        """Replace a node's spec, which also removes the initial not-ready taint."""
        node = await self.client.get(NODES, "", name)
        await self.client.update(NODES, "", {**node, "spec": spec})

    async def pod(self, name: str, cpu: str = "1", level: str = "", labels: Any = None, **spec: Any) -> JsonObject:
        containers = [{"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu, "memory": "64Mi"}}}]
        if level:
            spec["priorityClassName"] = level
        obj = {"metadata": {"name": name, "labels": labels or {}}, "spec": {"containers": containers, **spec}}
        return await self.client.create(PODS, "default", obj)

    async def get(self, name: str) -> JsonObject:
        return await self.client.get(PODS, "default", name)

    async def node_of(self, name: str) -> str:
        return str((await self.get(name))["spec"].get("nodeName", ""))

    async def nominated(self, name: str) -> str:
        return str((await self.get(name))["status"].get("nominatedNodeName", ""))

    async def terminating(self) -> list[str]:
        pods = (await self.client.list(PODS)).items
        return [pod["metadata"]["name"] for pod in pods if "deletionTimestamp" in pod["metadata"]]

    async def force_delete(self, *names: str) -> None:
        for name in names:
            await self.client.delete(PODS, "default", name, options={"gracePeriodSeconds": 0})

    async def events(self, reason: str) -> list[JsonObject]:
        return [event for event in (await self.client.list(EVENTS)).items if event["reason"] == reason]


@asynccontextmanager
async def start_harness(**options: Any) -> AsyncIterator[SchedulerHarness]:
    """Start a cluster with the classes in `PRIORITIES` and one node, `n1`, that has two CPUs."""
    async with Engine(**SCHEDULER_ONLY, **options) as cluster:
        for name, value in PRIORITIES.items():
            await cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": name}, "value": value})
        harness = SchedulerHarness(cluster)
        await harness.node("n1")
        yield harness


def scheduling_message(pod: JsonObject) -> str:
    return str(find_condition(pod, "PodScheduled").get("message", ""))


def affinity_spec(topology: str, kind: str = "podAntiAffinity", **match: str) -> JsonObject:
    return {"affinity": {kind: {REQUIRED: [{"labelSelector": {"matchLabels": match}, "topologyKey": topology}]}}}


def build_scheduler_config(*profiles: JsonObject, **fields: Any) -> JsonObject:
    type_meta = {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration"}
    return {**type_meta, "profiles": list(profiles), **fields}
