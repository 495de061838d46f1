"""Implement the in-memory store, which the SQLite and etcd stores also use for reads.

The coroutines that write never suspend, so every read-modify-write is atomic.
"""

import asyncio
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from heapq import merge
from itertools import starmap, takewhile
from math import inf
from typing import Any, NamedTuple

from sortedcontainers import SortedDict

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.group_resources import EVENTS
from kube32_sim.apimachinery.meta import build_field_reader
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.selectors import LabelSelector
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.storage.changes import ChangeLog
from kube32_sim.storage.compression import COMPRESSION_THRESHOLDS, CompressedObject, Compressor
from kube32_sim.storage.foreign_revisions import ForeignRevisions
from kube32_sim.storage.interface import (
    CompactedError,
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    StoreWriteResult,
    Updater,
)
from kube32_sim.storage.label_index import LabelIndex
from kube32_sim.storage.listeners import Listener, ListenerRegistry
from kube32_sim.storage.objects import DecodeCache, EncodedObject, Event, EventType, Heartbeat, StoredObject
from kube32_sim.storage.skipped_writes import SkippedWrites

MIN_INDEXED_SIZE = 32  # objects in a namespace; fewer are scanned quickly
MAX_LABEL_INDEXES = 16  # for each type
_NULL_ASYNC_CONTEXT: AbstractAsyncContextManager[None] = nullcontext()
_NULL_CONTEXT: AbstractContextManager[None] = nullcontext()

FieldIndexes = dict[tuple[str, str], dict[str, StoredObject]]


class Bucket:
    """The sorted objects, field indexes and events of one resource type."""

    def __init__(self, group_resource: GroupResource, resource_type: ResourceType) -> None:
        self.group_resource = group_resource
        self.resource_type = resource_type
        self.read_field_values = build_field_reader(resource_type)
        self.objects: SortedDict = SortedDict()
        self.indexes: FieldIndexes = {}  # the objects with each (field, value), by key
        self.events: deque[Event] = deque()
        self.changes = ChangeLog()
        self._label_indexes: dict[str, LabelIndex] = BoundedDict(MAX_LABEL_INDEXES)
        self.oldest_revision = 0

    def update_type(self, resource_type: ResourceType) -> None:
        """Replace the resource type and clear the indexes. The caller must `put` every object again."""
        self.resource_type = resource_type
        self.read_field_values = build_field_reader(resource_type)
        self.indexes = {}

    def put(self, stored: StoredObject, previous: StoredObject | None) -> None:
        for field in self.resource_type.indexed_fields:
            value = stored.get_field_value(field)
            if previous is not None and previous.get_field_value(field) != value:
                self._unindex(previous, field)
            self.indexes.setdefault((field, value), {})[stored.key] = stored
        self.objects[stored.key] = stored
        self.changes.add(stored.key)

    def replace(self, stored: StoredObject) -> None:
        """Replace an existing object with a new revision, whose indexed fields must be unchanged."""
        dict.__setitem__(self.objects, stored.key, stored)  # bypass SortedDict: the key order is unchanged
        self.changes.add(stored.key)
        for field in self.resource_type.indexed_fields:
            self.indexes[field, stored.get_field_value(field)][stored.key] = stored

    def drop(self, stored: StoredObject) -> None:
        for field in self.resource_type.indexed_fields:
            self._unindex(stored, field)
        del self.objects[stored.key]
        self.changes.add(stored.key)

    def _unindex(self, stored: StoredObject, field: str) -> None:
        entries = self.indexes[field, stored.get_field_value(field)]
        del entries[stored.key]
        if not entries:
            del self.indexes[field, stored.get_field_value(field)]

    def find_keys_by_label(self, label: str, value: str) -> Collection[str]:
        index = self._label_indexes[label] = self._label_indexes.get(label) or LabelIndex(label)
        return index.find_keys(value, self.objects, self.changes)

    def count_after(self, namespace: str, after: str) -> int:
        end = self.objects.bisect_left(f"{namespace}0") if namespace else len(self.objects)
        return int(end - self.objects.bisect_right(after))

    def iter_keys(self, namespace: str, after: str | None = None) -> Iterator[str]:
        keys: Iterable[str]
        if not namespace:
            keys = self.objects if after is None else self.objects.irange(after, None, (False, True))
        else:
            low = f"{namespace}/" if after is None else after
            keys = self.objects.irange(low, f"{namespace}0", (False, False))  # "0" follows "/"
        return iter(keys)


class BucketMap(dict[GroupResource, Bucket]):
    """Buckets by group-resource, created on first access."""

    def __init__(self, table: ResourceTable) -> None:
        super().__init__()
        self._table = table
        self.oldest_revision = 0  # compaction revision of types that have no bucket

    def __missing__(self, group_resource: GroupResource) -> Bucket:
        bucket = self[group_resource] = Bucket(group_resource, self._table.get_by_group_resource(group_resource))
        bucket.oldest_revision = self.oldest_revision
        return bucket

    def compact(self, revision: int) -> None:
        """Mark the history of every type as compacted up to `revision`."""
        self.oldest_revision = max(self.oldest_revision, revision)
        for bucket in tuple(self.values()):
            bucket.oldest_revision = max(bucket.oldest_revision, self.oldest_revision)
            self.discard_if_unused(bucket)

    def discard_if_unused(self, bucket: Bucket) -> None:
        """Drop a bucket that has no objects or events if its resource type is no longer served.

        This prevents deleted CRDs from leaking memory.
        """
        if bucket.objects or bucket.events or self._table.serves(bucket.group_resource):
            return
        self.oldest_revision = max(self.oldest_revision, bucket.oldest_revision)
        self.pop(bucket.group_resource, None)


class _BulkWrite(NamedTuple):
    """A `bulk_write` in progress. `revision` precedes its first write."""

    task: asyncio.Task[Any] | None
    revision: int
    finished: asyncio.Event


class MemoryStore:
    """In-memory implementation of `interface.Store`.

    The oldest events are compacted when the log exceeds `history_events`, `history_bytes` or `history_seconds`.
    """

    is_optimistic = False
    defers_durability = False

    def __init__(
        self,
        table: ResourceTable,
        clock: Clock,
        *,
        history_events: int = 50_000,
        history_bytes: int = 64 << 20,
        history_seconds: float = 600.0,
        decode_cache: DecodeCache | None = None,
    ) -> None:
        self.revision = self.last_revision = 1  # last_revision also counts rolled-back writes
        self.foreign_revisions = ForeignRevisions()
        self._clock = clock
        self._limits: tuple[float, float, float] = (history_events, history_bytes, history_seconds)
        self._buckets = BucketMap(table)
        self._log: deque[Event] = deque()
        self._log_bytes = 0
        self._skipped: deque[tuple[int, SkippedWrites]] = deque()  # with the revision at which they were noted
        self._uids: dict[str, StoredObject] = {}
        self._owned: dict[str, dict[tuple[GroupResource, str], StoredObject]] = {}
        self._listeners = ListenerRegistry(clock.crashes)
        self._decode_cache = decode_cache or DecodeCache()
        self._compressor = Compressor()
        self._private: dict[str, bytes] = {}
        self._bulk: _BulkWrite | None = None
        self._recovered_at = -inf

    def skip_revisions_of_earlier_clusters(self, unix_time: float) -> None:
        self.revision, self.foreign_revisions = self.foreign_revisions.skip(self.last_revision, unix_time)
        self.last_revision = self.revision

    def is_foreign(self, revision: int) -> bool:
        return self.foreign_revisions.contains(revision, current=self.revision)

    @property
    def durable_revision(self) -> int:
        return self.revision

    @property
    def health_error(self) -> str:
        return ""

    @property
    def connection_error(self) -> str:
        return ""

    async def wait_until_durable(self, revision: int) -> None:
        return

    def was_rolled_back(self, revision: int) -> bool:
        return False

    async def wait_for_revision(self, revision: int) -> bool:
        return revision <= self.revision

    async def catch_up(self) -> None:
        return

    def get_last_outage_time(self) -> float:
        now = self._clock.now()
        return now if self.health_error else min(now, self._recovered_at)

    def record_recovery(self) -> None:
        """Record that the backend accepts writes again."""
        self._recovered_at = self._clock.now()

    async def read_private(self) -> dict[str, bytes]:
        return dict(self._private)

    async def get_or_create_private(self, name: str, factory: Callable[[], bytes]) -> bytes:
        value = self._private.get(name)
        if value is None:
            value = self._private[name] = factory()
        return value

    async def persist_time(self, now: float) -> None:
        return

    async def close(self) -> None:
        return

    def atomic(self) -> AbstractContextManager[None]:
        return _NULL_CONTEXT

    def bulk_write(self) -> AbstractAsyncContextManager[None]:
        return _NULL_ASYNC_CONTEXT if self.is_optimistic else self._exclude_other_writers()

    @asynccontextmanager
    async def _exclude_other_writers(self) -> AsyncIterator[None]:
        await self.wait_until_writable()
        bulk = self._bulk = _BulkWrite(asyncio.current_task(), self.revision, asyncio.Event())
        limits = self._limits
        self._limits = (inf, inf, inf)  # Lists need the history since `bulk.revision`.
        try:
            await self.wait_until_durable(self.revision)  # Earlier writes must not wait for this commit.
            with self.atomic():
                yield
            await self.wait_until_durable(self.revision)
        finally:
            self._bulk = None
            self._limits = limits
            bulk.finished.set()

    async def wait_until_writable(self) -> None:
        while self._bulk is not None and self._bulk.task is not asyncio.current_task():
            await self._bulk.finished.wait()

    @property
    def listable_revision(self) -> int:
        return self.revision if self._bulk is None else min(self._bulk.revision, self.revision)

    def guard(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return _NULL_ASYNC_CONTEXT if self._bulk is None else self._enter_when_writable()

    @asynccontextmanager
    async def _enter_when_writable(self) -> AsyncIterator[None]:
        await self.wait_until_writable()
        yield

    def invalidate_guards(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return _NULL_ASYNC_CONTEXT

    def get_bucket(self, group_resource: GroupResource) -> Bucket:
        return self._buckets[group_resource]

    def list_group_resources(self) -> Sequence[GroupResource]:
        return tuple(self._buckets)

    def get(self, group_resource: GroupResource, key: str) -> StoredObject | None:
        return self.get_bucket(group_resource).objects.get(key)  # type: ignore[no-any-return]

    def get_indexed_fields(self, group_resource: GroupResource) -> Sequence[str]:
        return self.get_bucket(group_resource).resource_type.indexed_fields

    def count(self, group_resource: GroupResource) -> int:
        return len(self.get_bucket(group_resource).objects)

    def count_after(self, group_resource: GroupResource, namespace: str, after: str, revision: int) -> int:
        bucket = self.get_bucket(group_resource)
        past = self._get_states_at(bucket, revision, namespace, after)
        difference = sum((old is not None) - (key in bucket.objects) for key, old in past.items())
        return bucket.count_after(namespace, after) + difference

    def count_in_namespace(self, group_resource: GroupResource, namespace: str) -> int:
        bucket = self.get_bucket(group_resource)
        if not namespace or not bucket.objects:
            return len(bucket.objects)
        return bucket.count_after(namespace, f"{namespace}/")

    def list_unordered(self, group_resource: GroupResource) -> Iterable[StoredObject]:
        return dict.values(self.get_bucket(group_resource).objects)

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[StoredObject]:
        bucket = self.get_bucket(group_resource)
        if not bucket.objects:
            return []
        return list(map(bucket.objects.__getitem__, bucket.iter_keys(namespace)))

    def select(self, group_resource: GroupResource, namespace: str, selector: LabelSelector) -> Sequence[StoredObject]:
        bucket = self.get_bucket(group_resource)
        candidates: Iterable[str] = bucket.iter_keys(namespace)
        size = self.count_in_namespace(group_resource, namespace)
        if size >= MIN_INDEXED_SIZE and (labels := selector.list_required_labels()[:MAX_LABEL_INDEXES]):
            keys = min(starmap(bucket.find_keys_by_label, labels), key=len)
            if len(keys) < size:  # The index covers all namespaces.
                prefix = namespace and f"{namespace}/"
                candidates = sorted(key for key in keys if key.startswith(prefix))
        return [stored for stored in map(bucket.objects.__getitem__, candidates) if selector.matches(stored.labels)]

    def list_by_field(self, group_resource: GroupResource, field: str, value: str) -> Sequence[StoredObject]:
        entries = self.get_bucket(group_resource).indexes.get((field, value), {})
        return [entries[key] for key in sorted(entries)]

    def list_by_owner(self, uid: str) -> Sequence[StoredObject]:
        return list(self._owned.get(uid, {}).values())

    def get_changes(self, group_resource: GroupResource) -> ChangeLog:
        return self.get_bucket(group_resource).changes

    def get_by_uid(self, uid: str) -> StoredObject | None:
        return self._uids.get(uid)

    def iter_at_revision(
        self, group_resource: GroupResource, namespace: str, revision: int, after: str | None = None
    ) -> Iterator[StoredObject]:
        bucket = self.get_bucket(group_resource)
        past = self._get_states_at(bucket, revision, namespace, after)
        if not past:
            return map(bucket.objects.__getitem__, bucket.iter_keys(namespace, after))
        unchanged = (key for key in bucket.iter_keys(namespace, after) if key not in past)
        keys = merge(unchanged, sorted(key for key, old in past.items() if old is not None))
        return (past.get(key) or bucket.objects[key] for key in keys)

    def _get_states_at(
        self, bucket: Bucket, revision: int, namespace: str, after: str | None
    ) -> dict[str, StoredObject | None]:
        """Return the state at `revision` of every key that has changed since, with None for absent objects.

        Only the keys in `namespace` and after the key `after` are included, if those are set.
        """
        if revision >= self.revision:
            return {}
        if revision < bucket.oldest_revision:
            raise CompactedError(revision, bucket.oldest_revision)
        past: dict[str, StoredObject | None] = {}
        for event in reversed(bucket.events):
            if event.revision <= revision:
                break
            if namespace in ("", event.stored.namespace) and event.stored.key > (after or ""):
                past[event.stored.key] = event.previous
        return past

    def get_oldest_revision(self) -> int:
        return max((bucket.oldest_revision for bucket in self._buckets.values()), default=0)

    def list_events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        bucket = self.get_bucket(group_resource)
        if revision < bucket.oldest_revision:
            raise CompactedError(revision, bucket.oldest_revision)
        events = []
        for event in reversed(bucket.events):
            if event.revision <= revision:
                break
            events.append(event)
        events.reverse()
        return events

    def note_skipped_writes(self, writes: SkippedWrites) -> None:
        # Once the write that replaced them has left the history, skipped writes can expire nothing more.
        while self._skipped and self._log and self._skipped[0][0] + 1 < self._log[0].revision:
            self._skipped.popleft()
        self._skipped.append((self.revision, writes))

    def list_skipped_writes(self, revision: int) -> Sequence[SkippedWrites]:
        # Writes are noted late, so some of those noted after the revision belong before it.
        index = bisect_right(self._log, revision, key=lambda event: event.revision)
        written_at = self._log[index - 1].time if index else -inf
        noted = takewhile(lambda entry: entry[0] >= revision, reversed(self._skipped))
        return [later for _, writes in noted if (later := writes.select_after(written_at)).number]

    def check_history(self, revision: int, group_resource: GroupResource | None) -> None:
        if revision != self.revision and self.is_foreign(revision):
            raise CompactedError(revision, self.revision)
        if revision >= self.revision:
            return
        if group_resource is None and revision < self.get_oldest_revision():
            raise CompactedError(revision, self.get_oldest_revision())
        skipped = self.list_skipped_writes(revision)
        events = self._log if group_resource is None else self.get_bucket(group_resource).events
        index = bisect_right(events, revision, key=lambda event: event.revision)
        first_stored = events[index].time if index < len(events) else inf
        first = min([first_stored, *(each.first for each in skipped if group_resource in (None, each.group_resource))])
        if first == inf:
            return
        stored_count = len(self._log) - bisect_left(self._log, first, key=lambda event: event.time)
        skipped_count = sum(each.select_after(first).number for each in skipped)
        max_events, _, max_seconds = self._limits
        is_crowded_out = skipped_count > 0 and stored_count + skipped_count > max_events
        if is_crowded_out or first < self._clock.now() - max_seconds:
            raise CompactedError(revision, self.revision)

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> StoreWriteResult:
        bucket = self.get_bucket(group_resource)
        if key in bucket.objects:
            raise KeyExistsError(key)
        return self._insert(bucket, self._create_revision(bucket, key, obj))

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> StoreWriteResult:
        bucket = self.get_bucket(group_resource)
        if key in bucket.objects:
            raise KeyExistsError(key)
        stored = StoredObject.from_encoded(
            group_resource, key, self.last_revision + 1, encoded, bucket.resource_type.fields, self._decode_cache
        )
        self.revision = self.last_revision = stored.revision
        return self._insert(bucket, stored)

    def _insert(self, bucket: Bucket, stored: StoredObject) -> StoreWriteResult:
        bucket.put(stored, None)
        self._index(stored, None)
        self._append(bucket, "ADDED", stored, None)
        return StoreWriteResult(stored, None, True)

    async def update(
        self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False
    ) -> StoreWriteResult:
        bucket = self.get_bucket(group_resource)
        current: StoredObject | None = bucket.objects.get(key)
        if current is None:
            raise KeyNotFoundError(key)
        result = updater(current)
        if isinstance(result, RemoveMarker):
            return self._remove(bucket, current)
        if result is None:
            return StoreWriteResult(current, current, False)
        result["metadata"]["resourceVersion"] = str(current.revision)  # so that the comparison ignores it
        if not force and is_json_equal(result, current.get_object()):
            return StoreWriteResult(current, current, False)
        stored = self._create_revision(bucket, key, result)
        bucket.put(stored, current)
        self._index(stored, current)
        self._append(bucket, "MODIFIED", stored, current)
        return StoreWriteResult(stored, current, True)

    async def delete(
        self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None]
    ) -> StoreWriteResult:
        def check_and_remove(current: StoredObject) -> RemoveMarker:
            check(current)
            return RemoveMarker()

        return await self.update(group_resource, key, check_and_remove)

    async def replace(
        self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None], obj: JsonObject
    ) -> StoreWriteResult:
        with self.atomic():
            deleted = await self.delete(group_resource, key, check)
            return StoreWriteResult((await self.create(group_resource, key, obj)).stored, deleted.previous, True)

    def put_back(self, old: StoredObject) -> None:
        """Store an earlier version of an object again, with its original revision. A preview undoes a trial with this.

        Listeners are told, but the history does not record it, so no watch may be open. If another object has taken
        the key, delete that one first.
        """
        bucket = self.get_bucket(old.group_resource)
        current: StoredObject | None = bucket.objects.get(old.key)
        bucket.put(old, current)
        self._index(old, current)
        self._listeners.notify(Event("ADDED" if current is None else "MODIFIED", old, current, self._clock.now()))

    def update_type(
        self, group_resource: GroupResource, resource_type: ResourceType, convert: Callable[[JsonObject], JsonObject]
    ) -> None:
        bucket = self._buckets.get(group_resource)
        if bucket is None:
            return
        bucket.update_type(resource_type)
        for old in list(dict.values(bucket.objects)):
            obj = convert(old.copy())
            stored = StoredObject(
                group_resource,
                old.key,
                obj,
                old.revision,
                resource_type.fields,
                bucket.read_field_values(obj),
                self._decode_cache,
            )
            bucket.put(stored, None)
            self._index(stored, old)
        self._buckets.discard_if_unused(bucket)

    def create_heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> MemoryHeartbeatWriter | None:
        bucket = self.get_bucket(group_resource)
        current: StoredObject | None = bucket.objects.get(key)
        if current is None or current.revision != revision or not current.has_heartbeat(heartbeat):
            return None
        return MemoryHeartbeatWriter(self, bucket, current, heartbeat)

    def write_heartbeat(self, bucket: Bucket, stored: StoredObject, previous: StoredObject, timestamp: str) -> Event:
        """Store a revision that differs from the previous one only in its heartbeat timestamp."""
        self.revision = self.last_revision = stored.revision
        bucket.replace(stored)
        self._uids[stored.uid] = stored
        for uid in stored.owners:
            self._owned[uid][stored.group_resource, stored.key] = stored
        event = Event("MODIFIED", stored, previous, self._clock.now(), timestamp)
        bucket.events.append(event)
        self._log.append(event)
        self._log_bytes += previous.size
        self._trim(event.time)
        if bucket.group_resource in self._listeners.heartbeat_listeners:
            self._listeners.notify_heartbeat(event)
        return event

    def _create_revision(self, bucket: Bucket, key: str, obj: JsonObject) -> StoredObject:
        revision = self.last_revision + 1
        paths = bucket.resource_type.fields
        values = bucket.read_field_values(obj)
        build: Callable[..., StoredObject] = StoredObject
        if len(bucket.objects) >= COMPRESSION_THRESHOLDS.get(bucket.group_resource, inf):
            build = partial(CompressedObject, self._compressor)
        stored = build(bucket.group_resource, key, obj, revision, paths, values, self._decode_cache)
        self.revision = self.last_revision = revision  # only now, because encoding the object can fail
        return stored

    def _remove(self, bucket: Bucket, current: StoredObject) -> StoreWriteResult:
        self.last_revision += 1
        self.revision = self.last_revision
        final = current.with_revision(self.revision)
        bucket.drop(current)
        self._unindex(current)
        self._append(bucket, "DELETED", final, current)
        return StoreWriteResult(final, current, True)

    def _index(self, stored: StoredObject, previous: StoredObject | None) -> None:
        if previous is not None and previous.owners != stored.owners:
            self._unindex_owners(previous)
        self._uids[stored.uid] = stored
        for uid in stored.owners:
            self._owned.setdefault(uid, {})[stored.group_resource, stored.key] = stored

    def _unindex(self, stored: StoredObject) -> None:
        self._uids.pop(stored.uid, None)
        self._unindex_owners(stored)

    def _unindex_owners(self, stored: StoredObject) -> None:
        for uid in set(stored.owners):
            owned = self._owned[uid]
            del owned[stored.group_resource, stored.key]
            if not owned:
                del self._owned[uid]

    def _append(self, bucket: Bucket, kind: EventType, stored: StoredObject, previous: StoredObject | None) -> Event:
        event = Event(kind, stored, previous, self._clock.now())
        bucket.events.append(event)
        self._log.append(event)
        self._log_bytes += event.retained_bytes
        self._trim(event.time)
        self._listeners.notify(event)  # only now, because listeners read the objects, indexes and history
        if previous is not None:
            self._decode_cache.discard(previous)
        if bucket.group_resource == EVENTS:  # They outnumber all other objects, and are rarely read.
            self._decode_cache.discard(stored)
        return event

    def subscribe(
        self,
        listener: Listener,
        group_resources: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
        *,
        durable_only: bool = False,
    ) -> Callable[[], None]:
        return self._listeners.add(listener, group_resources, heartbeats)

    def _trim(self, now: float) -> None:
        events, size, seconds = self._limits
        entries = self._log
        cutoff = now - seconds
        while entries and (entries[0].time < cutoff or len(entries) > events or self._log_bytes > size):
            self._drop_oldest()

    def _drop_oldest(self) -> Event:
        event = self._log.popleft()
        bucket = self._buckets[event.stored.group_resource]
        bucket.events.popleft()
        bucket.oldest_revision = event.revision
        self._log_bytes -= event.retained_bytes
        if not bucket.events:
            bucket.changes.forget()
            self._buckets.discard_if_unused(bucket)
        return event

    def compact(self, revision: int) -> None:
        while self._log and self._log[0].revision <= revision:
            self._drop_oldest()
        self._skipped = deque(entry for entry in self._skipped if entry[0] >= revision)
        self._buckets.compact(min(revision, self.revision))


class MemoryHeartbeatWriter:
    """Writes one object's heartbeats without copying or encoding it. Implements `interface.HeartbeatWriter`."""

    __slots__ = ("_base", "_bucket", "_current", "_heartbeat", "_store", "revision")

    def __init__(self, store: MemoryStore, bucket: Bucket, base: StoredObject, heartbeat: Heartbeat) -> None:
        self._store = store
        self._bucket = bucket
        self._heartbeat = heartbeat
        self._base = self._current = base
        self.revision = base.revision

    def can_beat(self) -> bool:
        return self._bucket.objects.get(self._current.key) is self._current

    def beat(self, timestamp: str) -> bool:
        current = self._current
        if not self.can_beat() or len(timestamp) != len(self._heartbeat.text):
            return False
        if timestamp == getattr(current, "text", self._heartbeat.text):
            return True  # same timestamp, so there is nothing to write
        self.revision = self._store.last_revision + 1
        self._current = self._base.with_heartbeat(self.revision, self._heartbeat, timestamp)
        self._store.write_heartbeat(self._bucket, self._current, current, timestamp)
        return True
