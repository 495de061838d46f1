"""Fixtures for the tests of kube32's controllers."""

import pytest

from kube32_sim.cluster.engine import Engine


@pytest.fixture
async def cluster(request):
    """The two reference boards on a virtual clock. An indirect parameter sets `strict`."""
    async with Engine(clock="virtual", strict=getattr(request, "param", False)) as cluster:
        yield cluster
