"""Persist the in-memory store to a SQLite file, load it at startup, and roll back failed commits.

Writes are visible in the process immediately. `wait_until_durable` and durable-only listeners wait for the commit.
"""

import logging
import sqlite3
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import orjson
from sortedcontainers import SortedDict

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.interface import (
    CompactedError,
    StoreCheck,
    StoreError,
    StoreUnavailableError,
    StoreWriteResult,
    Updater,
)
from kube32_sim.storage.listeners import Listener, ListenerRegistry
from kube32_sim.storage.memory import Bucket, MemoryHeartbeatWriter, MemoryStore
from kube32_sim.storage.objects import (
    EncodedObject,
    Event,
    EventType,
    Heartbeat,
    HeartbeatRevision,
    ObjectAttributes,
    StoredObject,
)
from kube32_sim.storage.sqlite.file import FileMovedError, StoreFile, format_corruption_error
from kube32_sim.storage.sqlite.journal import Journal
from kube32_sim.storage.sqlite.ledger import RowLedger
from kube32_sim.storage.sqlite.rows import CorruptRecordError, decode_row, format_group_resource, parse_group_resource

log = logging.getLogger(__name__)

_MAX_CLOCK_SKEW = 60.0  # seconds
MAX_ROLLBACK_RANGES = 1000  # rollbacks to remember for requests that still hold their revisions

_INVERSE_EVENT_TYPES: dict[EventType, EventType] = {"ADDED": "DELETED", "MODIFIED": "MODIFIED", "DELETED": "ADDED"}


class SqliteHeartbeatWriter(MemoryHeartbeatWriter):
    """Heartbeat writer that rejects heartbeats while the SQLite file is unwritable.

    The caller then falls back to a regular update, which reports the error.
    """

    __slots__ = ()
    _store: SqliteStore

    def can_beat(self) -> bool:
        try:
            self._store.journal.ensure_writable()
        except StoreUnavailableError:
            return False
        return super().can_beat()


class SqliteStore(MemoryStore):
    """A `MemoryStore` that is persisted to a SQLite file. Opening it may raise `StoreError`."""

    defers_durability = True

    def __init__(
        self, path: Path, table: ResourceTable, clock: Clock, check: StoreCheck | None = None, **history: Any
    ) -> None:
        super().__init__(table, clock, **history)
        self._durable_listeners = ListenerRegistry(clock.crashes)
        self._rolled_back_ranges: list[range] = []
        file = StoreFile(path)
        ledger = RowLedger()
        state = _load(self, table, file, ledger, check)
        self.journal = Journal(file, ledger, state, self, clock)
        if isinstance(clock, VirtualClock):
            clock.restore(state["time"])
        elif state["time"] > clock.now() + _MAX_CLOCK_SKEW:
            log.warning(
                "the time in %s is %s, but the system time is %s: object ages and pod run times do not advance until "
                "the system time catches up; omit --clock real to resume from the stored time",
                file.path,
                format_rfc3339(state["time"]),
                clock.now_rfc3339(),
            )
        self._trim(clock.now())

    @property
    def durable_revision(self) -> int:
        return self.journal.durable_revision

    @property
    def health_error(self) -> str:
        return self.journal.health_error

    async def wait_until_durable(self, revision: int) -> None:
        if self.was_rolled_back(revision):
            raise StoreUnavailableError(
                self.journal.health_error or "the write was rolled back because the store could not be written"
            )
        if revision > self.journal.durable_revision:
            await self.journal.wait_for_commit(revision)

    async def get_or_create_private(self, name: str, factory: Callable[[], bytes]) -> bytes:
        if name not in self._private:
            self.journal.ensure_writable()
            self._private[name] = factory()
            self.journal.put_private(name, self._private[name])
        value = self._private[name]
        if self.journal.is_pending(name):  # possibly created by another caller
            await self.journal.wait_for_commit()
        return value

    def atomic(self) -> AbstractContextManager[None]:
        return self.journal.atomic()

    async def persist_time(self, now: float) -> None:
        await self.journal.wait_for_commit()

    async def close(self) -> None:
        await self.journal.close()

    def list_events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        self._reject_rolled_back(revision)
        return super().list_events_since(group_resource, revision)

    def _get_states_at(
        self, bucket: Bucket, revision: int, namespace: str, after: str | None
    ) -> dict[str, StoredObject | None]:
        self._reject_rolled_back(revision)
        return super()._get_states_at(bucket, revision, namespace, after)

    def _reject_rolled_back(self, revision: int) -> None:
        """Raise `CompactedError` if the revision was rolled back, which forces the client to list again."""
        if self.was_rolled_back(revision):
            raise CompactedError(revision, self.durable_revision)

    def compact(self, revision: int) -> None:
        last_valid = (revisions.start - 1 for revisions in self._rolled_back_ranges if revision in revisions)
        super().compact(next(last_valid, revision))  # a watch must not start at a rolled-back revision
        self.journal.schedule()

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> StoreWriteResult:
        self.journal.ensure_writable()
        return await super().create(group_resource, key, obj)

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> StoreWriteResult:
        self.journal.ensure_writable()
        return await super().create_encoded(group_resource, key, encoded)

    async def update(
        self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False
    ) -> StoreWriteResult:
        self.journal.ensure_writable()
        return await super().update(group_resource, key, updater, force=force)

    def create_heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> MemoryHeartbeatWriter | None:
        if super().create_heartbeat_writer(group_resource, key, revision, heartbeat) is None:
            return None
        bucket = self.get_bucket(group_resource)
        return SqliteHeartbeatWriter(self, bucket, bucket.objects[key], heartbeat)

    def write_heartbeat(self, bucket: Bucket, stored: StoredObject, previous: StoredObject, timestamp: str) -> Event:
        event = super().write_heartbeat(bucket, stored, previous, timestamp)
        self.journal.write(event)
        return event

    def _append(self, bucket: Bucket, kind: EventType, stored: StoredObject, previous: StoredObject | None) -> Event:
        event = super()._append(bucket, kind, stored, previous)
        self.journal.write(event)
        return event

    def _drop_oldest(self) -> Event:
        event = super()._drop_oldest()
        self.journal.record_compaction(event)
        return event

    def get_compaction_revisions(self) -> JsonObject:
        oldest = {
            format_group_resource(key): bucket.oldest_revision
            for key, bucket in self._buckets.items()
            if bucket.oldest_revision
        }
        return {"oldest": oldest, "compacted": self._buckets.oldest_revision}

    def subscribe(
        self,
        listener: Listener,
        group_resources: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
        *,
        durable_only: bool = False,
    ) -> Callable[[], None]:
        if not durable_only:
            return super().subscribe(listener, group_resources, heartbeats)
        return self._durable_listeners.add(listener, group_resources, heartbeats)

    def on_durable(self, events: Sequence[Event]) -> None:
        _notify(events, self._durable_listeners)

    def was_rolled_back(self, revision: int) -> bool:
        return any(revision in revisions for revisions in self._rolled_back_ranges)

    def roll_back(self, events: Sequence[Event], private: Iterable[str]) -> None:
        for name in private:
            del self._private[name]
        if not events:
            return
        del self._rolled_back_ranges[:-MAX_ROLLBACK_RANGES]
        self._rolled_back_ranges.append(range(self.durable_revision + 1, self.last_revision + 1))
        # `last_revision` stays, so that a revision which a client may have seen is never given to another write.
        self.revision = self.durable_revision
        for bucket in self._buckets.values():
            bucket.oldest_revision = min(bucket.oldest_revision, self.durable_revision)
        _notify([self._revert_event(event) for event in reversed(events)], self._listeners)

    def _revert_event(self, event: Event) -> Event:
        bucket = self.get_bucket(event.stored.group_resource)
        if self._log and self._log[-1] is event:
            self._log.pop()
            bucket.events.pop()
            self._log_bytes -= event.retained_bytes
        current: StoredObject | None = bucket.objects.get(event.stored.key)
        inverse = _invert_event(event, current)
        if event.previous is not None:
            bucket.put(event.previous, current)
            self._index(event.previous, current)
        elif current is not None:
            bucket.drop(current)
            self._unindex(current)
        return inverse


def _notify(events: Sequence[Event], listeners: ListenerRegistry) -> None:
    for event in events:
        if event.heartbeat:
            listeners.notify_heartbeat(event)
        else:
            listeners.notify(event)


def _load(
    store: SqliteStore, table: ResourceTable, file: StoreFile, ledger: RowLedger, check: StoreCheck | None
) -> JsonObject:
    """Load the file into an empty store and return the file's state record.

    If the file is corrupt or unwritable, or `check` rejects it, close the file and raise `StoreError`.
    """
    state = _build_initial_state(store) if file.is_new else _read_into_store(store, table, file, ledger)
    try:
        if check is not None:
            check(store, store._private)
        file.probe()
        file.stage((), ())
        file.stage_state(state)
        file.commit()
    except StoreError:
        file.close()
        raise
    except (sqlite3.Error, FileMovedError) as error:
        file.close()
        raise StoreError(
            f"--store: {file.path} cannot be written: {error}; free up disk space or use another file"
        ) from error
    return state


def _read_into_store(store: SqliteStore, table: ResourceTable, file: StoreFile, ledger: RowLedger) -> JsonObject:
    try:
        with pause_gc():
            state = file.read_state()
            _LogLoader(store, table, ledger, state).read(file)
            store._private = file.read_private()
            if len(store._private) != state["private"]:
                raise CorruptRecordError(
                    f"found {len(store._private)} rows in the private table, expected {state['private']}"
                )
            return state
    except (CorruptRecordError, sqlite3.Error, orjson.JSONDecodeError, UnicodeDecodeError) as error:
        file.close()
        raise StoreError(format_corruption_error(file.path, str(error))) from error


def _build_initial_state(store: SqliteStore) -> JsonObject:
    state: JsonObject = {"revision": store.revision, "time": store._clock.now(), "compacted": 0, "forgotten": 0}
    return {**state, "oldest": {}, "rows": 0, "total": 0, "private": 0}


class _LoadingBucket:
    """A bucket during loading. `objects` holds the objects read so far, by key."""

    __slots__ = ("bucket", "objects", "paths", "type_is_known")

    def __init__(self, bucket: Bucket, type_is_known: bool) -> None:
        self.bucket = bucket
        self.type_is_known = type_is_known
        self.objects: dict[str, StoredObject] = {}
        self.paths = bucket.resource_type.fields


class _LogLoader:
    """Rebuilds a store's objects, indexes and event history in one pass over the SQLite log table."""

    def __init__(self, store: SqliteStore, table: ResourceTable, ledger: RowLedger, state: JsonObject) -> None:
        self._store = store
        self._table = table
        self._ledger = ledger
        self._state = state
        self._trimmed_revision: int = state["forgotten"]
        self._buckets: dict[str, _LoadingBucket] = {}
        self._states: dict[int, StoredObject] = {}  # by revision, to resolve heartbeat bases

    def read(self, file: StoreFile) -> None:
        store = self._store
        state = self._state
        store.revision = store.last_revision = state["revision"]
        store._buckets.compact(state["compacted"])
        for revision, header, raw, crc in file.read_log():
            self._load_row(revision, raw, decode_row(revision, header, raw, crc))
        ledger = self._ledger
        if (ledger.row_count, ledger.revision_sum) != (state["rows"], state["total"]):
            raise CorruptRecordError(
                f"the log does not match the state record: found {ledger.row_count} rows with a revision sum of "
                f"{ledger.revision_sum}, expected {state['rows']} rows with a sum of {state['total']}"
            )
        for name, oldest in state["oldest"].items():
            bucket = self._get_bucket(name).bucket
            bucket.oldest_revision = max(bucket.oldest_revision, oldest)
        for loaded in self._buckets.values():
            self._finish_bucket(loaded)
        for event in store._log:
            ledger.retain(event.stored)
            if event.previous is not None:
                ledger.retain(event.previous)

    def _load_row(self, revision: int, raw: bytes, header: list[Any]) -> None:
        kind, name, key, time, *details = header
        loading = self._get_bucket(name)
        previous = loading.objects.get(key)
        self._ledger.count_row(revision)
        if kind == "D":
            if previous is None:
                raise CorruptRecordError(f"the object deleted at revision {revision} has no earlier row")
            stored = previous.with_revision(revision)
            del loading.objects[key]
        else:
            if kind == "H":
                stored = self._restore_heartbeat(revision, details)
            else:
                stored = self._restore_object(loading, key, revision, raw, details)
            loading.objects[key] = self._states[revision] = stored
        if revision > self._trimmed_revision:
            heartbeat = details[1] if kind == "H" else ""
            self._append_event(loading.bucket, Event(_EVENT_TYPES[kind], stored, previous, time, heartbeat))

    def _append_event(self, bucket: Bucket, event: Event) -> None:
        if (event.type == "ADDED") != (event.previous is None):
            raise CorruptRecordError(f"the {event.type} event at revision {event.revision} contradicts earlier rows")
        bucket.events.append(event)
        self._store._log.append(event)
        self._store._log_bytes += event.retained_bytes

    def _restore_object(
        self, loading: _LoadingBucket, key: str, revision: int, raw: bytes, details: list[Any]
    ) -> StoredObject:
        attributes = ObjectAttributes(*details)
        paths = tuple(attributes.fields)
        if paths == loading.paths:
            paths = loading.paths
        elif loading.type_is_known:  # an earlier version had different selectable fields
            paths = loading.paths
            values = loading.bucket.read_field_values(orjson.loads(raw))
            attributes = attributes._replace(fields=dict(zip(paths, values, strict=True)))
        group_resource = loading.bucket.group_resource
        return StoredObject.restore(group_resource, key, revision, raw, attributes, paths, self._store._decode_cache)

    def _restore_heartbeat(self, revision: int, details: list[Any]) -> StoredObject:
        base, text, field, base_text, occurrences = details
        stored = self._states.get(base)
        if stored is None:
            raise CorruptRecordError(
                f"the heartbeat at revision {revision} refers to revision {base}, which is missing"
            )
        self._ledger.add_heartbeat_ref(stored)
        return stored.with_heartbeat(revision, Heartbeat(field, base_text, occurrences), text)

    def _get_bucket(self, name: str) -> _LoadingBucket:
        loading = self._buckets.get(name)
        if loading is None:
            group_resource = parse_group_resource(name)
            type_is_known = self._table.ensure_known(group_resource)
            loading = self._buckets[name] = _LoadingBucket(self._store.get_bucket(group_resource), type_is_known)
        return loading

    def _finish_bucket(self, loading: _LoadingBucket) -> None:
        """Install and index a bucket's objects after all rows have been read."""
        store = self._store
        bucket = loading.bucket
        bucket.objects = SortedDict(loading.objects)
        for stored in loading.objects.values():
            self._ledger.retain(stored)
            store._index(stored, None)
            for field in bucket.resource_type.indexed_fields:
                bucket.indexes.setdefault((field, stored.get_field_value(field)), {})[stored.key] = stored


_EVENT_TYPES: Any = {"A": "ADDED", "M": "MODIFIED", "D": "DELETED", "H": "MODIFIED"}


def _invert_event(event: Event, current: StoredObject | None) -> Event:
    """Return the event that rolls back `event`. `current` is the stored object, or None if it was deleted."""
    if event.previous is None:
        before = current or event.stored
        return Event("DELETED", before.with_revision(event.revision), before, event.time)
    heartbeat = ""
    if event.heartbeat and isinstance(event.stored, HeartbeatRevision):
        previous = event.previous
        heartbeat = previous.text if isinstance(previous, HeartbeatRevision) else event.stored.base_heartbeat.text
    return Event(_INVERSE_EVENT_TYPES[event.type], event.previous, current, event.time, heartbeat)
