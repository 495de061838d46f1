"""Fixtures for the tests of the kubelet."""

from collections.abc import AsyncIterator

import pytest

from tests.support.pod_cluster import PodCluster, running_pod_cluster


@pytest.fixture
async def pods(request: pytest.FixtureRequest) -> AsyncIterator[PodCluster]:
    """A cluster with one Linux node, unless the closest `pod_cluster` marker gives other options."""
    marker = request.node.get_closest_marker("pod_cluster")
    async with running_pod_cluster(**(marker.kwargs if marker else {})) as cluster:
        yield cluster
