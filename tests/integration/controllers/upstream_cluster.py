"""Drive a cluster with the `kubernetes` profile, letting the controllers react after each write."""

from contextlib import asynccontextmanager
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, pod


class UpstreamCluster:
    def __init__(self, cluster):
        self.cluster = cluster
        self.client = cluster.client
        self.advance = cluster.advance

    async def create(self, resource, obj, wait=10):
        await self.client.create(resource, _namespace(resource), obj)
        await self.advance(wait)

    async def patch(self, resource, name, wait=15, **spec):
        await self.client.patch(resource, _namespace(resource), name, {"spec": spec})
        await self.advance(wait)

    async def delete(self, resource, name, **options):
        await self.client.delete(resource, _namespace(resource), name, options=options)
        await self.advance(10)

    async def read(self, resource, *path):
        """Return the value at `path` in each object, by name."""
        values = {obj["metadata"]["name"]: obj for obj in (await self.client.list(resource)).items}
        for key in path:
            values = {name: value[key] for name, value in values.items()}
        return values

    async def phases(self, resource):
        return await self.read(resource, "status", "phase")

    async def reasons(self):
        return set((await self.read(EVENTS, "reason")).values())


def _namespace(resource):
    return "" if resource.plural in ("nodes", "persistentvolumes") or resource.group == "storage.k8s.io" else "default"


@asynccontextmanager
async def upstream_cluster(**options):
    async with Engine(profile="kubernetes", nodes=2, board="linux", clock="virtual", **options) as cluster:
        yield UpstreamCluster(cluster)


async def patch_node(sim: UpstreamCluster, name: str = "linux-0", **patch: Any) -> None:
    await sim.client.patch(NODES, "", name, patch, subresource="status" if "status" in patch else "")
    await sim.cluster.settle()


async def pods(sim: UpstreamCluster, selector: str = "") -> dict[str, JsonObject]:
    return {item["metadata"]["name"]: item for item in (await sim.client.list(PODS, field_selector=selector)).items}


async def start_with_volume(
    sim: UpstreamCluster, volume: JsonObject, name: str = "p", account: str = "default"
) -> JsonObject:
    spec = {
        "nodeName": "linux-0",
        "serviceAccountName": account,
        "volumes": [{"name": "v", **volume}],
        "containers": [container(volumeMounts=[{"name": "v", "mountPath": "/v"}])],
    }
    await sim.create(PODS, pod(name, spec=spec), wait=1)
    return dict((await pods(sim))[name]["status"])
