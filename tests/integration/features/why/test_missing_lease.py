"""Test what the author of a kubelet that never creates a Lease is told."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import Kube32
from tests.support.explanations import explain
from tests.support.handles import BlockingClient
from tests.support.objects import node

READY = [{"type": "Ready", "status": "True"}]


def test_explanation_does_not_date_the_expiry_of_a_missing_lease(fleet: Kube32) -> None:
    BlockingClient(fleet).create(NODES, "", node("desk", conditions=READY))
    fleet.advance(1)
    assert "has no Lease in namespace kube-node-lease" in explain(fleet, "Node", "desk")["upcoming"][0]
    fleet.advance("1m")
    status = explain(fleet, "Node", "desk")
    assert "expire" not in str(status).lower()
    assert "must create the Lease desk in namespace kube-node-lease" in status["notes"][0]


async def test_failure_is_logged_once_although_the_node_keeps_reporting(caplog) -> None:
    async with Engine(clock="virtual", nodes=0) as cluster:
        await cluster.client.create(NODES, "", node("desk"))
        for _ in range(3):
            await cluster.client.patch(NODES, "", "desk", {"status": {"conditions": READY}}, subresource="status")
            await cluster.clock.advance(60)  # Unlike `cluster.advance`, this is like the passing of real time.
    (line,) = caplog.messages
    assert "kube-node-lease" in line
    assert "--profile kubernetes" in line


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_node_that_nobody_runs_is_cured_by_the_advised_annotation(profile: str) -> None:
    with Cluster(profile=profile, clock="virtual", nodes=0) as cluster:
        BlockingClient(cluster).create(
            NODES, "", {"metadata": {"name": "pi"}, "status": {"capacity": {"memory": "2Gi"}}}
        )
        cluster.advance("2m")
        (note,) = explain(cluster, "Node", "pi")["notes"]
        assert f"{RUNS_AS} to a node type such as esp32-c3, or to {{}}" in note
        assert "--profile" not in note
        BlockingClient(cluster).patch(NODES, "", "pi", {"metadata": {"annotations": {RUNS_AS: "{}"}}})
        cluster.advance("2m")
        assert is_node_ready(cluster.get("node/pi"))


def test_node_that_was_created_ready_gets_the_annotation_advised_until_it_reports(fleet: Kube32) -> None:
    for name in ("manifest", "script"):
        BlockingClient(fleet).create(NODES, "", node(name, conditions=READY))
    BlockingClient(fleet).patch(NODES, "", "script", {"status": {"conditions": READY}}, subresource="status")
    fleet.advance("1m")
    assert RUNS_AS in explain(fleet, "Node", "manifest")["notes"][0]
    assert RUNS_AS not in explain(fleet, "Node", "script")["notes"][0]


@pytest.mark.parametrize("has_reported", [False, True])
async def test_long_wait_for_a_heartbeat_advises_the_annotation_only_without_a_kubelet(
    has_reported: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Engine(clock="ticking", nodes=0, not_ready_timeout="1h", eviction_timeout="2h") as cluster:
        await cluster.client.create(NODES, "", node("pi"))
        if has_reported:
            await cluster.client.patch(NODES, "", "pi", {"status": {"conditions": READY}}, subresource="status")
        await cluster.clock.settle()
        kubelets = cluster.external_kubelets
        since = kubelets.read_uptime()
        monkeypatch.setattr(kubelets, "read_uptime", lambda: since + 60)
        notice = kubelets.announce_long_wait(since, until=cluster.clock.now() + 7200)
    assert "waiting for a heartbeat from node pi" in notice
    assert (RUNS_AS in notice) == (not has_reported)
