"""Track which log rows are still needed for current objects and retained events.

Compacting an event releases the row of the previous state and, for a deletion, the event's own row. Heartbeat rows
refer to a base row, which is reference-counted.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kube32_sim.storage.objects import Event, HeartbeatRevision, StoredObject

_INT63_MASK = (1 << 63) - 1


class HeartbeatBase(NamedTuple):
    """A log row that heartbeat rows refer to, with its reference count.

    `released` is true if the row can be deleted as soon as no heartbeat row refers to it.
    """

    stored: StoredObject
    heartbeat_count: int
    released: bool


@dataclass(slots=True)
class RowChanges:
    """Rows to insert and delete, with the resulting row count and sum of revisions."""

    written: list[Event]
    deleted: list[int]
    row_count: int
    revision_sum: int
    bases: dict[int, HeartbeatBase] = field(default_factory=dict)  # only those that change


class RowLedger:
    """Bookkeeping for the log table. The row count and the sum of revisions reveal missing rows at startup."""

    def __init__(self) -> None:
        self.row_count = 0
        self.revision_sum = 0
        self._bases: dict[int, HeartbeatBase] = {}

    def plan(self, written: Sequence[Event], compacted: Iterable[Event]) -> RowChanges:
        """Compute the row changes for written and compacted events without modifying the ledger."""
        changes = RowChanges(list(written), [], self.row_count, self.revision_sum)
        for event in written:
            if isinstance(event.stored, HeartbeatRevision):
                self._adjust_refcount(changes, event.stored.base, 1)
        for event in compacted:
            if event.previous is not None:
                self._release(changes, event.previous)
            if event.type == "DELETED":
                changes.deleted.append(event.revision)
        self._drop_transient_rows(changes)
        changes.row_count += len(changes.written) - len(changes.deleted)
        growth = sum(event.revision for event in changes.written) - sum(changes.deleted)
        changes.revision_sum = (changes.revision_sum + growth) & _INT63_MASK
        return changes

    def commit(self, changes: RowChanges) -> None:
        self.row_count = changes.row_count
        self.revision_sum = changes.revision_sum
        for revision, base in changes.bases.items():
            if base.heartbeat_count:
                self._bases[revision] = base
            else:
                self._bases.pop(revision, None)

    def _adjust_refcount(self, changes: RowChanges, base: StoredObject, delta: int) -> None:
        entry = changes.bases.get(base.revision) or self._bases.get(base.revision) or HeartbeatBase(base, 0, False)
        changes.bases[base.revision] = entry._replace(heartbeat_count=entry.heartbeat_count + delta)

    def _release(self, changes: RowChanges, stored: StoredObject) -> None:
        while True:
            revision = stored.revision
            base = changes.bases.get(revision) or self._bases.get(revision)
            if base is not None and base.heartbeat_count:
                changes.bases[revision] = base._replace(released=True)
                return
            changes.deleted.append(revision)
            if not isinstance(stored, HeartbeatRevision):
                return
            stored = stored.base
            self._adjust_refcount(changes, stored, -1)
            entry = changes.bases[stored.revision]
            if entry.heartbeat_count or not entry.released:
                return

    @staticmethod
    def _drop_transient_rows(changes: RowChanges) -> None:
        """Skip rows that the same batch would both insert and delete."""
        if changes.deleted and changes.written and max(changes.deleted) >= changes.written[0].revision:
            transient = {event.revision for event in changes.written}.intersection(changes.deleted)
            changes.written = [event for event in changes.written if event.revision not in transient]
            changes.deleted = [revision for revision in changes.deleted if revision not in transient]

    def count_row(self, revision: int) -> None:
        """Count a row that was loaded at startup."""
        self.row_count = self.row_count + 1
        self.revision_sum = (self.revision_sum + revision) & _INT63_MASK

    def add_heartbeat_ref(self, base: StoredObject) -> None:
        entry = self._bases.get(base.revision) or HeartbeatBase(base, 0, True)
        self._bases[base.revision] = entry._replace(heartbeat_count=entry.heartbeat_count + 1)

    def retain(self, stored: StoredObject) -> None:
        """Mark a loaded row as still in use, so that it is not deleted with the last heartbeat that refers to it."""
        entry = self._bases.get(stored.revision)
        if entry is not None:
            self._bases[stored.revision] = entry._replace(released=False)
