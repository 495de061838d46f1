"""The store on etcd: a cache that etcd's watch feeds, and writes as transactions.

The cache changes only when etcd tells of a change, in etcd's order, under etcd's revisions; so every process that
follows the same prefix sees the same history.  A write is decided on what the cache holds, and made only if the object
was last written at the revision that the decision rests on; otherwise the cache waits for what outran it, and it is
decided anew.  It is answered when the cache has heard of it: who writes reads what he wrote.

What is decided on the cache and needs no write (a refusal, a change that changes nothing) is answered when etcd has
confirmed that the cache knew the object's last state.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any

import orjson

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.storage.etcd import requests
from kube32_sim.storage.etcd.cache import CommittedWrite, ObjectKey, PendingWrite, WatchCache
from kube32_sim.storage.etcd.connection import EtcdConnection, TlsConfig, sleep
from kube32_sim.storage.etcd.guards import GuardScope, current_scope
from kube32_sim.storage.etcd.keys import FORMAT_VERSION, ORIGIN, KeyLayout
from kube32_sim.storage.etcd.requests import Message, Transaction
from kube32_sim.storage.etcd.watcher import EtcdWatcher
from kube32_sim.storage.fencing import ACQUIRING_TERM, CURRENT_TERM, LeadershipLostError
from kube32_sim.storage.interface import (
    Change,
    KeyExistsError,
    KeyNotFoundError,
    Remove,
    Store,
    StoreError,
    StoreUnavailableError,
    TransactionConflictError,
    Updater,
)
from kube32_sim.storage.memory import json_equal
from kube32_sim.storage.objects import EncodedObject, Heartbeat, StoredObject

log = logging.getLogger(__name__)

PAGE_SIZE = 500
"""Keys that are read at once."""
RECONNECT_TIMEOUT = 1.0
"""Seconds that a write waits for an etcd that is away: another member answers well before that."""
REVISION_WAIT_TIMEOUT = 3.0
"""Seconds that a request waits for a revision that others were told of (as upstream)."""
COMPACTION_INTERVAL = 300.0
"""Seconds between two compactions; each forgets what is older than the last one (as upstream)."""


class EtcdStore(WatchCache):
    """Made by `open`."""

    def __init__(
        self, table: ResourceTable, clock: Clock, connection: EtcdConnection, prefix: str, **history: Any
    ) -> None:
        super().__init__(table, clock, KeyLayout(prefix), **history)
        self._etcd = connection
        self._if_same_history = b""
        """Of every write's transaction: encoded, as it is the same for all."""
        self._watcher = EtcdWatcher(connection, self.keys, lambda: self.revision, self.handle_response, self._relist)
        self._compaction_task: asyncio.Task[None] | None = None

    @classmethod
    async def open(
        cls,
        table: ResourceTable,
        clock: Clock,
        endpoints: Sequence[tuple[str, int]],
        prefix: str,
        *,
        tls: TlsConfig | None = None,
        compaction: float = COMPACTION_INTERVAL,
        **history: Any,
    ) -> EtcdStore:
        """endpoints: (host, port) of each member.  prefix: see `KeyLayout`.  history: see `MemoryStore`.

        Raises StoreError.
        """
        connection = EtcdConnection(endpoints, tls)
        store = cls(table, clock, connection, prefix, **history)
        try:
            connection.open()
            await store._check_format()
            origin = store._watcher.origin = await store.get_or_create_private(
                ORIGIN, lambda: IdGenerator().uid().encode()
            )
            store._if_same_history = Transaction().if_value(store.keys.origin, origin).encoded()
            kvs, revision = await store._read()
            store.load(kvs, revision)
        except StoreUnavailableError as error:
            await connection.close()
            raise StoreError(f"--store: {error.message}") from None
        except BaseException:
            await connection.close()
            raise
        if isinstance(clock, VirtualClock):
            for kv in kvs:
                if kv.key == store.keys.clock:
                    clock.resume(float(kv.value))
        store._watcher.start()
        store._compaction_task = asyncio.get_running_loop().create_task(
            store._compact(compaction), name="compacting etcd"
        )
        return store

    @property
    def health_error(self) -> str:
        """Why etcd's changes are not heard now; "" while all is well."""
        return self._watcher.health_error

    async def close(self) -> None:
        if self._compaction_task is not None:
            self._compaction_task.cancel()
            await asyncio.wait([self._compaction_task])
        await self._watcher.stop()
        await self._etcd.close()

    # following

    async def _check_format(self) -> None:
        name = self.keys.format
        begun = Transaction().if_mod_revision(name, 0).put(name, FORMAT_VERSION).else_get(name)
        response = await self._etcd.txn(begun.message)
        kv = None if response.succeeded else requests.get_key_value(response, 0)
        if kv is not None and kv.value != FORMAT_VERSION:
            place, found = self.keys.root.decode(), kv.value.decode(errors="replace")
            raise StoreError(
                f"--store: what etcd at {self._etcd.name} holds under {place} has the format {found}, and this version "
                f"knows {FORMAT_VERSION.decode()} only: use the version that wrote it, or another prefix"
            )

    async def _read(self) -> tuple[list[Message], int]:
        """(everything under the prefix, as of which revision).

        The revision is that of a write of our own, which the others hear of too: a client that was told of it here may
        ask them for it.
        """
        opened = await self._etcd.txn(Transaction().put(self.keys.opened, b"").message)
        revision, kvs, start = int(opened.header.revision), [], self.keys.root
        while True:
            page = await self._etcd.range(requests.page_request(start, self.keys.end, revision, PAGE_SIZE))
            kvs.extend(page.kvs)
            if not page.more:
                return kvs, revision
            start = page.kvs[-1].key + b"\0"

    async def _relist(self) -> None:
        self.resync(*await self._read())

    async def _compact(self, period: float) -> None:
        """Every process does: that another was quicker does not matter."""
        while True:
            revision = self.revision
            await sleep(period)
            try:
                await self._etcd.compact(requests.compaction_request(revision))
            except StoreUnavailableError as error:
                log.debug("not compacted: %s", error.message)

    async def wait_for_revision(self, revision: int) -> bool:
        return await self.wait_until_synced(revision, REVISION_WAIT_TIMEOUT)

    # besides objects

    async def get_or_create_private(self, name: str, make: Callable[[], bytes]) -> bytes:
        key = self.keys.private(name)
        kvs = (await self._etcd.range(requests.key_request(key, whole=True))).kvs
        if kvs:
            return bytes(kvs[0].value)
        made = make()
        first = Transaction().if_mod_revision(key, 0).put(key, made).else_get(key)
        response = await self._etcd.txn(first.message)
        kv = None if response.succeeded else requests.get_key_value(response, 0)
        return made if kv is None else bytes(kv.value)

    async def persist_time(self, now: float) -> None:
        await self._etcd.txn(Transaction().put(self.keys.clock, repr(now).encode()).message)

    def guard(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return self.guards.guard(subjects) if subjects else super().guard()

    def invalidate_guards(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return self.guards.invalidate_guards(subjects) if subjects else super().invalidate_guards()

    # writes

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> Change:
        bucket = self.bucket(group_resource)
        while True:
            current: StoredObject | None = bucket.objects.get(key)
            if current is not None:
                if await self._is_latest(group_resource, key, current):
                    raise KeyExistsError(key)
                continue
            write = self.begin_write(bucket, key, obj)
            if await self._try_put(write, None):
                return Change(write.stored, None, True)
            obj = write.stored.copy() if write.committed else write.stored.object()

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> Change:
        return await self.create(group_resource, key, orjson.loads(encoded.content))

    async def update(self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False) -> Change:
        bucket = self.bucket(group_resource)
        while True:
            current: StoredObject | None = bucket.objects.get(key)
            if current is None:
                if await self._is_latest(group_resource, key, None):
                    raise KeyNotFoundError(key)
                continue
            try:
                result = updater(current)
            except Exception:
                if await self._is_latest(group_resource, key, current):
                    raise
                continue
            if isinstance(result, Remove):
                if (final := await self._try_delete(current)) is not None:
                    return Change(final, current, True)
                continue
            if result is not None:
                result["metadata"]["resourceVersion"] = str(current.revision)
            if result is None or (not force and json_equal(result, current.object())):
                if await self._is_latest(group_resource, key, current):
                    return Change(current, current, False)
                continue
            write = self.begin_write(bucket, key, result)
            if await self._try_put(write, current):
                return Change(write.stored, current, True)

    async def delete(self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None]) -> Change:
        def removing(current: StoredObject) -> Remove:
            check(current)
            return Remove()

        return await self.update(group_resource, key, removing)

    def heartbeat_writer(self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat) -> None:
        """A write waits here, always."""
        return

    async def _try_put(self, write: PendingWrite, current: StoredObject | None) -> bool:
        """Make a create or update; False where it was outrun, and the cache has heard of what outran it."""
        wanted = Transaction().put(write.name, write.content)
        if term := ACQUIRING_TERM.get():
            wanted.put(self.keys.leader, term.encode())
        try:
            return await self._transact(write.name, write.object_key, current, wanted, write) > 0
        finally:
            self.end_write(write)

    async def _try_delete(self, current: StoredObject) -> StoredObject | None:
        """The last state of an object that has gone; None where that was outrun."""
        place = current.group_resource, current.key
        name = self.keys.object(*place)
        revision = await self._transact(name, place, current, Transaction().delete(name), None)
        return current.at_revision(revision) if revision else None

    async def _transact(
        self,
        name: bytes,
        place: ObjectKey,
        current: StoredObject | None,
        wanted: Transaction,
        write: PendingWrite | None,
    ) -> int:
        """The revision of a write; 0 where it was outrun.  Raises TransactionConflictError, LeadershipLostError,
        StoreUnavailableError.

        An etcd that is known not to answer is sent nothing: it might store that long after we said that it has failed.
        """
        if self.health_error and not await self._watcher.wait_for_reconnect(RECONNECT_TIMEOUT):
            raise StoreUnavailableError(f"{self.health_error}; nothing was written")
        before, decision, term = self.revision, current_scope(), CURRENT_TERM.get()
        wanted.if_mod_revision(name, current.revision if current is not None else 0)
        guards = decision.revisions if decision is not None else {}
        for guard, last in guards.items():
            if decision is not None and decision.conditional:
                wanted.if_mod_revision(guard, last)
            wanted.put(guard, b"")
        if term:
            wanted.if_value(self.keys.leader, term.encode())
        response = await self._etcd.txn(wanted.merge(self._if_same_history).message)
        if not response.succeeded:
            await self._handle_conflict(name, place, current, decision, term)
            return 0
        revision = int(response.header.revision)
        if revision <= before:
            raise StoreUnavailableError(f"{self._data_loss_message()}; what was to be written has been stored there")
        if decision is not None:
            decision.record_write(revision)
        if write is not None:
            self.commit_write(write, revision)
        self.record_commit(CommittedWrite(place, write.stored if write is not None else None, guards), revision)
        if revision > self.revision:
            await self.wait_until_synced(revision, self._etcd.timeout)
        return revision

    async def _handle_conflict(
        self, name: bytes, place: ObjectKey, current: StoredObject | None, decision: GuardScope | None, term: str
    ) -> None:
        """Find out why, and catch up with what outran a write.  Raises TransactionConflictError, LeadershipLostError,
        StoreUnavailableError.

        It is asked afterwards: few writes are outrun, and all of them would carry the question.  What stood in the way
        may have gone again by then; then there is nothing to catch up with, and the write may be tried anew.
        """
        guards = decision.revisions if decision is not None else {}
        asked = Transaction().look(self.keys.origin, whole=True).look(self.keys.leader, whole=True).look(name)
        for guard in guards:
            asked.look(guard)
        try:
            response = await self._etcd.look(asked.message)
        except StoreUnavailableError as error:
            raise StoreUnavailableError(f"{error.message}; nothing was written") from None
        origin, leader = requests.get_key_value(response, 0), requests.get_key_value(response, 1)
        if origin is None or origin.value != self._watcher.origin:
            raise StoreUnavailableError(f"{self._data_loss_message()}; nothing was written")
        if term and (leader is None or leader.value != term.encode()):
            raise LeadershipLostError(term)
        at, found = current.revision if current is not None else 0, requests.get_mod_revision(response, 2)
        if found != at:
            await self._wait_for_change(place, at, found)
        if decision is not None and decision.conditional:
            last = {guard: requests.get_mod_revision(response, number) for number, guard in enumerate(guards, 3)}
            await self._sync_guards(decision, last, anew=current is None)

    async def _sync_guards(self, decision: GuardScope, at: Mapping[bytes, int], *, anew: bool) -> None:
        """Catch up with decisions of others, the last of which were made at such revisions.

        anew: they are to be heeded by whoever decides.
        """
        if at == decision.revisions:
            return
        heard = self.guards.revisions
        caught_up = await self.wait_until(
            lambda: all(heard.get(name, 0) >= revision for name, revision in at.items()), self._etcd.timeout
        )
        if not caught_up:
            raise self._stale_cache_error()
        self.guards.refresh(decision)
        if anew:
            raise TransactionConflictError

    async def _is_latest(self, group_resource: GroupResource, key: str, current: StoredObject | None) -> bool:
        """Whether that is the object's last state; where it is not, the cache has heard of a later one."""
        at = current.revision if current is not None else 0
        kvs = (await self._etcd.range(requests.key_request(self.keys.object(group_resource, key)))).kvs
        found = kvs[0].mod_revision if kvs else 0
        if found == at:
            return True
        await self._wait_for_change((group_resource, key), at, found)
        return False

    async def _wait_for_change(self, place: ObjectKey, at: int, found: int) -> None:
        """Wait until the cache has heard that an object it knows at one revision is at another; 0: it is not there."""

        def gone() -> bool:
            existing = self.get(*place)
            return existing is None or existing.revision != at

        timeout = self._etcd.timeout
        if not await (self.wait_until_synced(found, timeout) if found else self.wait_until(gone, timeout)):
            raise self._stale_cache_error()

    def _data_loss_message(self) -> str:
        return f"etcd at {self._etcd.name} has lost data that was seen here before; restart kube32-sim"

    def _stale_cache_error(self) -> StoreUnavailableError:
        reason = f": {self.health_error}" if self.health_error else ""
        return StoreUnavailableError(f"this server has not heard yet of what others have written to etcd{reason}")


if TYPE_CHECKING:
    _held_to: type[Store] = EtcdStore
