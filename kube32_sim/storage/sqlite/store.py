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
from kube32_sim.apimachinery.types import JsonObject, Storage
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock, rfc3339
from kube32_sim.storage.gc_pause import without_collector
from kube32_sim.storage.interface import Change, CompactedError, Store, StoreError, StoreUnavailableError, Updater
from kube32_sim.storage.listeners import Listener, Listeners
from kube32_sim.storage.memory import Bucket, MemoryHeartbeatWriter, MemoryStore
from kube32_sim.storage.objects import (
    EncodedObject,
    Event,
    EventType,
    Facts,
    Heartbeat,
    HeartbeatRevision,
    StoredObject,
)
from kube32_sim.storage.sqlite.file import FileMovedError, StoreFile, damaged
from kube32_sim.storage.sqlite.journal import Journal
from kube32_sim.storage.sqlite.ledger import Ledger
from kube32_sim.storage.sqlite.rows import CorruptRecordError, place_of, read, storage_of

log = logging.getLogger(__name__)

_AHEAD = 60.0
"""Seconds that clocks of machines may differ by."""
MOST_UNDONE = 1000
"""Failures whose undone revisions are remembered, for those who still wait for one."""

_OPPOSITE: dict[EventType, EventType] = {"ADDED": "DELETED", "MODIFIED": "MODIFIED", "DELETED": "ADDED"}


class SqliteHeartbeatWriter(MemoryHeartbeatWriter):
    """Over, where nothing can be written now: an ordinary write is told why."""

    __slots__ = ()
    _store: SqliteStore

    def beat(self, text: str) -> bool:
        try:
            self._store.journal.admit()
        except StoreUnavailableError:
            return False
        return super().beat(text)


class SqliteStore(MemoryStore):
    """See `interface.Store`, and `MemoryStore` for the bounds of the history.  Raises StoreError."""

    deferred = True

    def __init__(self, path: Path, table: ResourceTable, clock: Clock, **history: Any) -> None:
        super().__init__(table, clock, **history)
        self._told_late = Listeners()
        self._undone_ranges: list[range] = []
        file, ledger = StoreFile(path), Ledger()
        state = _load(self, table, file, ledger)
        self.journal = Journal(file, ledger, state, self, clock)
        if isinstance(clock, VirtualClock):
            clock.resume(state["time"])
        elif state["time"] > clock.now() + _AHEAD:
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
    def durable(self) -> int:
        return self.journal.durable

    @property
    def trouble(self) -> str:
        return self.journal.failing

    async def wait_until_durable(self, revision: int) -> None:
        if self.was_undone(revision):
            raise StoreUnavailableError(
                self.journal.failing or "the store could not be written, and what was written is undone"
            )
        if revision > self.journal.durable:
            await self.journal.flushed(revision)

    async def keep(self, name: str, make: Callable[[], bytes]) -> bytes:
        if name not in self._private:
            self.journal.admit()
            self._private[name] = make()
            self.journal.keep(name, self._private[name])
        value = self._private[name]
        if self.journal.is_keeping(name):  # whoever made it
            await self.journal.flushed()
        return value

    def atomic(self) -> AbstractContextManager[None]:
        return self.journal.atomic()

    async def keep_time(self, now: float) -> None:
        await self.journal.flushed()

    async def close(self) -> None:
        await self.journal.close()

    # the past

    def events_since(self, storage: Storage, revision: int) -> Sequence[Event]:
        self._refuse_undone(revision)
        return super().events_since(storage, revision)

    def _undone(self, bucket: Bucket, revision: int) -> dict[str, StoredObject | None]:
        self._refuse_undone(revision)
        return super()._undone(bucket, revision)

    def _refuse_undone(self, revision: int) -> None:
        """Nobody who knows such a revision knows what has been."""
        if self.was_undone(revision):
            raise CompactedError(revision, self.durable)

    def compact(self, revision: int) -> None:
        undone = (before.start - 1 for before in self._undone_ranges if revision in before)
        super().compact(next(undone, revision))  # nobody may start a watch at what never was
        self.journal.schedule()

    # writes

    async def create(self, storage: Storage, key: str, obj: JsonObject) -> Change:
        self.journal.admit()
        return await super().create(storage, key, obj)

    async def create_ready(self, storage: Storage, key: str, known: EncodedObject) -> Change:
        self.journal.admit()
        return await super().create_ready(storage, key, known)

    async def update(self, storage: Storage, key: str, change: Updater, *, always: bool = False) -> Change:
        self.journal.admit()
        return await super().update(storage, key, change, always=always)

    async def delete(self, storage: Storage, key: str, check: Callable[[Any], None]) -> Change:
        self.journal.admit()
        return await super().delete(storage, key, check)

    def pulse(self, storage: Storage, key: str, revision: int, heartbeat: Heartbeat) -> MemoryHeartbeatWriter | None:
        if super().pulse(storage, key, revision, heartbeat) is None:
            return None
        bucket = self.bucket(storage)
        return SqliteHeartbeatWriter(self, bucket, bucket.objects[key], heartbeat)

    def renew(self, bucket: Bucket, stored: StoredObject, previous: StoredObject, text: str) -> Event:
        event = super().renew(bucket, stored, previous, text)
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
        """See `journal.Keeper`."""
        oldest = {place_of(storage): bucket.oldest for storage, bucket in self._buckets.items() if bucket.oldest}
        return {"oldest": oldest, "compacted": self._buckets.oldest}

    # listeners

    def subscribe(
        self,
        listener: Listener,
        storages: Iterable[Storage] | None = None,
        heartbeats: Iterable[Storage] = (),
        *,
        kept: bool = False,
    ) -> Callable[[], None]:
        if not kept:
            return super().subscribe(listener, storages, heartbeats)
        return self._told_late.add(listener, storages, heartbeats)

    def now_kept(self, events: Sequence[Event]) -> None:
        """See `journal.Keeper`."""
        _tell(events, self._told_late)

    # undoing

    def was_undone(self, revision: int) -> bool:
        return any(revision in undone for undone in self._undone_ranges)

    def undo(self, events: Sequence[Event], private: Iterable[str]) -> None:
        """See `journal.Keeper`."""
        for name in private:
            del self._private[name]
        if not events:
            return
        self._undone_ranges = [*self._undone_ranges[-MOST_UNDONE:], range(self.durable + 1, self.last + 1)]
        self.revision = self.durable
        for bucket in self._buckets.values():
            bucket.oldest = min(bucket.oldest, self.durable)
        _tell([self._take_back(event) for event in reversed(events)], self._listeners)

    def _take_back(self, event: Event) -> Event:
        bucket = self.bucket(event.stored.storage)
        if self._log and self._log[-1] is event:
            self._log.pop()
            bucket.events.pop()
            self._log_bytes -= event.weight
        current: StoredObject | None = bucket.objects.get(event.stored.key)
        made = _inverse_event(event, current)
        if event.previous is not None:
            bucket.put(event.previous, current)
            self._remember(event.previous, current)
        elif current is not None:
            bucket.drop(current)
            self._forget(current)
        return made


def _tell(events: Sequence[Event], listeners: Listeners) -> None:
    for event in events:
        if event.heartbeat:
            listeners.tell_of(event)
        else:
            listeners.tell(event)


def _load(store: SqliteStore, table: ResourceTable, file: StoreFile, ledger: Ledger) -> JsonObject:
    """Fill an empty store; answers the state that the file is in.  Raises StoreError, and closes the file then."""
    state = _begin(store) if file.fresh else _read(store, table, file, ledger)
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
        with without_collector():
            state = file.state()
            _Loading(store, table, ledger, state).read(file)
            store._private = file.private()
            if len(store._private) != state["private"]:
                raise CorruptRecordError("something is missing of what is kept besides objects")
            return state
    except (CorruptRecordError, sqlite3.Error, orjson.JSONDecodeError, UnicodeDecodeError) as error:
        file.close()
        raise StoreError(damaged(file.path, str(error))) from error


def _begin(store: SqliteStore) -> JsonObject:
    state: JsonObject = {"revision": store.revision, "time": store._clock.now(), "compacted": 0, "forgotten": 0}
    return {**state, "oldest": {}, "rows": 0, "total": 0, "private": 0}


class _Place:
    """A type, while it is loaded.  present: its objects so far, by key."""

    __slots__ = ("bucket", "known", "paths", "present")

    def __init__(self, bucket: Bucket, known: bool) -> None:
        self.bucket, self.known = bucket, known
        self.present: dict[str, StoredObject] = {}
        self.paths = bucket.row.fields


class _Loading:
    """Rebuilds the in-memory state in one pass over the log, without decoding objects."""

    def __init__(self, store: SqliteStore, table: ResourceTable, ledger: Ledger, state: JsonObject) -> None:
        self._store, self._table, self._ledger, self._state = store, table, ledger, state
        self._forgotten: int = state["forgotten"]
        self._places: dict[str, _Place] = {}
        self._states: dict[int, StoredObject] = {}
        """All of them, for heartbeats that lean on one."""

    def read(self, file: StoreFile) -> None:
        store, state = self._store, self._state
        store.revision = store.last = state["revision"]
        store._buckets.compact(state["compacted"])
        for revision, about, raw, crc in file.log():
            self._take(revision, raw, read(revision, about, raw, crc))
        ledger = self._ledger
        if (ledger.rows, ledger.total) != (state["rows"], state["total"]):
            raise CorruptRecordError(f"there are {ledger.rows} rows where there should be {state['rows']}")
        for place, oldest in state["oldest"].items():
            bucket = self._place(place).bucket
            bucket.oldest = max(bucket.oldest, oldest)
        for loaded in self._places.values():
            self._settle(loaded)
        for event in store._log:
            ledger.needs(event.stored)
            if event.previous is not None:
                ledger.needs(event.previous)

    def _take(self, revision: int, raw: bytes, about: list[Any]) -> None:
        kind, name, key, time, *more = about
        place = self._place(name)
        previous = place.present.get(key)
        self._ledger.found(revision)
        if kind == "D":
            if previous is None:
                raise CorruptRecordError(f"the row before revision {revision} is missing")
            stored = previous.at_revision(revision)
            del place.present[key]
        else:
            stored = self._beaten(revision, more) if kind == "H" else self._stored(place, key, revision, raw, more)
            place.present[key] = self._states[revision] = stored
        if revision > self._forgotten:
            self._remember(place.bucket, Event(_TYPES[kind], stored, previous, time, more[1] if kind == "H" else ""))

    def _remember(self, bucket: Bucket, event: Event) -> None:
        if (event.type == "ADDED") != (event.previous is None):
            raise CorruptRecordError(f"the row before revision {event.revision} is missing")
        bucket.events.append(event)
        self._store._log.append(event)
        self._store._log_bytes += event.weight

    def _stored(self, place: _Place, key: str, revision: int, raw: bytes, more: list[Any]) -> StoredObject:
        facts = Facts(*more)
        paths = tuple(facts.fields)
        if paths == place.paths:
            paths = place.paths
        elif place.known:  # an earlier version of this program knew other ones
            paths = place.paths
            values = place.bucket.values(orjson.loads(raw))
            facts = facts._replace(fields=dict(zip(paths, values, strict=True)))
        storage = place.bucket.storage
        return StoredObject.restored(storage, key, revision, raw, facts, paths, self._store._decoded)

    def _beaten(self, revision: int, more: list[Any]) -> StoredObject:
        base, text, field, told, times = more
        found = self._states.get(base)
        if found is None:
            raise CorruptRecordError(f"the row of revision {base} is missing")
        self._ledger.leans(found)
        return found.beaten(revision, Heartbeat(field, told, times), text)

    def _place(self, name: str) -> _Place:
        found = self._places.get(name)
        if found is None:
            storage = storage_of(name)
            known = self._table.expect(storage)
            found = self._places[name] = _Place(self._store.bucket(storage), known)
        return found

    def _settle(self, place: _Place) -> None:
        """All rows are read: what is there is there."""
        store, bucket = self._store, place.bucket
        bucket.objects = SortedDict(place.present)
        for stored in place.present.values():
            self._ledger.needs(stored)
            store._uids[stored.uid] = stored
            for uid in stored.owners:
                store._owned.setdefault(uid, {})[stored.storage, stored.key] = stored
            for field in bucket.row.indexed:
                bucket.indexes.setdefault((field, stored.value(field)), {})[stored.key] = stored


_TYPES: Any = {"A": "ADDED", "M": "MODIFIED", "D": "DELETED", "H": "MODIFIED"}


def _inverse_event(event: Event, current: StoredObject | None) -> Event:
    """Return the event that rolls back `event`. `current` is the stored object, or None if it was deleted."""
    if event.previous is None:
        before = current or event.stored
        return Event("DELETED", before.at_revision(event.revision), before, event.time)
    heartbeat = ""
    if event.heartbeat and isinstance(event.stored, HeartbeatRevision):
        previous = event.previous
        heartbeat = previous.text if isinstance(previous, HeartbeatRevision) else event.stored.told.text
    return Event(_OPPOSITE[event.type], event.previous, current, event.time, heartbeat)


if TYPE_CHECKING:
    _held_to: type[Store] = SqliteStore
