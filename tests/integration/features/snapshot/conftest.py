"""Provide a cluster to load snapshots into."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim import Cluster


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    """A cluster with all controllers, no nodes and a virtual clock."""
    async with Cluster(nodes=0, clock="virtual") as cluster:
        yield cluster
