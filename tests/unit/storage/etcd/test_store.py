"""Test the store against a real etcd, alone and with several replicas on one prefix."""

import asyncio
import random
import re
from contextlib import suppress

import pytest
from aetcd import rpc

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.etcd.requests import Transaction, build_key_request
from kube32_sim.storage.etcd.store import EtcdStore
from kube32_sim.storage.fencing import LeadershipLostError, acquire_term, fence_writes
from kube32_sim.storage.interface import (
    CompactedError,
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    StoreError,
    StoreUnavailableError,
    TransactionConflictError,
)
from tests.support.etcd import Etcd, Stores, stores_on
from tests.support.objects import stored_config_map
from tests.support.seeds import seeds
from tests.support.store_model import MAPS, PODS, Model, step
from tests.support.stores import check_consistency, create_map
from tests.support.waiting import eventually
from tests.unit.storage.etcd.helpers import PausedWatch, await_after_resume, increment_counter


def history(store, group_resource, since: int) -> list[tuple]:
    return [
        (e.revision, e.type, e.stored.raw, e.previous and e.previous.raw)
        for e in store.list_events_since(group_resource, since)
    ]


async def put_raw(store: EtcdStore, key: bytes, value: bytes) -> None:
    """Write to etcd as another program would."""
    await store._etcd.run_txn(Transaction().put(key, value).message)


@pytest.mark.parametrize("seed", seeds(range(4)))
async def test_writer_and_replica_match_reference_model(stores: Stores, seed: int) -> None:
    rng, model = random.Random(seed), Model()
    store, other = await stores.open(), await stores.open()
    await stores.wait_until_all_synced()
    first = store.revision
    model.remember(first)
    for _ in range(120):
        await step(rng, store, model)
    await stores.wait_until_all_synced()
    for replica in (store, other):
        check_consistency(replica)
        for group_resource in (PODS, MAPS):
            assert [s.copy() for s in replica.list(group_resource)] == model.listed(group_resource, "")
            for revision in rng.sample(sorted(model.past), 10):
                assert [s.copy() for s in replica.iter_at_revision(group_resource, "", revision)] == model.listed(
                    group_resource, "", revision
                )
    assert history(store, PODS, first) == history(other, PODS, first)
    late = await stores.open()
    check_consistency(late)
    assert [s.raw for s in late.list(PODS)] == [s.raw for s in store.list(PODS)]
    assert late.get_bucket(PODS).oldest_revision == late.revision


async def test_store_reads_its_own_writes(store: EtcdStore) -> None:
    for number in range(50):
        stored = await create_map(store, str(number))
        assert store.get(MAPS, f"a/{number}") is stored
        assert store.revision >= stored.revision
        assert [e.revision for e in store.list_events_since(MAPS, stored.revision - 1)] == [stored.revision]


async def test_concurrent_updates_from_replicas_are_not_lost(stores: Stores) -> None:
    replicas = [await stores.open() for _ in range(3)]
    await create_map(replicas[0], "x")

    async def count(store) -> None:
        for _ in range(15):
            await store.update(MAPS, "a/x", increment_counter)

    await asyncio.gather(*(count(store) for store in replicas for _ in range(2)))
    await stores.wait_until_all_synced()
    for store in replicas:
        assert store.get(MAPS, "a/x").get_object()["data"]["n"] == "90"
        check_consistency(store)


async def test_only_one_concurrent_create_succeeds(stores: Stores) -> None:
    replicas = [await stores.open() for _ in range(3)]
    for number in range(20):
        creates = [create_map(store, str(number), by=str(index)) for index, store in enumerate(replicas)]
        outcomes = await asyncio.gather(*creates, return_exceptions=True)
        winners = [index for index, outcome in enumerate(outcomes) if not isinstance(outcome, BaseException)]
        assert len(winners) == 1
        assert all(isinstance(o, KeyExistsError) for index, o in enumerate(outcomes) if index != winners[0])
        await stores.wait_until_all_synced()
        for store in replicas:
            assert store.get(MAPS, f"a/{number}").get_object()["data"] == {"by": str(winners[0])}


async def test_update_on_stale_replica_uses_latest_object(store: EtcdStore, other: EtcdStore) -> None:
    paused = PausedWatch(other)
    await create_map(store, "x")
    change = await await_after_resume(paused, other.update(MAPS, "a/x", increment_counter))
    assert change.stored.get_object()["data"] == {"n": "1"}
    paused = PausedWatch(other)
    await store.update(MAPS, "a/x", increment_counter)
    change = await await_after_resume(paused, other.update(MAPS, "a/x", increment_counter))
    assert change.stored.get_object()["data"] == {"n": "3"}
    paused = PausedWatch(other)
    await store.update(MAPS, "a/x", increment_counter)
    change = await await_after_resume(paused, other.update(MAPS, "a/x", lambda current: stored_config_map("x", n="3")))
    assert change.changed, "the update is a no-op only against the stale object"
    assert change.previous.get_object()["data"] == {"n": "4"}


async def test_write_on_stale_replica_accounts_for_deletion(stores: Stores, store: EtcdStore, other: EtcdStore) -> None:
    await create_map(store, "x")
    await stores.wait_until_all_synced()
    paused = PausedWatch(other)
    await store.delete(MAPS, "a/x", lambda current: None)
    change = await await_after_resume(paused, other.create(MAPS, "a/x", stored_config_map("x", again="yes")))
    assert change.previous is None
    await stores.wait_until_all_synced()
    paused = PausedWatch(other)
    await store.update(MAPS, "a/x", lambda current: RemoveMarker())
    with pytest.raises(KeyNotFoundError):
        await await_after_resume(paused, other.delete(MAPS, "a/x", lambda current: None))


async def test_guarded_write_conflicts_or_retries_after_concurrent_guarded_write(
    stores: Stores, store: EtcdStore, other: EtcdStore
) -> None:
    await create_map(store, "x")
    await stores.wait_until_all_synced()
    paused = PausedWatch(other)
    async with store.guard("seats"):
        await create_map(store, "y")
    async with other.guard("seats"):
        with pytest.raises(TransactionConflictError):
            await await_after_resume(paused, create_map(other, "z"))
        assert other.get(MAPS, "a/y") is not None, "the conflicting write must be visible before the retry"
        await create_map(other, "z")
    await stores.wait_until_all_synced()
    paused, observed_counts = PausedWatch(other), []
    async with store.guard("seats"):
        await create_map(store, "w")

    def change(current):
        observed_counts.append(other.count(MAPS))
        return increment_counter(current)

    async with other.guard("seats"):
        await await_after_resume(paused, other.update(MAPS, "a/x", change))
    assert observed_counts == [3, 4]


async def test_updater_exception_propagates_only_for_latest_state(store: EtcdStore, other: EtcdStore) -> None:
    await create_map(store, "x", open="no")

    def updater(current) -> JsonObject:
        if current.get_object()["data"]["open"] == "no":
            raise LookupError("closed")
        return increment_counter(current)

    with pytest.raises(LookupError):
        await store.update(MAPS, "a/x", updater)
    await other.update(MAPS, "a/x", lambda current: stored_config_map("x", open="yes"))
    await store.update(MAPS, "a/x", updater)


async def create_within_quota(store: EtcdStore, name: str, limit: int) -> bool:
    """Create a ConfigMap under a store guard, unless there are already `limit` of them."""
    while True:
        async with store.guard("seats"):
            if store.count(MAPS) >= limit:
                return False
            with suppress(TransactionConflictError):
                await create_map(store, name)
                return True


async def test_guard_serializes_quota_check_across_replicas(stores: Stores) -> None:
    replicas = [await stores.open() for _ in range(3)]
    taken = await asyncio.gather(
        *(create_within_quota(store, f"{index}-{n}", 10) for n in range(8) for index, store in enumerate(replicas))
    )
    assert sum(taken) == 10
    await stores.wait_until_all_synced()
    assert {store.count(MAPS) for store in replicas} == {10}


async def test_task_spawned_in_guard_is_unguarded_after_exit(
    stores: Stores, store: EtcdStore, other: EtcdStore
) -> None:
    proceed = asyncio.Event()

    async def write_later() -> None:
        await proceed.wait()
        await create_map(store, "later")

    async with store.guard("a", "b"):
        await create_map(store, "x")
        await store.update(MAPS, "a/x", increment_counter)
        task = asyncio.create_task(write_later())
    await stores.wait_until_all_synced()
    async with other.guard("b"):
        await create_map(other, "y")
    paused = PausedWatch(store)
    proceed.set()
    await eventually(lambda: task.done() or paused.has_waiters(), "the task has sent its write")
    paused.resume()
    await task  # an unguarded write cannot conflict


async def test_replicas_see_same_event_history_under_concurrent_writes(stores: Stores) -> None:
    replicas = [await stores.open() for _ in range(3)]
    await stores.wait_until_all_synced()
    first = replicas[0].revision
    received: dict[int, list] = {index: [] for index in range(3)}
    for index, store in enumerate(replicas):
        store.subscribe(
            lambda event, index=index: received[index].append((event.revision, event.type, event.stored.raw))
        )

    async def write(index: int, store) -> None:
        for number in range(15):
            key = f"a/{number % 4}-{index % 2}"
            try:
                await store.create(MAPS, key, stored_config_map(key[2:], by=str(index)))
            except KeyExistsError:
                fallback = (
                    store.update(MAPS, key, increment_counter)
                    if number % 3
                    else store.delete(MAPS, key, lambda _: None)
                )
                await asyncio.gather(fallback, return_exceptions=True)

    await asyncio.gather(*(write(index, store) for index, store in enumerate(replicas)))
    await stores.wait_until_all_synced()
    assert received[0] == received[1] == received[2]
    histories = [history(store, MAPS, first) for store in replicas]
    assert histories[0] == histories[1] == histories[2]
    assert [entry[:3] for entry in histories[0]] == received[0]


async def test_replicas_agree_on_private_values(stores: Stores) -> None:
    replicas = [await stores.open() for _ in range(3)]
    values = await asyncio.gather(
        *(store.get_or_create_private("key", str(n).encode) for n, store in enumerate(replicas))
    )
    assert len(set(values)) == 1
    assert await (await stores.open()).get_or_create_private("key", lambda: b"another") == values[0]
    assert await replicas[0].get_or_create_private("other", lambda: b"another") == b"another"
    assert (await replicas[1].read_private())["other"] == b"another"


async def test_replica_waits_for_revision_of_another_replica(store: EtcdStore, other: EtcdStore) -> None:
    assert await store.wait_for_revision(other.revision), "a replica must reach another's initial revision"
    for number in range(20):
        revision = (await create_map(store, str(number))).revision
        assert await other.wait_for_revision(revision)
        assert other.get(MAPS, f"a/{number}").revision == revision


async def test_fencing_rejects_writes_of_former_leader(store: EtcdStore, other: EtcdStore) -> None:
    with fence_writes("one-1"), pytest.raises(LeadershipLostError):
        await create_map(store, "early")
    with acquire_term("one-1"):
        await create_map(store, "lease")
    with fence_writes("one-1"):
        await create_map(store, "x")
        task = asyncio.create_task(store.update(MAPS, "a/x", increment_counter))  # tasks inherit the fence
    await task
    with acquire_term("other-2"):
        await other.update(MAPS, "a/lease", increment_counter)
    with fence_writes("one-1"):
        with pytest.raises(LeadershipLostError, match="no longer the leader"):
            await store.update(MAPS, "a/x", increment_counter)
        with pytest.raises(LeadershipLostError):
            await store.delete(MAPS, "a/x", lambda current: None)
        with pytest.raises(LeadershipLostError):
            await create_map(store, "y")
    await create_map(store, "z")  # unfenced writes still succeed
    with fence_writes("other-2"):
        await other.update(MAPS, "a/x", increment_counter)
    assert other.get(MAPS, "a/x").get_object()["data"] == {"n": "2"}


async def test_failed_lease_write_does_not_acquire_term(store: EtcdStore) -> None:
    with acquire_term("one"):
        await create_map(store, "lease")
    with acquire_term("two"), pytest.raises(KeyExistsError):
        await create_map(store, "lease")
    with fence_writes("one"):
        await create_map(store, "x")


async def test_prefixes_are_isolated(etcd: Etcd) -> None:
    async with stores_on(etcd) as first_prefix, stores_on(etcd) as second_prefix:
        store, other = await first_prefix.open(), await second_prefix.open()
        await create_map(store, "x")
        await create_map(other, "x")
        assert other.count(MAPS) == 1


async def test_newer_storage_format_is_rejected_without_writes(stores: Stores, store: EtcdStore) -> None:
    await create_map(store, "x")
    await put_raw(store, store.keys.format, b"2")
    before = store.revision
    with pytest.raises(StoreError, match=f"{stores.prefix}/ has format 2, but this version supports only 1"):
        await stores.open()
    await store.update(MAPS, "a/x", increment_counter)
    assert store.revision - before <= 2, "the failed open must not write"


@pytest.mark.parametrize(
    "key",
    [
        "{prefix}-other/app/setting",
        "/registry/namespaces/kube-system",
        "/kubernetes.io/namespaces/kube-system",
        "/app/format",
        "setting",
    ],
)
async def test_foreign_data_is_refused_without_writes(stores: Stores, store: EtcdStore, key: str) -> None:
    key = key.format(prefix=stores.prefix)
    await put_raw(store, key.encode(), b"x")
    try:
        stores.prefix += "-other"
        with pytest.raises(StoreError, match=f"another program's data, such as the key {key};"):
            await stores.open()
        marker = build_key_request(f"{stores.prefix}/format".encode())
        assert not (await store._etcd.get_range(marker)).kvs
    finally:
        await store._etcd.run_txn(Transaction().delete(key.encode()).message)


async def test_history_before_open_is_compacted(store: EtcdStore) -> None:
    start = store.revision
    await create_map(store, "x")
    with pytest.raises(CompactedError):
        store.list_events_since(MAPS, start - 1)
    assert len(store.list_events_since(MAPS, start)) == 1


async def test_objects_of_unregistered_type_are_loaded(stores: Stores, store: EtcdStore) -> None:
    widgets = ("example.com", "widgets")
    await store.create(widgets, "a/w", {"metadata": {"name": "w", "namespace": "a", "uid": "w"}, "spec": {"size": 1}})
    late = await stores.open()
    assert [s.get_object()["spec"] for s in late.list(widgets, "a")] == [{"size": 1}]
    assert late.get_by_uid("w") is not None


async def test_object_above_etcd_limit_returns_413(stores: Stores, store: EtcdStore) -> None:
    for size in (1_600_000, 3_000_000):
        with pytest.raises(ApiError, match="the object is too large for etcd") as caught:
            await create_map(store, "x", much="x" * size)
        assert caught.value.code == 413
    await create_map(store, "x", much="x" * 1_400_000)
    late = await stores.open()
    assert late.get(MAPS, "a/x").raw == store.get(MAPS, "a/x").raw


META = '"metadata": {"name": "x", "namespace": "a", "uid": "u"'


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("[]", "list indices must be integers"),
        ("{}", "missing field 'metadata'"),
        ("null", "'NoneType' object is not subscriptable"),
        ('{"metadata": {"name": "x", "namespace": "a"}}', "missing field 'uid'"),
        ('{"metadata": {"name": "x", "namespace": "b", "uid": "u"}}', "metadata.namespace does not match the key"),
        ('{"metadata": {"name": 5, "namespace": "a", "uid": "u"}}', "metadata.name or "),
        ('{"metadata": {"name": "x", "namespace": "a", "uid": 5}}', "metadata.uid must be a string"),
        (f'{{{META}, "labels": 5}}}}', "labels must be an object"),
        (f'{{{META}}}, "spec": 7}}', "spec must be an object"),
        (f'{{{META}}}, "status": []}}', "status must be an object"),
    ],
)
@pytest.mark.logs_exception
async def test_corrupt_value_is_logged_at_runtime_and_fails_open(
    stores: Stores, store: EtcdStore, caplog, value: str, message: str
) -> None:
    await put_raw(store, store.keys.build_object_key(MAPS, "a/x"), value.encode())
    await create_map(store, "y")
    assert store.count(MAPS) == 1, "the store must keep working"
    assert f"the value of etcd key {stores.prefix}/objects/core/configmaps/a/x is not a valid object" in caplog.text
    with pytest.raises(
        StoreError, match=rf"/objects/core/configmaps/a/x is not a valid object: .*{re.escape(message)}"
    ):
        await stores.open()


async def test_custom_object_may_have_any_spec_and_status(stores: Stores) -> None:
    store, boards = await stores.open(), ("example.com", "boards")
    value = f'{{{META}}}, "spec": 7, "status": null}}'
    await put_raw(store, store.keys.build_object_key(boards, "a/x"), value.encode())
    late = await stores.open()
    await stores.wait_until_all_synced()
    assert late.get(boards, "a/x").get_object()["spec"] == store.get(boards, "a/x").get_object()["spec"] == 7


@pytest.mark.logs_exception
async def test_malformed_key_fails_open(stores: Stores, store: EtcdStore) -> None:
    await put_raw(store, store.keys.objects + b"odd", b"{}")
    await create_map(store, "y")
    with pytest.raises(StoreError, match="/objects/odd is not a valid object: "):
        await stores.open()


async def test_deleted_guard_key_does_not_block_writes(stores: Stores, store: EtcdStore) -> None:
    async with store.guard("pods"):
        await create_map(store, "x")
    await store._etcd.run_txn(Transaction().delete(store.keys.build_guard_key("pods")).message)
    await create_map(store, "y")
    async with store.guard("pods"):
        await create_map(store, "z")
    assert [stored.name for stored in (await stores.open()).list(MAPS)] == ["x", "y", "z"], "all writes must persist"


async def test_deleting_prefix_makes_store_unavailable(
    stores: Stores, store: EtcdStore, other: EtcdStore, caplog
) -> None:
    await create_map(other, "x")
    await stores.wait_until_all_synced()  # the watch must be established before the deletion
    everything = rpc.RequestOp(
        request_delete_range=rpc.DeleteRangeRequest(key=store.keys.root, range_end=store.keys.end)
    )
    await store._etcd.run_txn(rpc.TxnRequest(success=[everything]))
    await eventually(lambda: store.health_error.endswith("restart kube32-sim"), "the deletion is detected")
    assert f"etcd data was deleted under prefix {stores.prefix}/; restart kube32-sim" in caplog.text
    with pytest.raises(StoreUnavailableError, match=r"^nothing was written: .*restart kube32-sim$"):
        await create_map(store, "y")


async def test_timed_out_waits_leave_no_waiters(store: EtcdStore) -> None:
    assert not any(await asyncio.gather(*(store.wait_until_synced(store.revision + n, 0.01) for n in range(1, 20))))
    assert not await store.wait_until(lambda: False, 0.01)
    assert not store._revision_waiters
    assert not store._updated._waiters


async def test_guard_times_out_and_releases_partial_locks(stores: Stores, monkeypatch) -> None:
    monkeypatch.setattr("kube32_sim.storage.etcd.guards.REQUEST_TIMEOUT", 0.05)
    store = await stores.open()
    async with store.guard("seats"):
        with pytest.raises(StoreUnavailableError, match="timed out waiting for the lock on seats"):
            async with store.guard("rows", "seats"):
                pytest.fail("the guard is already held")
        async with store.guard("rows"):
            pass
    async with store.guard("rows", "seats"):
        pass
