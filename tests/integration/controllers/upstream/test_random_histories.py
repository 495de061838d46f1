"""Test that under firmware 0.2, a workload recovers from any history once changes stop and there is room.

Each setting in `WorkloadRules` meets upstream's code in ways that no single example shows.
"""

import random
from contextlib import suppress

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, NODES, PODS, REPLICA_SETS, STATEFUL_SETS
from kube32_sim.cluster.engine import Engine
from tests.support import objects

BOARDS = ("esp32-node-01", "esp32-node-02")
STEPS = 14
# The requests of templates whose pods run, fit no board, and are rejected by their board.
GOOD, TOO_LARGE, REJECTED = {"memory": "16Ki"}, {"memory": "1Gi"}, {"memory": "16Ki", "hardware.kube32.io/sd": "1"}
RECREATE = {"type": "Recreate", "rollingUpdate": None}
ON_DELETE = {"type": "OnDelete", "rollingUpdate": None}


def rolling(**limits):
    return {"type": "RollingUpdate", "rollingUpdate": limits or None}


STRATEGIES = {
    DEPLOYMENTS: [rolling(maxSurge=1, maxUnavailable=0), rolling(maxSurge=0, maxUnavailable=1), rolling(), RECREATE],
    STATEFUL_SETS: [rolling(), rolling(partition=1), ON_DELETE],
    DAEMONSETS: [rolling(maxSurge=0, maxUnavailable=1), rolling(maxSurge=1, maxUnavailable=0), ON_DELETE],
}


def build_template(image, requests):
    return objects.pod_template("web", containers=[objects.container(image=image, resources={"requests": requests})])


class History:
    """A workload, and the changes that a user or a fault makes to it. `log` has them for a failure's report."""

    def __init__(self, cluster, resource, seed):
        self.cluster = cluster
        self.resource = resource
        self.random = random.Random(seed)
        self.log = []
        self.has_good_template = True

    async def create(self):
        spec = {"template": build_template("v1", GOOD)}
        if self.resource != DAEMONSETS:
            spec["replicas"] = 3
        if self.resource == STATEFUL_SETS:
            spec |= {"serviceName": "web", "podManagementPolicy": self.random.choice(["OrderedReady", "Parallel"])}
        self.log.append(spec)
        await self.cluster.client.create(self.resource, "default", objects.workload("web", **spec))
        await self.cluster.advance(20)

    async def list(self, resource):
        return (await self.cluster.client.list(resource)).items

    async def patch(self, resource, name, patch, subresource=""):
        self.log.append((name, patch))
        namespace = "" if resource == NODES else "default"
        await self.cluster.client.patch(resource, namespace, name, patch, subresource=subresource)

    async def delete(self, resource, name):
        self.log.append(("delete", name))
        await self.cluster.client.delete(resource, "default", name)

    def choose_spec_change(self):
        requests = self.random.choice([GOOD, GOOD, TOO_LARGE, REJECTED])
        changes = {"minReadySeconds": self.random.choice([0, 10])}
        if self.resource != DAEMONSETS:
            changes["replicas"] = self.random.randrange(5)
        if self.resource in STRATEGIES:
            changes["template"] = build_template(self.random.choice(["v1", "v2", "v3"]), requests)
            field = "strategy" if self.resource == DEPLOYMENTS else "updateStrategy"
            changes[field] = self.random.choice(STRATEGIES[self.resource])
        if self.resource == DEPLOYMENTS:
            changes["paused"] = self.random.random() < 0.4
        chosen = dict(self.random.sample(list(changes.items()), self.random.randint(1, 2)))
        if "template" in chosen:
            self.has_good_template = requests is GOOD
        return chosen

    async def disturb(self, resource, patch, subresource=""):
        """Delete or patch one of the existing objects of a resource."""
        if found := await self.list(resource):
            name = self.random.choice(found)["metadata"]["name"]
            with suppress(ApiError):  # The object may be gone, or may have finished.
                if self.random.random() < 0.5:
                    await self.delete(resource, name)
                else:
                    await self.patch(resource, name, patch, subresource)

    async def take_step(self):
        match self.random.choice(["spec", "spec", "spec", "pod", "replica set", "node"]):
            case "pod":
                await self.disturb(PODS, {"status": {"phase": "Failed"}}, "status")
            case "replica set" if self.resource == DEPLOYMENTS:
                await self.disturb(REPLICA_SETS, {"spec": {"replicas": self.random.choice([0, 0, 4])}})
            case "node":
                await self.patch(NODES, self.random.choice(BOARDS), {"spec": {"unschedulable": True}})
            case _:
                await self.patch(self.resource, "web", {"spec": self.choose_spec_change()})
        seconds = self.random.choice([0, 1, 4, 30])
        self.log.append(f"{seconds}s")
        await self.cluster.advance(seconds)

    async def remove_obstacles(self):
        """Undo only what is meant to hold a workload back, because any further change could hide a frozen one."""
        for board in BOARDS:
            await self.patch(NODES, board, {"spec": {"unschedulable": False}})
        spec = {} if self.has_good_template else {"template": build_template("v4", GOOD)}
        [workload] = await self.list(self.resource)
        if self.resource == DEPLOYMENTS:
            spec["paused"] = False
        strategy = workload["spec"].get("updateStrategy", {})
        if strategy.get("type") == "OnDelete" or strategy.get("rollingUpdate", {}).get("partition"):
            spec["updateStrategy"] = rolling()
        await self.patch(self.resource, "web", {"spec": spec})


@pytest.mark.parametrize(
    ("resource", "seed"),
    [
        pytest.param(resource, seed, id=f"{resource.plural}-{seed}", marks=() if seed < regular else pytest.mark.slow)
        for resource, regular in ((DEPLOYMENTS, 8), (STATEFUL_SETS, 4), (DAEMONSETS, 2), (REPLICA_SETS, 1))
        for seed in range(10 * regular)
    ],
)
async def test_workload_reaches_its_spec_and_has_no_other_pods(resource, seed):
    async with Engine(firmware="0.2", nodes=2, board="generic", clock="virtual", pod_stop_latency=3) as cluster:
        history = History(cluster, resource, seed)
        await history.create()
        for _ in range(STEPS):
            await history.take_step()
        await history.remove_obstacles()
        await cluster.advance(600)
        [workload] = await history.list(resource)
        pods = await history.list(PODS)

    wanted = workload["spec"]["template"]["spec"]["containers"][0]
    containers = [pod["spec"]["containers"][0] for pod in pods]
    report = "\n".join(map(str, history.log))
    assert len(pods) == workload["spec"].get("replicas", len(BOARDS)), report
    assert all(is_ready(pod) and not is_terminating(pod) for pod in pods), report
    assert all(container["image"] == wanted["image"] for container in containers), report
    assert all(container["resources"] == wanted["resources"] for container in containers), report
