"""Provide a cluster to load snapshots into."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.cluster.engine import Engine


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A cluster with all controllers, no nodes and a virtual clock."""
    async with Engine(nodes=0, clock="virtual") as cluster:
        yield cluster
