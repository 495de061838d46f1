"""Timing of the node lifecycle controller after a control plane restart.

Downtime is simulated by advancing the virtual clock of a server without controllers or kubelets.
"""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, LEASES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import list_names
from tests.support.node_health import get_ready_condition, get_ready_status
from tests.support.objects import node, pod
from tests.support.restart import RestartableCluster, RestartMode

UNREACHABLE = "node.kubernetes.io/unreachable"
UP: JsonObject = {"nodes": 0, "controllers": "*"}
DOWN: JsonObject = {"nodes": 0, "controllers": "none"}


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[RestartableCluster]:
    async with RestartableCluster(tmp_path, **UP) as server:
        yield server


async def create_nodes(server: RestartableCluster) -> Engine:
    """Create the nodes `lost` and `other`, and a lease for `lost`."""
    cluster = server.cluster
    for name in ("lost", "other"):
        await cluster.client.create(NODES, "", node(name))
    await renew(cluster, "lost")
    return cluster


async def renew(cluster: Engine, name: str) -> None:
    spec = {"holderIdentity": name, "leaseDurationSeconds": 15, "renewTime": format_rfc3339_micro(cluster.clock.now())}
    lease = {"metadata": {"name": name, "namespace": "kube-node-lease"}, "spec": spec}
    if name in await list_names(cluster, LEASES, "kube-node-lease"):
        await cluster.client.patch(LEASES, "kube-node-lease", name, {"spec": spec})
    else:
        await cluster.client.create(LEASES, "kube-node-lease", lease)


async def taints(cluster: Engine) -> dict[str, JsonObject]:
    current = await cluster.client.get(NODES, "", "lost")
    return {item["effect"]: item for item in current["spec"].get("taints") or () if item["key"] == UNREACHABLE}


@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_ready_node_gets_full_lease_duration_after_restart(server: RestartableCluster, mode: RestartMode) -> None:
    """The grace period applies even though the lease expired hours ago."""
    await create_nodes(server)
    await server.cluster.advance("10s")
    await (await server.restart(mode, **DOWN)).advance("3h")
    cluster = await server.restart(mode, **UP)
    await cluster.advance("14s")
    assert await get_ready_status(cluster, "lost") == "True"
    assert not await taints(cluster)
    await cluster.advance("2s")
    assert await get_ready_status(cluster, "lost") == "Unknown"
    assert set(await taints(cluster)) == {"NoSchedule"}
    await cluster.advance("15s")
    assert set(await taints(cluster)) == {"NoSchedule", "NoExecute"}


async def test_node_without_lease_gets_same_grace_period(server: RestartableCluster) -> None:
    await server.cluster.client.create(NODES, "", node("lost"))
    await server.cluster.advance("10s")
    await (await server.restart(**DOWN)).advance("3h")
    cluster = await server.restart(**UP)
    await cluster.advance("14s")
    assert await get_ready_status(cluster, "lost") == "True"
    await cluster.advance("2s")
    assert await get_ready_status(cluster, "lost") == "Unknown"


async def test_node_that_renews_within_grace_period_stays_ready(server: RestartableCluster) -> None:
    await create_nodes(server)
    await server.cluster.advance("10s")
    await (await server.restart(**DOWN)).advance("3h")
    cluster = await server.restart(**UP)
    for _ in range(5):
        await cluster.advance("10s")
        await renew(cluster, "lost")
    assert await get_ready_status(cluster, "lost") == "True"
    events = (await cluster.client.list(EVENTS)).items
    assert not [
        event for event in events if event["involvedObject"]["name"] == "lost" and event["reason"] == "NodeNotReady"
    ]


async def test_unreachable_node_keeps_its_taints_across_restart(server: RestartableCluster) -> None:
    await create_nodes(server)
    await server.cluster.advance("40s")
    before = await server.cluster.client.get(NODES, "", "lost")
    assert set(await taints(server.cluster)) == {"NoSchedule", "NoExecute"}
    cluster = await server.restart()
    await cluster.advance("60s")
    assert await cluster.client.get(NODES, "", "lost") == before
    await renew(cluster, "lost")
    await cluster.advance("1s")
    assert not await taints(cluster)
    assert await get_ready_status(cluster, "lost") == "Unknown", "only a kubelet restores Ready"


@pytest.mark.sample(1)
@pytest.mark.parametrize("downtime", [0, 100, 10_000])
async def test_toleration_counts_from_taint_time_across_restart(server: RestartableCluster, downtime: int) -> None:
    """Tolerations that expired during the downtime cause immediate eviction."""
    cluster = await create_nodes(server)
    spec = {"nodeName": "lost"}
    tolerations = [{"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}]
    await cluster.client.create(PODS, "default", pod("moves", spec=spec))
    await cluster.client.create(PODS, "default", pod("stays", spec={**spec, "tolerations": tolerations}))
    await cluster.advance("40s")
    added = parse_time((await taints(cluster))["NoExecute"]["timeAdded"])
    if downtime:
        await (await server.restart(**DOWN)).advance(downtime)
    cluster = await server.restart(**UP)
    remaining = added + 300 - cluster.clock.now()
    if remaining > 0:
        await cluster.advance(remaining - 1)
        assert (await cluster.client.get(PODS, "default", "moves"))["spec"]["nodeName"] == "lost"
    await cluster.advance("2s")
    moved = await cluster.client.get(PODS, "default", "moves")
    assert moved["spec"].get("nodeName") != "lost"
    assert "DisruptionTarget" in {item["type"] for item in moved["status"]["conditions"]}
    assert (await cluster.client.get(PODS, "default", "stays"))["spec"]["nodeName"] == "lost"


@pytest.mark.parametrize("downtime", [0, 3600])
async def test_eviction_timeout_counts_from_transition_time_across_restart(
    server: RestartableCluster, downtime: int
) -> None:
    """The NoExecute taint is added 15 seconds after the node became Unknown, or immediately if overdue."""
    await create_nodes(server)
    await server.cluster.advance("20s")
    assert set(await taints(server.cluster)) == {"NoSchedule"}
    lost = parse_time((await get_ready_condition(server.cluster, "lost"))["lastTransitionTime"])
    if downtime:
        await (await server.restart(**DOWN)).advance(downtime)
    cluster = await server.restart(**UP)
    remaining = lost + 15 - cluster.clock.now()
    if remaining > 0:
        await cluster.advance(remaining - 1)
        assert set(await taints(cluster)) == {"NoSchedule"}
    await cluster.advance("2s")
    added = parse_time((await taints(cluster))["NoExecute"]["timeAdded"])
    assert abs(added - max(lost + 15, cluster.clock.now() - 2)) <= 1
    assert parse_time((await get_ready_condition(cluster, "lost"))["lastTransitionTime"]) == lost
