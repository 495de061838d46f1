"""Test that the SQLite store rolls back failed commits, reports them and recovers."""

import asyncio
import sqlite3
from pathlib import Path

import pytest

from kube32_sim.storage.interface import CompactedError, KeyNotFoundError, StoreUnavailableError
from kube32_sim.storage.objects import Event, Heartbeat
from kube32_sim.storage.sqlite import journal
from tests.support.objects import stored_config_map, with_metadata
from tests.support.stores import check_consistency, dump_store, retained_events
from tests.support.waiting import eventually
from tests.unit.storage.sqlite.helpers import assert_survives_reopening, open_store

MAPS, LEASES = ("", "configmaps"), ("coordination.k8s.io", "leases")
FIRST, SECOND, THIRD = (f"2026-01-01T00:00:0{number}.000000Z" for number in (0, 5, 9))


def summarize(events: list[Event]) -> list[tuple[str, str, int]]:
    return [(event.type, event.stored.name, event.revision) for event in events]


class StoreHarness:
    """A store whose disk can be filled on demand."""

    def __init__(self, path: Path, **history: int) -> None:
        self.path, self.history = path, history
        self.store = open_store(path, **history)
        self.events: list[Event] = []
        self.durable_events: list[Event] = []
        self.store.subscribe(self.events.append, None, [LEASES])
        self.store.subscribe(self.durable_events.append, None, [LEASES], durable_only=True)

    async def fill_disk(self) -> None:
        """Commit the pending writes, and then keep the file from growing."""
        await self.store.wait_until_durable(self.store.revision)
        database = self.store.journal._file.database
        pages = database.execute("PRAGMA page_count").fetchone()[0]
        database.execute(f"PRAGMA max_page_count = {pages}")

    async def free_disk(self) -> None:
        self.store.journal._file.database.execute("PRAGMA max_page_count = 1000000")
        await self.wait_until_recovered()

    async def create(self, name: str, size: int = 0) -> int:
        body = with_metadata(stored_config_map(name, room="x" * size), ownerReferences=[{"uid": "owner"}])
        change = await self.store.create(MAPS, f"a/{name}", body)
        return change.stored.revision

    async def change(self, name: str, size: int = 0, **data: str) -> int:
        body = with_metadata(stored_config_map(name, **data, room="x" * size), ownerReferences=[{"uid": "owner"}])
        change = await self.store.update(MAPS, f"a/{name}", lambda stored: body)
        return change.stored.revision

    async def assert_rolled_back(self, revision: int) -> None:
        with pytest.raises(StoreUnavailableError):
            await self.store.wait_until_durable(revision)

    async def wait_until_recovered(self) -> None:
        await eventually(lambda: not self.store.journal.health_error, "the store can be written again")


@pytest.fixture(autouse=True)
def retry_quickly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.05)


@pytest.fixture
def harness(tmp_path: Path) -> StoreHarness:
    return StoreHarness(tmp_path / "store")


async def test_failed_commit_rolls_back_writes_and_notifies_listeners(harness: StoreHarness) -> None:
    for name in ("stays", "changes", "goes"):
        await harness.create(name)
    await harness.fill_disk()
    before = dump_store(harness.store)
    harness.events.clear()
    last = harness.store.revision
    revisions = [
        await harness.create("new", 1 << 20),
        await harness.change("changes", more="data"),
        await harness.change("new"),
    ]
    await harness.store.delete(MAPS, "a/goes", lambda stored: None)
    revisions.append(harness.store.revision)
    waiting = [asyncio.ensure_future(harness.store.wait_until_durable(revision)) for revision in (*revisions, last)]
    results = await asyncio.gather(*waiting, return_exceptions=True)
    for result in results[:-1]:
        assert isinstance(result, StoreUnavailableError)
        assert "database or disk is full" in result.message
        assert str(harness.path) in result.message
    assert results[-1] is None
    assert dump_store(harness.store) == before
    assert summarize(harness.events) == [
        *[("ADDED", "new", last + 1), ("MODIFIED", "changes", last + 2), ("MODIFIED", "new", last + 3)],
        *[("DELETED", "goes", last + 4)],
        *[("ADDED", "goes", last), ("MODIFIED", "new", last + 1), ("MODIFIED", "changes", last - 1)],
        *[("DELETED", "new", last + 1)],
    ]
    assert summarize(harness.durable_events) == [
        ("ADDED", name, last - 2 + i) for i, name in enumerate(("stays", "changes", "goes"))
    ]
    with pytest.raises(CompactedError):  # a watch cannot resume from a rolled-back revision
        harness.store.list_events_since(MAPS, last + 2)
    await assert_survives_reopening(harness.store, harness.path, **harness.history)


async def test_full_disk_rejects_writes_but_serves_reads_until_recovery(harness: StoreHarness) -> None:
    await harness.create("there")
    await harness.fill_disk()
    rolled_back = await harness.create("large", 1 << 20)
    await harness.assert_rolled_back(rolled_back)
    event_count = len(harness.events)
    for write in (
        harness.create("small"),
        harness.change("there", a="b"),
        harness.store.delete(MAPS, "a/there", lambda _: None),
    ):
        with pytest.raises(StoreUnavailableError, match="database or disk is full"):
            await write
    with pytest.raises(StoreUnavailableError):
        await harness.store.get_or_create_private("key", lambda: b"secret")
    with pytest.raises(StoreUnavailableError):
        await harness.store.persist_time(0)
    assert len(harness.events) == event_count
    await harness.store.wait_until_durable(harness.store.revision)
    assert [stored.name for stored in harness.store.list(MAPS)] == ["there"]
    await harness.free_disk()
    later = await harness.create("small")
    assert later > rolled_back  # revisions are not reused
    await harness.store.wait_until_durable(later)
    assert harness.store.durable_revision == later
    await harness.assert_rolled_back(rolled_back)  # the rolled-back write stays failed after recovery
    assert await harness.store.get_or_create_private("key", lambda: b"secret") == b"secret"
    before = dump_store(harness.store)
    await harness.store.close()
    reopened = open_store(harness.path)
    assert dump_store(reopened) == before
    assert await reopened.get_or_create_private("key", lambda: b"another") == b"secret"
    await reopened.close()


async def test_failed_commit_rolls_back_heartbeats_and_invalidates_writer(harness: StoreHarness) -> None:
    lease = {
        "metadata": {"name": "n", "namespace": "x", "uid": "lease"},
        "spec": {"holderIdentity": "n", "renewTime": FIRST},
    }
    created = (await harness.store.create(LEASES, "x/n", lease)).stored
    writer = harness.store.create_heartbeat_writer(LEASES, "x/n", created.revision, Heartbeat("renewTime", FIRST))
    assert writer is not None
    assert writer.beat(SECOND)
    await harness.store.wait_until_durable(writer.revision)
    before, durable_revision = dump_store(harness.store), writer.revision
    await harness.fill_disk()
    await harness.create("large", 1 << 20)
    assert writer.beat(THIRD)
    await harness.assert_rolled_back(writer.revision)
    assert dump_store(harness.store) == before
    assert [event.heartbeat for event in harness.events if event.heartbeat] == [SECOND, THIRD, SECOND]
    assert not writer.beat(THIRD)
    assert harness.store.create_heartbeat_writer(LEASES, "x/n", durable_revision, Heartbeat("renewTime", FIRST)) is None
    new_writer = harness.store.create_heartbeat_writer(LEASES, "x/n", durable_revision, Heartbeat("renewTime", SECOND))
    assert new_writer is not None
    assert not new_writer.beat(THIRD)
    await harness.free_disk()
    assert new_writer.beat(THIRD)
    await harness.store.wait_until_durable(new_writer.revision)
    check_consistency(harness.store)
    await assert_survives_reopening(harness.store, harness.path, **harness.history)


async def test_rollback_restores_object_after_history_was_trimmed(tmp_path: Path) -> None:
    harness = StoreHarness(tmp_path / "store", history_events=2)
    await harness.create("a")
    await harness.fill_disk()
    for number in range(6):
        await harness.change("a", 1 << 18, number=str(number))
    await harness.assert_rolled_back(harness.store.revision)
    check_consistency(harness.store)
    assert harness.store.list(MAPS)[0].get_object()["data"] == {"room": ""}
    assert harness.store.list_events_since(MAPS, harness.store.revision) == []
    await harness.free_disk()
    for number in range(6):
        await harness.change("a", number=str(number))
    await harness.store.wait_until_durable(harness.store.revision)
    await assert_survives_reopening(harness.store, harness.path, **harness.history)


async def test_pending_writes_are_bounded(harness: StoreHarness, monkeypatch) -> None:
    monkeypatch.setattr(journal, "MAX_PENDING_WRITES", 10)
    for number in range(100):
        await harness.create(f"m{number}")  # never yields to the event loop
        assert len(harness.store.journal._next.written) <= 11
    assert len(harness.durable_events) >= 70
    await harness.store.close()
    assert len(harness.durable_events) == 100


async def test_throttled_writer_fails_when_disk_fills(harness: StoreHarness, monkeypatch) -> None:
    monkeypatch.setattr(journal, "MAX_PENDING_WRITES", 10)
    await harness.create("first")
    await harness.fill_disk()

    async def write_many() -> None:
        for number in range(100):
            await harness.create(f"m{number}", 1 << 16)

    with pytest.raises(StoreUnavailableError):
        await write_many()
    check_consistency(harness.store)
    assert [stored.name for stored in harness.store.list(MAPS)] == ["first"]
    await harness.store.close()


async def test_closed_store_rejects_writes(harness: StoreHarness) -> None:
    await harness.create("a")
    await harness.store.close()
    with pytest.raises(StoreUnavailableError, match="closed"):
        await harness.create("b")
    with pytest.raises(StoreUnavailableError, match="closed"):
        await harness.store.update(MAPS, "a/none", lambda stored: None)
    await harness.store.close()


async def test_cancelled_durability_wait_does_not_affect_other_waiters(harness: StoreHarness) -> None:
    revision = await harness.create("a")
    cancelled = asyncio.ensure_future(harness.store.wait_until_durable(revision))
    waiter = asyncio.ensure_future(harness.store.wait_until_durable(revision))
    await asyncio.sleep(0)
    cancelled.cancel()
    await waiter
    with pytest.raises(KeyNotFoundError):
        await harness.store.update(MAPS, "a/none", lambda stored: None)
    await harness.store.close()


async def test_atomic_block_is_persisted_completely_or_not_at_all(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(journal, "MAX_PENDING_WRITES", 10)
    harness = StoreHarness(tmp_path / "store", history_events=20)
    await harness.create("first")
    await harness.fill_disk()
    before = dump_store(harness.store)
    with harness.store.atomic():
        for number in range(100):
            await harness.create(f"m{number}", 1 << 16)
    last = harness.store.revision
    await harness.assert_rolled_back(last)
    assert dump_store(harness.store)["objects"] == before["objects"]
    await harness.free_disk()
    with harness.store.atomic():
        for number in range(100):
            await harness.create(f"m{number}", 1 << 16)
        assert not harness.durable_events[1:]
    await harness.store.wait_until_durable(harness.store.revision)
    await assert_survives_reopening(harness.store, harness.path, **harness.history)


async def test_earlier_commit_failure_aborts_open_atomic_block(harness: StoreHarness, monkeypatch) -> None:
    def full() -> None:
        raise sqlite3.OperationalError("full")

    await harness.create("first")
    await harness.store.wait_until_durable(harness.store.revision)
    with monkeypatch.context() as broken:
        broken.setattr(harness.store.journal._file, "commit", full)
        revision = await harness.create("lost")
        await asyncio.sleep(0)
    assert harness.store.journal._in_flight is not None
    with pytest.raises(StoreUnavailableError), harness.store.atomic():  # noqa: PT012 - leaving the block raises too
        await harness.assert_rolled_back(revision)
        await harness.wait_until_recovered()
        with pytest.raises(StoreUnavailableError):
            await harness.create("part")
    await harness.create("later")
    assert [stored.name for stored in harness.store.list(MAPS)] == ["first", "later"]
    await harness.store.close()


async def test_private_value_is_returned_only_once_durable(harness: StoreHarness) -> None:
    await harness.fill_disk()
    await harness.create("large", 1 << 20)
    requests = [asyncio.ensure_future(harness.store.get_or_create_private("key", lambda: b"lost")) for _ in range(2)]
    results = await asyncio.gather(*requests, return_exceptions=True)
    assert [type(result) for result in results] == [StoreUnavailableError, StoreUnavailableError]
    await harness.free_disk()
    first, second = (
        asyncio.ensure_future(harness.store.get_or_create_private("key", lambda: b"secret")) for _ in range(2)
    )
    await asyncio.wait([second], return_when=asyncio.FIRST_COMPLETED)
    assert harness.store.journal._file.read_private() == {"key": b"secret"}
    assert (await first, await second) == (b"secret", b"secret")
    await harness.store.close()


async def test_watch_resumes_after_compaction_to_rolled_back_revision(harness: StoreHarness) -> None:
    await harness.create("a")
    await harness.fill_disk()
    rolled_back = await harness.create("large", 1 << 20)
    await harness.assert_rolled_back(rolled_back)
    await harness.free_disk()
    await harness.create("b")
    harness.store.compact(rolled_back)
    assert [event.stored.name for event in retained_events(harness.store, MAPS)] == ["b"]
    await harness.store.close()
