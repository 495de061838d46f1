"""Fixtures for the controller runtime tests."""

from __future__ import annotations

import pytest

from tests.unit.client.runtime.helpers import RunnerEnvironment


@pytest.fixture
async def env():
    """A store and a virtual clock for running fake controllers."""
    environment = RunnerEnvironment()
    yield environment
    for runner in environment.runners:
        await runner.stop()
