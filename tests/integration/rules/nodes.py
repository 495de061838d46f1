"""Disconnect nodes and inspect the result in the node lifecycle tests."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.client import LEASES, NODES, PODS
from tests.integration.rules.world import World

UNREACHABLE = "node.kubernetes.io/unreachable"
NO_SCHEDULE = {"key": UNREACHABLE, "effect": "NoSchedule"}


async def node_of(world: World, name: str) -> JsonObject:
    return await world.client.get(NODES, "", name)


async def last_renewal(world: World, node: str) -> float:
    lease = await world.client.get(LEASES, "kube-node-lease", node)
    return parse_time(lease["spec"]["renewTime"])


async def unplug_node(world: World, node: str = "") -> tuple[str, float]:
    """Disconnect a node and return its name and the time of its last lease renewal."""
    name = node or world.nodes[0]
    await world.wait(20)
    await world.unplug(name)
    return name, await last_renewal(world, name)


async def wait_until(world: World, moment: float) -> None:
    await world.wait(moment - await world.now())


async def evicted(world: World, name: str, node: str) -> bool:
    return bool((await world.client.get(PODS, world.namespace, name))["spec"].get("nodeName") != node)
