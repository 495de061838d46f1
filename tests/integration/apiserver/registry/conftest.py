"""In-process cluster fixtures with a virtual clock and no workload controllers."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.sqlite import journal
from tests.support.apiserver import bare_cluster
from tests.support.stores import check_consistency


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A bare API server."""
    async with bare_cluster(clock="virtual") as started:
        yield started
        check_consistency(started.store)


@pytest_asyncio.fixture
async def scheduling() -> AsyncIterator[Engine]:
    """A cluster that runs only the scheduler."""
    async with Engine(nodes=0, controllers="scheduler", clock="virtual") as started:
        yield started
        check_consistency(started.store)


@pytest.fixture
def sqlite_url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The `store` option for a SQLite file that is retried soon after a failed write."""
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.02)
    return f"sqlite:{tmp_path / 'store'}"
