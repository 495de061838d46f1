"""Fixtures that provide the cluster environment for the rule tests.

Use `world`, or `make_world` for custom options. Tests marked `everywhere` run twice: on a virtual clock and against
real processes.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.cluster.cluster import Cluster
from tests.integration.rules.processes import Servers, process_world
from tests.integration.rules.world import MakeWorld, Timings, VirtualWorld, World


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "make_world" in metafunc.fixturenames and metafunc.definition.get_closest_marker("everywhere"):
        metafunc.parametrize(
            "make_world", ["virtual", pytest.param("processes", marks=pytest.mark.slow)], indirect=True
        )


@pytest.fixture(scope="session")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    servers = Servers(tmp_path_factory.mktemp("rules"))
    yield servers
    servers.stop()


@pytest_asyncio.fixture
async def make_world(request: pytest.FixtureRequest) -> AsyncIterator[MakeWorld]:
    """Yield a factory that creates an environment from `ServeOptions` fields."""
    in_processes = getattr(request, "param", "virtual") == "processes"
    servers: Servers | None = request.getfixturevalue("servers") if in_processes else None
    async with AsyncExitStack() as stack:

        async def make(**options: Any) -> World:
            if servers is not None:
                return await stack.enter_async_context(process_world(servers, options))
            return await _virtual_world(stack, options)

        yield make


async def _virtual_world(stack: AsyncExitStack, options: dict[str, Any]) -> VirtualWorld:
    cluster = await stack.enter_async_context(Cluster(clock="virtual", **options))
    effective = cluster.options
    timings = Timings(
        lease=effective.not_ready_timeout or 15.0,
        eviction=effective.eviction_timeout,
        toleration=effective.default_toleration_seconds,
        reconcile=effective.reconcile_interval,
        lease_check=effective.lease_check_interval,
    )
    return VirtualWorld(cluster, timings)


@pytest_asyncio.fixture
async def world(make_world: MakeWorld) -> World:
    """Create an environment with two nodes and all controllers."""
    return await make_world()
