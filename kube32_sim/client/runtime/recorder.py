"""Record Kubernetes Events without blocking the caller.

A repeated event increments the count of the existing Event object. Events are written one at a time, in the order in
which they were recorded. While the clock is advanced, the counts of repeated events are `DeferredWrites`.
"""

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass
from math import inf
from types import MappingProxyType

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop
from kube32_sim.client import EVENTS, Client, EventClient, UnreachableError
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.skipped_writes import SkippedWrites

log = logging.getLogger(__name__)


TTL = 3600.0  # seconds that an event is retained after its last occurrence
MAX_CACHED_EVENTS = 20_000  # events remembered for deduplication
MAX_QUEUED_EVENTS = 20_000  # further events are dropped
YIELD_EVERY = 16  # events written between yields to the event loop
MAX_NAME_LENGTH = 253
MAX_NOTE_BYTES = 1024  # limit on the message of an event that has an eventTime

EventKey = int


@dataclass(slots=True, eq=False)
class _CachedEvent:
    """Cached state of one Event object. Times are Unix timestamps."""

    key: EventKey
    first_seen: float
    last_seen: float
    name: str = ""
    count: int = 1
    stored: bool = False
    written: tuple[int, float] = (1, 0.0)  # `count` and `last_seen` at the last write


def _build_event_key(emit: Emit) -> EventKey:
    """Return the deduplication key, which excludes the time and the object's resourceVersion.

    The key is a 64-bit hash, because keeping the strings of every recent event would take a kilobyte per pod.
    """
    involved = emit.involved_object
    parts = (str(involved.get(name, "")) for name in ("kind", "namespace", "name", "uid", "fieldPath"))
    return hash((*parts, emit.type, emit.reason, emit.message, emit.component))


def _get_event_namespace(emit: Emit) -> str:
    """Return the involved object's namespace, or `default` if the object is cluster-scoped."""
    return str(emit.involved_object.get("namespace") or "default")


def build_event(emit: Emit, name: str, first_seen: float, last_seen: float, count: int, host: str = "") -> JsonObject:
    """Build a core/v1 Event as the API server encodes it. `host` is the node name if a kubelet reports the event."""
    source = {"component": emit.component, "host": host} if host else {"component": emit.component}
    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": _get_event_namespace(emit)},
        "involvedObject": {name: value for name, value in emit.involved_object.items() if value},
        "reason": emit.reason,
        "message": emit.message,
        **({"source": {}} if emit.action else {"source": source, "firstTimestamp": format_rfc3339(first_seen)}),
        **_build_repetition(emit, count, last_seen),
        "type": emit.type,
        "reportingComponent": emit.component,
        "reportingInstance": host,
        "eventTime": None,
    }
    if emit.action:
        event |= {"action": emit.action, "firstTimestamp": None, "lastTimestamp": None}
        event["eventTime"] = format_rfc3339_micro(first_seen)
        event["reportingInstance"] = f"{emit.component}-kube32-sim"
        event["message"] = _truncate_note(emit.message)
    if not emit.message:
        del event["message"]
    return event


def _truncate_note(message: str) -> str:
    encoded = message.encode()
    if len(encoded) <= MAX_NOTE_BYTES:
        return message
    suffix = " ..."
    return encoded[: MAX_NOTE_BYTES - len(suffix)].decode(errors="ignore") + suffix


def _build_repetition(emit: Emit, count: int, last_seen: float) -> JsonObject:
    """Return the fields that count an event's occurrences. events.k8s.io has its own, and only from the second on."""
    if not emit.action:
        return {"lastTimestamp": format_rfc3339(last_seen), "count": count}
    if count == 1:
        return {}
    return {"series": {"count": count, "lastObservedTime": format_rfc3339_micro(last_seen)}}


class EventRecorder:
    """Background writer that deduplicates events. Writing its deferred counts before they expire is `RoutineWork`.

    Args:
        host: Node name if the recorder belongs to a kubelet.
        component_clients: Clients to use instead of `client` for the events of specific components.
    """

    def __init__(
        self,
        client: Client,
        clock: Clock,
        host: str = "",
        component_clients: Mapping[str, Client] = MappingProxyType({}),
    ) -> None:
        self._client = client
        self._component_clients = component_clients
        self._clock = clock
        self._host = host
        self._entries: OrderedDict[EventKey, _CachedEvent] = OrderedDict()
        self._queue: OrderedDict[_CachedEvent, Emit] = OrderedDict()
        self._signal = clock.new_signal()
        self._deferred: dict[_CachedEvent, Emit | None] = {}  # None until an event has an unwritten count
        self._write_deadline = inf  # of the deferred counts
        self._cancel_timer: Callback = do_nothing
        self._last_suffix = 0
        self._dropped = 0
        self._lost = 0
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = self._clock.spawn(self._run(), "event recorder")

    async def stop(self) -> None:
        """Stop the writer and discard unwritten events."""
        await cancel_and_wait(self._task)
        self._task = None

    def record(self, emit: Emit) -> None:
        """Queue an event for writing, or drop it if the queue is full. This method never blocks or raises."""
        now = self._clock.now()
        key = _build_event_key(emit)
        entry = self._entries.get(key)
        if entry is not None and now < entry.last_seen + TTL:
            entry.count += 1
            entry.last_seen = now
        else:
            entry = self._entries[key] = _CachedEvent(key, now, now)
        self._entries.move_to_end(key)
        self._evict_old(now)
        if entry in self._deferred:
            self._deferred[entry] = emit
            return
        # The first repetition is always written, which restarts the Event's TTL and shows whether it still exists.
        self._enqueue(entry, emit)
        if entry.stored and self._clock.deferred_writes.is_allowed:
            if not self._deferred:
                self._clock.deferred_writes.add(self._write_deferred)
                self._write_deadline = now + TTL / 2
                self._cancel_timer = self._clock.call_for_routine_work(self._write_deadline, self._write_deferred, self)
            self._deferred[entry] = None

    def _write_deferred(self) -> None:
        self._cancel_timer()
        for entry, emit in self._deferred.items():
            if emit is not None:
                self._enqueue(entry, emit)
        self._deferred.clear()

    def get_busy_time(self) -> float:
        return inf

    def get_period(self) -> float:
        return 0.0

    def skip_until(self, time: float) -> None:
        if self._write_deadline <= time:
            self._write_deferred()

    def repeat(self, emit: Emit, times: int, last_seen: float) -> None:
        """Count further occurrences of a recorded event, the last of them at the Unix time `last_seen`."""
        key = _build_event_key(emit)
        if (entry := self._entries.get(key)) is not None:
            entry.count += times
            entry.last_seen = last_seen
            self._entries.move_to_end(key)
            self._enqueue(entry, emit)

    def _evict_old(self, now: float) -> None:
        """Evict expired and excess entries, least recently used first."""
        entries = self._entries
        while len(entries) > MAX_CACHED_EVENTS or next(iter(entries.values())).last_seen + TTL < now:
            entries.popitem(last=False)

    def _generate_name(self, emit: Emit, now: float) -> str:
        """Return `<object>.<hex>`, where the suffix is a strictly increasing time in nanoseconds."""
        self._last_suffix = max(self._last_suffix + 1, int(now * 1e9))
        suffix = f".{self._last_suffix:x}"
        return str(emit.involved_object.get("name", ""))[: MAX_NAME_LENGTH - len(suffix)].rstrip(".-") + suffix

    def _enqueue(self, entry: _CachedEvent, emit: Emit) -> None:
        if entry in self._queue:
            return
        if len(self._queue) >= MAX_QUEUED_EVENTS:
            self._dropped += 1
            if not entry.stored:
                self._forget(entry)
            return
        self._queue[entry] = emit
        if len(self._queue) == 1:
            self._signal.set()

    def _forget(self, entry: _CachedEvent) -> None:
        if self._entries.get(entry.key) is entry:
            del self._entries[entry.key]

    async def _run(self) -> None:
        while True:
            written = 0
            while self._queue:
                await self._write(*self._queue.popitem(last=False))
                written += 1
                if written % YIELD_EVERY == 0:
                    await yield_to_loop()
            if self._dropped:
                log.warning("%d events were dropped: the event queue is full", self._dropped)
                self._dropped = 0
            await self._signal.wait()

    async def _write(self, entry: _CachedEvent, emit: Emit) -> None:
        try:
            self._note_skipped_writes(entry)
            if entry.stored and await self._increment_count(entry, emit):
                return
            await self._create(entry, emit)
            entry.stored = True
            self._log_lost_events()
        except StoreUnavailableError as error:  # the store logs its own outages
            log.debug("failed to write event %s (%s): %s", emit.reason, entry.name, error.message)
            self._lost += 1
            self._forget(entry)
        except ApiError as error:
            # Forbidden and NotFound are expected while a namespace is being deleted.
            level = logging.DEBUG if error.reason in ("Forbidden", "NotFound") else logging.WARNING
            log.log(level, "event %s (%s) was rejected: %s", emit.reason, entry.name, error.message)
            self._forget(entry)
        except UnreachableError as error:
            log.info("failed to write event %s (%s): %s", emit.reason, entry.name, error)
            self._forget(entry)
        except Exception as error:
            self._clock.crashes.report(f"the event recorder (writing the {emit.reason} event {entry.name})", error)
            self._forget(entry)

    def _note_skipped_writes(self, entry: _CachedEvent) -> None:
        """Tell the store how many occurrences the coming write merges, assuming that they were evenly spaced."""
        count, time = entry.written
        entry.written = entry.count, entry.last_seen
        skipped = entry.count - count - 1
        if entry.stored and skipped > 0 and entry.last_seen > time and isinstance(self._client, EventClient):
            period = (entry.last_seen - time) / (skipped + 1)
            self._client.note_skipped_writes(SkippedWrites(EVENTS.group_resource, time + period, period, skipped))

    def _log_lost_events(self) -> None:
        if self._lost:
            log.warning("%d events were lost while the store was unavailable", self._lost)
            self._lost = 0

    def _select_client(self, emit: Emit) -> Client:
        return self._component_clients.get(emit.component, self._client)

    async def _create(self, entry: _CachedEvent, emit: Emit) -> None:
        """Create the Event, retrying with a new name on a collision, which is common on a virtual clock."""
        client = self._select_client(emit)
        while True:
            # Generate the name at write time, so that names sort in recording order even after a collision.
            entry.name = self._generate_name(emit, entry.first_seen)
            obj = build_event(emit, entry.name, entry.first_seen, entry.last_seen, entry.count, self._host)
            try:
                if isinstance(client, EventClient):
                    await client.create_event(obj)
                else:
                    await client.create(EVENTS, _get_event_namespace(emit), obj)
                return
            except ApiError as error:
                if error.reason != "AlreadyExists":
                    raise

    async def _increment_count(self, entry: _CachedEvent, emit: Emit) -> bool:
        """Write the entry's count and last timestamp to its Event, and return whether the Event still exists.

        If the Event was deleted, the entry is reset to a single occurrence.
        """
        patch = _build_repetition(emit, entry.count, entry.last_seen)
        client = self._select_client(emit)
        try:
            if isinstance(client, EventClient):
                await client.repeat_event(_get_event_namespace(emit), entry.name, patch, entry.last_seen)
            else:
                await client.patch(EVENTS, _get_event_namespace(emit), entry.name, patch)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            entry.first_seen = entry.last_seen
            entry.count = 1
            entry.written = 1, entry.last_seen
            entry.stored = False
            return False
        return True
