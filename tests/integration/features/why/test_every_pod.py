"""Test that every pod has a complete and reproducible causal chain."""

import pytest

from kube32_sim.apimachinery.group_resources import PODS as POD_GROUP_RESOURCE
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.why.causal_chain import build_causal_chain
from kube32_sim.features.why.journal import CREATED
from kube32_sim.features.why.journal_index import JournalIndex
from tests.support.churn import ChurnRound


async def collect_chains(seed: int) -> list[str]:
    """Run a round of churn, assert that every pod's chain is complete, and return the chains as text."""
    async with Engine(nodes=4, board="esp32-s3", clock="virtual", seed=seed) as cluster:
        nodes: dict[str, str] = {}

        def record_node(event: object) -> None:
            stored = event.stored  # type: ignore[attr-defined]
            if node := stored.get_field_value("spec.nodeName"):
                nodes[stored.uid] = node

        cluster.store.subscribe(record_node, [POD_GROUP_RESOURCE])
        await ChurnRound(cluster, 1).run()
        existing = {pod["metadata"]["uid"] for pod in (await cluster.client.list(PODS)).items}
        index = JournalIndex(cluster.journal)
        pods = [
            entry for entry in cluster.journal if entry.group_resource == POD_GROUP_RESOURCE and entry.action == CREATED
        ]
        assert len(pods) > 30
        lines = []
        for entry in pods:
            links = build_causal_chain(index, entry.uid)
            own = [link for link in links if link.about.uid == entry.uid]
            assert own[0].revision == entry.revision
            assert own[0].reason in ("Created", "ScaledUp", "Missing", "RolledOut", "DriverNeeded", "Moved")
            assert next((link.node for link in reversed(own) if link.node), "") == nodes.get(entry.uid, ""), entry.name
            assert all(earlier < position for position, link in enumerate(links) for earlier in link.cause_indexes)
            assert entry.uid in existing or own[-1].reason not in ("Scheduled", "Evicted"), entry.name
            lines += [f"{entry.name}: {link}" for link in links]
        return lines


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 3])
async def test_every_pod_has_complete_and_deterministic_chain(seed: int) -> None:
    assert await collect_chains(seed) == await collect_chains(seed)
