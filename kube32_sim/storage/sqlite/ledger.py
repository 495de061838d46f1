"""Which rows the file needs: those of the history, of the states that it starts from, and of what is there now.

An event that is forgotten needs the state before it no more; nor anybody the end of an object, once that is forgotten.
A heartbeat is little more than its time, and needs the row that it leans on for as long as it is needed itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kube32_sim.storage.objects import Event, HeartbeatRevision, StoredObject

_INT63_MASK = (1 << 63) - 1


class HeartbeatBase(NamedTuple):
    """A row that heartbeats lean on.  alone: nobody else needs it."""

    stored: StoredObject
    heartbeat_count: int
    alone: bool


@dataclass(slots=True)
class RowChanges:
    """Rows to come and to go.  rows, total: how many there are then, and the sum of their revisions."""

    written: list[Event]
    deleted: list[int]
    rows: int
    total: int
    bases: dict[int, HeartbeatBase] = field(default_factory=dict)
    """Those that are others then."""


class Ledger:
    """rows, total: see `RowChanges`; by these a start knows that no row is missing."""

    def __init__(self) -> None:
        self.rows = 0
        self.total = 0
        self._bases: dict[int, HeartbeatBase] = {}

    def plan(self, written: Sequence[Event], forgotten: Iterable[Event]) -> RowChanges:
        """What there is to do for events that were written and others that were forgotten; nothing is another yet."""
        made = RowChanges(list(written), [], self.rows, self.total)
        for event in written:
            if isinstance(event.stored, HeartbeatRevision):
                self._adjust_refcount(made, event.stored.base, 1)
        for event in forgotten:
            if event.previous is not None:
                self._release(made, event.previous)
            if event.type == "DELETED":
                made.deleted.append(event.revision)
        self._drop_transient_rows(made)
        for event in made.written:
            made.rows, made.total = made.rows + 1, (made.total + event.revision) & _INT63_MASK
        for revision in made.deleted:
            made.rows, made.total = made.rows - 1, (made.total - revision) & _INT63_MASK
        return made

    def commit(self, entries: RowChanges) -> None:
        self.rows, self.total = entries.rows, entries.total
        for revision, base in entries.bases.items():
            if base.heartbeat_count:
                self._bases[revision] = base
            else:
                self._bases.pop(revision, None)

    def _adjust_refcount(self, made: RowChanges, base: StoredObject, more: int) -> None:
        known = made.bases.get(base.revision) or self._bases.get(base.revision) or HeartbeatBase(base, 0, False)
        made.bases[base.revision] = known._replace(heartbeat_count=known.heartbeat_count + more)

    def _release(self, made: RowChanges, stored: StoredObject) -> None:
        while True:
            revision = stored.revision
            base = made.bases.get(revision) or self._bases.get(revision)
            if base is not None and base.heartbeat_count:
                made.bases[revision] = base._replace(alone=True)
                return
            made.deleted.append(revision)
            if not isinstance(stored, HeartbeatRevision):
                return
            stored = stored.base
            self._adjust_refcount(made, stored, -1)
            left = made.bases[stored.revision]
            if left.heartbeat_count or not left.alone:
                return

    @staticmethod
    def _drop_transient_rows(made: RowChanges) -> None:
        """Rows that would come and go at once."""
        if made.deleted and made.written and max(made.deleted) >= made.written[0].revision:
            both = {event.revision for event in made.written}.intersection(made.deleted)
            made.written = [event for event in made.written if event.revision not in both]
            made.deleted = [revision for revision in made.deleted if revision not in both]

    # at the start

    def count_row(self, revision: int) -> None:
        """There is a row."""
        self.rows, self.total = self.rows + 1, (self.total + revision) & _INT63_MASK

    def add_heartbeat_ref(self, base: StoredObject) -> None:
        known = self._bases.get(base.revision) or HeartbeatBase(base, 0, True)
        self._bases[base.revision] = known._replace(heartbeat_count=known.heartbeat_count + 1)

    def retain(self, stored: StoredObject) -> None:
        """The history or the present needs the state."""
        known = self._bases.get(stored.revision)
        if known is not None:
            self._bases[stored.revision] = known._replace(alone=False)
