"""What every store promises, whatever keeps the bytes: memory, a SQLite file, etcd.

A store holds immutable `ObjectRevision` objects under (storage, key), hands out one monotonic revision over all of
them, and keeps the most recent events so that a watch can start in the past.  Reads are answered at once from memory.

There are two kinds.  In one, a write is done the moment it is decided, and whoever is told outside waits until it is
kept for good (`kept`); between reading the current object and appending the new one nothing else runs.  The other
(`optimistic`) shares its objects with other processes: a write is decided on what this process knows, and where that
was outrun it is decided anew, so the functions passed to `update` and `delete` may be called again; decisions that rest
on more than the one object are made while nobody else makes them (`deciding`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import GroupResource, JsonObject

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceType
    from kube32_sim.storage.objects import EncodedObject, Event, Heartbeat, StoredObject


class KeyExistsError(Exception):
    """create: something is stored under that key already."""


class KeyNotFoundError(Exception):
    """update, delete: nothing is stored under that key."""


class CompactedError(Exception):
    """The history asked for is no longer kept.  `oldest`: the oldest revision a watch may start after."""

    def __init__(self, requested: int, oldest: int) -> None:
        super().__init__(f"revision {requested} is compacted; oldest kept is {oldest}")
        self.requested = requested
        self.oldest = oldest


class StoreUnavailableError(ApiError):
    """What is written cannot be kept now, and is not done; the message says why."""

    def __init__(self, reason: str) -> None:
        super().__init__(503, "ServiceUnavailable", reason)


class StoreError(Exception):
    """A store that cannot be opened; the message names it, says why and what to do.  Nothing in it was changed."""


class TransactionConflictError(Exception):
    """Others have decided on the same things meanwhile: decide anew.  Nothing was written."""


class Remove:
    """Returned by an `update` function: the object goes, in the state it was last stored in."""


class HeartbeatWriter(Protocol):
    """Writes the heartbeats of one object, at once and without a word to those who subscribed to changes that matter.

    revision: of the object after the last beat.
    """

    revision: int

    def beat(self, text: str) -> bool:
        """Write a new time.  False where anybody else has written the object meanwhile: this pulse is over then."""


class ObjectRevision(Protocol):
    """One revision of one object.  Never changes."""

    group_resource: GroupResource
    key: str
    namespace: str
    name: str
    uid: str
    revision: int
    raw: bytes
    """JSON without apiVersion and kind, metadata first, resourceVersion first in it."""
    labels: dict[str, str]
    fields: dict[str, str]
    """Selectable fields besides metadata.name and metadata.namespace."""
    owners: tuple[str, ...]
    """uids of the ownerReferences."""
    deleting: bool

    def object(self) -> JsonObject:
        """The object, shared: never change it."""

    def copy(self) -> JsonObject:
        """The object, a fresh copy that the caller owns."""


@dataclass(frozen=True, slots=True)
class Change:
    """What a write did.  `changed` is False for an update that changed nothing."""

    stored: StoredObject
    previous: StoredObject | None
    changed: bool


Updater = Callable[["StoredObject"], JsonObject | Remove | None]
"""(current Stored) -> the new object, `Remove`, or None for no change; raises to refuse."""


class Store(Protocol):
    """Types are named by their storage, objects by key: `namespace/name`, or `name` where cluster-scoped."""

    revision: int
    """Of the newest event, whatever its type."""
    optimistic: bool
    """Others write to it too (see above)."""
    deferred: bool
    """A write is done before it is kept for good, and may be undone until then."""

    # the present

    def get(self, group_resource: GroupResource, key: str) -> StoredObject | None: ...

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[StoredObject]:
        """In key order."""

    def list_unordered(self, group_resource: GroupResource) -> Iterable[StoredObject]:
        """Everywhere, in no order, as quickly as can be."""

    def by_field(self, group_resource: GroupResource, field: str, value: str) -> Sequence[StoredObject]:
        """In key order; the field is one of `indexed`."""

    def by_owner(self, uid: str) -> Sequence[StoredObject]:
        """Objects of any type that name the uid among their ownerReferences."""

    def by_uid(self, uid: str) -> StoredObject | None: ...

    def indexed_fields(self, group_resource: GroupResource) -> Sequence[str]:
        """The fields by which objects of a type are found."""

    def group_resources(self) -> Sequence[GroupResource]:
        """Types of which something is or was stored."""

    def count(self, group_resource: GroupResource) -> int: ...

    def count_in(self, group_resource: GroupResource, namespace: str) -> int: ...

    def count_after(self, group_resource: GroupResource, namespace: str, after: str) -> int: ...

    # the past

    def page(
        self, group_resource: GroupResource, namespace: str, revision: int, after: str | None = None
    ) -> Iterator[StoredObject]:
        """Objects as of a revision in key order, from beyond the key `after`; raises Compacted."""

    def events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        """Events of a type with a greater revision, oldest first; raises Compacted."""

    def oldest(self, group_resource: GroupResource) -> int:
        """A watch of the type may start after this revision, or any later one."""

    def compact(self, revision: int) -> None:
        """Forget the events up to and with a revision."""

    # durability

    @property
    def durable_revision(self) -> int:
        """The newest revision that is kept for good; what is later may still be undone, as if it had never been."""

    @property
    def health_error(self) -> str:
        """What keeps it from working at the moment; "" while it does."""

    async def wait_until_durable(self, revision: int) -> None:
        """Wait until everything up to a revision is kept for good; raises Unavailable where that was undone."""

    def was_rolled_back(self, revision: int) -> bool:
        """Whether it could not be kept, so that it is as if it had never been."""

    async def wait_for_revision(self, revision: int) -> bool:
        """Wait (not for long) until the store has heard of a revision; False where it has not."""

    async def get_or_create_private(self, name: str, make: Callable[[], bytes]) -> bytes:
        """What is kept under a name besides the objects (keys, certificates), made at the first time.

        Kept for good when this answers.
        """

    async def persist_time(self, now: float) -> None:
        """Keep the time that a virtual clock has reached (seconds since 1970); raises Unavailable."""

    async def close(self) -> None:
        """Everything written is kept when this answers; nothing is written any more."""

    # writes

    def atomic(self) -> AbstractContextManager[None]:
        """What is written meanwhile is kept for good as a whole or undone, where writes are `deferred`.

        Nothing else may have its turn before the end.
        """

    def guard(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        """While it lasts nobody else in this process decides on these (say "nodes"), where writes can be outrun.

        What is written meanwhile is written only if nobody elsewhere has written about the same subjects since.
        """

    def invalidate_guards(self, *subjects: str) -> AbstractAsyncContextManager[None]:
        """What is written meanwhile rests on nothing, but whoever decides on these without knowing it is outrun."""

    async def create(self, group_resource: GroupResource, key: str, obj: JsonObject) -> Change:
        """Raises KeyExistsError."""

    async def create_encoded(self, group_resource: GroupResource, key: str, encoded: EncodedObject) -> Change:
        """The same, of an object that is encoded already.  Its values are those of the type's selectable fields."""

    async def update(self, group_resource: GroupResource, key: str, updater: Updater, *, force: bool = False) -> Change:
        """Raises KeyNotFoundError, and what `updater` raises.  force: a write that changes nothing is a new revision
        too."""

    async def delete(self, group_resource: GroupResource, key: str, check: Callable[[StoredObject], None]) -> Change:
        """Raises KeyNotFoundError, and what `check` raises."""

    def update_type(
        self, group_resource: GroupResource, resource_type: ResourceType, change: Callable[[JsonObject], JsonObject]
    ) -> None:
        """A type's row is another one now: fields are read anew.

        change: what an object is from now on, of a copy of what it was; this is no write, and no revision.
        """

    def heartbeat_writer(
        self, group_resource: GroupResource, key: str, revision: int, heartbeat: Heartbeat
    ) -> HeartbeatWriter | None:
        """The pulse of an object that is of this revision and tells of its last heartbeat in this way.

        None where that is not so, or the store cannot write without waiting: an `update` can always.
        """

    def subscribe(
        self,
        listener: Callable[[Event], None],
        storages: Iterable[GroupResource] | None = None,
        heartbeats: Iterable[GroupResource] = (),
        *,
        kept: bool = False,
    ) -> Callable[[], None]:
        """Call `listener(event)` at every append (of these types), before the write returns; answers how to stop.

        heartbeats: the types at whose heartbeats (see `pulse`) too.  kept: not before it is kept for good.  Others are
        told of writes that are undone by events that do the opposite.
        """
