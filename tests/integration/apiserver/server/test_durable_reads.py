"""With SQLite storage, bookmarks and lists never expose a write before it is durable."""

import asyncio
import sqlite3
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apiserver.endpoints.watch import BOOKMARK_SECONDS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.sqlite import journal
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.apiserver import bare_cluster
from tests.support.loop_time import skip_time
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.wire import connected

MAPS = ("", "configmaps")
PATH = "/api/v1/namespaces/default/configmaps"


class BlockedDisk:
    """Blocks a store's commits until `unblock` is called. If `fails` is set, the next commit fails."""

    def __init__(self, store: SqliteStore) -> None:
        self._unblocked, self.fails = threading.Event(), False
        self._commit = store.journal._file.commit
        store.journal._file.commit = self._wait_and_commit  # type: ignore[method-assign]

    def unblock(self) -> None:
        self._unblocked.set()

    def _wait_and_commit(self) -> None:
        self._unblocked.wait(WAIT_TIMEOUT)
        if self.fails:
            self.fails = False
            raise sqlite3.OperationalError("disk is full")
        self._commit()


@pytest.fixture
async def pending_write(tmp_path: Path) -> AsyncIterator[tuple[Engine, SqliteStore, BlockedDisk]]:
    """Start a cluster in which the creation of ConfigMap `a` is not yet durable."""
    async with bare_cluster(store=f"sqlite:{tmp_path / 'store'}") as cluster:
        store = cluster.store
        assert isinstance(store, SqliteStore)
        await store.wait_until_durable(store.revision)
        disk = BlockedDisk(store)
        await store.create(MAPS, "default/a", {"metadata": {"name": "a", "namespace": "default", "uid": "u"}})
        assert store.revision > store.durable_revision
        yield cluster, store, disk
        disk.unblock()


async def test_bookmark_excludes_write_that_is_not_durable(
    pending_write: tuple[Engine, SqliteStore, BlockedDisk],
) -> None:
    cluster, store, disk = pending_write
    since = store.durable_revision
    async with connected(cluster.port) as wire:
        query = f"watch=true&resourceVersion={since}&allowWatchBookmarks=true&timeoutSeconds={NEVER}"
        events = await wire.watch(f"{PATH}?{query}")
        await skip_time(BOOKMARK_SECONDS)
        first = await anext(events)
        disk.unblock()
        second = await anext(events)
    assert (first["type"], int(first["object"]["metadata"]["resourceVersion"])) == ("BOOKMARK", since)
    assert (second["type"], second["object"]["metadata"]["name"]) == ("ADDED", "a")


async def test_list_is_retried_when_its_write_is_rolled_back(
    pending_write: tuple[Engine, SqliteStore, BlockedDisk], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.02)
    cluster, store, disk = pending_write
    disk.fails, rolled_back = True, store.revision
    async with connected(cluster.port) as wire, connected(cluster.port) as other:
        listing = asyncio.create_task(wire("GET", PATH))
        exact = asyncio.create_task(other("GET", f"{PATH}?resourceVersion={rolled_back}&resourceVersionMatch=Exact"))
        await eventually(lambda: store.journal._in_flight and len(store.journal._in_flight.waiters) == 2, "both wait")
        disk.unblock()
        listed, ahead = await listing, await exact
        assert (listed.status, listed.json()["items"]) == (200, [])
        assert (ahead.status, ahead.json()["reason"]) == (504, "Timeout")
        await eventually(lambda: not store.journal.health_error, "the store can be written again")
        change = await store.create(MAPS, "default/b", {"metadata": {"name": "b", "namespace": "default", "uid": "v"}})
        assert change.stored.revision > rolled_back
        expired = await wire("GET", f"{PATH}?resourceVersion={rolled_back}&resourceVersionMatch=Exact")
        assert (expired.status, expired.json()["reason"]) == (410, "Expired")
