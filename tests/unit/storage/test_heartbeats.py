"""Test that heartbeat writes equal regular updates and reach only subscribers that opt in."""

from copy import deepcopy
from functools import partial
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.memory import MemoryHeartbeatWriter, MemoryStore
from kube32_sim.storage.objects import Heartbeat, StoredObject
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster
from tests.support.stores import MakeStore, check_consistency

LEASES = ("coordination.k8s.io", "leases")
KEY = "kube-node-lease/esp32-0"
FIRST, SECOND, THIRD = (f"2026-01-01T00:00:0{number}.000000Z" for number in (0, 5, 9))

LEASE = {
    "metadata": {
        "name": "esp32-0",
        "namespace": "kube-node-lease",
        "uid": "lease-uid",
        "annotations": {"renewTime": FIRST},
        "ownerReferences": [{"kind": "Node", "name": "esp32-0", "uid": "node-uid"}],
    },
    "spec": {"holderIdentity": "esp32-0", "renewTime": FIRST},
}


@pytest.fixture
async def store(make_store: MakeStore) -> MemoryStore:
    instance = make_store()
    await instance.create(LEASES, KEY, deepcopy(LEASE))
    return instance


def get_lease(store: MemoryStore) -> StoredObject:
    stored = store.get(LEASES, KEY)
    assert stored is not None
    return stored


def create_writer(store: MemoryStore, text: str = FIRST) -> MemoryHeartbeatWriter:
    writer = store.create_heartbeat_writer(LEASES, KEY, get_lease(store).revision, Heartbeat("renewTime", text))
    assert writer is not None
    return writer


async def update(store: MemoryStore, text: str) -> None:
    def change(current: Any) -> dict[str, Any]:
        obj = current.copy()
        obj["spec"]["renewTime"] = text
        return obj  # type: ignore[no-any-return]

    await store.update(LEASES, KEY, change)


async def test_heartbeat_stores_same_bytes_as_update(store: MemoryStore) -> None:
    other = MemoryStore(build_builtin_table(), VirtualClock())
    await other.create(LEASES, KEY, deepcopy(LEASE))
    writer = create_writer(store)
    for text in (SECOND, THIRD):
        assert writer.beat(text)
        await update(other, text)
        actual, expected = get_lease(store), get_lease(other)
        assert actual.raw == expected.raw
        assert actual.get_raw_metadata() == expected.get_raw_metadata()
        assert actual.get_object() == expected.get_object()
        assert writer.revision == store.revision == other.revision
        check_consistency(store)
    assert [event.stored.raw for event in store.list_events_since(LEASES, 0)] == [
        event.stored.raw for event in other.list_events_since(LEASES, 0)
    ]
    await store.delete(LEASES, KEY, lambda current: None)
    await other.delete(LEASES, KEY, lambda current: None)
    assert store.list_events_since(LEASES, 0)[-1].stored.raw == other.list_events_since(LEASES, 0)[-1].stored.raw
    check_consistency(store)


async def test_heartbeat_keeps_lease_intact_when_revision_gains_digits(store: MemoryStore) -> None:
    writer = create_writer(store)
    for number in range(1200):
        assert writer.beat(f"2026-01-01T00:00:00.{number + 1:06}Z")
    stored = get_lease(store)
    assert stored.get_object()["spec"]["renewTime"] == "2026-01-01T00:00:00.001200Z"
    assert stored.get_object()["metadata"]["annotations"] == {"renewTime": FIRST}
    check_consistency(store)


async def test_successive_writers_do_not_chain_objects(store: MemoryStore) -> None:
    """Each kubelet restart creates a new writer, so there can be thousands."""
    text = FIRST
    for number in range(1, 3000):
        writer = create_writer(store, text)
        text = f"2026-01-01T00:00:00.{number:06}Z"
        assert writer.beat(text)
    stored = get_lease(store)
    assert stored.get_object()["spec"]["renewTime"] == text
    assert stored.get_object()["metadata"]["annotations"] == {"renewTime": FIRST}
    check_consistency(store)


async def test_unchanged_time_writes_nothing(store: MemoryStore) -> None:
    writer, before = create_writer(store), store.revision
    assert writer.beat(FIRST)
    assert store.revision == before
    assert writer.beat(SECOND)
    assert writer.beat(SECOND)
    assert store.revision == before + 1


async def test_regular_write_invalidates_heartbeat_writer(store: MemoryStore) -> None:
    writer = create_writer(store)
    assert writer.beat(SECOND)
    await update(store, THIRD)
    before = store.revision
    assert not writer.beat(SECOND)
    assert store.revision == before
    new_writer = create_writer(store, THIRD)
    await store.delete(LEASES, KEY, lambda current: None)
    assert not new_writer.beat(SECOND)
    await store.create(LEASES, KEY, deepcopy(LEASE))
    assert not new_writer.beat(SECOND)


async def test_writer_rejects_mismatched_object_or_timestamp(store: MemoryStore) -> None:
    attempt = partial(store.create_heartbeat_writer, LEASES, KEY, get_lease(store).revision)
    assert attempt(Heartbeat("renewTime", SECOND)) is None  # wrong timestamp
    assert attempt(Heartbeat("renewTime", FIRST, 2)) is None  # the annotation does not count as an occurrence
    assert store.create_heartbeat_writer(LEASES, KEY, 1, Heartbeat("renewTime", FIRST)) is None  # wrong revision
    assert store.create_heartbeat_writer(LEASES, "kube-node-lease/esp32-1", 2, Heartbeat("renewTime", FIRST)) is None
    writer = create_writer(store)
    assert not writer.beat("2026-01-01T00:00:05Z")  # different length


async def test_only_opted_in_listeners_receive_heartbeats(store: MemoryStore) -> None:
    calls: list[str] = []
    store.subscribe(lambda event: calls.append("all"))
    stop = store.subscribe(lambda event: calls.append("with heartbeats"), [LEASES], [LEASES])
    writer = create_writer(store)
    assert writer.beat(SECOND)
    assert calls == ["with heartbeats"]
    await update(store, THIRD)
    assert calls == ["with heartbeats", "with heartbeats", "all"]
    stop()
    new_writer = create_writer(store, THIRD)
    assert new_writer.beat(SECOND)
    assert len(calls) == 3


async def test_only_opted_in_watchers_receive_heartbeats(store: MemoryStore) -> None:
    broadcaster = WatchBroadcaster(store, VirtualClock())
    received: dict[bool, list[Any]] = {True: [], False: []}
    watchers = [
        broadcaster.add_watcher(
            LEASES,
            Selection(name="esp32-0"),
            PassthroughEncoder(),
            received[opted_in].extend,
            lambda: None,
            heartbeats=opted_in,
        )
        for opted_in in (True, False)
    ]
    for watcher in watchers:
        watcher.go_live()
    writer = create_writer(store)
    assert writer.beat(SECOND)
    broadcaster.flush()
    assert [(kind, stored.get_object()["spec"]["renewTime"]) for kind, stored in received[True]] == [
        ("MODIFIED", SECOND)
    ]
    assert received[False] == []
    watchers[0].stop()
    assert writer.beat(THIRD)
    broadcaster.flush()
    assert len(received[True]) == 1
    await update(store, FIRST)
    broadcaster.flush()
    assert [kind for kind, _ in received[False]] == ["MODIFIED"]


@pytest.mark.parametrize("managed", [False, True])
async def test_heartbeat_updates_managed_fields_time_but_not_annotations(managed: bool, make_store: MakeStore) -> None:
    second = "2026-01-01T00:00:00Z"
    obj = deepcopy(LEASE)
    obj["metadata"]["annotations"] = {"time": second}  # type: ignore[index]
    if managed:
        obj["metadata"]["managedFields"] = [{"manager": "kubelet", "time": second}]  # type: ignore[index]
    store = make_store()
    await store.create(LEASES, KEY, obj)
    writer = create_writer(store)
    assert writer.beat(SECOND)
    stored = get_lease(store)
    metadata = stored.get_object()["metadata"]
    assert metadata["annotations"] == {"time": second}
    assert metadata.get("managedFields", []) == [{"manager": "kubelet", "time": "2026-01-01T00:00:05Z"}] * managed
