"""Serve `POST /apis/sim.kube32.io/v1alpha1/snapshots`, which imports a snapshot in parts.

The parts of one import share a name. Each is validated and staged on arrival. Nothing is stored until the last part
arrives, and only if all parts are valid. An abandoned import times out or is evicted by newer ones.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from math import ceil
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, parse_time
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.snapshot.importer.conflicts import ConflictPolicy
from kube32_sim.features.snapshot.importer.conversion import WorkloadConverter
from kube32_sim.features.snapshot.importer.staging import ImportSession, StagedSnapshot
from kube32_sim.features.snapshot.importer.transaction import (
    MAX_REPORTED,
    ImportOptions,
    ImportResult,
    ImportTransaction,
)
from kube32_sim.features.snapshot.importer.validation import (
    ImportValidator,
)
from kube32_sim.options import BASELINE, DEFAULT_LIMITS, Traits, get_firmware
from kube32_sim.options.profiles import ProfileChoice
from kube32_sim.options.releases import is_newer
from kube32_sim.storage.gc_pause import pause_gc

KIND = "Snapshot"
PLURAL = "snapshots"
ExclusiveRunner = Callable[[Callable[[], Coroutine[Any, Any, ImportResult]]], Awaitable[ImportResult]]
MAX_SESSIONS = 4  # concurrent imports; a further one evicts the oldest
SESSION_TIMEOUT = 600.0  # real seconds without a new part after which an import is discarded


class SnapshotResource:
    """Handler of the `snapshots` resource.

    Args:
        run_exclusive: Runs the import, pausing the leader's controllers if leader election is enabled.
        computed: Resources that the server derives from others, which are not imported.
        simulated_nodes: Names of the nodes that already have a simulated kubelet.
        fleet_nodes: Names of the nodes in `--nodes FILE`.
        profile, firmware: Those of the server. Snapshots of another system or firmware are rejected.
    """

    def __init__(
        self,
        registry: Registry,
        run_exclusive: ExclusiveRunner,
        computed: Collection[GroupResource],
        simulated_nodes: Collection[str] = (),
        max_bytes: int = DEFAULT_LIMITS.max_object_bytes,
        *,
        profile: ProfileChoice,
        firmware: str = BASELINE.name,
        fleet_nodes: Collection[str] = (),
        traits: Traits,
    ) -> None:
        self._traits = traits
        self._profile = profile
        self._settings = {"profile": profile.system, "firmware": firmware}
        self._registry = registry
        self._run_exclusive = run_exclusive
        self._computed = frozenset(computed)
        self._simulated_nodes = frozenset(simulated_nodes)
        self._replaceable_nodes = self._simulated_nodes.union(fleet_nodes)
        self._max_bytes = max_bytes
        self._sessions: dict[str, ImportSession] = {}
        self._real_clock = RealClock()
        self._in_flight: set[asyncio.Task[ImportResult]] = set()

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Stage one part of a snapshot, and import the snapshot if this is the last part."""
        metadata = obj.get("metadata") or {}
        spec = obj.get("spec") or {}
        name = metadata.get("name", "")
        if not name:
            raise errors.invalid(
                GROUP, KIND, "", [errors.required("metadata.name", "all parts of a snapshot must share a name")]
            )
        # Report these mistakes before the other parts are sent.
        _parse_conflict_policy(name, spec)
        _parse_snapshot_time(name, spec)
        try:
            self._check_settings(spec)
        except ApiError:
            self._drop_session(name)
            raise
        session = self._get_session(name, spec)
        data = spec.get("lines", "").encode("utf-8", "surrogatepass")
        session.staging = True
        with pause_gc():
            field_errors = await offload(session.add_part, data)
        session.staging = False
        if field_errors:
            raise _build_invalid_error(field_errors)
        if spec.get("more"):
            return _build_response(name, "Staged", ImportResult())
        self._drop_session(name)
        if session.failed:
            raise errors.conflict(GROUP, PLURAL, name, "an earlier part was invalid; nothing was loaded")
        staged = session.finish()
        self._check_release(staged, spec)
        if spec.get("strict") and staged.has_losses:
            raise _build_invalid_error(
                [FieldError("FieldValueNotSupported", "spec.strict", note) for note in staged.notes]
            )
        # Shield the import so that it completes even if the client disconnects.
        work = self.import_staged(staged, spec, dry_run=request.dry_run)
        task = asyncio.get_running_loop().create_task(work, name="load")
        self._in_flight.add(task)
        task.add_done_callback(self._in_flight.discard)
        return _build_response(name, "Checked" if request.dry_run else "Loaded", await asyncio.shield(task))

    async def stage(self, lines: Sequence[bytes], spec: JsonObject) -> StagedSnapshot:
        """Check a whole snapshot as `post` does, for `import_staged`."""
        self._check_settings(spec)
        session = self._create_session()
        with pause_gc():
            field_errors = await offload(session.add_part, b"\n".join(lines))
        if field_errors:
            raise _build_invalid_error(field_errors)
        staged = session.finish()
        self._check_release(staged, spec)
        return staged

    def _check_settings(self, spec: JsonObject) -> None:
        if not spec.get("profile"):  # The objects are not from a simulator.
            return
        for option, own in self._settings.items():
            saved = spec.get(option) or BASELINE.name
            if saved != own:
                message = (
                    f"the snapshot has the {saved} {option}, but the server has the {own} {option}; "
                    f"start the server with --{option} {saved}"
                )
                raise _build_invalid_error([FieldError("FieldValueInvalid", f"spec.{option}", message)])

    def _check_release(self, staged: StagedSnapshot, spec: JsonObject) -> None:
        """Refuse the Nodes of a later release, whose workloads this server would run by the wrong rules or not at all.

        A simulator's snapshot has passed `_check_settings` instead.
        """
        own = get_firmware(self._settings["firmware"])
        release = staged.release
        if release and not spec.get("profile") and self._traits.has_firmware and is_newer(release.firmware, own):
            message = (
                f"{release.reason}, but the server has the older firmware {own.name}; start the server with "
                f"--firmware {release.firmware.name}, or let `serve --snapshot` choose the firmware"
            )
            raise _build_invalid_error([FieldError("FieldValueInvalid", "spec.firmware", message)])

    def _create_session(self) -> ImportSession:
        registry = self._registry
        validator = ImportValidator(
            registry.table,
            registry.lookup,
            registry.clock.now_rfc3339(),
            self._computed,
            self._max_bytes,
            traits=self._traits,
        )
        return ImportSession(validator, WorkloadConverter(keep_replica_sets=self._traits.has_upstream_workloads))

    def _get_session(self, name: str, spec: JsonObject) -> ImportSession:
        part = spec.get("part", 0)
        if part == 0:
            self._drop_session(name)
            while len(self._sessions) >= MAX_SESSIONS:
                self._drop_session(next(iter(self._sessions)))
            self._sessions[name] = self._create_session()
        session = self._sessions.get(name)
        if session is None or session.staging or session.parts != part:
            expected = 0 if session is None or session.staging else session.parts
            reason = f"received part {part} but expected part {expected}; restart from part 0"
            raise errors.conflict(GROUP, PLURAL, name, reason)
        session.parts += 1
        session.cancel_timer()
        session.cancel_timer = self._real_clock.call_at(
            self._real_clock.now() + SESSION_TIMEOUT, lambda: self._drop_session(name)
        )
        return session

    def _drop_session(self, name: str) -> None:
        session = self._sessions.pop(name, None)
        if session is not None:
            session.cancel_timer()

    async def import_staged(self, staged: StagedSnapshot, spec: JsonObject, *, dry_run: bool) -> ImportResult:
        """Store the objects, which empties their list. Raise ApiError if they conflict with existing ones."""
        # The garbage collector must not delete the dependents of a configuration that was left out.
        is_complete = bool(spec.get("complete")) and not staged.lacks_webhooks
        # A real cluster's resources are listed one after another, so an owner may be newer than the list of its kind.
        is_foreign = bool(spec.get("foreign"))
        options = ImportOptions(
            _parse_conflict_policy("", spec),
            complete=is_complete and not is_foreign,
            foreign=is_foreign,
            leave_nodes=bool(spec.get("leaveNodes")),
            dry_run=dry_run,
            simulated_nodes=self._simulated_nodes,
            replaceable_nodes=self._replaceable_nodes,
        )
        clock_notes: list[str] = []

        def before_first_write() -> None:
            clock_notes.extend(self._set_clock(_parse_snapshot_time("", spec)))
            self._registry.ids.reseed(staged.digest)  # The snapshot may come from the same seed.

        transaction = ImportTransaction(self._registry, staged.objects, staged.converter, options, before_first_write)
        try:
            result = await (transaction.run() if dry_run else self._run_exclusive(transaction.run))
        except ApiError as error:
            error.message += transaction.format_recovery_hint() + "".join(f"; {note}" for note in clock_notes)
            raise
        if clock_notes:
            await self._registry.store.persist_time(self._registry.clock.now())
        result.notes = [*staged.notes, *clock_notes, *result.notes]
        if (saved := spec.get("scheduler")) and saved != self._profile.scheduler:
            result.notes.append(
                f"the snapshot has the {saved} scheduler, but the server has the {self._profile.scheduler} scheduler; "
                f"to place pods by the same rules, start the server with --scheduler-profile {saved}"
            )
        if result.nodes and not dry_run:
            verb = "is" if len(result.nodes) == 1 else "are"
            result.notes.append(f"{pluralize(len(result.nodes), 'node')} {verb} now run by simulated kubelets")
        return result

    def _set_clock(self, time: float | None) -> list[str]:
        """Move a virtual or ticking clock forward to the snapshot's time, so that ages and timeouts carry over.

        Return a note for the user, or an empty list if the clock was not changed.
        """
        clock = self._registry.clock
        if time is None or not isinstance(clock, VirtualClock) or time <= clock.now():
            return []
        clock.jump_forward(ceil(time))  # Keep timers on whole seconds, as on a new clock.
        return [f"the {clock.mode.lower()} clock was set to {clock.now_rfc3339()}, the time of the snapshot"]


def _build_invalid_error(field_errors: list[FieldError]) -> ApiError:
    error = errors.invalid(GROUP, KIND, "", field_errors[:MAX_REPORTED])
    # An import has no name, so leave out the empty one.
    error.message = f"{KIND}.{GROUP} is invalid: {errors.format_aggregate(field_errors[:MAX_REPORTED])}"
    return error


def _parse_conflict_policy(name: str, spec: JsonObject) -> ConflictPolicy:
    text = spec.get("onConflict") or ConflictPolicy.FAIL.value
    try:
        return ConflictPolicy(text)
    except ValueError:
        field_error = errors.not_supported("spec.onConflict", text, [policy.value for policy in ConflictPolicy])
        raise errors.invalid(GROUP, KIND, name, [field_error]) from None


def _parse_snapshot_time(name: str, spec: JsonObject) -> float | None:
    text = spec.get("time")
    if not text:
        return None
    try:
        time = parse_time(text)
    except ValueError:
        time = MAX_TIME + 1
    if not 0 <= time <= MAX_TIME:
        raise errors.invalid(
            GROUP,
            KIND,
            name,
            [errors.invalid_value("spec.time", text, "must be an RFC 3339 time between the years 1970 and 9999")],
        )
    return time


def _build_response(name: str, phase: str, result: ImportResult) -> JsonObject:
    status = {"phase": phase, "loaded": result.loaded, "replaced": result.replaced, "notes": result.notes}
    return {"kind": KIND, "apiVersion": API_VERSION, "metadata": {"name": name}, "status": status}
