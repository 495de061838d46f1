"""Buffer client writes and pod placements for the `recordings` API.

The first POST with a name starts a recording and returns the revision of its initial state. The recording continues
while the client polls. Nothing is buffered unless a recording is active.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, RealClock, format_rfc3339_micro, yield_to_loop
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.client.runtime.lister import DECODE_BATCH_SIZE, prefetch_summaries
from kube32_sim.features.replay.audit import AuditEntry, to_json
from kube32_sim.features.replay.history import PlacementTracker, summarize_existing_pod
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:
    from kube32_sim.apiserver.registry.interfaces import WriteRequest

IDLE_TIMEOUT = 60.0  # real seconds without a poll before a recording expires
MAX_BYTES = 64 << 20  # above this size, the oldest lines are dropped and reported as lost
PAGE_SIZE = 1000
PAGE_BYTES = 4 << 20
MAX_RECORDINGS = 8


class _BufferedLine(NamedTuple):
    number: int
    raw: bytes


class _Cursor:
    """A recording's position in the buffer, consisting of the last line number read and the last poll time."""

    __slots__ = ("after", "polled_at")

    def __init__(self, after: int, polled_at: float) -> None:
        self.after = after
        self.polled_at = polled_at


class RecordingBuffer:
    """A bounded log that all active recordings read from.

    `is_enabled` is true while a recording is active. `options` returns the server options that affect placement.
    """

    def __init__(
        self, store: Store, clock: Clock, authorizer: Authorizer, options: Callable[[], Mapping[str, Any]]
    ) -> None:
        self.is_enabled = False
        self._store = store
        self._clock = clock
        self._authorizer = authorizer
        self._options = options
        self._real_clock = RealClock()
        self._readers: dict[str, _Cursor] = {}
        self._lines: deque[_BufferedLine] = deque()
        self._bytes = self._last_number = self._start_revision = 0
        self._placements: PlacementTracker | None = None
        self._unsubscribe: Callable[[], None] = lambda: None
        self._cancel_timer: Callable[[], object] = lambda: None

    def record(self, entry: AuditEntry) -> None:
        """Append a completed client request."""
        self._append({**to_json(entry)})

    def _on_event(self, event: Event) -> None:
        if self._placements is None or event.revision <= self._start_revision:  # written before the start
            return
        deleted = event.type == "DELETED"
        step = self._placements.observe(event.stored.get_object(), event.time, deleted=deleted)
        if step is not None:
            self._append({"apiVersion": API_VERSION, "kind": "PlacementStep", "spec": step.to_json()})

    def _append(self, line: JsonObject) -> None:
        raw = orjson.dumps(line)
        self._last_number += 1
        self._lines.append(_BufferedLine(self._last_number, raw))
        self._bytes += len(raw)
        while self._bytes > MAX_BYTES:
            self._bytes -= len(self._lines.popleft().raw)
        if self._last_number % PAGE_SIZE == 0:
            self._expire_readers()

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Start, poll or end a recording. A dry run returns the same status without starting or ending one.

        Raises ApiError (403, 422 or 429) or StoreUnavailableError.
        """
        authorize_read(self._authorizer, request, AuthorizationAttributes("list", "", "v1", "secrets"), "a recording")
        name = (obj.get("metadata") or {}).get("name") or ""
        spec = obj.get("spec") or {}
        if not name:
            field_error = errors.required("metadata.name", "a recording must have a name")
            raise errors.invalid(GROUP, "Recording", name, [field_error])
        unseen = prefetch_summaries(() if self.is_enabled else self._store.list(PODS), summarize_existing_pod)
        for number, _ in enumerate(unseen, 1):
            if number % DECODE_BATCH_SIZE == 0:
                await yield_to_loop()
        await self._store.wait_until_durable(self._store.revision)  # pod events arrive once they are durable
        self._expire_readers()
        existing = self._readers.get(name)
        reader = _Cursor(self._resolve_cursor(name, spec.get("after") or 0, existing), self._real_clock.now())
        if existing is None and len(self._readers) >= MAX_RECORDINGS:
            raise errors.too_many_requests(f"{MAX_RECORDINGS} recordings are already active; stop one first")
        if not request.dry_run:
            self._start()
            self._readers[name] = reader
        status = self._build_status(reader, is_new=existing is None)
        if spec.get("end") and not request.dry_run:
            del self._readers[name]
            self._expire_readers()
        metadata = {"name": name, "creationTimestamp": self._clock.now_rfc3339()}
        return {"kind": "Recording", "apiVersion": API_VERSION, "metadata": metadata, "spec": spec, "status": status}

    def _resolve_cursor(self, name: str, after: int, existing: _Cursor | None) -> int:
        """Return the number of the last line that the client has read. Raise ApiError (422) if it is invalid."""
        if existing is None and not after:
            return self._last_number
        if existing is None or not 0 <= after <= self._last_number:
            reason = f"must be between 0 and {self._last_number}" if existing else "no active recording has this name"
            raise errors.invalid(GROUP, "Recording", name, [errors.invalid_value("spec.after", after, reason)])
        return after or existing.after

    def _build_status(self, reader: _Cursor, *, is_new: bool) -> JsonObject:
        self._trim()
        first = self._lines[0].number if self._lines else self._last_number + 1
        lost = max(0, first - 1 - reader.after)
        lines = self._read_page(reader.after)
        status: JsonObject = {
            "now": format_rfc3339_micro(self._clock.now()),
            "lines": b"\n".join(line.raw for line in lines).decode(),
            "next": lines[-1].number if lines else self._last_number,
            "more": bool(lines) and lines[-1].number < self._last_number,
            "lost": lost,
        }
        if is_new:
            status |= {"resourceVersion": str(self._store.revision), "options": dict(self._options())}
        return status

    def _read_page(self, after: int) -> list[_BufferedLine]:
        """Return the next page of lines. A single line may exceed `PAGE_BYTES`."""
        lines: list[_BufferedLine] = []
        size = 0
        for line in self._lines:
            if line.number <= after:
                continue
            size += len(line.raw)
            if lines and (size > PAGE_BYTES or len(lines) == PAGE_SIZE):
                break
            lines.append(line)
        return lines

    def _start(self) -> None:
        if self.is_enabled:
            return
        self.is_enabled = True
        self._schedule_expiry()
        self._placements = PlacementTracker(self._clock.now())
        self._start_revision = self._store.revision
        self._placements.add_existing(pod.summarize(summarize_existing_pod) for pod in self._store.list(PODS))
        self._unsubscribe = self._store.subscribe(self._on_event, [PODS], durable_only=True)

    def _expire_readers(self) -> None:
        """Expire idle recordings, and stop buffering if none remain."""
        now = self._real_clock.now()
        self._readers = {
            name: reader for name, reader in self._readers.items() if now - reader.polled_at < IDLE_TIMEOUT
        }
        if not self._readers and self.is_enabled:
            self.is_enabled = False
            self._cancel_timer()
            self._unsubscribe()
            self._placements = None
            self._lines.clear()
            self._bytes = 0

    def _schedule_expiry(self) -> None:
        self._cancel_timer = self._real_clock.call_at(self._real_clock.now() + IDLE_TIMEOUT, self._on_expiry_timer)

    def _on_expiry_timer(self) -> None:
        self._expire_readers()
        if self.is_enabled:
            self._schedule_expiry()

    async def stop(self) -> None:
        self._readers.clear()
        self._expire_readers()

    def _trim(self) -> None:
        """Drop the lines that all recordings have read."""
        consumed = min((reader.after for reader in self._readers.values()), default=self._last_number)
        while self._lines and self._lines[0].number <= consumed:
            self._bytes -= len(self._lines.popleft().raw)
