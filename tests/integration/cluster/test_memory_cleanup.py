"""What is over is forgotten: alarms that were called off, types that have gone, events told long ago."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kube32_sim.apimachinery.resources import MAX_REMOVED_TYPES
from kube32_sim.apimachinery.util.clock import EPOCH, SWEEP_THRESHOLD, TimerQueue, VirtualClock
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.client.runtime.recorder import TTL, EventRecorder
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.memory import MemoryStore
from tests.support.events import Kept, emit

MAPS = ("", "configmaps")


async def test_what_is_called_off_does_not_lie_about_until_its_time() -> None:
    clock, fired = VirtualClock(), []
    for number in range(10_000):
        clock.call_at(EPOCH + 1e6 + number, lambda: fired.append("never"))()
        if number % 100 == 0:
            clock.call_at(EPOCH + 2e6 - number, lambda number=number: fired.append(number))  # type: ignore[misc]
    assert len(clock._due) <= 100 + SWEEP_THRESHOLD + 1
    await clock.advance(3e6)
    assert fired == list(range(9900, -1, -100))
    assert not clock._due


def test_callbacks_come_in_order_of_their_moments_and_once() -> None:
    table, told = TimerQueue(), []
    cancel = [table.add(moment, moment, lambda moment=moment: told.append(moment)) for moment in (3.0, 1.0, 2.0, 1.0)]  # type: ignore[misc]
    cancel[2]()
    cancel[2]()
    while (found := table.take(3.0)) is not None:
        found[1]()
    assert told == [1.0, 1.0, 3.0]
    cancel[0]()
    assert len(table) == 0


async def test_of_types_that_have_gone_only_the_last_are_remembered() -> None:
    table, clock = builtin_table(), VirtualClock()
    store = MemoryStore(table, clock, history_events=1)
    row = table.by_group_resource(MAPS)
    for number in range(MAX_REMOVED_TYPES + 10):
        made = replace(row, group=f"g{number}", group_resource=(f"g{number}", "things"), plural="things", kind="Thing")
        table.add(made)
        obj = {"metadata": {"name": "one", "uid": f"u{number}"}}
        await store.create(made.group_resource, "one", obj)
        await store.delete(made.group_resource, "one", lambda _: None)
        table.remove(made)
    with pytest.raises(KeyError):
        table.by_group_resource(("g0", "things"))
    assert table.by_group_resource(("g200", "things")).custom is None
    assert len(store.group_resources()) == 1, "the one of which the history tells"
    again = replace(row, group="g200", group_resource=("g200", "things"), plural="things", kind="Thing")
    table.add(again)
    with pytest.raises(CompactedError):
        store.events_since(again.group_resource, 1)


async def test_events_that_were_told_long_ago_are_not_remembered() -> None:
    clock = VirtualClock()
    recorder = EventRecorder(Kept(), clock)
    for number in range(100):
        recorder.record(emit(str(number)))
    await clock.advance(TTL / 2)
    recorder.record(emit("0"))
    await clock.advance(TTL / 2 + 1)
    recorder.record(emit("new"))
    assert [key[-2] for key in recorder._entries] == ["0", "new"]
