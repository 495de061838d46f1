"""Open and reopen SQLite stores."""

from pathlib import Path

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.stores import dump_store


def open_store(path: Path, **history: int) -> SqliteStore:
    return SqliteStore(path, build_builtin_table(), VirtualClock(), **history)


async def assert_survives_reopening(store: SqliteStore, path: Path, **history: int) -> None:
    """Close the store, and assert that its file has the same objects and history."""
    before = dump_store(store)
    await store.close()
    reopened = open_store(path, **history)
    assert dump_store(reopened) == before
    await reopened.close()
