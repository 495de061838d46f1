"""Generate random clusters and pods for preview tests."""

import random

from kube32_sim import ServeOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.objects import named_pod

LIMIT_RANGES = Resource("", "v1", "limitranges")
ONLY_SCHEDULER = ServeOptions(port=0, nodes=0, controllers="scheduler", clock="virtual")


class RandomCluster:
    """A cluster with random nodes and pods in various states, interleaved with node status reports."""

    def __init__(self, cluster: Engine, seed: int) -> None:
        self.cluster, self.client = cluster, cluster.client
        self.rng = random.Random(seed)

    async def populate(self) -> None:
        for number in range(self.rng.randrange(1, 7)):
            await self.report(f"n{number}", create=True)
        if self.rng.random() < 0.4:
            limits = [{"type": "Container", "defaultRequest": {"memory": "30Ki"}}]
            await self.client.create(
                LIMIT_RANGES, "default", {"metadata": {"name": "defaults"}, "spec": {"limits": limits}}
            )
        for number in range(self.rng.randrange(12)):
            await self.add_pod(f"old-{number}")
            if self.rng.random() < 0.3:
                await self.report(f"n{self.rng.randrange(3)}")

    async def report(self, name: str, *, create: bool = False) -> None:
        rng = self.rng
        if not create and name not in {node["metadata"]["name"] for node in (await self.client.list(NODES)).items}:
            return
        if create:
            labels = {"board": rng.choice(("s3", "c3"))}
            spec = {"unschedulable": True} if rng.random() < 0.1 else {}
            await self.client.create(NODES, "", {"metadata": {"name": name, "labels": labels}, "spec": spec})
        allocatable = {"memory": f"{rng.choice((100, 150, 160))}Ki", "esp32.io/gpio": str(rng.choice((6, 7, 20)))}
        capacity = {"memory": "200Ki", "esp32.io/gpio": "20"}
        ready = {"type": "Ready", "status": "True" if rng.random() < 0.9 else "Unknown"}
        status = {"conditions": [ready], "allocatable": allocatable, "capacity": capacity}
        await self.client.patch(NODES, "", name, {"status": status}, subresource="status")

    async def add_pod(self, name: str) -> None:
        """Create a pod and, if it is bound, advance it to a random state."""
        rng = self.rng
        created = await self.client.create(PODS, "default", {"metadata": {"name": name}, "spec": self.spec()})
        if not created["spec"].get("nodeName"):
            return
        roll = rng.random()
        if roll < 0.3:
            return
        phase = "Running" if roll < 0.8 else "Succeeded"
        waiting = {"name": "c", "image": "i", "imageID": "", "ready": False, "restartCount": 1}
        waiting["state"] = {"waiting": {"reason": "CrashLoopBackOff"}} if roll < 0.45 else {"running": {}}
        status = {"phase": phase, "containerStatuses": [waiting]}
        await self.client.patch(PODS, "default", name, {"status": status}, subresource="status")

    def spec(self) -> JsonObject:
        rng = self.rng
        requests = {"esp32.io/gpio": str(rng.randrange(4)), "esp32.io/i2c-bus-0": "1"} if rng.random() < 0.5 else {}
        if rng.random() < 0.7:
            requests["memory"] = f"{rng.choice((7, 20, 45))}Ki"
        if rng.random() < 0.8:
            requests.pop("esp32.io/i2c-bus-0", None)
        spec: JsonObject = {"containers": [{"name": "c", "image": "i", "resources": {"requests": requests}}]}
        if rng.random() < 0.2:
            init = {"name": "i", "image": "i", "resources": {"requests": {"memory": "60Ki"}}}
            spec["initContainers"] = [init]
        if rng.random() < 0.3:
            spec["nodeSelector"] = {"board": "s3"}
        if rng.random() < 0.1:
            spec["nodeName"] = "n0"
        return spec

    def new_pods(self) -> list[JsonObject]:
        return [named_pod(f"new-{number}", **self.spec()) for number in range(self.rng.randrange(1, 6))]
