"""Test that removed resource types are released."""

from dataclasses import replace

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.resources import MAX_REMOVED_TYPES
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.memory import MemoryStore

MAPS = ("", "configmaps")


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
