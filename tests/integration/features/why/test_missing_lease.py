"""Test what the author of a kubelet that never creates a Lease is told."""

from kube32_sim.client import NODES
from kube32_sim.cluster.cluster import Cluster
from tests.support.explanations import explain
from tests.support.objects import node

READY = [{"type": "Ready", "status": "True"}]


def test_explanation_does_not_date_the_expiry_of_a_missing_lease(fleet: Cluster) -> None:
    fleet.client.create(NODES, "", node("desk", conditions=READY))
    fleet.advance(1)
    assert "has no Lease in namespace kube-node-lease" in explain(fleet, "Node", "desk")["upcoming"][0]
    fleet.advance("1m")
    status = explain(fleet, "Node", "desk")
    assert "expire" not in str(status).lower()
    assert "must create the Lease desk in namespace kube-node-lease" in status["notes"][0]


async def test_failure_is_logged_once_although_the_node_keeps_reporting(caplog) -> None:
    async with Cluster(clock="virtual", nodes=0) as cluster:
        await cluster.client.create(NODES, "", node("desk"))
        for _ in range(3):
            await cluster.client.patch(NODES, "", "desk", {"status": {"conditions": READY}}, subresource="status")
            await cluster.clock.advance(60)  # Unlike `cluster.advance`, this is like the passing of real time.
    (line,) = caplog.messages
    assert "kube-node-lease" in line
    assert "--profile kubernetes" in line
