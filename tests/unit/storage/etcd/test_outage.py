"""Errors and recovery of the store when etcd is down, hangs, compacts its history or loses data."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest
import pytest_asyncio
from aetcd import rpc

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.etcd import requests, watcher
from kube32_sim.storage.etcd.connection import EtcdConnection
from kube32_sim.storage.etcd.store import EtcdStore
from kube32_sim.storage.interface import CompactedError, StoreError, StoreUnavailableError
from tests.support.etcd import Etcd, Stores, running_etcd, stores_on
from tests.support.objects import stored_config_map
from tests.support.store_model import MAPS
from tests.support.stores import check_consistency, create_map, retained_events
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.unit.storage.etcd.helpers import increment_counter


@pytest.fixture
def own_etcd(tmp_path: Path) -> Iterator[Etcd]:
    """Start a dedicated etcd that the test may kill or pause."""
    with running_etcd(tmp_path) as running:
        yield running


@pytest_asyncio.fixture
async def stores(own_etcd: Etcd) -> AsyncIterator[Stores]:
    async with stores_on(own_etcd) as opened:
        yield opened


async def test_outage_fails_writes_serves_reads_and_recovers(
    stores: Stores, store: EtcdStore, other: EtcdStore, own_etcd: Etcd
) -> None:
    await create_map(store, "x")
    await stores.wait_until_all_synced()
    last = store.revision
    own_etcd.kill()
    await eventually(lambda: store.health_error and other.health_error, "both stores are unhealthy")
    message = f"etcd at 127.0.0.1:{own_etcd.port} cannot be reached: "
    await eventually(lambda: store.health_error == f"{message}connection refused", "the error omits gRPC details")
    with pytest.raises(StoreUnavailableError, match=message) as caught:
        await create_map(store, "y")
    assert "may or may not" not in caught.value.message
    with pytest.raises(StoreUnavailableError, match=message):
        await store.update(MAPS, "a/x", lambda current: None)
    assert store.get(MAPS, "a/x") is not None
    assert store.list_events_since(MAPS, last - 1)[-1].stored.key == "a/x"
    own_etcd.start()
    await eventually(lambda: not (store.health_error or other.health_error), "both stores recover")
    await create_map(store, "y")
    await other.update(MAPS, "a/x", increment_counter)
    await stores.wait_until_all_synced()
    for replica in (store, other):
        check_consistency(replica)
        assert [e.stored.key for e in replica.list_events_since(MAPS, last)] == ["a/y", "a/x"]


async def test_restarted_watch_delivers_missed_writes(stores: Stores, store: EtcdStore, other: EtcdStore) -> None:
    await store._watcher.stop()
    for number in range(10):
        await create_map(other, str(number))
    store._watcher.start()
    await stores.wait_until_all_synced()
    assert [e.stored.key for e in retained_events(store, MAPS)] == [f"a/{n}" for n in range(10)]


async def test_writes_are_not_sent_to_unresponsive_etcd(
    stores: Stores, own_etcd: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watcher, "PROBE_INTERVAL", 0.1)
    store = await stores.open()
    own_etcd.pause()
    try:
        await eventually(lambda: store.connection_error, "the hang is detected")
        with pytest.raises(StoreUnavailableError, match=r"^nothing was written: "):
            await create_map(store, "refused")
        monkeypatch.setattr("kube32_sim.storage.etcd.store.RECONNECT_TIMEOUT", WAIT_TIMEOUT)
        pending = asyncio.create_task(create_map(store, "waited"))
        await asyncio.sleep(0)
    finally:
        own_etcd.resume()
    await pending
    assert [stored.name for stored in store.list(MAPS)] == ["waited"]
    assert not store._watcher._reconnect_waiters


async def test_write_timeout_reports_unknown_outcome(store: EtcdStore, own_etcd: Etcd) -> None:
    store._etcd.timeout = 0.3
    own_etcd.pause()
    try:
        with pytest.raises(StoreUnavailableError, match=r"no response within 0\.3 s; the write may or may not have"):
            await create_map(store, "x")
        with pytest.raises(StoreUnavailableError, match=r"no response within 0\.3 s$"):
            await store.get_or_create_private("key", bytes)
    finally:
        own_etcd.resume()
    store._etcd.timeout = WAIT_TIMEOUT
    await create_map(store, "y")
    check_consistency(store)


async def test_hanging_etcd_is_detected_without_writes(
    stores: Stores, own_etcd: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watcher, "PROBE_INTERVAL", 0.1)
    store = await stores.open()
    store._etcd.timeout = NEVER  # Only the progress requests may detect the hang.
    responses: list = []
    monkeypatch.setattr(store._watcher, "_on_response", responses.append)
    await eventually(lambda: len(responses) > 4 and not store.health_error, "etcd responds to progress requests")
    own_etcd.pause()
    try:
        await eventually(lambda: store.health_error, "the hang is detected")
        assert store.health_error == f"cannot watch etcd at 127.0.0.1:{own_etcd.port}: no response before the timeout"
    finally:
        own_etcd.resume()
    await eventually(lambda: not store.health_error, "the watch recovers")


async def test_blocked_progress_request_is_detected(stores: Stores, monkeypatch: pytest.MonkeyPatch) -> None:
    async def stuck(stream: object) -> None:
        await asyncio.get_running_loop().create_future()

    store = await stores.open()
    monkeypatch.setattr(watcher, "PROBE_INTERVAL", 0.1)
    with monkeypatch.context() as patched:
        patched.setattr(watcher, "_request_progress", stuck)
        await eventually(lambda: ": no response" in store.health_error, "the hang is detected")
    await eventually(lambda: not store.health_error, "the watch recovers")


async def test_compacted_missed_history_is_replayed_as_diff(stores: Stores, store: EtcdStore, other: EtcdStore) -> None:
    for name in ("stays", "changes", "goes", "comes-again"):
        await create_map(store, name)
    await stores.wait_until_all_synced()
    since = store.revision
    received: list = []
    store.subscribe(lambda event: received.append((event.type, event.stored.name, event.revision)))
    await store._watcher.stop()
    await other.update(MAPS, "a/changes", increment_counter)
    await other.update(MAPS, "a/changes", increment_counter)
    await other.delete(MAPS, "a/goes", lambda _: None)
    await other.delete(MAPS, "a/comes-again", lambda _: None)
    await create_map(other, "comes-again", again="yes")
    await create_map(other, "new")
    await other._etcd.compact(other.revision)
    store._watcher.start()
    await eventually(lambda: store.get(MAPS, "a/new"), "the store catches up")
    check_consistency(store)
    assert [s.raw for s in store.list(MAPS)] == [s.raw for s in other.list(MAPS)]
    changes = [(kind, name) for kind, name, _ in received]
    assert sorted(changes) == sorted([
        ("MODIFIED", "changes"), ("DELETED", "goes"), ("DELETED", "comes-again"), ("ADDED", "comes-again"),
        ("ADDED", "new"),
    ])  # fmt: skip
    assert changes.index(("DELETED", "comes-again")) < changes.index(("ADDED", "comes-again"))
    revisions = [revision for _, _, revision in received]
    assert revisions == sorted(set(revisions))
    assert revisions[0] > since
    with pytest.raises(CompactedError):
        store.list_events_since(MAPS, since)
    await eventually(lambda: not store.health_error, "the watch recovers")
    assert (await store.update(MAPS, "a/new", increment_counter)).changed


async def test_deletion_at_the_compacted_revision_is_not_missed(
    stores: Stores, store: EtcdStore, other: EtcdStore
) -> None:
    await create_map(store, "goes")
    await stores.wait_until_all_synced()
    await store._watcher.stop()
    await other.delete(MAPS, "a/goes", lambda _: None)
    compaction = rpc.CompactionRequest(revision=other.revision)
    compaction.physical = True  # Wait until etcd has really dropped the deletion.
    await other._etcd._call("Compact", compaction)
    await create_map(other, "later")
    store._watcher.start()
    await eventually(lambda: store.get(MAPS, "a/later"), "the store catches up")
    assert store.get(MAPS, "a/goes") is None


async def test_watch_starts_at_a_revision_that_etcd_has_reached(
    store: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise, etcd 3.6 ignores the progress requests by which an idle server tells that it is alive."""
    await create_map(store, "x")
    await store._watcher.stop()
    build = Mock(wraps=requests.build_watch_request)
    monkeypatch.setattr(requests, "build_watch_request", build)
    store._watcher.start()
    assert await store._watcher.wait_for_reconnect(WAIT_TIMEOUT)
    build.assert_called_once_with(store.keys.root, store.keys.end, store.revision)


async def test_consistent_reads_work_while_etcd_is_over_its_quota(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # etcd refuses a write that would not fit, and can thus stay below its quota. But it grows by whole pages, so it
    # does reach a quota that is a multiple of the page size, if each write is smaller than a page.
    monkeypatch.setenv("ETCD_QUOTA_BACKEND_BYTES", "65536")
    with running_etcd(tmp_path) as etcd:
        async with stores_on(etcd) as stores:
            writer, reader = await stores.open(), await stores.open()
            names = map(str, count())

            async def is_full() -> bool:
                try:
                    await create_map(writer, next(names), text="x" * 2000)
                except StoreUnavailableError as error:
                    return "database space exceeded" in error.message
                return False

            async def refuses_read_only_transactions() -> bool:
                try:
                    await reader._etcd.run_retryable_txn(requests.Transaction().get(reader.keys.head).message)
                except StoreUnavailableError:
                    return True
                return False

            await eventually(is_full, "etcd is full")
            await eventually(refuses_read_only_transactions, "etcd has counted its last write")
            await writer.catch_up()
            await reader.catch_up()
            assert reader.count(MAPS) == writer.count(MAPS) > 0


async def test_history_is_compacted_periodically(stores: Stores) -> None:
    store = await stores.open(compaction=0.05)
    await create_map(store, "x")
    first = store.revision
    await store.update(MAPS, "a/x", increment_counter)

    async def is_compacted() -> bool:
        try:
            await store._etcd.get_range(requests.build_page_request(store.keys.root, store.keys.end, first, 1))
        except StoreUnavailableError as error:
            return "compacted" in error.message
        return False

    await eventually(is_compacted, "the history is compacted")
    assert store.list_events_since(MAPS, first), "local history is retained"


async def test_history_of_another_program_is_not_compacted(
    stores: Stores, other: EtcdStore, caplog: pytest.LogCaptureFixture
) -> None:
    first = await other._etcd.run_txn(requests.Transaction().put(b"/zoo/setting", b"old").message)
    await other._etcd.run_txn(requests.Transaction().put(b"/zoo/setting", b"new").message)
    await stores.open(compaction=0.05)
    await eventually(lambda: "another program's key /zoo/setting" in caplog.text, "a compaction is skipped")
    history = await other._etcd.get_range(requests.build_page_request(b"/zoo/", b"/zoo0", first.header.revision, 1))
    assert history.kvs[0].value == b"old"


async def test_watcher_detects_etcd_data_loss(store: EtcdStore, own_etcd: Etcd) -> None:
    for number in range(5):
        await create_map(store, str(number))
    own_etcd.kill()
    shutil.rmtree(own_etcd.directory / "data")
    own_etcd.start()
    await eventually(lambda: "etcd has lost data: " in store.health_error, "data loss is detected")
    assert store.count(MAPS) == 5


async def test_store_fails_over_to_next_endpoint(own_etcd: Etcd) -> None:
    endpoints = [("127.0.0.1", 1), own_etcd.endpoint]
    store = await EtcdStore.open(build_builtin_table(), RealClock(), endpoints, "/x")
    try:
        await create_map(store, "x")
        await create_map(store, "y")
        await eventually(lambda: not store.health_error, "the watch is established")
    finally:
        await store.close()


async def test_concurrent_failures_of_one_endpoint_fail_over_once(own_etcd: Etcd) -> None:
    connection = EtcdConnection([("127.0.0.1", 1), own_etcd.endpoint], timeout=WAIT_TIMEOUT)
    connection.open()
    try:
        await asyncio.gather(*(connection.get_range(requests.build_key_request(b"x")) for _ in range(2)))
        assert connection.current == 1
    finally:
        await connection.close()


async def test_request_after_close_reports_an_unavailable_store() -> None:
    connection = EtcdConnection([("127.0.0.1", 1)])
    connection.open()
    await connection.close()
    with pytest.raises(StoreUnavailableError, match="closed"):
        await connection.get_range(requests.build_key_request(b"x"))


async def test_open_fails_if_no_endpoint_is_reachable(tmp_path: Path) -> None:
    with pytest.raises(StoreError, match=r"--store: etcd at 127\.0\.0\.1:1, \[::1\]:1 cannot be reached: "):
        await EtcdStore.open(build_builtin_table(), RealClock(), [("127.0.0.1", 1), ("::1", 1)], "/x")


async def test_open_reports_dns_failure() -> None:
    with pytest.raises(StoreError) as caught:
        await EtcdStore.open(build_builtin_table(), RealClock(), [("nowhere.invalid", 2379)], "/x")
    assert str(caught.value) == "--store: etcd at nowhere.invalid:2379 cannot be reached: DNS resolution failed"


@pytest.mark.slow
async def test_writes_are_rejected_after_etcd_data_loss(stores: Stores, store: EtcdStore, own_etcd: Etcd) -> None:
    for number in range(5):
        await create_map(store, str(number))
    await store._watcher.stop()  # so that a write is the first to detect the loss
    own_etcd.kill()
    shutil.rmtree(own_etcd.directory / "data")
    own_etcd.start()

    async def write_error() -> str:
        with pytest.raises(StoreUnavailableError) as caught:
            await create_map(store, "new")
        return caught.value.message

    message = "has lost data that this server read earlier (nothing was written); restart kube32-sim"
    assert message in await write_error()
    fresh = await stores.open()
    assert fresh.count(MAPS) == 0
    for number in range(store.revision):  # Advance etcd beyond its previous revision.
        await fresh.create(MAPS, f"b/{number}", stored_config_map(str(number)))
    assert message in await write_error()
    store._watcher.start()
    await eventually(lambda: "cluster is missing or changed" in store.health_error, "data loss is detected")
    assert await write_error() == f"nothing was written: {store.health_error}"
    assert store.health_error.endswith("is missing or changed; restart kube32-sim")
    assert {stored.namespace for stored in store.list(MAPS)} == {"a"}, "the new data is not synced"
