"""Fixtures for the tests of the kubelet."""

from collections.abc import AsyncIterator

import pytest

from tests.support.pod_cluster import PodCluster, running_pod_cluster


@pytest.fixture
async def pods() -> AsyncIterator[PodCluster]:
    async with running_pod_cluster() as cluster:
        yield cluster
