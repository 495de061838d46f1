"""Fixtures for in-process clusters that the tests of several packages use."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.loop_time import pace_event_loop
from tests.support.rules.fixtures import (  # noqa: F401 - fixtures and a hook
    env,
    env_defaults,
    make_env,
    pytest_generate_tests,
    servers,
)
from tests.support.webhook import WebhookServer
from tests.support.wire import RawConnection, connected


@pytest_asyncio.fixture
async def bare() -> AsyncIterator[Engine]:
    """A cluster without controllers or nodes."""
    pace_event_loop()
    async with Engine(ServeOptions(port=0, nodes=0, controllers="none", profile="kubernetes", seed=1)) as cluster:
        yield cluster


@pytest_asyncio.fixture
async def wire(bare: Engine) -> AsyncIterator[RawConnection]:
    """A connection to the bare server."""
    async with connected(bare.port) as connection:
        yield connection


@pytest_asyncio.fixture
async def api(cluster: Engine) -> AsyncIterator[RawConnection]:
    """A connection to the `cluster` that the test's module or folder defines."""
    async with connected(cluster.port) as connection:
        yield connection


@pytest_asyncio.fixture
async def hook() -> AsyncIterator[WebhookServer]:
    async with WebhookServer().serving() as serving:
        yield serving


@pytest.fixture
def allow_invalid_sim_annotations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a test write the annotations that otherwise come only from a store or a snapshot."""
    plugin = "kube32_sim.apiserver.admission.plugins.sim_annotations"
    monkeypatch.setattr(f"{plugin}.find_annotation_problem", lambda kind, name, text: None)
