"""Clone any store into an independent in-memory store.

Objects and events are immutable and therefore shared. Field indexes are rebuilt on first use instead of being copied.
"""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.storage.memory import Bucket, MemoryStore


class ClonedStore(MemoryStore):
    """In-memory copy of a store with its own listeners and decode cache."""

    def __init__(
        self, other: MemoryStore, table: ResourceTable, clock: Clock, *, omit_private: Callable[[str], bool]
    ) -> None:
        """Copy the objects, history and private entries of `other`. `table` and `clock` belong to the clone."""
        super().__init__(table, clock)
        self._inherited_fields: dict[GroupResource, tuple[str, ...]] = {}
        """The selectable and indexed fields that the copied objects of each type were stored with."""
        self._private = {name: value for name, value in other._private.items() if not omit_private(name)}
        self.revision = self.last_revision = other.revision
        self._limits = other._limits
        self._buckets.oldest_revision = other._buckets.oldest_revision
        for group_resource, bucket in other._buckets.items():
            table.ensure_known(group_resource)
            self._buckets[group_resource] = _copy_bucket(bucket)
            self._inherited_fields[group_resource] = (
                *bucket.resource_type.fields,
                *bucket.resource_type.indexed_fields,
            )
        self._log = other._log.copy()
        self._log_bytes = other._log_bytes
        self._uids = other._uids.copy()
        self._owned = {uid: owned.copy() for uid, owned in other._owned.items()}

    def update_type(
        self, group_resource: GroupResource, resource_type: ResourceType, convert: Callable[[JsonObject], JsonObject]
    ) -> None:
        """Replace a resource type's definition and reindex its objects.

        The first call for a copied type does not convert the objects if the selectable and indexed fields are
        unchanged. This avoids rebuilding all custom resources when the clone registers their CRD.
        """
        bucket = self._buckets.get(group_resource)
        fields = (*resource_type.fields, *resource_type.indexed_fields)
        if bucket is not None and self._inherited_fields.pop(group_resource, None) == fields:
            bucket.update_type(resource_type)
            bucket.invalidate_indexes()
            return
        super().update_type(group_resource, resource_type, convert)


def _copy_bucket(bucket: Bucket) -> Bucket:
    clone = Bucket(bucket.group_resource, bucket.resource_type)
    clone.objects.update(bucket.objects)
    clone.invalidate_indexes()
    clone.events = bucket.events.copy()
    clone.oldest_revision = bucket.oldest_revision
    return clone
