"""Fixtures for the tests of schedulers."""

import pytest

from tests.support.rules.environment import ClusterEnv, MakeEnv


@pytest.fixture
async def empty_env(make_env: MakeEnv) -> ClusterEnv:
    """An environment with only the scheduler and no nodes."""
    return await make_env(nodes=0, controllers="scheduler")
