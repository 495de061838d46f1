"""Capture the full state of a store for comparison with another store."""

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

import orjson

from kube32_sim.storage.interface import Store
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Event, HeartbeatRevision, StoredObject
from tests.support.objects import stored_config_map

MakeStore = Callable[..., MemoryStore]


async def create_map(store: Store, name: str, **data: str) -> StoredObject:
    """Store a ConfigMap under the key `a/NAME`."""
    return (await store.create(("", "configmaps"), f"a/{name}", stored_config_map(name, **data))).stored


def retained_events(store: MemoryStore, resource: tuple[str, str]) -> Sequence[Event]:
    return store.list_events_since(resource, store.get_bucket(resource).oldest_revision)


def dump_store(store: MemoryStore) -> dict[str, Any]:
    """Check the store's invariants and return its objects, indexes and event history."""
    check_consistency(store)
    used = {
        resource
        for resource in store.list_group_resources()
        if store.count(resource) or store.get_bucket(resource).oldest_revision
    }
    resources = sorted(used | {("", "pods"), ("", "configmaps")})
    return {
        "revision": store.revision,
        "objects": {resource: [_object(stored) for stored in store.list(resource)] for resource in resources},
        "indexes": {resource: _indexes(store, resource) for resource in resources},
        "owned": {uid: sorted(owned) for uid, owned in store._owned.items()},
        "events": {resource: list(map(_event, retained_events(store, resource))) for resource in resources},
        "oldest": {resource: store.get_bucket(resource).oldest_revision for resource in resources},
        "order": [event.revision for event in store._log],
        "bytes": store._log_bytes,
    }


def _object(stored: StoredObject | None) -> Any:
    if stored is None:
        return None
    return (
        *(stored.group_resource, stored.key, stored.namespace, stored.name, stored.uid, stored.revision, stored.raw),
        *(stored.labels, stored.fields, stored.owners, stored.deleting, stored.get_raw_metadata()),
        isinstance(stored, HeartbeatRevision),
    )


def _event(event: Event) -> Any:
    return event.type, event.revision, event.time, event.heartbeat, _object(event.stored), _object(event.previous)


def _indexes(store: MemoryStore, resource: tuple[str, str]) -> Any:
    return {key: sorted(entries) for key, entries in store.get_bucket(resource).indexes.items()}


def check_consistency(store):
    """Assert that a store's indexes and log are consistent with its objects."""
    for group_resource, bucket in store._buckets.items():
        for key, stored in bucket.objects.items():
            assert (stored.group_resource, stored.key) == (group_resource, key)
            assert store._uids[stored.uid] is stored
            assert stored.get_object()["metadata"]["resourceVersion"] == str(stored.revision)
            assert stored.get_object() == orjson.loads(stored.raw), "a stored object was mutated"
            for field in bucket.resource_type.indexed_fields:
                assert bucket.indexes[field, stored.get_field_value(field)][key] is stored
            for uid in stored.owners:
                assert store._owned[uid][group_resource, key] is stored
        indexed = sum(len(entries) for entries in bucket.indexes.values())
        assert indexed == len(bucket.objects) * len(bucket.resource_type.indexed_fields)
        revisions = [event.revision for event in bucket.events]
        for first, second in pairwise(bucket.events):
            replaced = (first.type, second.type, first.stored.key) == ("DELETED", "ADDED", second.stored.key)
            assert first.revision < second.revision or (store.is_optimistic and replaced)
        assert all(revision > bucket.oldest_revision for revision in revisions)
    assert len(store._uids) == sum(len(bucket.objects) for bucket in store._buckets.values())
    assert [event.revision for event in store._log] == sorted(event.revision for event in store._log)
    assert store._log_bytes == sum(event.retained_bytes for event in store._log)
