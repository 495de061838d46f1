"""Implement the store on etcd, with reads from a watch cache and writes as transactions.

The cache applies changes in etcd's order and with etcd's revisions, so all processes see the same history. A write is
computed from the cached object and committed only if that object is still current. On a conflict, the store waits for
the cache to catch up and retries. A write returns once the cache contains it, so clients read their own writes.

Rejections and no-op updates return only after etcd has confirmed that the cached object is current. For a
consistent read, `catch_up` confirms the whole cache.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

import orjson

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.storage.etcd import requests
from kube32_sim.storage.etcd.cache import CommittedWrite, ObjectKey, PendingWrite, WatchCache
from kube32_sim.storage.etcd.connection import EtcdConnection, TlsConfig, sleep
from kube32_sim.storage.etcd.foreign_keys import find_foreign_key
from kube32_sim.storage.etcd.guards import GuardScope, get_current_scope
from kube32_sim.storage.etcd.keys import FORMAT_VERSION, ORIGIN, KeyLayout
from kube32_sim.storage.etcd.requests import Message, Transaction
from kube32_sim.storage.etcd.shared_query import SharedQuery
from kube32_sim.storage.etcd.watcher import EtcdWatcher
from kube32_sim.storage.fencing import ACQUIRING_TERM, CURRENT_TERM, LeadershipLostError
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    StoreError,
    StoreUnavailableError,
    StoreWriteResult,
    TransactionConflictError,
    Updater,
)
from kube32_sim.storage.objects import EncodedObject, Heartbeat, StoredObject

log = logging.getLogger(__name__)

PAGE_SIZE = 500  # keys per request
RECONNECT_TIMEOUT = 1.0  # seconds that a write waits for failover to another member
REVISION_WAIT_TIMEOUT = 3.0  # seconds to wait for a revision that is not cached yet, as in kube-apiserver
COMMIT_PROBE_INTERVAL = 1.0  # seconds
COMPACTION_INTERVAL = 300.0  # seconds, as in kube-apiserver


class EtcdStore(WatchCache):
    """Store that shares its objects with other processes through etcd. Create it with `open`."""

    def __init__(
        self, table: ResourceTable, clock: Clock, connection: EtcdConnection, prefix: str, **history: Any
    ) -> None:
        super().__init__(table, clock, KeyLayout(prefix), **history)
        self._etcd = connection
        # Every write of an object includes this encoded transaction. It requires an unchanged cluster ID, and rewrites
        # the head key.
        self._common_txn = b""
        self._head = SharedQuery(self._read_head)
        self._watcher = EtcdWatcher(connection, self.keys, lambda: self.revision, self.handle_response, self._relist)
        self._commit_error = ""  # set by a failed probe or object write, and cleared by a successful probe
        self._tasks: list[asyncio.Task[None]] = []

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
        """Connect to etcd, load the cache and start watching.

        Args:
            endpoints: The (host, port) of each member.
            prefix: Key prefix, with a leading slash and no trailing slash.
            compaction: Seconds between compactions.
            **history: History limits for `MemoryStore`.

        Raises:
            StoreError: etcd is unreachable, or its data is corrupt, of an unsupported format or not ours.
        """
        connection = EtcdConnection(endpoints, tls)
        store = cls(table, clock, connection, prefix, **history)
        try:
            connection.open()
            await store._refuse_foreign_data()
            await store._check_format()
            origin = store._watcher.origin = await store.get_or_create_private(
                ORIGIN, lambda: IdGenerator().generate_uid().encode()
            )
            store._common_txn = (
                Transaction().require_value(store.keys.origin, origin).put(store.keys.head, origin).encode()
            )
            kvs, revision = await store._read_snapshot()
            store.load(kvs, revision)
        except StoreUnavailableError as error:
            await connection.close()
            raise StoreError(f"--store: {error.message}") from None
        except BaseException:
            await connection.close()
            raise
        clock.crashes.watch(store._watcher.start())
        store._tasks = [
            asyncio.create_task(store._compact_periodically(compaction), name="etcd compaction"),
            asyncio.create_task(store._probe_commits(), name="etcd commit probe"),
        ]
        for task in store._tasks:
            clock.crashes.watch(task)
        return store

    @property
    def health_error(self) -> str:
        """The reason why the etcd watch is down or etcd cannot commit, or "" if both work."""
        return self.connection_error or self._commit_error

    @property
    def connection_error(self) -> str:
        """The reason why the etcd watch is down, or "" if it is healthy."""
        return self._watcher.health_error

    async def close(self) -> None:
        await cancel_and_wait(*self._tasks)
        await self._watcher.stop()
        await self._etcd.close()

    async def _refuse_foreign_data(self) -> None:
        """Raise StoreError if a new store would share its etcd with another program, or its prefix with any keys."""
        kvs = (await self._etcd.get_range(requests.build_page_request(self.keys.root, self.keys.end, 0, 1))).kvs
        key = kvs[0].key.decode(errors="replace") if kvs else await find_foreign_key(self._etcd)
        # Read this key last, because a replica that starts at the same time writes it first.
        if key and not (await self._etcd.get_range(requests.build_key_request(self.keys.format))).kvs:
            raise StoreError(
                f"--store: etcd at {self._etcd.name} holds another program's data, such as the key {key}; "
                "use an etcd of its own for the simulator"
            )

    async def _check_format(self) -> None:
        stored = await self._put_if_absent(self.keys.format, FORMAT_VERSION)
        if stored != FORMAT_VERSION:
            prefix = self.keys.root.decode()
            version = stored.decode(errors="replace")
            raise StoreError(
                f"--store: etcd data at {self._etcd.name} under {prefix} has format {version}, but this version "
                f"supports only {FORMAT_VERSION.decode()}; use the version that wrote it, or another prefix"
            )

    async def _read_snapshot(self) -> tuple[list[Message], int]:
        """Return all keys under the prefix and the revision of that snapshot.

        The revision comes from a write under the prefix, so that the caches of other replicas also reach it.
        """
        opened = await self._etcd.run_txn(Transaction().put(self.keys.opened, b"").message)
        revision = int(opened.header.revision)
        kvs = []
        start = self.keys.root
        while True:
            page = await self._etcd.get_range(requests.build_page_request(start, self.keys.end, revision, PAGE_SIZE))
            kvs.extend(page.kvs)
            if not page.more:
                return kvs, revision
            start = page.kvs[-1].key + b"\0"

    async def _relist(self) -> None:
        kvs, revision = await self._read_snapshot()
        self.resync(kvs, revision)

    async def _compact_periodically(self, period: float) -> None:
        """Periodically compact etcd up to the previous run's revision. Races between replicas are harmless."""
        while True:
            revision = self.revision
            await sleep(period)
            try:
                if key := await find_foreign_key(self._etcd):
                    log.warning(
                        "not compacting etcd, because it holds another program's key %s; "
                        "it will fill up unless you move that program or set etcd's --auto-compaction-retention",
                        key,
                    )
                else:
                    await self._etcd.compact(revision)
            except StoreUnavailableError as error:
                log.debug("etcd compaction failed: %s", error.message)

    async def _probe_commits(self) -> None:
        """Periodically check that etcd can commit, because watches and reads still work on a full etcd.

        The probe's condition never holds, so it creates no revision. etcd still replicates it and checks its quota.
        """
        probe = Transaction().require_mod_revision(self.keys.opened, -1).put(self.keys.opened, b"").message
        while True:
            await sleep(COMMIT_PROBE_INTERVAL)
            try:
                await self._etcd.run_retryable_txn(probe)
            except StoreUnavailableError as error:
                self._record_commit_error(error)
            else:
                if self.health_error:
                    self.record_recovery()
                self._commit_error = ""

    def _record_commit_error(self, error: StoreUnavailableError) -> None:
        if not self.health_error:
            log.warning("%s; /readyz fails until etcd can commit again", error.message)
        self._commit_error = error.message

    async def wait_for_revision(self, revision: int) -> bool:
        return await self.wait_until_synced(revision, REVISION_WAIT_TIMEOUT)

    async def catch_up(self) -> None:
        if not await self.wait_until_synced(await self._head.get(), self._etcd.timeout):
            raise self._build_stale_cache_error()

    async def _read_head(self) -> int:
        """Return the revision of the latest write of an object by any replica. The read is linearizable.

        etcd's own revision would not do, because it also counts writes under other prefixes, which the cache never
        sees. kube-apiserver covers those with progress notifications, which are unreliable before etcd 3.4.31.

        This is not a transaction, because etcd 3.4 refuses even a read-only one while it is over its quota.
        """
        before = self.revision
        response = await self._etcd.get_range(requests.build_key_request(self.keys.head, with_value=True))
        head = response.kvs[0] if response.kvs else None
        # The head key repeats the cluster ID to save a request, but is empty if a release before 2.0 wrote it.
        origin = head.value if head is not None and head.value else await self._read_value(self.keys.origin)
        if response.header.revision < before or origin != self._watcher.origin:
            raise StoreUnavailableError(self._format_data_loss_message("nothing was read"))
        return 0 if head is None else int(head.mod_revision)

    async def _read_value(self, key: bytes) -> bytes | None:
        kvs = (await self._etcd.get_range(requests.build_key_request(key, with_value=True))).kvs
        return bytes(kvs[0].value) if kvs else None

    async def read_private(self) -> dict[str, bytes]:
        prefix = self.keys.build_private_key("")
        response = await self._etcd.get_range(
            requests.build_page_request(prefix, prefix + b"\xff", revision=0, limit=0)
        )
        return {kv.key.removeprefix(prefix).decode(): bytes(kv.value) for kv in response.kvs}

    async def get_or_create_private(self, name: str, factory: Callable[[], bytes]) -> bytes:
        key = self.keys.build_private_key(name)
        if (stored := await self._read_value(key)) is not None:
            return stored
        return await self._put_if_absent(key, factory())

    async def _put_if_absent(self, key: bytes, value: bytes) -> bytes:
        """Store `value` unless the key exists, and return the value that the key then has."""
        txn = Transaction().require_mod_revision(key, 0).put(key, value).get_on_failure(key)
        response = await self._etcd.run_txn(txn.message)
        kv = None if response.succeeded else requests.get_key_value(response, 0)
        return value if kv is None else bytes(kv.value)

    def guard(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return self.guards.guard(subjects) if subjects else super().guard()

    def invalidate_guards(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        return self.guards.invalidate_guards(subjects) if subjects else super().invalidate_guards()

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> StoreWriteResult:
        bucket = self.get_bucket(group_resource)
        while True:
            current: StoredObject | None = bucket.objects.get(key)
            if current is not None:
                if await self._is_latest(group_resource, key, current):
                    raise KeyExistsError(key)
                continue
            write = self.begin_write(bucket, key, obj)
            if await self._try_put(write, None):
                return StoreWriteResult(write.stored, None, True)
            # The failed attempt took ownership of `obj`. If the cache has adopted its object, that must not change.
            obj = write.stored.copy() if write.committed else write.stored.get_object()

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> StoreWriteResult:
        return await self.create(group_resource, key, orjson.loads(encoded.content))

    async def update(
        self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False
    ) -> StoreWriteResult:
        bucket = self.get_bucket(group_resource)
        while True:
            current: StoredObject | None = bucket.objects.get(key)
            if current is None:
                if await self._is_latest(group_resource, key, None):
                    raise KeyNotFoundError(key)
                continue
            try:
                result = updater(current)
            except TransactionConflictError:
                raise  # The caller starts over, so there is no rejection to confirm.
            except Exception:  # A rejection counts only if it was not caused by an outdated cache.
                if await self._is_latest(group_resource, key, current):
                    raise
                continue
            if isinstance(result, RemoveMarker):
                if (final := await self._try_delete(current)) is not None:
                    return StoreWriteResult(final, current, True)
                continue
            if result is not None:
                result["metadata"]["resourceVersion"] = str(current.revision)
            if result is None or (not force and is_json_equal(result, current.get_object())):
                if await self._is_latest(group_resource, key, current):
                    return StoreWriteResult(current, current, False)
                continue
            write = self.begin_write(bucket, key, result)
            if await self._try_put(write, current):
                return StoreWriteResult(write.stored, current, True)

    async def replace(
        self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None], obj: JsonObject
    ) -> StoreWriteResult:
        content = orjson.dumps(obj)

        def check_and_replace(current: StoredObject) -> JsonObject:
            check(current)
            return dict(orjson.loads(content))

        return await self.update(group_resource, key, check_and_replace)

    def create_heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> None:
        """Return None, because etcd cannot be written synchronously."""
        return

    async def _try_put(self, write: PendingWrite, current: StoredObject | None) -> bool:
        """Try to create or update an object, and return whether the write was committed.

        After a conflict, wait for the cache to catch up before returning False.
        """
        txn = Transaction().put(write.name, write.content)
        if term := ACQUIRING_TERM.get():
            txn.put(self.keys.leader, term.encode())
        try:
            return await self._transact(write.name, write.object_key, current, txn, write) > 0
        finally:
            self.end_write(write)

    async def _try_delete(self, current: StoredObject) -> StoredObject | None:
        """Delete an object and return its final state, or None on a conflict."""
        object_key = current.group_resource, current.key
        name = self.keys.build_object_key(current.group_resource, current.key)
        revision = await self._transact(name, object_key, current, Transaction().delete(name), None)
        return current.with_revision(revision) if revision else None

    async def _transact(
        self,
        name: bytes,
        object_key: ObjectKey,
        current: StoredObject | None,
        txn: Transaction,
        write: PendingWrite | None,
    ) -> int:
        """Commit a write and return its revision, or 0 if it conflicted and should be retried.

        Nothing is sent while the watch is down, because etcd might commit the write long after we reported a failure.
        """
        if self.connection_error and not await self._watcher.wait_for_reconnect(RECONNECT_TIMEOUT):
            raise StoreUnavailableError(f"nothing was written: {self.connection_error}")
        before = self.revision
        scope = get_current_scope()
        term = CURRENT_TERM.get()
        txn.require_mod_revision(name, current.revision if current is not None else 0)
        guards = scope.revisions if scope is not None else {}
        for guard, last in guards.items():
            if scope is not None and scope.conditional:
                txn.require_mod_revision(guard, last)
            txn.put(guard, b"")
        if term:
            txn.require_value(self.keys.leader, term.encode())
        try:
            response = await self._etcd.run_txn(txn.merge(self._common_txn).message)
        except StoreUnavailableError as error:
            self._record_commit_error(error)
            raise
        if not response.succeeded:
            await self._handle_conflict(name, object_key, current, scope, term)
            return 0
        revision = int(response.header.revision)
        if revision <= before:
            raise StoreUnavailableError(self._format_data_loss_message("this write was stored"))
        if scope is not None:
            scope.record_write(revision)
        if write is not None:
            self.commit_write(write, revision)
        self.record_commit(CommittedWrite(object_key, write.stored if write is not None else None, guards), revision)
        if revision > self.revision:
            await self.wait_until_synced(revision, self._etcd.timeout)
        return revision

    async def _handle_conflict(
        self, name: bytes, object_key: ObjectKey, current: StoredObject | None, scope: GuardScope | None, term: str
    ) -> None:
        """Find out which condition of a write failed, and wait for the cache to catch up so the caller can retry.

        The keys are read in a separate request because conflicts are rare. An error is raised if a plain retry cannot
        help: etcd has lost data, the leader's term has ended, or a guard key changed during a create.
        """
        guards = scope.revisions if scope is not None else {}
        txn = Transaction().get(self.keys.origin, with_value=True).get(self.keys.leader, with_value=True).get(name)
        for guard in guards:
            txn.get(guard)
        try:
            response = await self._etcd.run_retryable_txn(txn.message)
        except StoreUnavailableError as error:
            raise StoreUnavailableError(f"{error.message}; nothing was written") from None
        origin = requests.get_key_value(response, 0)
        leader = requests.get_key_value(response, 1)
        if origin is None or origin.value != self._watcher.origin:
            raise StoreUnavailableError(self._format_data_loss_message("nothing was written"))
        if term and (leader is None or leader.value != term.encode()):
            raise LeadershipLostError(term)
        cached = current.revision if current is not None else 0
        actual = requests.get_mod_revision(response, 2)
        if actual != cached:
            await self._wait_for_change(object_key, cached, actual)
        if scope is not None and scope.conditional:
            last = {guard: requests.get_mod_revision(response, number) for number, guard in enumerate(guards, 3)}
            await self._sync_guards(scope, last, raise_conflict=current is None)

    async def _sync_guards(self, scope: GuardScope, latest: Mapping[bytes, int], *, raise_conflict: bool) -> None:
        """Wait until the cache has seen the guard revisions in `latest`, and then refresh `scope`.

        If `latest` differs from the scope's previous revisions and `raise_conflict` is set, raise
        `TransactionConflictError` so that the caller starts over.
        """
        if latest == scope.revisions:
            return
        seen = self.guards.revisions
        caught_up = await self.wait_until(
            lambda: all(seen.get(name, 0) >= revision for name, revision in latest.items()), self._etcd.timeout
        )
        if not caught_up:
            raise self._build_stale_cache_error()
        self.guards.refresh(scope)
        if raise_conflict:
            raise TransactionConflictError

    async def _is_latest(self, group_resource: GroupResource, key: str, current: StoredObject | None) -> bool:
        """Return whether the cached object is current in etcd. If it is not, wait for the cache to catch up."""
        cached = current.revision if current is not None else 0
        kvs = (
            await self._etcd.get_range(requests.build_key_request(self.keys.build_object_key(group_resource, key)))
        ).kvs
        actual = kvs[0].mod_revision if kvs else 0
        if actual == cached:
            return True
        await self._wait_for_change((group_resource, key), cached, actual)
        return False

    async def _wait_for_change(self, object_key: ObjectKey, cached: int, actual: int) -> None:
        """Wait until the cache sees an object change from revision `cached` to `actual` (0 if it was deleted)."""
        group_resource, key = object_key

        def is_deleted() -> bool:
            existing = self.get(group_resource, key)
            return existing is None or existing.revision != cached

        timeout = self._etcd.timeout
        if actual:
            caught_up = await self.wait_until_synced(actual, timeout)
        else:  # etcd does not tell the revision of a deletion.
            caught_up = await self.wait_until(is_deleted, timeout)
        if not caught_up:
            raise self._build_stale_cache_error()

    def _format_data_loss_message(self, outcome: str) -> str:
        return f"etcd at {self._etcd.name} has lost data that this server read earlier ({outcome}); restart kube32-sim"

    def _build_stale_cache_error(self) -> StoreUnavailableError:
        reason = f": {self.connection_error}" if self.connection_error else ""
        return StoreUnavailableError(f"timed out waiting for this server's cache to catch up with etcd{reason}")
