"""Fan out store events to watchers.

Watchers with the same selection and encoding share a `WatchGroup`, which matches and encodes each event once and
delivers the events in batches. Groups are indexed by name, field value or namespace, so an event does not
visit unrelated watchers.

A new watcher buffers events while its caller sends the initial state, until `Watcher.go_live`. Register the watcher and
take the snapshot without yielding, so that no event is lost or duplicated.
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.field_selectors import FieldSelector
from kube32_sim.apimachinery.selectors import LabelSelector
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

log = logging.getLogger(__name__)

SENDS_PER_ITERATION = 32
"""The number of watchers in one group that are sent a batch per event loop iteration.

A send to a socket costs about the same for one event as for several. Events that occur while a large group is being
served join its next batch, so the group neither blocks writes nor needs a send per event.
"""


class EventEncoder(Protocol):
    """Encodes events for watchers. Encoders with equal `key` must produce the same output."""

    key: Any

    def encode(self, kind: str, stored: StoredObject) -> Any: ...

    def join(self, frames: Sequence[Any]) -> Any:
        """Combine a batch of frames into one payload."""


class PassthroughEncoder:
    """Encoder for in-process watchers, which receive (event type, stored object) pairs."""

    key = "objects"

    def encode(self, kind: str, stored: StoredObject) -> tuple[str, StoredObject]:
        return kind, stored

    def join(self, frames: Sequence[Any]) -> Sequence[Any]:
        return frames


@dataclass(frozen=True, slots=True)
class Selection:
    """The criteria by which a watch selects objects.

    If `indexed_match` is set, it is an (indexed field, value) pair that every selected object must match.
    """

    namespace: str = ""
    name: str = ""
    labels: LabelSelector | None = None
    fields: FieldSelector | None = None
    indexed_match: tuple[str, str] | None = None
    converted_fields: FieldSelector | None = None  # for the caller to apply after a conversion webhook

    @property
    def key(self) -> tuple[Any, ...]:
        labels = self.labels.text if self.labels is not None else ""
        fields = self.fields.text if self.fields is not None else ""
        return (self.namespace, self.name, labels, fields, self.indexed_match)

    def matches(self, stored: StoredObject) -> bool:
        if self.namespace and stored.namespace != self.namespace:
            return False
        if self.name and stored.name != self.name:
            return False
        if self.indexed_match is not None and stored.get_field_value(self.indexed_match[0]) != self.indexed_match[1]:
            return False
        if self.labels is not None and not self.labels.matches(stored.labels):
            return False
        return self.fields is None or self.fields.matches(stored.fields)

    def translate_event(self, event: Event) -> tuple[str, StoredObject] | None:
        """Return the event type and object to send to watchers, or None if the event is not selected.

        An object that enters the selection is reported as ADDED, and an object that leaves it as DELETED.
        """
        before = event.previous if event.previous is not None and self.matches(event.previous) else None
        if event.type == "DELETED":
            return ("DELETED", event.stored) if before else None
        if self.matches(event.stored):
            return ("MODIFIED" if before else "ADDED", event.stored)
        return ("DELETED", before.with_revision(event.revision)) if before else None


class WatchGroup:
    """Watchers that share a selection, an encoding and a heartbeat setting."""

    def __init__(
        self, group_resource: GroupResource, selection: Selection, encoder: EventEncoder, heartbeats: bool
    ) -> None:
        self.group_resource = group_resource
        self.selection = selection
        self.encoder = encoder
        self.heartbeats = heartbeats
        self.key = (selection.key, encoder.key, heartbeats)
        self.watchers: dict[Watcher, Any] = {}
        self.pending: list[Any] = []
        self._batch: Any = None
        self._recipients: deque[Watcher] = deque()  # watchers that have not been sent `_batch` yet

    def encode_event(self, event: Event, frame_cache: dict[Any, Any]) -> Any | None:
        """Encode an event, or return None if it is not selected. `frame_cache` is shared between groups."""
        transition = self.selection.translate_event(event)
        if transition is None:
            return None
        event_type, stored = transition
        key = (event_type, self.encoder.key)
        frame = frame_cache.get(key)
        if frame is None:
            frame = frame_cache[key] = self.encoder.encode(event_type, stored)
        return frame

    def send_batch(self) -> bool:
        """Send the current batch to the next `SENDS_PER_ITERATION` watchers, and return whether more is left to send.

        Once every watcher has been sent a batch, the pending events become the next one.
        """
        if not self._recipients:
            frames = self.pending
            self.pending = []
            self._batch = self.encoder.join(frames)
            self._recipients = deque(self.watchers)
        for _ in range(min(len(self._recipients), SENDS_PER_ITERATION)):
            watcher = self._recipients.popleft()
            try:
                if watcher in self.watchers:  # It may have stopped since the batch began.
                    watcher.send(self._batch)
            except Exception:  # This writes to a client's connection. The client sees the watch end, and resumes it.
                log.exception("failed to send events to a watcher of %s", self.group_resource[1])
                watcher.terminate()
        if not self._recipients:
            self._batch = None
        return bool(self._recipients or self.pending)

    def terminate(self) -> None:
        """Terminate all watchers in the group, so that none of them silently misses an event."""
        for watcher in tuple(self.watchers):
            watcher.terminate()


class Watcher:
    """One watch subscription, which buffers batches of events until `go_live` and then passes them to `deliver`.

    `limit` caps the total `len()` of the buffered batches. If the limit is exceeded, or an event cannot be encoded or
    delivered, the watcher is removed and `overflow` is called.
    """

    def __init__(
        self,
        broadcaster: WatchBroadcaster,
        group: WatchGroup,
        deliver: Callable[[Any], None],
        overflow: Callable[[], None],
        limit: int,
    ) -> None:
        self._broadcaster = broadcaster
        self.group = group
        self._deliver = deliver
        self._on_overflow = overflow
        self._limit = limit
        self._backlog: list[Any] | None = []
        self._backlog_size = 0

    def send(self, payload: Any) -> None:
        if self._backlog is None:
            self._deliver(payload)
            return
        self._backlog.append(payload)
        self._backlog_size += len(payload)
        if self._backlog_size > self._limit:
            self.terminate()

    def go_live(self) -> None:
        """Deliver the buffered events and stop buffering."""
        backlog = self._backlog
        self._backlog = None
        for payload in backlog or ():
            self._deliver(payload)

    def stop(self) -> None:
        self._broadcaster.remove_watcher(self)

    def terminate(self) -> None:
        self.stop()
        self._on_overflow()


Scope = tuple[str, ...]


class WatchBroadcaster:
    """Delivers a store's events to watchers.

    With `durable_only`, an event is delivered only after it has been persisted.
    """

    def __init__(self, store: Store, clock: Clock, *, durable_only: bool = False) -> None:
        self._store = store
        self._active_tasks = clock.task_counter
        self._crashes = clock.crashes
        self._durable_only = durable_only
        self._groups: dict[GroupResource, dict[Scope, dict[tuple[Any, ...], WatchGroup]]] = {}
        self._last_watched: dict[GroupResource, int] = {}  # the revision at which the last watcher left
        self._heartbeat_groups: dict[GroupResource, int] = {}  # number of groups that want heartbeats
        self._unsubscribe_heartbeats: dict[GroupResource, Callable[[], None]] = {}
        self._dirty: dict[WatchGroup, None] = {}
        self._flush_scheduled = False
        self.events_sent: Counter[GroupResource] = Counter()  # counted once per watcher
        store.subscribe(self._on_event, durable_only=durable_only)

    @property
    def position(self) -> int:
        """The latest revision that watchers can see. After `flush`, live watchers have received all events up to it."""
        return self._store.durable_revision if self._durable_only else self._store.revision

    def track_last_watch(self, group_resources: Iterable[GroupResource]) -> None:
        """Remember when these types were last watched. Doing so for all would keep the names of deleted CRDs."""
        self._last_watched |= dict.fromkeys(group_resources, 0)

    def get_last_watched_revision(self, group_resource: GroupResource) -> int:
        """Return the latest revision at which a type of `track_last_watch` had a watcher, or 0."""
        return self._store.revision if group_resource in self._groups else self._last_watched[group_resource]

    def count_watchers(self) -> int:
        return sum(
            len(g.watchers) for scopes in self._groups.values() for groups in scopes.values() for g in groups.values()
        )

    def add_watcher(
        self,
        group_resource: GroupResource,
        selection: Selection,
        encoder: EventEncoder,
        deliver: Callable[[Any], None],
        overflow: Callable[[], None],
        limit: int = 10_000,
        *,
        heartbeats: bool = True,
    ) -> Watcher:
        """Register a watcher for all events after the current `position`, optionally without heartbeats."""
        self.flush()  # The new watcher must not receive the events that are pending for its group.
        scopes = self._groups.setdefault(group_resource, {})
        groups = scopes.setdefault(self._get_scope(selection), {})
        new = WatchGroup(group_resource, selection, encoder, heartbeats)
        group = groups.setdefault(new.key, new)
        if group is new and heartbeats:
            self._update_heartbeat_subscription(group_resource, 1)
        watcher = Watcher(self, group, deliver, overflow, limit)
        group.watchers[watcher] = None
        return watcher

    def remove_watcher(self, watcher: Watcher) -> None:
        group = watcher.group
        if watcher not in group.watchers:
            return
        del group.watchers[watcher]
        if group.watchers:
            return
        scopes = self._groups[group.group_resource]
        scope = self._get_scope(group.selection)
        del scopes[scope][group.key]
        if group.heartbeats:
            self._update_heartbeat_subscription(group.group_resource, -1)
        if not scopes[scope]:
            del scopes[scope]
        if not scopes:
            del self._groups[group.group_resource]
            if group.group_resource in self._last_watched:
                self._last_watched[group.group_resource] = self._store.revision
        self._dirty.pop(group, None)

    def _update_heartbeat_subscription(self, group_resource: GroupResource, delta: int) -> None:
        """Subscribe to a type's heartbeats only while at least one group wants them."""
        groups = self._heartbeat_groups.get(group_resource, 0) + delta
        self._heartbeat_groups[group_resource] = groups
        if groups == 0:
            del self._heartbeat_groups[group_resource]
            self._unsubscribe_heartbeats.pop(group_resource)()
        elif group_resource not in self._unsubscribe_heartbeats:
            self._unsubscribe_heartbeats[group_resource] = self._store.subscribe(
                self._on_event, (), [group_resource], durable_only=self._durable_only
            )

    @staticmethod
    def _get_scope(selection: Selection) -> Scope:
        if selection.name:
            return ("name", selection.name)
        if selection.indexed_match is not None:
            return ("field", *selection.indexed_match)
        return ("namespace", selection.namespace) if selection.namespace else ("all",)

    def _iter_candidate_groups(self, event: Event) -> Iterator[WatchGroup]:
        scopes = self._groups.get(event.stored.group_resource)
        if not scopes:
            return
        stored = event.stored
        previous = event.previous
        names: list[Scope] = [("all",), ("name", stored.name)]
        if stored.namespace:
            names.append(("namespace", stored.namespace))
        for field in self._store.get_indexed_fields(stored.group_resource):
            value = stored.get_field_value(field)
            names.append(("field", field, value))
            if previous is not None and previous.get_field_value(field) != value:
                names.append(("field", field, previous.get_field_value(field)))
        for name in names:
            groups = scopes.get(name)
            if groups:
                yield from groups.values()

    def _on_event(self, event: Event) -> None:
        frame_cache: dict[Any, Any] = {}
        for group in tuple(self._iter_candidate_groups(event)):  # a copy, because `terminate` removes groups
            if event.heartbeat and not group.heartbeats:
                continue
            try:
                frame = group.encode_event(event, frame_cache)
            except Exception as error:
                subject = f"{event.stored.group_resource[1]} {event.stored.key}"
                if isinstance(error, ApiError):  # A GET of this object in the same format would be rejected too.
                    log.warning("failed to encode a watch event for %s: %s", subject, error.message)
                else:
                    self._crashes.report(f"encoding a watch event for {subject}", error)
                group.terminate()
                continue
            if frame is None:
                continue
            if not self._flush_scheduled:
                self._flush_scheduled = True
                self._active_tasks.increment()  # A virtual clock must not advance before the event is delivered.
                asyncio.get_running_loop().call_soon(self._run_scheduled_flush)
            self._dirty[group] = None
            group.pending.append(frame)
            self.events_sent[group.group_resource] += len(group.watchers)

    def _run_scheduled_flush(self) -> None:
        self._send_batches()
        if self._dirty:
            asyncio.get_running_loop().call_soon(self._run_scheduled_flush)
        else:
            self._flush_scheduled = False
            self._active_tasks.decrement()

    def _send_batches(self) -> None:
        dirty = self._dirty
        self._dirty = {}
        for group in dirty:
            if group.send_batch():
                self._dirty[group] = None

    def flush(self) -> None:
        """Deliver all pending events now."""
        while self._dirty:
            self._send_batches()
