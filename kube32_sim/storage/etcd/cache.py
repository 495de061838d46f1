"""Cache etcd objects in memory by revision, and resynchronize after missed events.

Nothing here speaks to etcd.  `load` and `resync` take in what was read at one revision, `hear` what a watch tells,
and `written` what etcd answers to a write of our own: where that is the very next revision there is nothing else to
wait for, and the watch, which tells of it too, comes second.
"""

from __future__ import annotations

import asyncio
import heapq
import logging
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextvars import copy_context
from itertools import count
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.storage.etcd import connection
from kube32_sim.storage.etcd.guards import GuardManager
from kube32_sim.storage.etcd.keys import KeyLayout
from kube32_sim.storage.etcd.requests import Message
from kube32_sim.storage.interface import StoreError
from kube32_sim.storage.memory import Bucket, MemoryStore
from kube32_sim.storage.objects import DecodeCache, StoredObject

# What a cache has missed, told as events: for when etcd no longer knows the history that would tell it. Each event
# needs a revision of its own. What is there has one; what has gone went at a revision that nobody knows, but it was one
# of those in between which no key that is there was last written at.

ObjectKey = tuple[GroupResource, str]


class EtcdValue(NamedTuple):
    """What etcd has now.  created, revision: of the key's first write since it is there, and of its last."""

    content: bytes
    created: int
    revision: int


class MissedEvent(NamedTuple):
    """An event.  content: None where the object has gone."""

    revision: int
    object_key: ObjectKey
    content: bytes | None


def compute_missed_events(
    known: Mapping[ObjectKey, int], found: Mapping[ObjectKey, EtcdValue], since: int
) -> list[MissedEvent]:
    """What has happened after the revision `since` so that from `known` (place -> revision) it came to `found`."""
    written = [MissedEvent(new.revision, place, new.content) for place, new in found.items() if new.revision > since]
    free = _unused_revisions(since, {event.revision for event in written})
    gone = [(math.inf, place) for place in known if place not in found]
    gone += [(found[place].created, place) for place in known if place in found and found[place].created > since]
    gone.sort()
    ended = [MissedEvent(next(free), place, None) for _, place in gone]
    return sorted([*written, *ended])


def _unused_revisions(since: int, taken: Iterable[int]) -> Iterator[int]:
    taken = set(taken)
    revision = since
    while True:
        revision += 1
        if revision not in taken:
            yield revision


log = logging.getLogger(__name__)

DELETE_EVENT = 1
"""The type of an event of etcd's that tells of an end."""


_DECODE_ERRORS = (ValueError, KeyError, TypeError, AttributeError)
"""What comes of decoding something else."""


class _UntrackedDecodeCache(DecodeCache):
    """Keeps no count: the object has no revision yet, and may never have one."""

    def add(self, stored: StoredObject, obj: JsonObject) -> None:
        stored.decoded = obj


class PendingWrite:
    """A write under way.  stored: becomes the cache's object, which spares decoding what etcd tells of it.

    name: its key in etcd.
    """

    __slots__ = ("committed", "content", "name", "object_key", "stored")

    def __init__(self, name: bytes, stored: StoredObject) -> None:
        self.name = name
        self.object_key: ObjectKey = stored.group_resource, stored.key
        self.stored = stored
        self.content = stored.content()
        self.committed = False


class CommittedWrite(NamedTuple):
    """A write of our own that etcd has made.  stored: None where the object has gone.  guards: written with it."""

    object_key: ObjectKey
    stored: StoredObject | None
    guards: Collection[bytes]


class WatchCache(MemoryStore):
    """revision: up to which everything is known that has happened under the prefix."""

    optimistic = True

    def __init__(self, table: ResourceTable, clock: Clock, keys: KeyLayout, **history: Any) -> None:
        super().__init__(table, clock, **history)
        self._types = table
        self.keys = keys
        self.guards = GuardManager(keys)
        self._pending: dict[bytes, list[PendingWrite]] = {}
        self._committed: dict[int, CommittedWrite] = {}
        """By revision, those that the cache has not come to yet."""
        self._context = copy_context()
        self._untracked_cache = _UntrackedDecodeCache()
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        """For revisions to be heard of: a heap."""
        self._sequence = count()
        self._event_waiters: list[asyncio.Future[None]] = []
        """Those who wait for anything to be heard."""

    def bucket(self, group_resource: GroupResource) -> Bucket:
        try:
            return self._buckets[group_resource]
        except KeyError:  # objects of a custom type may be known before its definition is served
            self._types.expect(group_resource)
            return super().bucket(group_resource)

    # what etcd tells

    def load(self, kvs: Iterable[Message], revision: int) -> None:
        """Begin with everything there is as of a revision.  Raises StoreError for what is no object."""
        for (group_resource, key), kv in self._objects(kvs):
            bucket = self.bucket(group_resource)
            try:
                stored = self._decode(bucket, key, kv.value, kv.mod_revision)
            except _DECODE_ERRORS as error:
                raise _corrupt_object_error(kv, error) from None
            bucket.put(stored, None)
            self._index(stored, None)
        self._reset_revision(revision)

    def resync(self, kvs: Iterable[Message], revision: int) -> None:
        """Be told everything anew as of a revision; what was missed becomes events, history begins there."""
        found = {place: EtcdValue(kv.value, kv.create_revision, kv.mod_revision) for place, kv in self._objects(kvs)}
        known: dict[ObjectKey, int] = {
            (group_resource, key): stored.revision
            for group_resource in self.group_resources()
            for key, stored in self.bucket(group_resource).objects.items()
        }
        for event in compute_missed_events(known, found, self.revision):
            self.revision = event.revision
            self._apply(*event.object_key, event.content, event.revision)
        self._reset_revision(revision)

    def _reset_revision(self, revision: int) -> None:
        self.revision = revision
        self.compact(revision)
        self._committed = {later: write for later, write in self._committed.items() if later > revision}
        self._apply_committed()

    def _objects(self, kvs: Iterable[Message]) -> Iterable[tuple[ObjectKey, Message]]:
        """The objects among keys; what is of guards is remembered."""
        for kv in kvs:
            if kv.key.startswith(self.keys.objects):
                try:
                    place = self.keys.parse(kv.key)
                except ValueError as error:
                    raise _corrupt_object_error(kv, error) from None
                yield place, kv
            elif kv.key.startswith(self.keys.guards):
                self.guards.revisions[kv.key] = kv.mod_revision

    def handle_response(self, response: Message) -> None:
        """Events of a watch, in order; all of one revision come together.  Raises StoreError where all has an end."""
        before = self.revision
        if response.header.revision <= before:  # it tells of nothing later: most often of writes of our own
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
                    log.exception("what etcd holds at %s is no object", name.decode(errors="replace"))
            elif name.startswith(self.keys.guards):
                self.guards.revisions[name] = (
                    0 if event.type == DELETE_EVENT else revision
                )  # by whom soever: no key, no revision
            elif name == self.keys.origin:
                raise StoreError(
                    f"somebody has deleted what etcd held under {self.keys.root.decode()}; restart kube32-sim"
                )
        self._apply_committed()

    def record_commit(self, write: CommittedWrite, revision: int) -> None:
        """A write of our own was made.  (What it sets off is not the writer's, so it runs in a context of its own.)"""
        if revision > self.revision:
            self._committed[revision] = write
            if revision == self.revision + 1:
                self._context.run(self._apply_committed)

    def _apply_committed(self) -> None:
        """With our own writes that come next."""
        while (write := self._committed.pop(self.revision + 1, None)) is not None:
            self.revision += 1
            for name in write.guards:
                self.guards.revisions[name] = self.revision
            group_resource, key = write.object_key
            if write.stored is None:
                self._apply(group_resource, key, None, self.revision)
            else:
                self._put(self.bucket(group_resource), write.stored)
        self._wake_waiters()

    def _apply_key(self, name: bytes, content: bytes | None, revision: int) -> None:
        group_resource, key = self.keys.parse(name)
        pending = self._pending.get(name)
        if pending is not None and content is not None:
            for write in pending:
                if write.content == content and not write.committed:
                    write.committed = True
                    write.stored.assign_revision(revision, self._decode_cache)
                    self._put(self.bucket(group_resource), write.stored)
                    return
        self._apply(group_resource, key, content, revision)

    def _apply(self, group_resource: GroupResource, key: str, content: bytes | None, revision: int) -> None:
        bucket = self.bucket(group_resource)
        if content is not None:
            self._put(bucket, self._decode(bucket, key, content, revision))
            return
        current: StoredObject | None = bucket.objects.get(key)
        if current is not None:
            bucket.drop(current)
            self._unindex(current)
            self._append(bucket, "DELETED", current.at_revision(revision), current)

    def _put(self, bucket: Bucket, stored: StoredObject) -> None:
        current: StoredObject | None = bucket.objects.get(stored.key)
        bucket.put(stored, current)
        self._index(stored, current)
        self._append(bucket, "MODIFIED" if current is not None else "ADDED", stored, current)

    def _decode(self, bucket: Bucket, key: str, content: bytes, revision: int) -> StoredObject:
        obj = orjson.loads(content)
        _validate_object(obj, key, bucket.resource_type)
        return StoredObject(
            bucket.group_resource,
            key,
            obj,
            revision,
            bucket.resource_type.fields,
            bucket.values(obj),
            self._decode_cache,
        )

    # writes under way

    def begin_write(self, bucket: Bucket, key: str, obj: JsonObject) -> PendingWrite:
        """obj: the store's from now on."""
        values = bucket.values(obj)
        stored = StoredObject(
            bucket.group_resource,
            key,
            obj,
            self.revision + 1,
            bucket.resource_type.fields,
            values,
            self._untracked_cache,
        )
        made = PendingWrite(self.keys.object(bucket.group_resource, key), stored)
        self._pending.setdefault(made.name, []).append(made)
        return made

    def commit_write(self, write: PendingWrite, revision: int) -> None:
        """It was made, whether the cache has heard of it or not."""
        if not write.committed:
            write.committed = True
            write.stored.assign_revision(revision, self._decode_cache)

    def end_write(self, write: PendingWrite) -> None:
        pending = self._pending[write.name]
        pending.remove(write)
        if not pending:
            del self._pending[write.name]

    # waiting

    async def wait_until_synced(self, revision: int, seconds: float) -> bool:
        """Wait until everything up to a revision is known; False where it is not in time."""
        if revision <= self.revision:
            return True
        future = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiting, (revision, next(self._sequence), future))
        if await connection.wait_with_timeout(future, seconds):
            return True
        self._waiting = [entry for entry in self._waiting if not entry[2].done()]
        heapq.heapify(self._waiting)
        return False

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until something has been heard that makes a condition true; False where it is not in time."""
        end = connection.now() + seconds
        while not condition():
            future = asyncio.get_running_loop().create_future()
            self._event_waiters.append(future)
            if not await connection.wait_with_timeout(future, end - connection.now()):
                self._event_waiters = [other for other in self._event_waiters if not other.done()]
                return condition()
        return True

    def _wake_waiters(self) -> None:
        while self._waiting and self._waiting[0][0] <= self.revision:
            _resolve_future(heapq.heappop(self._waiting)[2])
        curious, self._event_waiters = self._event_waiters, []
        for future in curious:
            _resolve_future(future)


def _validate_object(obj: JsonObject, key: str, resource_type: ResourceType) -> None:
    """That it is an object as this program writes them, at its own key.  Raises what is in `_DECODE_ERRORS`."""
    metadata = obj["metadata"]
    namespace, _, name = key.rpartition("/")
    if metadata["name"] != name or metadata.get("namespace", "") != namespace:
        raise ValueError("metadata.name or metadata.namespace is not that of the key")
    if metadata["uid"].__class__ is not str:
        raise ValueError("metadata.uid is no text")
    _require_dicts(metadata, "labels", "annotations")
    if resource_type.schema:  # those of custom types, which have none here, may be anything
        _require_dicts(obj, "spec", "status")


def _require_dicts(of: JsonObject, *names: str) -> None:
    for name in names:
        if not isinstance(of.get(name, {}), dict):
            raise ValueError(f"{name} is no object")


def _corrupt_object_error(kv: Message, error: Exception) -> StoreError:
    return StoreError(
        f"--store: what etcd holds at {kv.key.decode(errors='replace')} is no object: {_describe_error(error)}"
    )


def _describe_error(error: Exception) -> str:
    return f"there is no {error}" if isinstance(error, KeyError) else str(error)


def _resolve_future(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
