"""Read stored objects on behalf of strategies, admission and the registry."""

from collections.abc import Callable, Sequence
from typing import Any

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.storage.interface import KeyNotFoundError, Store
from kube32_sim.storage.objects import StoredObject


async def read_latest(store: Store, group_resource: GroupResource, key: str) -> StoredObject | None:
    """Return an object, or None if it does not exist. Unlike `Store.get`, this sees other replicas' latest writes."""
    try:
        # An optimistic store confirms an update that changes nothing with its backend.
        change = await store.update(group_resource, key, lambda current: None)
    except KeyNotFoundError:
        return None
    return change.stored


class StoreObjectReader:
    """An `ObjectReader` backed by the store."""

    def __init__(self, store: Store) -> None:
        self._store = store

    @run_on_event_loop
    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(group_resource, f"{namespace}/{name}" if namespace else name)
        return stored.get_object() if stored is not None else None

    @run_on_event_loop
    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list(group_resource, namespace)]

    @run_on_event_loop
    def sample(self, group_resource: GroupResource, namespace: str, limit: int) -> tuple[Sequence[JsonObject], int]:
        """Prefer objects without an owner and the first object of each owner, because its replicas are alike."""
        objects = self._store.list(group_resource, namespace)
        first = {stored.owners or stored.key: stored for stored in reversed(objects)}
        ranked = sorted(objects, key=lambda stored: first[stored.owners or stored.key] is not stored)
        return [stored.get_object() for stored in ranked[:limit]], len(objects)

    @run_on_event_loop
    def summarize(
        self, group_resource: GroupResource, namespace: str, function: Callable[[JsonObject], Any]
    ) -> Sequence[Any]:
        return [stored.summarize(function) for stored in self._store.list(group_resource, namespace)]
