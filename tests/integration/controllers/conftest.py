"""Fixtures for the tests of controllers."""

import pytest

from tests.integration.controllers.upstream_cluster import upstream_cluster


@pytest.fixture
async def sim():
    """A cluster with the `kubernetes` profile."""
    async with upstream_cluster() as sim:
        yield sim
