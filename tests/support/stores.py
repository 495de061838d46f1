"""Capture the full state of a store for comparison with another store."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Event, HeartbeatRevision, StoredObject

MakeStore = Callable[..., MemoryStore]


def dump_store(store: MemoryStore) -> dict[str, Any]:
    """Check the store's invariants and return its objects, indexes and event history."""
    store.check_consistency()
    used = {
        resource
        for resource in store.list_group_resources()
        if store.count(resource) or store.get_oldest_revision(resource)
    }
    resources = sorted(used | {("", "pods"), ("", "configmaps")})
    return {
        "revision": store.revision,
        "objects": {resource: [_object(stored) for stored in store.list(resource)] for resource in resources},
        "indexes": {resource: _indexes(store, resource) for resource in resources},
        "owned": {uid: sorted(owned) for uid, owned in store._owned.items()},
        "events": {
            resource: list(map(_event, store.list_events_since(resource, store.get_oldest_revision(resource))))
            for resource in resources
        },
        "oldest": {resource: store.get_oldest_revision(resource) for resource in resources},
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
