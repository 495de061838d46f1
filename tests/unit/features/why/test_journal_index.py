"""Test that the work of building a causal chain grows about linearly with the journal."""

from collections.abc import Callable
from typing import Any

import pytest

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.features.why.causal_chain import build_causal_chain
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, JournalEntry
from kube32_sim.features.why.journal_index import IndexedEntry, JournalIndex

COUNT = 1000
OWNER = ObjectRef("DaemonSet", "default", "agent", "owner-uid")


def build_entry(action: str, name: str, cause: Cause | None = None, **fields: Any) -> JournalEntry:
    return JournalEntry(0, 1, action, PODS, "default", name, name, "user", "", "", cause, (OWNER.uid,), **fields)


def build_replacements_in_reverse_order() -> list[JournalEntry]:
    nodes = [ObjectRef("Node", "", str(number)) for number in range(COUNT)]
    entries = [build_entry(DELETED, f"old-{node.name}", node=node.name, starts_deletion=True) for node in nodes]
    for node in reversed(nodes):
        entries.append(build_entry(CREATED, f"new-{node.name}", Cause("daemonset", "Created", "", OWNER, (node,))))
    return entries


def build_scheduling_failures() -> list[JournalEntry]:
    return [build_entry(CHANGED, "new-0", Cause("scheduler", "FailedScheduling", ""))] * COUNT


@pytest.mark.parametrize(
    ("build", "names"),
    [(build_replacements_in_reverse_order, ["old-0", "new-0"]), (build_scheduling_failures, ["new-0"] * COUNT)],
)
def test_chain_does_not_rescan_the_journal_for_each_entry(
    monkeypatch: pytest.MonkeyPatch, build: Callable[[], list[JournalEntry]], names: list[str]
) -> None:
    reads = 0

    def count_read(item: IndexedEntry, name: str) -> Any:
        nonlocal reads
        reads += 1
        return tuple.__getattribute__(item, name)

    monkeypatch.setattr(IndexedEntry, "__getattribute__", count_read)
    assert [link.about.name for link in build_causal_chain(JournalIndex(build()), "new-0")] == names
    assert reads < 100 * COUNT
