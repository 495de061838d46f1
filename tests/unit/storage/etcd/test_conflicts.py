"""Races between a failed etcd transaction and the follow-up read that determines why it failed."""

from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from kube32_sim.storage.etcd.requests import Transaction
from kube32_sim.storage.etcd.store import EtcdStore
from kube32_sim.storage.fencing import LeadershipLostError, acquire_term, fence_writes
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    StoreUnavailableError,
    TransactionConflictError,
)
from tests.support.etcd import Stores, running_etcd, stores_on
from tests.support.objects import stored_config_map
from tests.support.store_model import MAPS
from tests.support.stores import check_consistency, create_map
from tests.support.waiting import WAIT_TIMEOUT
from tests.unit.storage.etcd.helpers import PausedWatch, await_after_resume, increment_counter


def before_conflict_read(
    store: EtcdStore, monkeypatch: pytest.MonkeyPatch, action: Callable[[], Awaitable[object]]
) -> list:
    """Run `action` once, just before the first follow-up read. Return the list of follow-up reads."""
    retryable_txn, reads = store._etcd.run_retryable_txn, []

    async def late(request: object) -> object:
        reads.append(request)
        if len(reads) == 1:
            await action()
        return await retryable_txn(request)

    monkeypatch.setattr(store._etcd, "run_retryable_txn", late)
    return reads


async def test_successful_write_needs_no_follow_up_read(store: EtcdStore, monkeypatch: pytest.MonkeyPatch) -> None:
    async def nothing() -> None: ...

    reads = before_conflict_read(store, monkeypatch, nothing)
    async with store.guard("seats"):
        await create_map(store, "x")
    await store.update(MAPS, "a/x", increment_counter)
    await store.delete(MAPS, "a/x", lambda current: None)
    assert not reads


async def test_create_is_retried_if_conflicting_key_was_deleted(
    stores: Stores, store: EtcdStore, other: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    paused = PausedWatch(other)
    await create_map(store, "x", by="one")
    reads = before_conflict_read(other, monkeypatch, lambda: store.delete(MAPS, "a/x", lambda current: None))
    change = await await_after_resume(paused, other.create(MAPS, "a/x", stored_config_map("x", by="other")))
    assert len(reads) == 1
    assert change.previous is None
    await stores.wait_until_all_synced()
    assert [s.get_object()["data"] for s in store.list(MAPS)] == [{"by": "other"}]
    check_consistency(store)
    check_consistency(other)


async def test_update_is_retried_if_key_was_recreated(
    stores: Stores, store: EtcdStore, other: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    await create_map(store, "x")
    await stores.wait_until_all_synced()
    paused = PausedWatch(other)
    await store.delete(MAPS, "a/x", lambda current: None)
    before_conflict_read(other, monkeypatch, lambda: create_map(store, "x", n="7"))
    change = await await_after_resume(paused, other.update(MAPS, "a/x", increment_counter))
    assert change.stored.get_object()["data"] == {"n": "8"}


async def test_guard_conflict_catches_up_with_later_guarded_write(
    store: EtcdStore, other: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    paused = PausedWatch(other)

    async def decide(name: str) -> None:
        async with store.guard("seats"):
            await create_map(store, name)

    await decide("first")
    before_conflict_read(other, monkeypatch, lambda: decide("second"))
    async with other.guard("seats"):
        with pytest.raises(TransactionConflictError):
            await await_after_resume(paused, create_map(other, "x"))
        assert [stored.name for stored in other.list(MAPS)] == ["first", "second"]
        await create_map(other, "x")


async def test_leadership_lost_before_follow_up_read_is_reported(
    stores: Stores, store: EtcdStore, other: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    with acquire_term("other-1"):
        await create_map(other, "lease")
    await stores.wait_until_all_synced()
    PausedWatch(other)
    await create_map(store, "x")

    async def lead() -> None:
        with acquire_term("one-2"):
            await store.update(MAPS, "a/lease", increment_counter)

    before_conflict_read(other, monkeypatch, lead)
    with fence_writes("other-1"), pytest.raises(LeadershipLostError, match="nothing was written"):
        await create_map(other, "x")


async def test_follow_up_read_timeout_reports_nothing_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with running_etcd(tmp_path) as own_etcd:
        async with stores_on(own_etcd) as stores:
            store, other = await stores.open(), await stores.open()
            await create_map(store, "x")
            await stores.wait_until_all_synced()
            PausedWatch(other)
            await store.update(MAPS, "a/x", increment_counter)
            await create_map(store, "y")

            async def hang() -> None:
                other._etcd.timeout = 0.2
                own_etcd.pause()

            for work in (
                lambda: create_map(other, "y"),
                lambda: other.update(MAPS, "a/x", increment_counter),
                lambda: other.delete(MAPS, "a/x", lambda current: None),
            ):
                with monkeypatch.context() as patched:
                    before_conflict_read(other, patched, hang)
                    try:
                        with pytest.raises(
                            StoreUnavailableError, match=r"no response within 0\.2 s; nothing was written$"
                        ):
                            await work()
                    finally:
                        own_etcd.resume()
                other._etcd.timeout = WAIT_TIMEOUT
                assert not other._pending
            assert store.get(MAPS, "a/x").get_object()["data"] == {"n": "1"}


async def test_write_to_etcd_with_other_origin_reports_data_loss(
    store: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    await store._watcher.stop()  # so that the write is the first to detect the change
    await store._etcd.run_txn(Transaction().put(store.keys.origin, b"another").message)

    async def delete_origin() -> None:
        await store._etcd.run_txn(Transaction().delete(store.keys.origin).message)

    for with_race in (False, True):
        if with_race:
            before_conflict_read(store, monkeypatch, delete_origin)
        with pytest.raises(StoreUnavailableError, match=r"has lost data .*\(nothing was written\); restart"):
            await create_map(store, "x")
    assert not store.count(MAPS)


async def test_stale_store_reports_key_exists_and_not_found_after_catching_up(
    store: EtcdStore, other: EtcdStore
) -> None:
    paused = PausedWatch(other)
    await create_map(store, "x")
    with pytest.raises(KeyExistsError):
        await await_after_resume(paused, create_map(other, "x"))
    paused = PausedWatch(other)
    await store.delete(MAPS, "a/x", lambda current: None)
    with pytest.raises(KeyNotFoundError):
        await await_after_resume(paused, other.update(MAPS, "a/x", increment_counter))
