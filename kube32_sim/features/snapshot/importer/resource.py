"""`POST /apis/sim.kube32.io/v1alpha1/snapshots`: a snapshot is loaded, in parts that a request can hold.

The parts of one load have the same name.  Each is looked at when it comes, and kept aside; nothing is stored before the
last one is here, and nothing at all where one has a problem.  A load that nobody goes on with is forgotten after a
while, or when others begin.
"""

from __future__ import annotations

import asyncio
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from math import ceil

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import MAX_TIME, RealClock, VirtualClock, parse_time
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.interfaces import RegistryHooks, WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.snapshot.importer.conflicts import OnConflict
from kube32_sim.features.snapshot.importer.conversion import WorkloadConverter
from kube32_sim.features.snapshot.importer.transaction import (
    MAX_REPORTED,
    ImportOptions,
    ImportResult,
    ImportTransaction,
)
from kube32_sim.features.snapshot.importer.validation import (
    ImportValidator,
    InvalidObjectError,
    SkippedObjectError,
    ValidatedObject,
)
from kube32_sim.options import DEFAULT_LIMITS
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.objects import EncodedObject

KIND, PLURAL = "Snapshot", "snapshots"
ExclusiveRunner = Callable[[Callable[[], Awaitable[ImportResult]]], Awaitable[ImportResult]]
MAX_SESSIONS = 4
"""Begun at a time: another one takes the place of the longest begun."""
MAX_BYTES = 1 << 30
"""Kept aside for all of them."""
KEY_OVERHEAD_BYTES = 400
"""That Python needs to know an object by its key and its uid, besides their letters."""
STRING_OVERHEAD_BYTES = 100
"""That Python needs for a label or a field, besides its letters."""
SESSION_TIMEOUT = 600.0
"""Seconds, of the time outside, until a load of which no part has come meanwhile is forgotten."""


@dataclass(slots=True)
class _ImportSession:
    """What has come of one load.  failed: it had a problem, and is only looked at to the end."""

    validator: ImportValidator
    translator: WorkloadConverter = field(default_factory=WorkloadConverter)
    objects: list[ValidatedObject] = field(default_factory=list)
    lines: int = 0
    parts: int = 0
    object_bytes: int = 0
    """Bytes of the objects, and of what is known of them."""
    known: int = 0
    """Bytes of what they are known by."""
    failed: bool = False
    digest: int = 0
    keys: set[tuple[GroupResource, str]] = field(default_factory=set)
    uids: set[str] = field(default_factory=set)
    skipped: Counter[tuple[str, str]] = field(default_factory=Counter)

    cancel_timer: Callable[[], object] = lambda: None
    """That it is forgotten."""

    @property
    def size(self) -> int:
        return self.object_bytes + self.known

    def take(self, data: bytes) -> list[FieldError]:
        """Look at a part; answers what is wrong with it, by `spec.lines[N]`, where N counts through all parts."""
        failures: list[FieldError] = []
        for line in data.split(b"\n"):
            if not line.strip():
                continue
            number, self.lines = self.lines, self.lines + 1
            try:
                validated, obj = self.validator.validate(line, number)
                self._add_object(validated, obj)
            except SkippedObjectError as left:
                self.skipped[left.kind, left.why] += 1
            except InvalidObjectError as problem:
                failures += [_with_line_path(number, failure) for failure in problem.failures]
        if failures:
            self.failed = True
            self.objects, self.object_bytes = [], 0
        return failures

    def _add_object(self, validated: ValidatedObject, obj: JsonObject) -> None:
        place = (validated.resource_type.group_resource, validated.key)
        if place in self.keys:
            raise InvalidObjectError(
                [FieldError("FieldValueDuplicate", "metadata.name", f"{validated.title} is there twice")]
            )
        if validated.uid and validated.uid in self.uids:
            raise InvalidObjectError([errors.duplicate("metadata.uid", validated.uid)])
        self.keys.add(place)
        self.uids.add(validated.uid)
        self.known += len(validated.key) + len(validated.uid) + KEY_OVERHEAD_BYTES
        self.translator.observe(validated.resource_type, obj)
        if not self.failed:
            self.objects.append(validated)
            self.digest = zlib.crc32(validated.raw, self.digest)
            self.object_bytes += len(validated.raw) + (
                _estimate_size(validated.encoded) if validated.encoded is not None else 0
            )

    def notes(self) -> list[str]:
        notes = [f"{what}: {number} left out: {reason}" for (what, reason), number in self.skipped.items()]
        unknown = self.validator.unknown
        notes += [f"{told} in {number} objects, left out" for told, number in list(unknown.items())[:MAX_REPORTED]]
        if len(unknown) > MAX_REPORTED:
            notes.append(f"{len(unknown) - MAX_REPORTED} other unknown fields were left out")
        return notes


class SnapshotResource:
    """Answers what is posted.  played: the nodes that the simulator has boards for anyway.

    alone: does something while no loops run that could see it half done.
    """

    def __init__(
        self,
        registry: Registry,
        hooks: RegistryHooks,
        alone: ExclusiveRunner,
        computed: Collection[GroupResource],
        played: Collection[str] = (),
        max_bytes: int = DEFAULT_LIMITS.max_object_bytes,
    ) -> None:
        self._registry = registry
        self._hooks = hooks
        self._run_exclusive = alone
        self._computed = frozenset(computed)
        self._simulated_nodes = frozenset(played)
        self._max_bytes = max_bytes
        self._sessions: dict[str, _ImportSession] = {}
        self._real = RealClock()
        self._in_flight: set[asyncio.Task[JsonObject]] = set()

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        metadata, spec = obj.get("metadata") or {}, obj.get("spec") or {}
        name = metadata.get("name", "")
        if not name:
            raise errors.invalid(GROUP, KIND, "", [errors.required("metadata.name", "it tells the parts of a load")])
        request = request._replace(name=name)
        policy, time = _parse_conflict_policy(name, spec), _parse_snapshot_time(name, spec)
        load = self._get_session(name, spec)
        with pause_gc():
            failures = load.take(spec.get("lines", "").encode("utf-8", "surrogatepass"))
        if failures:
            raise _invalid(failures)
        if sum(other.size for other in self._sessions.values()) > MAX_BYTES:
            self._drop_session(name)
            raise errors.too_large(f"loads together have more than {MAX_BYTES} bytes; load less at a time")
        if spec.get("more"):
            return _build_response(name, "Staged", ImportResult())
        self._drop_session(name)
        if load.failed:
            raise errors.conflict(GROUP, PLURAL, name, "a part of it had a problem; nothing was loaded")
        if spec.get("strict") and (load.skipped or load.validator.unknown):
            raise _invalid([FieldError("FieldValueNotSupported", "spec.strict", note) for note in load.notes()])
        # A task of its own: it is done to the end, whether or not anybody waits for the answer.
        work = asyncio.get_running_loop().create_task(self._finish(request, spec, load, policy, time), name="load")
        self._in_flight.add(work)
        work.add_done_callback(self._in_flight.discard)
        return await asyncio.shield(work)

    def _get_session(self, name: str, spec: JsonObject) -> _ImportSession:
        part = spec.get("part", 0)
        if part == 0:
            self._drop_session(name)
            while len(self._sessions) >= MAX_SESSIONS:
                self._drop_session(next(iter(self._sessions)))
            registry = self._registry
            judge = ImportValidator(
                registry.table, registry.lookup, registry.clock.timestamp(), self._computed, self._max_bytes
            )
            self._sessions[name] = _ImportSession(judge)
        load = self._sessions.get(name)
        if load is None or load.parts != part:
            expected = 0 if load is None else load.parts
            reason = f"part {part} of it came, and part {expected} was expected; begin anew with part 0"
            raise errors.conflict(GROUP, PLURAL, name, reason)
        load.parts += 1
        load.cancel_timer()
        load.cancel_timer = self._real.call_at(self._real.now() + SESSION_TIMEOUT, lambda: self._drop_session(name))
        return load

    def _drop_session(self, name: str) -> None:
        load = self._sessions.pop(name, None)
        if load is not None:
            load.cancel_timer()

    async def _finish(
        self, request: WriteRequest, spec: JsonObject, load: _ImportSession, policy: OnConflict, time: float | None
    ) -> JsonObject:
        options = ImportOptions(
            policy,
            complete=bool(spec.get("complete")),
            foreign=bool(spec.get("foreign")),
            leave_nodes=bool(spec.get("leaveNodes")),
            dry_run=request.dry_run,
            simulated_nodes=self._simulated_nodes,
        )
        notes = load.notes()
        if not request.dry_run:
            notes += await self._set_clock(time)
            self._registry.ids.reseed(load.digest)  # the snapshot may be of a simulator with the same seed
        storing = ImportTransaction(self._registry, self._hooks, load.objects, load.translator, options)
        load.objects = []
        try:
            outcome = await (storing.run() if request.dry_run else self._run_exclusive(storing.run))
        except ApiError as error:
            error.message += storing.recovery_hint()
            raise
        outcome.notes = notes + outcome.notes
        if request.dry_run:
            return _build_response(request.name, "Checked", outcome)
        if outcome.nodes:
            outcome.notes.append(f"{len(outcome.nodes)} nodes are run by the simulator from now on")
        return _build_response(request.name, "Loaded", outcome)

    async def _set_clock(self, time: float | None) -> list[str]:
        """Ages and time-outs are to go on where they were."""
        clock = self._registry.clock
        if time is None or not isinstance(clock, VirtualClock) or time <= clock.now():
            return []
        clock.jump_forward(ceil(time))  # loops and leases count in whole seconds from here, as from a fresh clock
        await self._registry.store.persist_time(clock.now())
        return [f"the virtual clock was set to {clock.timestamp()}, the time of the snapshot"]


def _estimate_size(encoded: EncodedObject) -> int:
    return STRING_OVERHEAD_BYTES * (len(encoded.labels) + len(encoded.values)) + len("".join(encoded.values))


def _with_line_path(number: int, failure: FieldError) -> FieldError:
    where = f"spec.lines[{number}]" + (f".{failure.field}" if failure.field else "")
    return FieldError(failure.reason, where, failure.message)


def _invalid(failures: list[FieldError]) -> ApiError:
    error = errors.invalid(GROUP, KIND, "", failures[:MAX_REPORTED])
    error.message = error.message.replace('"" ', "", 1)
    return error


def _parse_conflict_policy(name: str, spec: JsonObject) -> OnConflict:
    text = spec.get("onConflict") or OnConflict.FAIL.value
    try:
        return OnConflict(text)
    except ValueError:
        failure = errors.not_supported("spec.onConflict", text, [one.value for one in OnConflict])
        raise errors.invalid(GROUP, KIND, name, [failure]) from None


def _parse_snapshot_time(name: str, spec: JsonObject) -> float | None:
    text = spec.get("time")
    if not text:
        return None
    try:
        time = parse_time(text)
    except ValueError:
        time = MAX_TIME + 1
    if not 0 <= time <= MAX_TIME:
        raise errors.invalid(GROUP, KIND, name, [errors.invalid_value("spec.time", text, "must be an RFC 3339 time")])
    return time


def _build_response(name: str, phase: str, outcome: ImportResult) -> JsonObject:
    status = {"phase": phase, "loaded": outcome.loaded, "replaced": outcome.replaced, "notes": outcome.notes}
    return {"kind": KIND, "apiVersion": API_VERSION, "metadata": {"name": name}, "status": status}
