"""Test with random scenarios that `HeartbeatWriter` is equivalent to regular heartbeat writes."""

import re
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Any

import aiohttp
import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client import DEPLOYMENTS, LEASES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject
from kube32_sim.storage.watch import Selection
from tests.support.node_health import set_node_fault
from tests.support.objects import deployment, node, pod
from tests.support.seeds import seeds
from tests.support.stores import check_consistency

STEPS = 40
NODE_COUNT = 3
GROUP_RESOURCES = [(resource.group, resource.plural) for resource in (NODES, LEASES, PODS)]
ACCEPT_HEADERS = (
    "application/json;as=Table;g=meta.k8s.io;v=v1",
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
    "application/json",
)
LISTS = (
    "/api/v1/nodes",
    "/api/v1/nodes?labelSelector=colour%3Dred",
    "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases?fieldSelector=metadata.name%3Desp32-node-02",
)


REVISION = re.compile('"resourceVersion":"[^"]*",?')


class LineEncoder:
    """A watch encoder that produces comparable text lines."""

    key = "lines"

    def encode(self, kind: str, stored: StoredObject) -> str:
        return f"{kind} {stored.key} {stored.raw.decode()}"

    def join(self, frames: Any) -> Any:
        return frames


class RedSelector:
    """A label selector for `colour=red`."""

    text, everything = "colour=red", False

    def matches(self, values: Any) -> bool:
        return values.get("colour") == "red"


class Scenario:
    """A random sequence of changes to Nodes, Leases and Pods, with a transcript of the results."""

    def __init__(self, cluster: Engine, seed: int) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.rng = Random(seed)
        self.transcript: list[str] = []
        self.watched: list[list[str]] = []  # events received by each watch
        self.past: list[tuple[int, list[bytes]]] = []  # (revision, encoded Nodes at that revision)
        self.pods = 0

    def random_node(self) -> str:
        return f"esp32-node-{self.rng.randrange(NODE_COUNT) + 1:02}"

    async def advance(self, seconds: float) -> None:
        """Advance timer by timer, so that no heartbeat is skipped."""
        until = self.cluster.clock.now() + seconds
        while await self.cluster.clock.step(until):
            pass

    async def change_labels(self) -> None:
        patch = {"metadata": {"labels": {"colour": self.rng.choice(("red", "blue", None))}}}
        await self.client.patch(NODES, "", self.random_node(), patch)

    async def change_fault(self) -> None:
        fault = self.rng.choice(("stopped", "partitioned", None, None))
        await set_node_fault(self.cluster, self.random_node(), fault)

    async def overwrite_status(self) -> None:
        """Overwrite status fields that the kubelet owns."""
        timestamp = format_rfc3339(self.cluster.clock.now() - self.rng.choice((0, 0, 30)))
        conditions = [
            {"type": "Ready", "status": "False", "reason": "Mine", "lastHeartbeatTime": timestamp},
            {"type": "MemoryPressure", "status": "True", "message": "full", "lastHeartbeatTime": timestamp},
            {"type": "DiskPressure", "status": "False", "message": "none", "lastHeartbeatTime": timestamp},
            {"type": "Odd", "status": "True", "lastHeartbeatTime": timestamp},
        ]
        amount: JsonObject = {"esp32.io/gpio": self.rng.choice(("1", None)), "memory": "1Ki"}
        status = self.rng.choice(
            ({"allocatable": amount}, {"capacity": amount}, {"conditions": [self.rng.choice(conditions)]})
        )
        name = self.random_node()
        await self.client.patch(NODES, "", name, {"status": status}, subresource="status", kind="strategic")

    async def cordon(self) -> None:
        spec = {"unschedulable": self.rng.choice((True, None))}
        await self.client.patch(NODES, "", self.random_node(), {"spec": spec})

    async def change_lease(self) -> None:
        later = format_rfc3339_micro(self.cluster.clock.now() + self.rng.choice((-30, 30)))
        spec: JsonObject = self.rng.choice(
            ({"leaseDurationSeconds": 4}, {"leaseDurationSeconds": 40}, {"renewTime": None}, {"renewTime": later})
        )
        metadata = {"annotations": {"renewTime": self.rng.choice(("now", None))}}
        patch = self.rng.choice(({"spec": spec}, {"metadata": metadata}, {"metadata": {"ownerReferences": None}}))
        await self.client.patch(LEASES, "kube-node-lease", self.random_node(), patch)

    async def delete_lease(self) -> None:
        await self.client.delete(LEASES, "kube-node-lease", self.random_node())

    async def delete_node(self) -> None:
        name = self.random_node()
        spec = (await self.client.get(NODES, "", name))["spec"]
        await self.client.delete(NODES, "", name)
        if self.rng.random() < 0.7:
            await self.advance(self.rng.choice((0.0, 0.3, 20.0)))
            await self.client.create(NODES, "", node(name) | {"spec": {"providerID": spec["providerID"]}})

    async def create_pod(self) -> None:
        self.pods += 1
        metadata = {"annotations": {"sim.kube32.io/run-seconds": str(self.rng.randrange(1, 60))}}
        bound = {"nodeName": self.random_node()} if self.rng.random() < 0.3 else {}
        manifest = pod(
            f"p-{self.pods}", spec={"restartPolicy": self.rng.choice(("Never", "Always")), **bound}, **metadata
        )
        await self.client.create(PODS, "default", manifest)

    async def delete_pod(self) -> None:
        await self.client.delete(PODS, "default", f"p-{self.rng.randrange(1, self.pods + 2)}")

    async def scale(self) -> None:
        await self.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": self.rng.randrange(12)}})

    async def compact(self) -> None:
        self.cluster.store.compact(self.cluster.store.revision - self.rng.randrange(50))

    async def run(self) -> None:
        weights: dict[Callable[[], Awaitable[None]], int] = {
            self.change_labels: 1,
            self.change_fault: 2,
            self.overwrite_status: 2,
            self.cordon: 1,
            self.change_lease: 2,
            self.delete_lease: 1,
            self.delete_node: 1,
            self.create_pod: 2,
            self.delete_pod: 1,
            self.scale: 1,
            self.compact: 1,
        }
        actions = list(Counter(weights).elements())
        await self.client.create(DEPLOYMENTS, "default", deployment("web", 4))
        self.watch()
        async with aiohttp.ClientSession(self.cluster.url) as http:
            for number in range(STEPS):
                action = self.rng.choice(actions)
                self.transcript.append(f"{number} at {self.cluster.clock.now()}: {action.__name__}")
                with suppress(ApiError):  # the target object may not exist
                    await action()
                await self.advance(round(self.rng.choice((0, 0.4, 3, 11, 45)) * self.rng.random(), 3))
                await self.observe(http)
        self.record_final_state()
        for lines in self.watched:
            self.transcript += sorted(lines, key=lambda line: line.split(" ", 2)[1])

    def watch(self) -> None:
        selections = (Selection(), Selection(name="esp32-node-02"), Selection(labels=RedSelector()))
        for group_resource in GROUP_RESOURCES:
            for selection in selections:
                lines: list[str] = []
                self.cluster.broadcaster.add_watcher(
                    group_resource, selection, LineEncoder(), lines.extend, lambda: None
                ).go_live()
                self.watched.append(lines)

    async def observe(self, http: aiohttp.ClientSession) -> None:
        """Record a list response, and check that a past revision still reads the same."""
        path, accept = self.rng.choice(LISTS), self.rng.choice(ACCEPT_HEADERS)
        async with http.get(path, headers={"Accept": accept}) as response:
            self.transcript.append(await response.text())
        store = self.cluster.store
        revision, nodes = self.rng.choice(self.past) if self.past else (0, [])
        with suppress(CompactedError):
            assert [stored.raw for stored in store.iter_at_revision(GROUP_RESOURCES[0], "", revision)] == nodes
            self.transcript.append(
                f"{len(store.list_events_since(GROUP_RESOURCES[1], revision))} events since {revision}"
            )
        self.past.append((store.revision, [stored.raw for stored in store.list(GROUP_RESOURCES[0])]))
        check_consistency(store)

    def record_final_state(self) -> None:
        store = self.cluster.store
        for group_resource in sorted(store.list_group_resources()):
            self.transcript += [
                f"{group_resource} {stored.key} {stored.raw.decode()}" for stored in store.list(group_resource)
            ]


async def run_scenario(seed: int) -> list[str]:
    async with Engine(nodes=NODE_COUNT, clock="virtual", seed=seed) as cluster:
        scenario = Scenario(cluster, seed)
        await scenario.run()
        port_pattern = re.compile(rf"\b{cluster.port}\b")  # the port differs between runs
        return [REVISION.sub("", port_pattern.sub("6443", line)) for line in scenario.transcript]


@pytest.mark.parametrize("seed", seeds(range(4)))
async def test_heartbeat_writer_matches_regular_writes(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Resource versions are ignored, because simultaneous heartbeats can be written in either order."""
    fast = await run_scenario(seed)
    monkeypatch.setattr(LocalClient, "heartbeat_writer", lambda *_: None)
    slow = await run_scenario(seed)
    different = next((index for index, pair in enumerate(zip(fast, slow, strict=False)) if pair[0] != pair[1]), None)
    assert different is None, (fast[different - 1], fast[different], slow[different])
    assert len(fast) == len(slow)
