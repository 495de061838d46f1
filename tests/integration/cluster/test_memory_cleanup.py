"""Test that cancelled timers, removed resource types and old events are released."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kube32_sim.apimachinery.resources import MAX_REMOVED_TYPES
from kube32_sim.apimachinery.util.clock import EPOCH, VirtualClock
from kube32_sim.apimachinery.util.timers import SWEEP_THRESHOLD, TimerQueue
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client.runtime.recorder import TTL, EventRecorder, _build_event_key
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.memory import MemoryStore
from tests.support.events import FakeEventClient, emit

MAPS = ("", "configmaps")


async def test_cancelled_timers_are_removed_before_their_deadline() -> None:
    clock, fired = VirtualClock(), []
    for number in range(10_000):
        clock.call_at(EPOCH + 1e6 + number, lambda: fired.append("never"))()
        if number % 100 == 0:
            clock.call_at(EPOCH + 2e6 - number, lambda number=number: fired.append(number))  # type: ignore[misc]
    assert len(clock._due) <= 100 + SWEEP_THRESHOLD + 1
    await clock.advance(3e6)
    assert fired == list(range(9900, -1, -100))
    assert not clock._due


def test_timer_queue_fires_callbacks_once_in_deadline_order() -> None:
    queue, fired = TimerQueue(), []
    cancel = [
        queue.add(deadline, deadline, lambda deadline=deadline: fired.append(deadline))
        for deadline in (3.0, 1.0, 2.0, 1.0)
    ]  # type: ignore[misc]
    cancel[2]()
    cancel[2]()
    while (timer := queue.pop_due(3.0)) is not None:
        timer[1]()
    assert fired == [1.0, 1.0, 3.0]
    cancel[0]()
    assert len(queue) == 0


async def test_only_recently_removed_types_are_remembered() -> None:
    table, clock = build_builtin_table(), VirtualClock()
    store = MemoryStore(table, clock, history_events=1)
    template = table.get_by_group_resource(MAPS)
    for number in range(MAX_REMOVED_TYPES + 10):
        resource_type = replace(
            template, group=f"g{number}", group_resource=(f"g{number}", "things"), plural="things", kind="Thing"
        )
        table.add(resource_type)
        obj = {"metadata": {"name": "one", "uid": f"u{number}"}}
        await store.create(resource_type.group_resource, "one", obj)
        await store.delete(resource_type.group_resource, "one", lambda _: None)
        table.remove(resource_type)
    with pytest.raises(KeyError):
        table.get_by_group_resource(("g0", "things"))
    assert table.get_by_group_resource(("g200", "things")).custom is None
    assert len(store.list_group_resources()) == 1, "only the type that is still in the history remains"
    recreated = replace(template, group="g200", group_resource=("g200", "things"), plural="things", kind="Thing")
    table.add(recreated)
    with pytest.raises(CompactedError):
        store.list_events_since(recreated.group_resource, 1)


async def test_event_recorder_drops_expired_entries() -> None:
    clock = VirtualClock()
    recorder = EventRecorder(FakeEventClient(), clock)
    for number in range(100):
        recorder.record(emit(str(number)))
    await clock.advance(TTL / 2)
    recorder.record(emit("0"))
    await clock.advance(TTL / 2 + 1)
    recorder.record(emit("new"))
    assert list(recorder._entries) == [_build_event_key(emit("0")), _build_event_key(emit("new"))]
