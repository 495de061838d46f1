"""Disconnect nodes and inspect the result in the node lifecycle tests."""

from typing import Any
from unittest.mock import ANY

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import LEASES, NODES, PODS
from tests.support.objects import node as node_object
from tests.support.rules.environment import ClusterEnv

UNREACHABLE = "node.kubernetes.io/unreachable"
NO_SCHEDULE = {"key": UNREACHABLE, "effect": "NoSchedule", "timeAdded": ANY}

LEASE_NAMESPACE = "kube-node-lease"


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


async def add_node(env: ClusterEnv, name: str = "n") -> None:
    node = node_object(name)
    await env.client.create(NODES, "", node)
    await env.client.patch(NODES, "", name, {"status": node["status"]}, subresource="status")


async def add_lease(env: ClusterEnv, name: str = "n", *, renew_time: float | None = None, **spec: Any) -> None:
    """Create a node Lease. `renew_time` defaults to the current time."""
    now = await env.now() if renew_time is None else renew_time
    spec = {"holderIdentity": name, "leaseDurationSeconds": 15, "renewTime": format_rfc3339_micro(now), **spec}
    body = {"metadata": {"name": name}, "spec": {key: value for key, value in spec.items() if value is not None}}
    await env.client.create(LEASES, LEASE_NAMESPACE, body)


async def renew(env: ClusterEnv, name: str = "n", *, renew_time: float | None = None) -> None:
    now = await env.now() if renew_time is None else renew_time
    await env.client.patch(LEASES, LEASE_NAMESPACE, name, {"spec": {"renewTime": format_rfc3339_micro(now)}})
