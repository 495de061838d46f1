"""Test that a pause of the simulator expires the leases of failed in-process nodes only."""

import pytest

from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.node.status import NodeStatusManager
from tests.support.node_health import set_node_fault


@pytest.mark.sample(2)
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize("overrun", [1, 60])
async def test_pause_expires_only_the_lease_of_a_failed_node(
    monkeypatch: pytest.MonkeyPatch, profile: str, overrun: int
) -> None:
    async with Engine(profile=profile, clock="virtual") as cluster:
        _, failed = (node["metadata"]["name"] for node in (await cluster.client.list(NODES)).items)
        await set_node_fault(cluster, failed, "stopped")
        await cluster.settle()
        not_ready = set()
        cluster.store.subscribe(
            lambda event: is_node_ready(event.stored.get_object()) or not_ready.add(event.stored.name), [("", "nodes")]
        )
        # As with etcd or a webhook, the controller's check runs before the kubelet's writes complete.
        monkeypatch.setattr(NodeStatusManager, "renew_nowait", lambda self, now: False)
        monkeypatch.setattr(NodeStatusManager, "report_nowait", lambda self, now: False)
        monkeypatch.setattr(NodeStatusManager, "latency", 2.0)
        cluster.clock.jump_forward(cluster.clock.now() + cluster.options.node_timeouts[0] + overrun)
        await cluster.advance(cluster.options.lease_check_interval)
        assert not_ready == {failed}
        await cluster.advance(60)
        assert not_ready == {failed}
