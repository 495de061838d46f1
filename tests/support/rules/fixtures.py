"""Fixtures that provide the cluster environment for the rule tests. tests/integration/conftest.py imports them.

Use `env`, or `make_env` for custom options. Tests marked `all_environments` run twice: on a virtual clock and against
real processes.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.cluster.engine import Engine
from tests.support.boards import with_equal_boards
from tests.support.rules.environment import ClusterEnv, MakeEnv, Timings, VirtualEnv
from tests.support.rules.processes import Servers, process_env


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "make_env" in metafunc.fixturenames and metafunc.definition.get_closest_marker("all_environments"):
        metafunc.parametrize("make_env", ["virtual", pytest.param("processes", marks=pytest.mark.slow)], indirect=True)


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    servers = Servers(tmp_path_factory.mktemp("rules"))
    yield servers
    servers.stop()


@pytest.fixture
def env_defaults() -> dict[str, Any]:
    """Return the default options of `make_env`. A folder overrides this fixture to select its profile."""
    return {}


@pytest_asyncio.fixture
async def make_env(request: pytest.FixtureRequest, env_defaults: dict[str, Any]) -> AsyncIterator[MakeEnv]:
    """Yield a factory that creates an environment from `ServeOptions` fields."""
    in_processes = getattr(request, "param", "virtual") == "processes"
    servers: Servers | None = request.getfixturevalue("servers") if in_processes else None
    async with AsyncExitStack() as stack:

        async def make(**options: Any) -> ClusterEnv:
            options = env_defaults | options
            if servers is not None:
                return await stack.enter_async_context(process_env(servers, options))
            return await _virtual_env(stack, options)

        yield make


async def _virtual_env(stack: AsyncExitStack, options: dict[str, Any]) -> VirtualEnv:
    cluster = await stack.enter_async_context(Engine(clock="virtual", **with_equal_boards(options)))
    effective = cluster.options
    timings = Timings(
        lease=round(effective.node_timeouts[0])
        if effective.profile == "kubernetes"
        else effective.heartbeat.lease_seconds,
        eviction=max(0.0, effective.node_timeouts[1] - effective.node_timeouts[0]),
        toleration=effective.default_toleration_seconds,
        reconcile=effective.reconcile_interval,
        lease_check=effective.lease_check_interval,
    )
    return VirtualEnv(cluster, timings)


@pytest_asyncio.fixture
async def env(make_env: MakeEnv) -> ClusterEnv:
    """Create an environment with two nodes and all controllers."""
    return await make_env()
