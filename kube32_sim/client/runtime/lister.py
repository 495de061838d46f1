"""Give controllers read access to the store and notify them of changes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Protocol, TypeVar

from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import yield_to_loop
from kube32_sim.client import Resource

T = TypeVar("T")

DECODE_BATCH_SIZE = 256  # objects decoded between yields; more than a bulk deletion changes between its yields
MAX_DECODE_ROUNDS = 8  # attempts to catch up with the objects that changed in the meantime


class LazyObject(Protocol):
    """An object that is decoded only on demand. Implemented by `storage.objects.StoredObject`."""

    name: str
    labels: dict[str, str]

    def get_object(self) -> JsonObject: ...
    def summarize(self, function: Callable[[JsonObject], T]) -> T: ...
    def has_summary(self, function: Callable[[JsonObject], Any]) -> bool: ...


def prefetch_summaries(objects: Iterable[LazyObject], *functions: Callable[[JsonObject], object]) -> Iterator[object]:
    """Compute the missing summaries of objects, yielding once for each decoded object. See `Controller.prepare`."""
    return ([obj.summarize(function) for function in functions] for obj in objects if not obj.has_summary(functions[0]))


class Event(Protocol):
    """A change in the store.

    Attributes:
        stored: The new state, or the last state for DELETED.
        previous: The state before the change, or None.
        heartbeat: The new heartbeat timestamp if this event is only a heartbeat, otherwise "".
        time: The Unix time of the change.
    """

    @property
    def type(self) -> str: ...
    @property
    def heartbeat(self) -> str: ...
    @property
    def stored(self) -> Any: ...
    @property
    def previous(self) -> Any: ...
    @property
    def time(self) -> float: ...


class Store(Protocol):
    """The subset of `storage.interface.Store` that a lister needs."""

    def get(self, group_resource: GroupResource, key: str) -> Any | None: ...
    def count(self, group_resource: GroupResource) -> int: ...
    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[Any]: ...
    def list_by_field(self, group_resource: GroupResource, field: str, value: str) -> Sequence[Any]: ...
    def list_by_owner(self, uid: str) -> Sequence[Any]: ...
    async def wait_until_writable(self) -> None: ...
    def subscribe(
        self,
        listener: Callable[[Any], None],
        group_resources: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
    ) -> Callable[[], None]: ...


def to_group_resource(resource: Resource) -> GroupResource:
    return resource.group, resource.plural


class StoreLister:
    """A `Lister` backed by the store. The returned objects are shared and must not be modified."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(to_group_resource(resource), f"{namespace}/{name}" if namespace else name)
        return None if stored is None else stored.get_object()

    def exists(self, resource: Resource, namespace: str, name: str) -> bool:
        return self._store.get(to_group_resource(resource), f"{namespace}/{name}" if namespace else name) is not None

    def list(self, resource: Resource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list(to_group_resource(resource), namespace)]

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        group_resource = to_group_resource(resource)
        return [
            stored.get_object() for stored in self._store.list_by_owner(uid) if stored.group_resource == group_resource
        ]

    def select(self, resource: Resource, namespace: str, selector: LabelSelector = EVERYTHING) -> Sequence[LazyObject]:
        candidates = self._store.list(to_group_resource(resource), namespace)
        if selector.matches_all:
            return candidates
        return [stored for stored in candidates if selector.matches(stored.labels)]

    async def prefetch_owned(self, resource: Resource, *uids: str) -> StoreLister:
        """Decode the objects of `resource` that `uids` own, and return a lister whose `list_owned` reuses them.

        Decoding yields to the event loop between batches. If the objects fit into one batch, nothing is decoded and
        `self` is returned. Objects that change later are decoded on demand, so results are never stale.
        """
        group_resource = to_group_resource(resource)
        decoded = dict[Any, JsonObject]()
        for _ in range(MAX_DECODE_ROUNDS):
            dependents = (stored for uid in uids for stored in self._store.list_by_owner(uid))
            missing = [
                stored for stored in dependents if stored.group_resource == group_resource and stored not in decoded
            ]
            if len(missing) <= DECODE_BATCH_SIZE:
                break
            for start in range(0, len(missing), DECODE_BATCH_SIZE):
                decoded |= {stored: stored.get_object() for stored in missing[start : start + DECODE_BATCH_SIZE]}
                await yield_to_loop()
        return _PrefetchedLister(self._store, decoded) if decoded else self

    def list_by_field(self, resource: Resource, field: str, value: str) -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list_by_field(to_group_resource(resource), field, value)]

    async def wait_until_complete(self) -> None:
        """Wait until the store does not contain a partial change, such as part of a snapshot."""
        await self._store.wait_until_writable()

    def count(self, resource: Resource) -> int:
        return self._store.count(to_group_resource(resource))

    def list_stored(self, resource: Resource) -> Sequence[Any]:
        """Return all objects of a resource without decoding them."""
        return self._store.list(to_group_resource(resource))

    def subscribe(
        self, resources: Iterable[Resource], listener: Callable[[Event], None], heartbeats: Iterable[Resource] = ()
    ) -> Callable[[], None]:
        """Call `listener` synchronously for each change to `resources`, and return an unsubscribe function.

        Heartbeat-only changes are delivered only for the resources in `heartbeats`.
        """
        return self._store.subscribe(listener, map(to_group_resource, resources), map(to_group_resource, heartbeats))

    def subscribe_to_all(self, listener: Callable[[Event], None]) -> Callable[[], None]:
        """Like `subscribe`, but for every change other than a heartbeat."""
        return self._store.subscribe(listener)


class _PrefetchedLister(StoreLister):
    """A lister that caches the decoded object revisions from `StoreLister.prefetch_owned`."""

    def __init__(self, store: Store, decoded: dict[Any, JsonObject]) -> None:
        super().__init__(store)
        self._decoded = decoded

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        group_resource = to_group_resource(resource)
        decoded = self._decoded
        return [
            decoded[stored] if stored in decoded else stored.get_object()
            for stored in self._store.list_by_owner(uid)
            if stored.group_resource == group_resource
        ]
