"""Clone any store into an independent in-memory store.

Objects and events are immutable and therefore shared.
"""

from collections.abc import Callable

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.storage.memory import Bucket, MemoryStore


class ClonedStore(MemoryStore):
    """In-memory copy of a store with its own listeners and decode cache."""

    def __init__(
        self, other: MemoryStore, table: ResourceTable, clock: Clock, *, omit_private: Callable[[str], bool]
    ) -> None:
        """Copy the objects, history and private entries of `other`. `table` and `clock` belong to the clone."""
        super().__init__(table, clock)
        self._private = {name: value for name, value in other._private.items() if not omit_private(name)}
        self.revision = self.last_revision = other.revision
        self.foreign_revisions = other.foreign_revisions
        self._limits = other._limits
        self._buckets.oldest_revision = other._buckets.oldest_revision
        for group_resource, bucket in other._buckets.items():
            table.ensure_known(group_resource)
            self._buckets[group_resource] = _copy_bucket(bucket)
        self._log = other._log.copy()
        self._skipped = other._skipped.copy()
        self._log_bytes = other._log_bytes
        self._uids = other._uids.copy()
        self._owned = {uid: owned.copy() for uid, owned in other._owned.items()}


def _copy_bucket(bucket: Bucket) -> Bucket:
    clone = Bucket(bucket.group_resource, bucket.resource_type)
    clone.objects.update(bucket.objects)
    clone.indexes = {value: objects.copy() for value, objects in bucket.indexes.items()}
    clone.events = bucket.events.copy()
    clone.oldest_revision = bucket.oldest_revision
    return clone
