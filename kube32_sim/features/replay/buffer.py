"""Records what outside clients write, and where pods go, for those who ask: `POST …/recordings`.

A recording begins with the first POST under a name, which tells as of which revision its state is to be read, and goes
on as long as somebody asks for what comes next.  While nobody records nothing is kept.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Attributes, Authorizer
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, RealClock, rfc3339_micro
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.features.replay.audit import AuditEntry, to_json
from kube32_sim.features.replay.history import PlacementTracker
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:
    from kube32_sim.apiserver.registry.interfaces import WriteRequest

IDLE_TIMEOUT = 60.0
"""Seconds of real time after which who does not ask any more records no more."""
MAX_BYTES = 64 << 20
"""Of what is kept for readers who are behind; beyond it the oldest is lost, and they are told."""
PAGE_SIZE, PAGE_BYTES = 1000, 4 << 20
MAX_RECORDINGS = 8
PODS = ("", "pods")


class _Line(NamedTuple):
    number: int
    raw: bytes


class _Cursor:
    """One recording.  after: the number up to which it was read; asked: when it last asked."""

    __slots__ = ("after", "polled_at")

    def __init__(self, after: int, asked: float) -> None:
        self.after, self.polled_at = after, asked


class RecordingBuffer:
    """on: whether somebody records, which is looked at with every write.

    options: those of the server that decide where pods go, as `serve` has them.
    """

    def __init__(
        self, store: Store, clock: Clock, authorizer: Authorizer, options: Callable[[], Mapping[str, Any]]
    ) -> None:
        self.enabled = False
        self._store, self._clock, self._authorizer, self._options = store, clock, authorizer, options
        self._real = RealClock()
        self._readers: dict[str, _Cursor] = {}
        self._lines: deque[_Line] = deque()
        self._bytes = self._last = self._start_revision = 0
        self._placements: PlacementTracker | None = None
        self._unsubscribe: Callable[[], None] = lambda: None
        self._cancel_timer: Callable[[], object] = lambda: None

    # what happens

    def record(self, entry: AuditEntry) -> None:
        """A request of somebody outside was answered."""
        self._add({**to_json(entry)})

    def _on_event(self, event: Event) -> None:
        if self._placements is None or event.revision <= self._start_revision:  # it was kept later than it was done
            return
        gone = event.type == "DELETED"
        step = self._placements.changed(event.stored.object(), event.time, gone=gone)
        if step is not None:
            self._add({"apiVersion": API_VERSION, "kind": "PlacementStep", "spec": step.to_json()})

    def _add(self, line: JsonObject) -> None:
        raw = orjson.dumps(line)
        self._last += 1
        self._lines.append(_Line(self._last, raw))
        self._bytes += len(raw)
        while self._bytes > MAX_BYTES:
            self._bytes -= len(self._lines.popleft().raw)
        if self._last % PAGE_SIZE == 0:
            self._expire_readers()

    # who asks

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Begin, or tell what has come since; a dry run tells what it would, and begins nothing.

        Raises ApiError 403, 422, 429, and StoreUnavailableError.
        """
        authorize_read(self._authorizer, request, Attributes("list", "", "v1", "secrets"), "a recording")
        name = (obj.get("metadata") or {}).get("name") or ""
        spec = obj.get("spec") or {}
        if not name:
            wrong = errors.required("metadata.name", "any name, by which what comes next is asked for")
            raise errors.invalid(GROUP, "Recording", name, [wrong])
        await self._store.wait_until_durable(self._store.revision)  # steps are heard of then
        self._expire_readers()
        known = self._readers.get(name)
        reader = _Cursor(self._resolve_cursor(name, spec.get("after") or 0, known), self._real.now())
        if known is None and len(self._readers) >= MAX_RECORDINGS:
            raise errors.too_many_requests(f"{MAX_RECORDINGS} recordings are under way; end one of them")
        if not request.dry_run:
            self._start()
            self._readers[name] = reader
        status = self._status(reader, begins=known is None)
        if spec.get("end") and not request.dry_run:
            del self._readers[name]
            self._expire_readers()
        metadata = {"name": name, "creationTimestamp": self._clock.timestamp()}
        return {"kind": "Recording", "apiVersion": API_VERSION, "metadata": metadata, "spec": spec, "status": status}

    def _resolve_cursor(self, name: str, after: int, known: _Cursor | None) -> int:
        """Up to which number a recording was read.  Raises ApiError 422 for one that cannot be."""
        if known is None and not after:
            return self._last
        if known is None or not 0 <= after <= self._last:
            reason = f"must be between 0 and {self._last}" if known else "nobody records under this name any more"
            raise errors.invalid(GROUP, "Recording", name, [errors.invalid_value("spec.after", after, reason)])
        return after or known.after

    def _status(self, reader: _Cursor, *, begins: bool) -> JsonObject:
        self._trim()
        first = self._lines[0].number if self._lines else self._last + 1
        lost = max(0, first - 1 - reader.after)
        lines = self._page(reader.after)
        status: JsonObject = {
            "now": rfc3339_micro(self._clock.now()),
            "lines": b"\n".join(line.raw for line in lines).decode(),
            "next": lines[-1].number if lines else self._last,
            "more": bool(lines) and lines[-1].number < self._last,
            "lost": lost,
        }
        if begins:
            status |= {"resourceVersion": str(self._store.revision), "options": dict(self._options())}
        return status

    def _page(self, after: int) -> list[_Line]:
        """The next lines: so many that an answer of them is no trouble to anybody, and one at least."""
        lines: list[_Line] = []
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
        if self.enabled:
            return
        self.enabled = True
        self._schedule_expiry()
        self._placements, self._start_revision = PlacementTracker(self._clock.now()), self._store.revision
        for pod in sorted((stored.object() for stored in self._store.list(PODS)), key=creation_order):
            self._placements.add_existing(pod)
        self._unsubscribe = self._store.subscribe(self._on_event, [PODS], kept=True)

    def _expire_readers(self) -> None:
        """Who has not asked for long records no more; without anybody nothing is kept."""
        now = self._real.now()
        self._readers = {name: one for name, one in self._readers.items() if now - one.polled_at < IDLE_TIMEOUT}
        if not self._readers and self.enabled:
            self.enabled = False
            self._cancel_timer()
            self._unsubscribe()
            self._placements = None
            self._lines.clear()
            self._bytes = 0

    def _schedule_expiry(self) -> None:
        self._cancel_timer = self._real.call_at(self._real.now() + IDLE_TIMEOUT, self._on_expiry_timer)

    def _on_expiry_timer(self) -> None:
        self._expire_readers()
        if self.enabled:
            self._schedule_expiry()

    async def stop(self) -> None:
        self._readers.clear()
        self._expire_readers()

    def _trim(self) -> None:
        """What everybody has read."""
        read = min((one.after for one in self._readers.values()), default=self._last)
        while self._lines and self._lines[0].number <= read:
            self._bytes -= len(self._lines.popleft().raw)


def creation_order(pod: JsonObject) -> tuple[str, str, str]:
    """Order in which pods that are there are numbered."""
    metadata = pod["metadata"]
    return metadata.get("creationTimestamp") or "", metadata["namespace"], metadata["name"]
