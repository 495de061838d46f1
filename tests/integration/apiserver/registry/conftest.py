"""In-process cluster fixtures with a virtual clock and no workload controllers."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest_asyncio

from kube32_sim.cluster.cluster import Cluster
from kube32_sim.options import ServeOptions
from tests.support.stores import check_consistency


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Cluster]:
    """A bare API server."""
    async with Cluster(
        ServeOptions(port=0, nodes=0, controllers="none", profile="kubernetes", clock="virtual")
    ) as started:
        yield started
        check_consistency(started.store)


@pytest_asyncio.fixture
async def scheduling() -> AsyncIterator[Cluster]:
    """A cluster that runs only the scheduler."""
    async with Cluster(ServeOptions(port=0, nodes=0, controllers="scheduler", clock="virtual")) as started:
        yield started
        check_consistency(started.store)
