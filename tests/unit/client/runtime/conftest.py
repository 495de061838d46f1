"""Fixtures for the controller runtime tests."""

import pytest

from tests.unit.client.runtime.helpers import RunnerEnvironment


@pytest.fixture
async def env():
    """A store and a virtual clock for running fake controllers."""
    environment = RunnerEnvironment()
    yield environment
    for runner in environment.runners:
        await runner.stop()
