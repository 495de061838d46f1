"""Test that a workload does not recount its pods after each of many timers that fire together."""

import pytest

from kube32_sim.client import DEPLOYMENTS, REPLICA_SETS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import deployment

NODES = 40


@pytest.mark.parametrize("method", ["advance", "step"])
async def test_pods_that_become_ready_together_cause_one_status_update(method: str) -> None:
    async with Engine(profile="kubernetes", clock="virtual", nodes=NODES) as cluster:
        web = deployment("web", NODES)
        web["spec"]["template"]["metadata"]["annotations"] = {"sim.kube32.io/ready-after-seconds": "30"}
        await cluster.client.create(DEPLOYMENTS, "default", web)
        await cluster.advance(20)
        counts: list[int] = []
        cluster.store.subscribe(
            lambda event: counts.append(event.stored.get_object()["status"].get("readyReplicas", 0)),
            [REPLICA_SETS.group_resource],
        )
        until = cluster.clock.now() + 15
        if method == "advance":
            await cluster.advance(15)
        while not counts and await cluster.clock.step(until):
            pass
        assert counts == [NODES]
        assert (await cluster.client.get(DEPLOYMENTS, "default", "web"))["status"]["readyReplicas"] == NODES
