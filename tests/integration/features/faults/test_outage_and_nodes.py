"""Test what an outage of the API does to a node whose kubelet is in another process."""

import aiohttp
import pytest

from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from tests.support import objects


async def begin_outage(cluster, **match):
    """Register the node `desk`, which never sends a heartbeat, and begin an outage that the test has to end."""
    await cluster.client.create(NODES, "", objects.node("desk", conditions=[{"type": "Ready", "status": "True"}]))
    cluster.faults.add_rule({"match": match, "effect": {"outage": "10m", "status": 503}, "times": 1})
    async with aiohttp.request("GET", f"{cluster.url}/api/v1/nodes", headers={"User-Agent": "script"}) as response:
        assert response.status == 503


def end_outage(cluster):
    """Do what the outage's timer does, which runs in real time."""
    [rule] = cluster.faults.active._outages.values()
    cluster.faults.active.end_outage(rule, cluster.store.revision)


async def is_ready(cluster):
    return is_node_ready(await cluster.client.get(NODES, "", "desk"))


@pytest.mark.parametrize("end", [end_outage, lambda cluster: cluster.faults.clear()], ids=["ends", "cleared"])
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_node_has_a_full_timeout_after_an_outage_for_all_clients(profile, end):
    async with Engine(clock="virtual", profile=profile, nodes=0) as cluster:
        timeout, _ = cluster.options.node_timeouts
        await begin_outage(cluster)
        await cluster.advance("7m")
        end(cluster)
        await cluster.advance(timeout - 1)
        assert await is_ready(cluster)
        await cluster.advance(7)
        assert not await is_ready(cluster)


async def test_outage_for_some_clients_fails_their_node():
    async with Engine(clock="virtual", nodes=0) as cluster:
        await begin_outage(cluster, userAgents=["script"])
        await cluster.advance("20s")
        assert not await is_ready(cluster)


async def test_kubelet_has_a_full_timeout_of_real_time_after_an_outage():
    async with Engine(clock="ticking", nodes=0) as cluster:
        kubelets = cluster.external_kubelets
        kubelets.read_uptime = lambda: 0.0
        await begin_outage(cluster)
        kubelets.read_uptime = lambda: 100.0
        end_outage(cluster)
        assert kubelets.get_real_time_left(await cluster.client.get(NODES, "", "desk")) == 15
