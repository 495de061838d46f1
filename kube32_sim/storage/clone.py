"""A store that begins with what another has at this moment, and goes its own way from there.

Objects and events never change, so both hold the same ones; only the containers in which they are found are copied:
some hundred bytes an object.  Whatever kept the bytes of the first, the branch is in memory.
"""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.storage.memory import Bucket, MemoryStore


class ClonedStore(MemoryStore):
    """Made by `clone_store`.  Its listeners are its own, and so is the room for decoded objects."""

    def __init__(self, table: ResourceTable, clock: Clock) -> None:
        super().__init__(table, clock)
        self._inherited_fields: dict[GroupResource, tuple[str, ...]] = {}
        """Types whose rows the table of the branch may not have yet, by the fields that are read: objects fit them."""

    def take(self, other: MemoryStore, table: ResourceTable) -> None:
        """All that another store holds: once, before anything else."""
        self.revision = self.last_revision = other.revision
        self._limits = other._limits
        self._buckets.oldest = other._buckets.oldest
        for group_resource, bucket in other._buckets.items():
            table.expect(group_resource)
            self._buckets[group_resource] = _copy_bucket(bucket)
            self._inherited_fields[group_resource] = (*bucket.resource_type.fields, *bucket.resource_type.indexed)
        self._log = other._log.copy()
        self._log_bytes = other._log_bytes
        self._uids = other._uids.copy()
        self._owned = {uid: owned.copy() for uid, owned in other._owned.items()}

    def update_type(
        self, group_resource: GroupResource, resource_type: ResourceType, change: Callable[[JsonObject], JsonObject]
    ) -> None:
        """The first time the row is the one that the objects are made for: a definition's that came with them."""
        bucket = self._buckets.get(group_resource)
        if bucket is not None and self._inherited_fields.pop(group_resource, None) == (
            *resource_type.fields,
            *resource_type.indexed,
        ):
            indexes = bucket.indexes
            bucket.update_type(resource_type)
            bucket.indexes = indexes
            return
        super().update_type(group_resource, resource_type, change)


def clone_store(store: MemoryStore, table: ResourceTable, clock: Clock) -> ClonedStore:
    """What a store holds now, at once: no turn of anybody else comes between.

    table: of the branch, for types come and go on either side.  clock: as late as that of the store.
    """
    made = ClonedStore(table, clock)
    made.take(store, table)
    return made


def _copy_bucket(bucket: Bucket) -> Bucket:
    made = Bucket(bucket.group_resource, bucket.resource_type)
    made.objects.update(bucket.objects)
    made.indexes = {place: entries.copy() for place, entries in bucket.indexes.items()}
    made.events = bucket.events.copy()
    made.oldest = bucket.oldest
    return made
