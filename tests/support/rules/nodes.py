"""Disconnect nodes and inspect the result in the node lifecycle tests."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.client import LEASES, NODES, PODS
from tests.support.rules.environment import ClusterEnv

UNREACHABLE = "node.kubernetes.io/unreachable"
NO_SCHEDULE = {"key": UNREACHABLE, "effect": "NoSchedule"}


async def node_of(env: ClusterEnv, name: str) -> JsonObject:
    return await env.client.get(NODES, "", name)


async def last_renewal(env: ClusterEnv, node: str) -> float:
    lease = await env.client.get(LEASES, "kube-node-lease", node)
    return parse_time(lease["spec"]["renewTime"])


async def unplug_node(env: ClusterEnv, node: str = "") -> tuple[str, float]:
    """Disconnect a node and return its name and the time of its last lease renewal."""
    name = node or env.nodes[0]
    await env.wait(20)
    await env.unplug(name)
    return name, await last_renewal(env, name)


async def wait_until(env: ClusterEnv, moment: float) -> None:
    await env.wait(moment - await env.now())


async def evicted(env: ClusterEnv, name: str, node: str) -> bool:
    return bool((await env.client.get(PODS, env.namespace, name))["spec"].get("nodeName") != node)
