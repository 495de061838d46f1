"""The store in memory whose writes a SQLite file keeps.

Everything in the process sees a write at once; `kept`, and those who subscribed to what is kept, wait for its commit.
"""

from __future__ import annotations

import logging
import sqlite3
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import orjson
from sortedcontainers import SortedDict

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock, rfc3339
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.interface import Change, CompactedError, Store, StoreError, StoreUnavailableError, Updater
from kube32_sim.storage.listeners import Listener, Listeners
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
from kube32_sim.storage.sqlite.ledger import Ledger
from kube32_sim.storage.sqlite.rows import CorruptRecordError, decode_row, format_group_resource, parse_group_resource

log = logging.getLogger(__name__)

_MAX_CLOCK_SKEW = 60.0
"""Seconds that clocks of machines may differ by."""
MAX_ROLLBACK_RANGES = 1000
"""Failures whose undone revisions are remembered, for those who still wait for one."""

_INVERSE_EVENT_TYPES: dict[EventType, EventType] = {"ADDED": "DELETED", "MODIFIED": "MODIFIED", "DELETED": "ADDED"}


class SqliteHeartbeatWriter(MemoryHeartbeatWriter):
    """Over, where nothing can be written now: an ordinary write is told why."""

    __slots__ = ()
    _store: SqliteStore

    def beat(self, text: str) -> bool:
        try:
            self._store.journal.ensure_writable()
        except StoreUnavailableError:
            return False
        return super().beat(text)


class SqliteStore(MemoryStore):
    """See `interface.Store`, and `MemoryStore` for the bounds of the history.  Raises StoreError."""

    deferred = True

    def __init__(self, path: Path, table: ResourceTable, clock: Clock, **history: Any) -> None:
        super().__init__(table, clock, **history)
        self._durable_listeners = Listeners()
        self._rolled_back_ranges: list[range] = []
        file, ledger = StoreFile(path), Ledger()
        state = _load(self, table, file, ledger)
        self.journal = Journal(file, ledger, state, self, clock)
        if isinstance(clock, VirtualClock):
            clock.resume(state["time"])
        elif state["time"] > clock.now() + _MAX_CLOCK_SKEW:
            log.warning(
                "the time in %s is %s, and this machine's is %s: until it is as late here, nothing gets older and "
                "run-seconds wait; --clock virtual goes on from there",
                file.path,
                rfc3339(state["time"]),
                clock.timestamp(),
            )
        self._trim(clock.now())

    # durability

    @property
    def durable_revision(self) -> int:
        return self.journal.durable_revision

    @property
    def health_error(self) -> str:
        return self.journal.health_error

    async def wait_until_durable(self, revision: int) -> None:
        if self.was_rolled_back(revision):
            raise StoreUnavailableError(
                self.journal.health_error or "the store could not be written, and what was written is undone"
            )
        if revision > self.journal.durable_revision:
            await self.journal.wait_for_commit(revision)

    async def get_or_create_private(self, name: str, make: Callable[[], bytes]) -> bytes:
        if name not in self._private:
            self.journal.ensure_writable()
            self._private[name] = make()
            self.journal.put_private(name, self._private[name])
        value = self._private[name]
        if self.journal.is_pending(name):  # whoever made it
            await self.journal.wait_for_commit()
        return value

    def atomic(self) -> AbstractContextManager[None]:
        return self.journal.atomic()

    async def persist_time(self, now: float) -> None:
        await self.journal.wait_for_commit()

    async def close(self) -> None:
        await self.journal.close()

    # the past

    def events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        self._reject_rolled_back(revision)
        return super().events_since(group_resource, revision)

    def _states_at(self, bucket: Bucket, revision: int) -> dict[str, StoredObject | None]:
        self._reject_rolled_back(revision)
        return super()._states_at(bucket, revision)

    def _reject_rolled_back(self, revision: int) -> None:
        """Nobody who knows such a revision knows what has been."""
        if self.was_rolled_back(revision):
            raise CompactedError(revision, self.durable_revision)

    def compact(self, revision: int) -> None:
        undone = (before.start - 1 for before in self._rolled_back_ranges if revision in before)
        super().compact(next(undone, revision))  # nobody may start a watch at what never was
        self.journal.schedule()

    # writes

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> Change:
        self.journal.ensure_writable()
        return await super().create(group_resource, key, obj)

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> Change:
        self.journal.ensure_writable()
        return await super().create_encoded(group_resource, key, encoded)

    async def update(self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False) -> Change:
        self.journal.ensure_writable()
        return await super().update(group_resource, key, updater, force=force)

    async def delete(self, group_resource: GroupResource, key: str, check: Callable[[Any], None]) -> Change:
        self.journal.ensure_writable()
        return await super().delete(group_resource, key, check)

    def heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> MemoryHeartbeatWriter | None:
        if super().heartbeat_writer(group_resource, key, revision, heartbeat) is None:
            return None
        bucket = self.bucket(group_resource)
        return SqliteHeartbeatWriter(self, bucket, bucket.objects[key], heartbeat)

    def write_heartbeat(self, bucket: Bucket, stored: StoredObject, previous: StoredObject, text: str) -> Event:
        event = super().write_heartbeat(bucket, stored, previous, text)
        self.journal.write(event)
        return event

    def _append(self, bucket: Bucket, kind: EventType, stored: StoredObject, previous: StoredObject | None) -> Event:
        event = super()._append(bucket, kind, stored, previous)
        self.journal.write(event)
        return event

    def _drop_oldest(self) -> Event:
        event = super()._drop_oldest()
        self.journal.forget(event)
        return event

    def history(self) -> JsonObject:
        """See `journal.JournaledStore`."""
        oldest = {
            format_group_resource(group_resource): bucket.oldest
            for group_resource, bucket in self._buckets.items()
            if bucket.oldest
        }
        return {"oldest": oldest, "compacted": self._buckets.oldest}

    # listeners

    def subscribe(
        self,
        listener: Listener,
        storages: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
        *,
        kept: bool = False,
    ) -> Callable[[], None]:
        if not kept:
            return super().subscribe(listener, storages, heartbeats)
        return self._durable_listeners.add(listener, storages, heartbeats)

    def on_durable(self, events: Sequence[Event]) -> None:
        """See `journal.JournaledStore`."""
        _notify(events, self._durable_listeners)

    # undoing

    def was_rolled_back(self, revision: int) -> bool:
        return any(revision in undone for undone in self._rolled_back_ranges)

    def roll_back(self, events: Sequence[Event], private: Iterable[str]) -> None:
        """See `journal.JournaledStore`."""
        for name in private:
            del self._private[name]
        if not events:
            return
        self._rolled_back_ranges = [
            *self._rolled_back_ranges[-MAX_ROLLBACK_RANGES:],
            range(self.durable_revision + 1, self.last_revision + 1),
        ]
        self.revision = self.durable_revision
        for bucket in self._buckets.values():
            bucket.oldest = min(bucket.oldest, self.durable_revision)
        _notify([self._revert_event(event) for event in reversed(events)], self._listeners)

    def _revert_event(self, event: Event) -> Event:
        bucket = self.bucket(event.stored.group_resource)
        if self._log and self._log[-1] is event:
            self._log.pop()
            bucket.events.pop()
            self._log_bytes -= event.retained_bytes
        current: StoredObject | None = bucket.objects.get(event.stored.key)
        made = _inverse_event(event, current)
        if event.previous is not None:
            bucket.put(event.previous, current)
            self._index(event.previous, current)
        elif current is not None:
            bucket.drop(current)
            self._unindex(current)
        return made


def _notify(events: Sequence[Event], listeners: Listeners) -> None:
    for event in events:
        if event.heartbeat:
            listeners.notify_heartbeat(event)
        else:
            listeners.notify(event)


def _load(store: SqliteStore, table: ResourceTable, file: StoreFile, ledger: Ledger) -> JsonObject:
    """Fill an empty store; answers the state that the file is in.  Raises StoreError, and closes the file then."""
    state = _initial_state(store) if file.fresh else _read(store, table, file, ledger)
    try:
        file.probe()
        file.stage((), (), ())
        file.stage_state(state)
        file.commit()
    except (sqlite3.Error, FileMovedError) as error:
        file.close()
        raise StoreError(f"--store: {file.path} cannot be written: {error}; make room, or name another file") from error
    return state


def _read(store: SqliteStore, table: ResourceTable, file: StoreFile, ledger: Ledger) -> JsonObject:
    try:
        with pause_gc():
            state = file.read_state()
            _LogLoader(store, table, ledger, state).read(file)
            store._private = file.read_private()
            if len(store._private) != state["private"]:
                raise CorruptRecordError("something is missing of what is kept besides objects")
            return state
    except (CorruptRecordError, sqlite3.Error, orjson.JSONDecodeError, UnicodeDecodeError) as error:
        file.close()
        raise StoreError(format_corruption_error(file.path, str(error))) from error


def _initial_state(store: SqliteStore) -> JsonObject:
    state: JsonObject = {"revision": store.revision, "time": store._clock.now(), "compacted": 0, "forgotten": 0}
    return {**state, "oldest": {}, "rows": 0, "total": 0, "private": 0}


class _LoadingBucket:
    """A type, while it is loaded.  present: its objects so far, by key."""

    __slots__ = ("bucket", "known", "paths", "present")

    def __init__(self, bucket: Bucket, known: bool) -> None:
        self.bucket, self.known = bucket, known
        self.present: dict[str, StoredObject] = {}
        self.paths = bucket.resource_type.fields


class _LogLoader:
    """Rebuilds the in-memory state in one pass over the log, without decoding objects."""

    def __init__(self, store: SqliteStore, table: ResourceTable, ledger: Ledger, state: JsonObject) -> None:
        self._store, self._table, self._ledger, self._state = store, table, ledger, state
        self._trimmed_revision: int = state["forgotten"]
        self._buckets: dict[str, _LoadingBucket] = {}
        self._states: dict[int, StoredObject] = {}
        """All of them, for heartbeats that lean on one."""

    def read(self, file: StoreFile) -> None:
        store, state = self._store, self._state
        store.revision = store.last_revision = state["revision"]
        store._buckets.compact(state["compacted"])
        for revision, about, raw, crc in file.log():
            self._load_row(revision, raw, decode_row(revision, about, raw, crc))
        ledger = self._ledger
        if (ledger.rows, ledger.total) != (state["rows"], state["total"]):
            raise CorruptRecordError(f"there are {ledger.rows} rows where there should be {state['rows']}")
        for place, oldest in state["oldest"].items():
            bucket = self._get_bucket(place).bucket
            bucket.oldest = max(bucket.oldest, oldest)
        for loaded in self._buckets.values():
            self._finish_bucket(loaded)
        for event in store._log:
            ledger.retain(event.stored)
            if event.previous is not None:
                ledger.retain(event.previous)

    def _load_row(self, revision: int, raw: bytes, about: list[Any]) -> None:
        kind, name, key, time, *more = about
        place = self._get_bucket(name)
        previous = place.present.get(key)
        self._ledger.count_row(revision)
        if kind == "D":
            if previous is None:
                raise CorruptRecordError(f"the row before revision {revision} is missing")
            stored = previous.at_revision(revision)
            del place.present[key]
        else:
            stored = (
                self._restore_heartbeat(revision, more)
                if kind == "H"
                else self._restore_object(place, key, revision, raw, more)
            )
            place.present[key] = self._states[revision] = stored
        if revision > self._trimmed_revision:
            self._append_event(
                place.bucket, Event(_EVENT_TYPES[kind], stored, previous, time, more[1] if kind == "H" else "")
            )

    def _append_event(self, bucket: Bucket, event: Event) -> None:
        if (event.type == "ADDED") != (event.previous is None):
            raise CorruptRecordError(f"the row before revision {event.revision} is missing")
        bucket.events.append(event)
        self._store._log.append(event)
        self._store._log_bytes += event.retained_bytes

    def _restore_object(
        self, place: _LoadingBucket, key: str, revision: int, raw: bytes, more: list[Any]
    ) -> StoredObject:
        facts = ObjectAttributes(*more)
        paths = tuple(facts.fields)
        if paths == place.paths:
            paths = place.paths
        elif place.known:  # an earlier version of this program knew other ones
            paths = place.paths
            values = place.bucket.values(orjson.loads(raw))
            facts = facts._replace(fields=dict(zip(paths, values, strict=True)))
        group_resource = place.bucket.group_resource
        return StoredObject.restore(group_resource, key, revision, raw, facts, paths, self._store._decode_cache)

    def _restore_heartbeat(self, revision: int, more: list[Any]) -> StoredObject:
        base, text, field, told, times = more
        found = self._states.get(base)
        if found is None:
            raise CorruptRecordError(f"the row of revision {base} is missing")
        self._ledger.add_heartbeat_ref(found)
        return found.with_heartbeat(revision, Heartbeat(field, told, times), text)

    def _get_bucket(self, name: str) -> _LoadingBucket:
        found = self._buckets.get(name)
        if found is None:
            group_resource = parse_group_resource(name)
            known = self._table.expect(group_resource)
            found = self._buckets[name] = _LoadingBucket(self._store.bucket(group_resource), known)
        return found

    def _finish_bucket(self, place: _LoadingBucket) -> None:
        """All rows are read: what is there is there."""
        store, bucket = self._store, place.bucket
        bucket.objects = SortedDict(place.present)
        for stored in place.present.values():
            self._ledger.retain(stored)
            store._uids[stored.uid] = stored
            for uid in stored.owners:
                store._owned.setdefault(uid, {})[stored.group_resource, stored.key] = stored
            for field in bucket.resource_type.indexed:
                bucket.indexes.setdefault((field, stored.value(field)), {})[stored.key] = stored


_EVENT_TYPES: Any = {"A": "ADDED", "M": "MODIFIED", "D": "DELETED", "H": "MODIFIED"}


def _inverse_event(event: Event, current: StoredObject | None) -> Event:
    """Return the event that rolls back `event`. `current` is the stored object, or None if it was deleted."""
    if event.previous is None:
        before = current or event.stored
        return Event("DELETED", before.at_revision(event.revision), before, event.time)
    heartbeat = ""
    if event.heartbeat and isinstance(event.stored, HeartbeatRevision):
        previous = event.previous
        heartbeat = previous.text if isinstance(previous, HeartbeatRevision) else event.stored.base_heartbeat.text
    return Event(_INVERSE_EVENT_TYPES[event.type], event.previous, current, event.time, heartbeat)


if TYPE_CHECKING:
    _held_to: type[Store] = SqliteStore
