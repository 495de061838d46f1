"""Give controllers read access to the store and notify them of changes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import Resource
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

DECODE_BATCH_SIZE = 256  # objects decoded between yields; more than a bulk deletion changes between its yields
MAX_DECODE_ROUNDS = 8  # attempts to catch up with the objects that changed in the meantime


def prefetch_summaries(objects: Iterable[StoredObject], *functions: Callable[[JsonObject], object]) -> Iterator[object]:
    """Compute the missing summaries of objects, yielding once for each decoded object. See `Controller.prepare`."""
    return ([obj.summarize(function) for function in functions] for obj in objects if not obj.has_summary(functions[0]))


class StoreLister:
    """A `Lister` backed by the store. The returned objects are shared and must not be modified."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(resource.group_resource, f"{namespace}/{name}" if namespace else name)
        return None if stored is None else stored.get_object()

    def exists(self, resource: Resource, namespace: str, name: str) -> bool:
        return self._store.get(resource.group_resource, f"{namespace}/{name}" if namespace else name) is not None

    def list(self, resource: Resource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list(resource.group_resource, namespace)]

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self.select_owned(resource, uid)]

    def select_owned(self, resource: Resource, uid: str) -> Sequence[StoredObject]:
        group_resource = resource.group_resource
        return [stored for stored in self._store.list_by_owner(uid) if stored.group_resource == group_resource]

    def select(
        self, resource: Resource, namespace: str, selector: LabelSelector = EVERYTHING
    ) -> Sequence[StoredObject]:
        candidates = self._store.list(resource.group_resource, namespace)
        if selector.matches_all:
            return candidates
        return [stored for stored in candidates if selector.matches(stored.labels)]

    async def prefetch_owned(self, resource: Resource, uid: str) -> StoreLister:
        """Decode the objects of `resource` that `uid` owns, and return a lister whose `list_owned` reuses them.

        Decoding yields to the event loop between batches. If the objects fit into one batch, nothing is decoded and
        `self` is returned. Objects that change later are decoded on demand, so results are never stale.
        """
        decoded = dict[StoredObject, JsonObject]()
        for _ in range(MAX_DECODE_ROUNDS):
            missing = [stored for stored in self.select_owned(resource, uid) if stored not in decoded]
            if len(missing) <= DECODE_BATCH_SIZE:
                break
            for start in range(0, len(missing), DECODE_BATCH_SIZE):
                decoded |= {stored: stored.get_object() for stored in missing[start : start + DECODE_BATCH_SIZE]}
                await yield_to_loop()
        return _PrefetchedLister(self._store, decoded) if decoded else self

    def list_by_field(self, resource: Resource, field: str, value: str) -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list_by_field(resource.group_resource, field, value)]

    async def wait_until_complete(self) -> None:
        """Wait until the store does not contain a partial change, such as part of a snapshot."""
        await self._store.wait_until_writable()

    def count(self, resource: Resource) -> int:
        return self._store.count(resource.group_resource)

    def list_stored(self, resource: Resource) -> Sequence[StoredObject]:
        """Return all objects of a resource without decoding them."""
        return self._store.list(resource.group_resource)

    def subscribe(
        self, resources: Iterable[Resource], listener: Callable[[Event], None], heartbeats: Iterable[Resource] = ()
    ) -> Callable[[], None]:
        """Call `listener` synchronously for each change to `resources`, and return an unsubscribe function.

        Heartbeat-only changes are delivered only for the resources in `heartbeats`.
        """
        watched = [resource.group_resource for resource in resources]
        return self._store.subscribe(listener, watched, [resource.group_resource for resource in heartbeats])

    def subscribe_to_all(self, listener: Callable[[Event], None]) -> Callable[[], None]:
        """Like `subscribe`, but for every change other than a heartbeat."""
        return self._store.subscribe(listener)


class _PrefetchedLister(StoreLister):
    """A lister that caches the decoded object revisions from `StoreLister.prefetch_owned`."""

    def __init__(self, store: Store, decoded: dict[StoredObject, JsonObject]) -> None:
        super().__init__(store)
        self._decoded = decoded

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        return [self._decoded.get(stored) or stored.get_object() for stored in self.select_owned(resource, uid)]
