"""Run the same store tests against the memory and SQLite backends."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.stores import MakeStore, dump_store


@pytest.fixture(params=["memory", "sqlite"])
async def make_store(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[MakeStore]:
    """Yield a store factory. On teardown, SQLite stores are reopened and must have the same state."""
    opened: list[tuple[Path, SqliteStore, Clock, dict[str, int]]] = []

    def make(clock: Clock | None = None, **history: int) -> MemoryStore:
        clock = clock or VirtualClock()
        if request.param == "memory":
            return MemoryStore(build_builtin_table(), clock, **history)
        path = tmp_path / f"store-{len(opened)}"
        store = SqliteStore(path, build_builtin_table(), clock, **history)
        opened.append((path, store, clock, history))
        return store

    yield make
    for path, store, clock, history in opened:
        before = dump_store(store)
        await store.close()
        reopened = SqliteStore(path, build_builtin_table(), clock, **history)
        assert dump_store(reopened) == before
        await reopened.close()
