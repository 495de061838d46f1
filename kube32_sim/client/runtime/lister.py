"""Give controllers read access to the store and notify them of changes."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from functools import partial
from itertools import batched
from typing import Any, NamedTuple

from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import Resource
from kube32_sim.client.runtime.groups import Classifier, Groups, Scope
from kube32_sim.storage.changes import ChangeLog
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

DECODE_BATCH_SIZE = 256  # objects decoded between yields; more than a bulk deletion changes between its yields
MAX_DECODE_ROUNDS = 8  # attempts to catch up with the objects that changed in the meantime
MIN_CACHED_GROUP_SIZE = 16  # Fewer objects are classified quickly, and must not displace large workloads.
MAX_CACHED_GROUPS = 1024
MAX_CHANGES_PER_MEMBER = 4  # Looking at a change elsewhere costs about a quarter of classifying an object.


def prefetch_summaries(objects: Iterable[StoredObject], *functions: Callable[[JsonObject], object]) -> Iterator[object]:
    """Compute the missing summaries of objects, yielding once for each decoded object. See `Controller.prepare`."""
    return ([obj.summarize(function) for function in functions] for obj in objects if not obj.has_summary(functions[0]))


class _CachedGroups(NamedTuple):
    """Groups that were up to date at `position` of `log`."""

    groups: Groups[Any]
    log: ChangeLog
    position: int

    def list_changed_keys(self, log: ChangeLog) -> list[str] | None:
        """Return the keys that have changed since, or None if it is quicker or necessary to classify all objects."""
        is_recent = log is self.log and log.position - self.position <= MAX_CHANGES_PER_MEMBER * len(self.groups)
        return log.list_since(self.position) if is_recent else None


class StoreLister:
    """A `Lister` backed by the store. The returned objects are shared and must not be modified."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._groups: dict[tuple[Scope, Classifier[Any]], _CachedGroups] = BoundedDict(MAX_CACHED_GROUPS)

    def get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(resource.group_resource, f"{namespace}/{name}" if namespace else name)
        return None if stored is None else stored.get_object()

    def get_by_key(self, resource: Resource, key: str) -> JsonObject | None:
        stored = self._store.get(resource.group_resource, key)
        return None if stored is None else stored.get_object()

    def exists(self, resource: Resource, namespace: str, name: str) -> bool:
        return self._store.get(resource.group_resource, f"{namespace}/{name}" if namespace else name) is not None

    def list(self, resource: Resource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list(resource.group_resource, namespace)]

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        return self.decode(self.select_owned(resource, uid))

    def select_owned(self, resource: Resource, uid: str) -> Sequence[StoredObject]:
        group_resource = resource.group_resource
        return [stored for stored in self._store.list_by_owner(uid) if stored.group_resource == group_resource]

    def select(
        self, resource: Resource, namespace: str, selector: LabelSelector = EVERYTHING
    ) -> Sequence[StoredObject]:
        if selector.matches_all:
            return self._store.list(resource.group_resource, namespace)
        return self._store.select(resource.group_resource, namespace, selector)

    def decode(self, objects: Iterable[StoredObject]) -> Sequence[JsonObject]:
        return [stored.get_object() for stored in objects]

    def group[K: Hashable](self, scope: Scope, classify: Classifier[K]) -> Groups[K]:
        groups, _ = self._refresh_groups(scope, classify)
        return groups

    def list_changed(self, scope: Scope) -> Sequence[StoredObject]:
        _, changed = self._refresh_groups(scope, _classify_alike)
        return changed

    def _refresh_groups[K: Hashable](
        self, scope: Scope, classify: Classifier[K]
    ) -> tuple[Groups[K], Sequence[StoredObject]]:
        """Bring a scope's groups up to date. Return them with the objects that had to be classified."""
        group_resource = scope.resource.group_resource
        log = self._store.get_changes(group_resource)
        cached = self._groups.pop((scope, classify), None)
        keys = None if cached is None else cached.list_changed_keys(log)
        get = partial(self._store.get, group_resource)
        if cached is None or keys is None:
            groups = Groups(classify, get)
            changed = self._select_scope(scope)
        else:
            groups = cached.groups
            groups.classify = classify
            changed = [stored for stored in map(get, keys) if stored is not None and scope.contains(stored)]
            for key in set(keys).difference(stored.key for stored in changed):
                groups.discard(key)
        for stored in changed:
            groups.put(stored)
        if len(groups) >= MIN_CACHED_GROUP_SIZE:
            self._groups[scope, classify] = _CachedGroups(groups, log, log.position)
        self._drop_outdated_groups()
        return groups, changed

    def _drop_outdated_groups(self) -> None:
        """Drop the least recently used groups while they can no longer catch up, as for a deleted workload."""
        while self._groups:
            key, cached = next(iter(self._groups.items()))
            if cached.log.reaches(cached.position):
                return
            del self._groups[key]

    def _select_scope(self, scope: Scope) -> Sequence[StoredObject]:
        if scope.owner_uid:
            return list(filter(scope.contains, self.select_owned(scope.resource, scope.owner_uid)))
        return self.select(scope.resource, scope.namespace, scope.selector)

    async def prefetch(self, select: Callable[[], Sequence[StoredObject]]) -> StoreLister:
        """Decode the objects that `select` returns, and return a lister whose `decode` and `list_owned` reuse them.

        Decoding yields to the event loop between batches. If the objects fit into one batch, nothing is decoded and
        `self` is returned. Objects that change later are decoded on demand, so results are never stale.
        """
        decoded = dict[StoredObject, JsonObject]()
        for _ in range(MAX_DECODE_ROUNDS):
            missing = [stored for stored in select() if stored not in decoded]
            if len(missing) <= DECODE_BATCH_SIZE:
                break
            for batch in batched(missing, DECODE_BATCH_SIZE, strict=False):
                decoded |= {stored: stored.get_object() for stored in batch}
                await yield_to_loop()
        return _PrefetchedLister(self, decoded) if decoded else self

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
    """A lister that has the decoded object revisions from `StoreLister.prefetch`."""

    def __init__(self, lister: StoreLister, decoded: dict[StoredObject, JsonObject]) -> None:
        super().__init__(lister._store)
        self._groups = lister._groups
        self._decoded = decoded

    def decode(self, objects: Iterable[StoredObject]) -> Sequence[JsonObject]:
        return [self._decoded.get(stored) or stored.get_object() for stored in objects]


def _classify_alike(_: StoredObject) -> bool:
    return True
