"""Disturb the nodes of an in-process cluster, and read their heartbeats."""

from __future__ import annotations

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import LEASES, NODES
from kube32_sim.cluster.cluster import Cluster


async def set_node_fault(cluster: Cluster, node: str, fault: str | None) -> None:
    """Set or remove the fault annotation, without validating it or letting the cluster settle."""
    await cluster.client.patch(NODES, "", node, {"metadata": {"annotations": {"sim.kube32.io/fault": fault}}})


async def get_ready_condition(cluster: Cluster, node: str) -> JsonObject:
    return find_condition(await cluster.client.get(NODES, "", node), "Ready")


async def get_ready_status(cluster: Cluster, node: str) -> str:
    return str((await get_ready_condition(cluster, node))["status"])


async def get_renew_time(cluster: Cluster, node: str) -> float:
    return parse_time((await cluster.client.get(LEASES, "kube-node-lease", node))["spec"]["renewTime"])
