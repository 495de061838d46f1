"""A small cluster on a virtual clock, with shortcuts for tests of one pod's containers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONTAINER_BEHAVIORS, EVENTS, PODS
from kube32_sim.cluster.cluster import Cluster


def container(name: str = "main", **fields: Any) -> JsonObject:
    return {"name": name, "image": f"{name}:1", **fields}


class PodCluster:
    """Each method that writes lets the cluster settle. The pod is named `p` unless `name` is given."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.advance = cluster.advance

    async def set_behavior(self, name: str = "b", **spec: Any) -> None:
        """Create or replace a ContainerBehavior."""
        existing = {item["metadata"]["name"] for item in (await self.client.list(CONTAINER_BEHAVIORS)).items}
        write = self.client.update if name in existing else self.client.create
        await write(CONTAINER_BEHAVIORS, "", {"metadata": {"name": name}, "spec": spec})
        await self.cluster.settle()

    async def create(
        self, *containers: JsonObject, name: str = "p", metadata: JsonObject | None = None, **spec: Any
    ) -> None:
        body = {"containers": list(containers) or [container()], **spec}
        await self.client.create(PODS, "default", {"metadata": {"name": name, **(metadata or {})}, "spec": body})
        await self.cluster.settle()

    async def patch(self, spec: JsonObject, subresource: str = "", name: str = "p") -> None:
        await self.client.patch(PODS, "default", name, {"spec": spec}, kind="strategic", subresource=subresource)
        await self.cluster.settle()

    async def delete(self, name: str = "p", **options: Any) -> None:
        await self.client.delete(PODS, "default", name, options=options)
        await self.cluster.settle()

    async def get_status(self, name: str = "p") -> JsonObject:
        status: JsonObject = (await self.client.get(PODS, "default", name))["status"]
        return status

    async def get_container(self, container_name: str = "main", name: str = "p") -> JsonObject:
        status = await self.get_status(name)
        fields = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")
        return next(entry for field in fields for entry in status.get(field, ()) if entry["name"] == container_name)

    async def get_state(self, container_name: str = "main", name: str = "p") -> str:
        """Return `Running`, a waiting reason, or a termination reason and exit code such as `Error:1`."""
        state = (await self.get_container(container_name, name))["state"]
        if "terminated" in state:
            return f"{state['terminated']['reason']}:{state['terminated']['exitCode']}"
        return state["waiting"]["reason"] if "waiting" in state else "Running"

    async def get_condition(self, condition_type: str, name: str = "p") -> JsonObject:
        """Return a condition of the pod, or {} if it has none of this type."""
        conditions = (await self.get_status(name))["conditions"]
        return next((condition for condition in conditions if condition["type"] == condition_type), {})

    async def count_events(self, name: str = "p") -> dict[str, int]:
        """Return how often the kubelet has recorded each `Reason: message` about the pod, in order of occurrence."""
        events = await self.client.list(EVENTS, "default", field_selector=f"involvedObject.name={name},source=kubelet")
        counts: dict[str, int] = {}
        for event in events.items:
            text = f"{event['reason']}: {event['message']}"
            counts[text] = counts.get(text, 0) + event["count"]
        return counts


@asynccontextmanager
async def running_pod_cluster(profile: str = "kubernetes", **options: Any) -> AsyncIterator[PodCluster]:
    """Start a cluster whose pods start and stop without latency, so that a container's times count from `create`."""
    defaults = {"nodes": 1, "pod_start_latency": 0, "pod_stop_latency": 0}
    async with Cluster(profile=profile, clock="virtual", **(defaults | options)) as cluster:
        yield PodCluster(cluster)
