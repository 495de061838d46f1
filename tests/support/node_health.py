"""Disturb the nodes of an in-process cluster, and read their heartbeats."""

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import LEASES, NODES
from kube32_sim.cluster.engine import Engine


async def set_node_fault(cluster: Engine, node: str, fault: str | None) -> None:
    """Set or remove the fault annotation, without validating it or letting the cluster settle."""
    await cluster.client.patch(NODES, "", node, {"metadata": {"annotations": {"sim.kube32.io/fault": fault}}})


async def get_ready_condition(cluster: Engine, node: str) -> JsonObject:
    return find_condition(await cluster.client.get(NODES, "", node), "Ready")


async def get_ready_status(cluster: Engine, node: str) -> str:
    return str((await get_ready_condition(cluster, node))["status"])


async def get_renew_time(cluster: Engine, node: str) -> float:
    return parse_time((await cluster.client.get(LEASES, "kube-node-lease", node))["spec"]["renewTime"])
