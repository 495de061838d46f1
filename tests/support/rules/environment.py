"""The test environment for the rule tests, either in-process on a virtual clock or as real processes.

A test that uses only the `ClusterEnv` interface can be marked `all_environments` to run in both.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, NODES, PODS, Client, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.waiting import WAIT_TIMEOUT, step_until

FAULT = "sim.kube32.io/fault"


@dataclass(frozen=True)
class Timings:
    """Cluster timings in seconds. `eviction` is the delay from Ready=Unknown to the NoExecute taint."""

    lease: float = 15.0
    eviction: float = 15.0
    toleration: float = 300.0
    reconcile: float = 1.0
    lease_check: float = 0.5


class ClusterEnv(Protocol):
    """Interface to a test cluster, with an administrator's client.

    Tests marked `all_environments` share a server, so they must use only the given `nodes` and `namespace`.
    """

    @property
    def nodes(self) -> tuple[str, ...]: ...

    namespace: str
    client: Client
    timings: Timings

    async def now(self) -> float:
        """Return the cluster time in Unix seconds."""

    async def wait(self, seconds: float) -> None:
        """Let `seconds` pass and run all work that becomes due."""

    async def until[T](self, condition: Callable[[], Awaitable[T]], description: str, within: float) -> T:
        """Wait up to `within` cluster seconds for `condition` to return a true value, and return it."""

    async def unplug(self, node: str) -> None:
        """Partition a node from the API server while it keeps running."""

    async def plug_in(self, node: str) -> None: ...


class VirtualEnv:
    """A `ClusterEnv` backed by an in-process cluster on a virtual clock."""

    namespace = "default"

    def __init__(self, cluster: Engine, timings: Timings) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.timings = timings
        self.nodes = tuple(name for name, _ in cluster.options.boards)

    async def now(self) -> float:
        return self.cluster.clock.now()

    async def wait(self, seconds: float) -> None:
        await self.cluster.advance(seconds)

    async def until[T](self, condition: Callable[[], Awaitable[T]], description: str, within: float) -> T:
        return await step_until(self.cluster.clock, condition, description, within)

    async def unplug(self, node: str) -> None:
        await self._fault(node, "partitioned")

    async def plug_in(self, node: str) -> None:
        await self._fault(node, None)

    async def _fault(self, node: str, fault: str | None) -> None:
        await self.client.patch(NODES, "", node, {"metadata": {"annotations": {FAULT: fault}}})
        await self.cluster.settle()


async def pods_of(env: ClusterEnv, namespace: str = "") -> list[JsonObject]:
    return (await env.client.list(PODS, namespace or env.namespace)).items


async def record(env: ClusterEnv, resource: Resource) -> Callable[[], Awaitable[list[dict[str, JsonObject]]]]:
    """Return a function that lists every state of a resource since this call, each as objects by name.

    Unlike polling, this cannot miss a short-lived state.
    """
    start = await env.client.list(resource)

    def by_name(items: list[JsonObject]) -> dict[str, JsonObject]:
        return {item["metadata"]["name"]: item for item in items}

    def versions(items: Iterable[JsonObject]) -> set[str]:
        return {item["metadata"]["resourceVersion"] for item in items}

    async def history() -> list[dict[str, JsonObject]]:
        states, current = [by_name(start.items)], versions((await env.client.list(resource)).items)
        watch = env.client.watch(resource, resource_version=start.resource_version)
        async with asyncio.timeout(WAIT_TIMEOUT), watch as events:
            while versions(states[-1].values()) != current:
                event = await anext(events)
                states.append(states[-1] | by_name([event.object]))
                if event.type == "DELETED":
                    del states[-1][event.object["metadata"]["name"]]
        return states

    return history


def count_available(pods: dict[str, JsonObject]) -> int:
    """Count the pods that are Ready and not terminating."""
    return sum(is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in pods.values())


async def events_of(env: ClusterEnv, name: str, reason: str = "") -> list[JsonObject]:
    """Return the events about the named object, oldest first."""
    items = (await env.client.list(EVENTS, field_selector=f"involvedObject.name={name}")).items
    items.sort(key=lambda event: int(event["metadata"]["resourceVersion"]))
    return [event for event in items if not reason or event["reason"] == reason]


def condition(obj: JsonObject, kind: str) -> JsonObject:
    """Return the condition of the given type, or {}."""
    conditions = (obj.get("status") or {}).get("conditions") or ()
    return next((item for item in conditions if item["type"] == kind), {})


def is_ready(obj: JsonObject) -> bool:
    return condition(obj, "Ready").get("status") == "True"


def taints(node: JsonObject) -> dict[str, JsonObject]:
    """Return a node's unreachable taints by effect."""
    items = node["spec"].get("taints") or ()
    return {taint["effect"]: taint for taint in items if taint["key"] == "node.kubernetes.io/unreachable"}


MakeEnv = Callable[..., Awaitable[ClusterEnv]]
