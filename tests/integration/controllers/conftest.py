"""Fixtures for the tests of controllers."""

import pytest

from tests.integration.controllers.upstream_cluster import upstream_cluster
from tests.support.control_plane import control_plane


@pytest.fixture
async def sim():
    """A cluster with the `kubernetes` profile."""
    async with upstream_cluster() as sim:
        yield sim


@pytest.fixture
async def plane():
    """A control plane that runs only the controllers that the test starts."""
    async with control_plane() as plane:
        yield plane
