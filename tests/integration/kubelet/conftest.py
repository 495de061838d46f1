"""Fixtures for the tests of the kubelet."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.pod_cluster import PodCluster, running_pod_cluster


@pytest.fixture
async def pods(request: pytest.FixtureRequest) -> AsyncIterator[PodCluster]:
    """A cluster with one Linux node, unless the closest `pod_cluster` marker gives other options."""
    marker = request.node.get_closest_marker("pod_cluster")
    async with running_pod_cluster(**(marker.kwargs if marker else {})) as cluster:
        yield cluster


@pytest.fixture
def database(tmp_path: Path) -> str:
    """A value for the `store` option, with which a cluster continues where the previous one stopped."""
    return f"sqlite:{tmp_path / 'cluster.db'}"
