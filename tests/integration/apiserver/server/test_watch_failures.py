"""Check that a watcher is disconnected instead of silently missing events."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.watch import Selection, WatchBroadcaster
from tests.support.stores import check_consistency

MAPS = ("", "configmaps")


class Encoder:
    """Encoder that emits object names, and raises for `failing_name`."""

    def __init__(self, key: str, failing_name: str = "") -> None:
        self.key: Any = key
        self._failing_name = failing_name

    def encode(self, kind: str, stored: Any) -> str:
        if stored.name == self._failing_name:
            raise ValueError(stored.name)
        return str(stored.name)

    def join(self, frames: Any) -> list[str]:
        return list(frames)


class WatchHarness:
    def __init__(self) -> None:
        self.clock = VirtualClock()
        self.store = MemoryStore(build_builtin_table(), self.clock)
        self.broadcaster = WatchBroadcaster(self.store, self.clock.task_counter)
        self.disconnected: list[str] = []

    def watch(self, encoder: Encoder, deliver: Any, name: str, limit: int = 100, live: bool = True) -> None:
        watcher = self.broadcaster.add_watcher(
            MAPS, Selection(), encoder, deliver, lambda: self.disconnected.append(name), limit
        )
        if live:
            watcher.go_live()

    async def create(self, *names: str) -> None:
        for name in names:
            obj = {"metadata": {"name": name, "namespace": "a", "uid": name}}
            await self.store.create(MAPS, f"a/{name}", obj)

    async def settle(self) -> None:
        await self.clock.task_counter.wait_until_settled()


@pytest.fixture
def harness() -> WatchHarness:
    return WatchHarness()


@pytest.mark.logs_exception
async def test_encoding_error_disconnects_only_watchers_of_that_encoding(harness: WatchHarness, caplog: Any) -> None:
    seen: list[str] = []
    for name in ("one", "two"):
        harness.watch(Encoder("odd", failing_name="b"), lambda _: None, name)
    harness.watch(Encoder("plain"), seen.extend, "three")
    await harness.create("a", "b", "c")
    await harness.settle()
    assert harness.disconnected == ["one", "two"]
    assert seen == ["a", "b", "c"]
    assert harness.broadcaster.count_watchers() == 1
    assert "failed to encode a watch event for configmaps a/b" in caplog.text


@pytest.mark.logs_exception
async def test_delivery_error_disconnects_only_that_watcher(harness: WatchHarness, caplog: Any) -> None:
    seen: list[str] = []

    def failing(_: Any) -> None:
        raise RuntimeError("no")

    harness.watch(Encoder("plain"), failing, "one")
    harness.watch(Encoder("plain"), seen.extend, "two")
    await harness.create("a")
    await harness.settle()
    await harness.create("b")
    await harness.settle()
    assert (harness.disconnected, seen) == (["one"], ["a", "b"])
    assert "failed to send events to a watcher of configmaps" in caplog.text


async def test_backlog_limit_counts_events_not_batches(harness: WatchHarness) -> None:
    harness.watch(Encoder("plain"), lambda _: None, "one", limit=5, live=False)
    await harness.create(*"abcde")
    await harness.settle()
    assert harness.disconnected == []
    await harness.create("f")
    await harness.settle()
    assert harness.disconnected == ["one"]


async def test_history_size_limit_counts_deleted_objects(harness: WatchHarness) -> None:
    """The history retains two copies of a deleted object: its last version and the one in the event."""
    store = MemoryStore(build_builtin_table(), harness.clock, history_bytes=10_000)
    for number in range(40):
        obj = {"metadata": {"name": "a", "namespace": "a", "uid": str(number)}, "data": {"k": "x" * 1000}}
        await store.create(MAPS, "a/a", obj)
        await store.delete(MAPS, "a/a", lambda _: None)
        check_consistency(store)
    retained = {
        id(s): len(s.raw)
        for e in store.list_events_since(MAPS, store.get_bucket(MAPS).oldest_revision)
        for s in (e.stored, e.previous)
        if s
    }
    assert sum(retained.values()) < 12_500
