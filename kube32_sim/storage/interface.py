"""Define the interface of the memory, SQLite and etcd stores.

A store holds immutable objects by group-resource and key, assigns one increasing revision across all of them, and
retains recent events so that watches can start in the past. Reads are synchronous and served from memory.

A single-process store applies a write without yielding to the event loop. Call `wait_until_durable` before exposing the
result to a client. An optimistic store is shared with other processes and retries on conflicts, so the callbacks of
`update` and `delete` may run more than once. Writes that depend on other objects must use `guard`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import GroupResource, JsonObject

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceType
    from kube32_sim.apimachinery.selectors import LabelSelector
    from kube32_sim.storage.changes import ChangeLog
    from kube32_sim.storage.objects import EncodedObject, Event, Heartbeat, StoredObject
    from kube32_sim.storage.skipped_writes import SkippedWrites


class KeyExistsError(Exception):
    """An object is already stored under the key."""


class KeyNotFoundError(Exception):
    """No object is stored under the key."""


class CompactedError(Exception):
    """The requested revision has been compacted. `oldest` is the earliest one that a watch may start from."""

    def __init__(self, requested: int, oldest: int) -> None:
        super().__init__(f"revision {requested} has been compacted; the oldest available revision is {oldest}")
        self.requested = requested
        self.oldest = oldest


class StoreUnavailableError(ApiError):
    """The store is temporarily unable to serve the request (HTTP 503)."""

    def __init__(self, reason: str) -> None:
        super().__init__(503, "ServiceUnavailable", reason)


class StoreError(Exception):
    """The store cannot be opened or used. The message gives the cause and, if known, the remedy."""


class TransactionConflictError(Exception):
    """A guarded write conflicted with another process. Nothing was written, and the caller should start over."""


class RemoveMarker:
    """Marker that an updater returns to delete the object instead of updating it."""


class HeartbeatWriter(Protocol):
    """Synchronous fast path for one object's heartbeats. Only heartbeat subscribers are notified."""

    revision: int

    def can_beat(self) -> bool:
        """Return whether `beat` would succeed now."""

    def beat(self, timestamp: str) -> bool:
        """Set the object's heartbeat timestamp, and return whether that succeeded.

        On failure, for example because another write has changed the object, the caller must use a normal update.
        """


@dataclass(slots=True)
class StoreWriteResult:
    """The result of a write. `changed` is false for a no-op update. After a deletion, `stored` is the final state."""

    stored: StoredObject
    previous: StoredObject | None
    changed: bool


Updater = Callable[["StoredObject"], JsonObject | RemoveMarker | None]
"""Returns the new object, `RemoveMarker()` to delete it, or None for no change. Raises to reject the write."""


class Store(Protocol):
    """Object storage. A key is `namespace/name`, or `name` for a cluster-scoped object."""

    revision: int  # the latest revision across all resource types
    is_optimistic: bool  # other processes also write to this store
    defers_durability: bool  # writes are visible before they are durable, and may be rolled back until then

    def get(self, group_resource: GroupResource, key: str) -> StoredObject | None: ...

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[StoredObject]:
        """Return the objects of one namespace, or of all namespaces, in key order."""

    def list_unordered(self, group_resource: GroupResource) -> Iterable[StoredObject]:
        """Return all objects of a type in arbitrary order, which is faster than `list`."""

    def select(self, group_resource: GroupResource, namespace: str, selector: LabelSelector) -> Sequence[StoredObject]:
        """Return those objects of `list` whose labels match."""

    def list_by_field(self, group_resource: GroupResource, field: str, value: str) -> Sequence[StoredObject]:
        """Return the objects whose indexed `field` equals `value`, in key order."""

    def list_by_owner(self, uid: str) -> Sequence[StoredObject]:
        """Return the objects of any type that have an owner reference to `uid`."""

    def get_changes(self, group_resource: GroupResource) -> ChangeLog:
        """Return the log of a type's changes. It is another object if the type has been dropped meanwhile."""

    def get_by_uid(self, uid: str) -> StoredObject | None: ...

    def get_indexed_fields(self, group_resource: GroupResource) -> Sequence[str]:
        """Return the fields that `list_by_field` supports for a type."""

    def list_group_resources(self) -> Sequence[GroupResource]:
        """Return the types for which the store may hold objects or history."""

    def count(self, group_resource: GroupResource) -> int: ...

    def count_in_namespace(self, group_resource: GroupResource, namespace: str) -> int:
        """Count the objects of a type in `namespace`, or in all namespaces if `namespace` is ""."""

    def count_after(self, group_resource: GroupResource, namespace: str, after: str, revision: int) -> int:
        """Count the objects that `iter_at_revision` returns for the same arguments."""

    def iter_at_revision(
        self, group_resource: GroupResource, namespace: str, revision: int, after: str | None = None
    ) -> Iterator[StoredObject]:
        """Iterate in key order over the objects as of `revision`, starting after the key `after`.

        Raises:
            CompactedError: The revision is too old.
        """

    def list_events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        """Return a type's events after `revision`, oldest first. Raise `CompactedError` if `revision` is too old."""

    def note_skipped_writes(self, writes: SkippedWrites) -> None:
        """Count writes that were left out. Call this just before the write that replaces them."""

    def list_skipped_writes(self, revision: int) -> Sequence[SkippedWrites]:
        """Return the skipped writes that would have followed `revision`."""

    def check_history(self, revision: int, group_resource: GroupResource | None) -> None:
        """Raise `CompactedError` if the first change after `revision`, of one type or of any, is due for compaction.

        Compaction itself happens only at a write, and does not count skipped writes.
        """

    def is_foreign(self, revision: int) -> bool:
        """Return whether `revision` belongs to an earlier in-memory cluster. It counts as compacted, even if higher."""

    def get_oldest_revision(self) -> int:
        """Return the oldest revision after which the history still has the events of all types."""

    def compact(self, revision: int) -> None:
        """Discard all events up to and including `revision`."""

    @property
    def durable_revision(self) -> int:
        """The latest durable revision. Later revisions may still be rolled back."""

    @property
    def health_error(self) -> str:
        """The reason why the store is unhealthy, or "" if it is healthy."""

    @property
    def connection_error(self) -> str:
        """The reason why the store cannot watch etcd, or "" if the watch works or the store does not use etcd."""

    async def wait_until_durable(self, revision: int) -> None:
        """Wait until `revision` is durable. Raise `StoreUnavailableError` if it is rolled back."""

    def was_rolled_back(self, revision: int) -> bool:
        """Return whether `revision` was rolled back after a failed commit."""

    async def wait_for_revision(self, revision: int) -> bool:
        """Wait briefly until the store reaches `revision`. Return false on timeout."""

    async def catch_up(self) -> None:
        """Wait until reads reflect every write that any replica has acknowledged. Only an optimistic store can lag.

        Raises:
            StoreUnavailableError: That cannot be confirmed.
        """

    def get_last_outage_time(self) -> float:
        """Return the cluster's latest Unix time at which writes failed: now during an outage, or -inf if none has."""

    async def read_private(self) -> dict[str, bytes]:
        """Return all values of `get_or_create_private` by name."""

    async def get_or_create_private(self, name: str, factory: Callable[[], bytes]) -> bytes:
        """Return a named internal value, such as a signing key, creating it with `factory` on first use.

        The SQLite and etcd stores persist the value before returning it.
        """

    async def persist_time(self, now: float) -> None:
        """Persist the virtual clock's Unix time. Raise `StoreUnavailableError` on failure.

        Only the SQLite store does so. etcd requires the real clock.
        """

    async def close(self) -> None:
        """Flush pending writes and close the store."""

    def atomic(self) -> AbstractContextManager[None]:
        """Group the enclosed writes into one commit if `defers_durability` is set.

        The block must not yield to the event loop, unless it is inside `bulk_write`.
        """

    def bulk_write(self) -> AbstractAsyncContextManager[None]:
        """Let the current task make many writes as one `atomic` change, and yield to the event loop between them.

        Until the writes are durable, `wait_until_writable` and `guard` suspend all other tasks, and `listable_revision`
        stays at the revision before the first write. This has no effect in an optimistic store.
        """

    async def wait_until_writable(self) -> None:
        """Wait until no other task is in `bulk_write`. Call this before reading the state that a write depends on."""

    @property
    def listable_revision(self) -> int:
        """The latest revision that is not part of an unfinished `bulk_write`."""

    def guard(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        """Serialize writes that depend on the given subjects, such as "services", in an optimistic store.

        The block holds a local lock. Its writes conflict if another process has written under the same subjects. In
        other stores, entering the block calls `wait_until_writable`.
        """

    def invalidate_guards(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        """Make concurrent `guard` blocks on these subjects conflict with the enclosed, unguarded writes."""

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> StoreWriteResult:
        """Store a new object. Raise `KeyExistsError` if the key is in use."""

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> StoreWriteResult:
        """Store a new object that is already encoded. Raise `KeyExistsError` if the key is in use."""

    async def update(
        self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False
    ) -> StoreWriteResult:
        """Update an object atomically.

        Args:
            updater: Computes the new object from the current one. Its exceptions propagate to the caller.
            force: Create a new revision even if the object is unchanged.

        Raises:
            KeyNotFoundError: No object is stored under `key`.
        """

    async def delete(
        self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None]
    ) -> StoreWriteResult:
        """Delete an object unless `check` raises. Raise `KeyNotFoundError` if it does not exist."""

    async def replace(
        self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None], obj: JsonObject
    ) -> StoreWriteResult:
        """Atomically replace an object with `obj`, which must have a different UID, unless `check` raises.

        Listeners receive DELETED and then ADDED. On etcd, the two events have the same revision. Raise
        `KeyNotFoundError` if no object is stored under `key`.
        """

    def update_type(
        self, group_resource: GroupResource, resource_type: ResourceType, convert: Callable[[JsonObject], JsonObject]
    ) -> None:
        """Replace a type's definition and reindex its objects.

        Each object is replaced by the result of calling `convert` on a copy. This creates no revision or event.
        """

    def create_heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> HeartbeatWriter | None:
        """Return a heartbeat writer for an object that has the given revision and heartbeat.

        Return None if the object differs or the store cannot write synchronously. Use `update` in that case.
        """

    def subscribe(
        self,
        listener: Callable[[Event], None],
        group_resources: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
        *,
        durable_only: bool = False,
    ) -> Callable[[], None]:
        """Call `listener` for every event, and return a function that unsubscribes it.

        Args:
            group_resources: The types to report, or None for all types.
            heartbeats: The types whose heartbeat events are also reported.
            durable_only: Report events once they are durable. Otherwise, they are reported before the write returns,
                and a rollback is reported as inverse events.
        """


StoreCheck = Callable[[Store, dict[str, bytes]], object]
"""Receives a loaded store and its private values, and raises StoreError to reject it."""
