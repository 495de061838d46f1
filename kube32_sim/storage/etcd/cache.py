"""Cache etcd objects in memory by revision, and resynchronize after missed events.

This module does no I/O. `load` and `resync` apply a snapshot, and `handle_response` applies watch events.
`record_commit` applies our own writes ahead of the watch if no earlier revision is missing.
"""

import asyncio
import heapq
import logging
import math
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from contextvars import copy_context
from itertools import count
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.tasks import resolve_future
from kube32_sim.storage.etcd import connection
from kube32_sim.storage.etcd.guards import GuardManager
from kube32_sim.storage.etcd.keys import KeyLayout
from kube32_sim.storage.etcd.requests import Message
from kube32_sim.storage.interface import StoreError
from kube32_sim.storage.memory import Bucket, MemoryStore
from kube32_sim.storage.objects import DecodeCache, StoredObject

ObjectKey = tuple[GroupResource, str]


class EtcdValue(NamedTuple):
    """A key's current value, with the revisions of its creation and last modification."""

    content: bytes
    created: int
    revision: int


class MissedEvent(NamedTuple):
    """An event reconstructed after compaction. `content` is None for a deletion."""

    revision: int
    object_key: ObjectKey
    content: bytes | None


def compute_missed_events(
    cached: Mapping[ObjectKey, int], current: Mapping[ObjectKey, EtcdValue], since: int
) -> list[MissedEvent]:
    """Reconstruct the events that the cache missed after revision `since`, in revision order.

    `cached` holds the revision of each cached object, and `current` holds the objects that are now in etcd. The real
    revisions of deletions are unknown, so each deletion gets a revision after `since` that no other returned event has.
    """
    written = [MissedEvent(new.revision, key, new.content) for key, new in current.items() if new.revision > since]
    used = {event.revision for event in written}
    free = (revision for revision in count(since + 1) if revision not in used)
    # A recreated object must be deleted before its creation, so it sorts first and gets an early free revision.
    deleted = [(math.inf, key) for key in cached if key not in current]
    deleted += [(current[key].created, key) for key in cached if key in current and current[key].created > since]
    deleted.sort()
    deletions = [MissedEvent(next(free), object_key, None) for _, object_key in deleted]
    return sorted([*written, *deletions])


log = logging.getLogger(__name__)

DELETE_EVENT = 1


_DECODE_ERRORS = (ValueError, KeyError, TypeError, AttributeError)


class _UntrackedDecodeCache(DecodeCache):
    """Decode cache for writes that may never be committed. It sets `stored.decoded` but holds no references."""

    def add(self, stored: StoredObject, obj: JsonObject) -> None:
        stored.decoded = obj


class PendingWrite:
    """An in-flight write to the etcd key `name`.

    When etcd's watch reports this write, the cache reuses `stored` instead of decoding the value again.
    """

    __slots__ = ("committed", "content", "name", "object_key", "stored")

    def __init__(self, name: bytes, stored: StoredObject) -> None:
        self.name = name
        self.object_key: ObjectKey = stored.group_resource, stored.key
        self.stored = stored
        self.content = stored.get_unversioned_json()
        self.committed = False


class CommittedWrite(NamedTuple):
    """A write by this process that etcd has committed. `stored` is None for a deletion."""

    object_key: ObjectKey
    stored: StoredObject | None
    guards: Collection[bytes]


class WatchCache(MemoryStore):
    """In-memory copy of all objects under an etcd prefix, complete up to `revision`."""

    is_optimistic = True

    def __init__(self, table: ResourceTable, clock: Clock, keys: KeyLayout, **history: Any) -> None:
        super().__init__(table, clock, **history)
        self._types = table
        self.keys = keys
        self.guards = GuardManager(keys)
        self._pending: dict[bytes, list[PendingWrite]] = {}
        self._committed: dict[int, CommittedWrite] = {}  # by revision; not applied yet
        self._context = copy_context()
        self._untracked_cache = _UntrackedDecodeCache()
        self._revision_waiters: list[tuple[int, int, asyncio.Future[None]]] = []  # a heap, by revision
        self._sequence = count()
        self._updated = asyncio.Event()  # Each update sets it and clears it again, which wakes all who wait.

    def get_bucket(self, group_resource: GroupResource) -> Bucket:
        try:
            return self._buckets[group_resource]
        except KeyError:  # custom resources may arrive before their CRD is served
            self._types.ensure_known(group_resource)
            return super().get_bucket(group_resource)

    def load(self, kvs: Iterable[Message], revision: int) -> None:
        """Populate the cache from a snapshot. Raise `StoreError` if an object is corrupt."""
        for (group_resource, key), kv in self._iter_objects(kvs):
            bucket = self.get_bucket(group_resource)
            try:
                stored = self._decode(bucket, key, kv.value, kv.mod_revision)
            except _DECODE_ERRORS as error:
                raise _build_corrupt_object_error(kv, error) from None
            bucket.put(stored, None)
            self._index(stored, None)
        self._reset_revision(revision)

    def resync(self, kvs: Iterable[Message], revision: int) -> None:
        """Apply a new snapshot, emit events for missed changes, and restart the history at `revision`."""
        current = {key: EtcdValue(kv.value, kv.create_revision, kv.mod_revision) for key, kv in self._iter_objects(kvs)}
        cached: dict[ObjectKey, int] = {
            (group_resource, key): stored.revision
            for group_resource in self.list_group_resources()
            for key, stored in self.get_bucket(group_resource).objects.items()
        }
        for event in compute_missed_events(cached, current, self.revision):
            self.revision = event.revision
            group_resource, key = event.object_key
            self._apply(group_resource, key, event.content, event.revision)
        self._reset_revision(revision)

    def _reset_revision(self, revision: int) -> None:
        self.revision = revision
        self.compact(revision)
        self._committed = {later: write for later, write in self._committed.items() if later > revision}
        self._apply_committed()

    def _iter_objects(self, kvs: Iterable[Message]) -> Iterable[tuple[ObjectKey, Message]]:
        """Yield (object key, etcd entry) for each API object in `kvs`, and record the revisions of guard keys."""
        for kv in kvs:
            if kv.key.startswith(self.keys.objects):
                try:
                    object_key = self.keys.parse(kv.key)
                except ValueError as error:
                    raise _build_corrupt_object_error(kv, error) from None
                yield object_key, kv
            elif kv.key.startswith(self.keys.guards):
                self.guards.revisions[kv.key] = kv.mod_revision

    def handle_response(self, response: Message) -> None:
        """Apply the events of a watch response. Raise `StoreError` if the cluster's data was deleted."""
        before = self.revision
        if response.header.revision <= before:  # nothing new, usually our own writes
            return
        for event in response.events:
            kv = event.kv
            revision = kv.mod_revision
            if revision <= before:
                continue
            self.revision = revision
            self._committed.pop(revision, None)
            name = kv.key
            if name.startswith(self.keys.objects):
                try:
                    self._apply_key(name, None if event.type == DELETE_EVENT else kv.value, revision)
                except _DECODE_ERRORS:
                    log.exception("the value of etcd key %s is not a valid object", name.decode(errors="replace"))
            elif name.startswith(self.keys.guards):
                # etcd treats a missing key as having revision 0.
                self.guards.revisions[name] = 0 if event.type == DELETE_EVENT else revision
            elif name == self.keys.origin:
                raise StoreError(f"etcd data was deleted under prefix {self.keys.root.decode()}; restart kube32-sim")
        self._apply_committed()

    def record_commit(self, write: CommittedWrite, revision: int) -> None:
        """Record a write that this process committed, and apply it now if no earlier revision is missing.

        Listeners run outside the writer's `contextvars` context.
        """
        if revision > self.revision:
            self._committed[revision] = write
            if revision == self.revision + 1:
                self._context.run(self._apply_committed)

    def _apply_committed(self) -> None:
        """Apply our own committed writes that directly follow the current revision."""
        while (write := self._committed.pop(self.revision + 1, None)) is not None:
            self.revision += 1
            for name in write.guards:
                self.guards.revisions[name] = self.revision
            group_resource, key = write.object_key
            if write.stored is None:
                self._apply(group_resource, key, None, self.revision)
            else:
                self._put(self.get_bucket(group_resource), write.stored)
        self._wake_waiters()

    def _apply_key(self, name: bytes, content: bytes | None, revision: int) -> None:
        group_resource, key = self.keys.parse(name)
        pending = self._pending.get(name)
        if pending is not None and content is not None:
            for write in pending:
                if write.content == content and not write.committed:
                    self.commit_write(write, revision)
                    self._put(self.get_bucket(group_resource), write.stored)
                    return
        self._apply(group_resource, key, content, revision)

    def _apply(self, group_resource: GroupResource, key: str, content: bytes | None, revision: int) -> None:
        bucket = self.get_bucket(group_resource)
        if content is not None:
            self._put(bucket, self._decode(bucket, key, content, revision))
            return
        current: StoredObject | None = bucket.objects.get(key)
        if current is not None:
            bucket.drop(current)
            self._unindex(current)
            self._append(bucket, "DELETED", current.with_revision(revision), current)

    def _put(self, bucket: Bucket, stored: StoredObject) -> None:
        current: StoredObject | None = bucket.objects.get(stored.key)
        if current is not None and current.uid != stored.uid:
            # An etcd transaction cannot both delete and create a key, so a replacement arrives as one put.
            self._apply(bucket.group_resource, stored.key, None, stored.revision)
            current = None
        bucket.put(stored, current)
        self._index(stored, current)
        self._append(bucket, "MODIFIED" if current is not None else "ADDED", stored, current)

    def _decode(self, bucket: Bucket, key: str, content: bytes, revision: int) -> StoredObject:
        obj = orjson.loads(content)
        _validate_object(obj, key, bucket.resource_type)
        paths = bucket.resource_type.fields
        values = bucket.read_field_values(obj)
        return StoredObject(bucket.group_resource, key, obj, revision, paths, values, self._decode_cache)

    def begin_write(self, bucket: Bucket, key: str, obj: JsonObject) -> PendingWrite:
        """Register an in-flight write. The store takes ownership of `obj`."""
        paths = bucket.resource_type.fields
        values = bucket.read_field_values(obj)
        stored = StoredObject(bucket.group_resource, key, obj, self.revision + 1, paths, values, self._untracked_cache)
        write = PendingWrite(self.keys.build_object_key(bucket.group_resource, key), stored)
        self._pending.setdefault(write.name, []).append(write)
        return write

    def commit_write(self, write: PendingWrite, revision: int) -> None:
        """Assign the committed revision to a write, unless its watch event has already done so."""
        if not write.committed:
            write.committed = True
            write.stored.assign_revision(revision, self._decode_cache)

    def end_write(self, write: PendingWrite) -> None:
        pending = self._pending[write.name]
        pending.remove(write)
        if not pending:
            del self._pending[write.name]

    async def wait_until_synced(self, revision: int, seconds: float) -> bool:
        """Wait until the cache reaches `revision`. Return false on timeout."""
        if revision <= self.revision:
            return True
        future = asyncio.get_running_loop().create_future()
        heapq.heappush(self._revision_waiters, (revision, next(self._sequence), future))
        if await connection.wait_with_timeout(future, seconds):
            return True
        self._revision_waiters = [entry for entry in self._revision_waiters if not entry[2].done()]
        heapq.heapify(self._revision_waiters)
        return False

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until `condition()` is true, checking it after each cache update. Return false on timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    await self._updated.wait()
        return condition()

    def _wake_waiters(self) -> None:
        while self._revision_waiters and self._revision_waiters[0][0] <= self.revision:
            resolve_future(heapq.heappop(self._revision_waiters)[2])
        self._updated.set()
        self._updated.clear()


def _validate_object(obj: JsonObject, key: str, resource_type: ResourceType) -> None:
    """Raise one of `_DECODE_ERRORS` if the object is malformed or does not match its key."""
    metadata = obj["metadata"]
    namespace, _, name = key.rpartition("/")
    if metadata["name"] != name or metadata.get("namespace", "") != namespace:
        raise ValueError("metadata.name or metadata.namespace does not match the key")
    if metadata["uid"].__class__ is not str:
        raise ValueError("metadata.uid must be a string")
    _require_dicts(metadata, "labels", "annotations")
    if resource_type.schema:  # spec and status of custom resources may have any type
        _require_dicts(obj, "spec", "status")


def _require_dicts(parent: JsonObject, *names: str) -> None:
    for name in names:
        if not isinstance(parent.get(name, {}), dict):
            raise ValueError(f"{name} must be an object")


def _build_corrupt_object_error(kv: Message, error: Exception) -> StoreError:
    key = kv.key.decode(errors="replace")
    reason = f"missing field {error}" if isinstance(error, KeyError) else str(error)
    return StoreError(f"--store: the value of etcd key {key} is not a valid object: {reason}")
