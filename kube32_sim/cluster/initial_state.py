"""Open or copy the state from which a cluster starts: its store, clock, ID generator and credentials."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from kube32_sim.apimachinery.clock import process
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.host import HostClock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import parse_time, round_to_micros
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import Stoppable
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.cluster.credentials import is_credential, load_credentials, reissue_stored_tokens
from kube32_sim.cluster.store_factory import (
    PendingSnapshot,
    apply_stored_options,
    ensure_options,
    find_pending_snapshot,
    has_objects,
    open_store,
    record_pending_snapshot,
)
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import ServeOptions
from kube32_sim.storage.clone import ClonedStore
from kube32_sim.storage.interface import Store, StoreError, StoreUnavailableError
from kube32_sim.storage.logs import LogsByPod, LogStore
from kube32_sim.storage.memory import MemoryStore

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class InitialState:
    """The state that a cluster is built on.

    Attributes:
        journal: The recent writes, for `why`.
        logs: The container logs that a copy starts with.
        closers: Resources to stop after all other components.
        options: The options with the profile and the nodes that the store remembers, if a store was opened.
    """

    clock: Clock
    store: Store
    ids: IdGenerator
    table: ResourceTable
    credentials: Credentials
    journal: Journal
    logs: LogsByPod = field(default_factory=dict)
    closers: Sequence[Stoppable] = ()
    options: ServeOptions | None = None


class _StoreCloser:
    """Shutdown step that persists the virtual time and closes the store."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def stop(self) -> None:
        try:
            # A store that is failing has already logged why, and its error promises a retry that will not come.
            if isinstance(self._clock, VirtualClock) and not self._store.health_error:
                await self._store.persist_time(self._clock.now())
        except StoreUnavailableError as error:
            log.error("failed to persist the virtual time: %s", error)
        await self._store.close()


def build_clock(options: ServeOptions, start: float | None = None) -> Clock:
    """Create a clock that starts at `start`, or else at `--start-time`. An existing store then sets its own time."""
    if options.clock_mode == "real":
        return RealClock()
    has_start_time = options.start_time not in (None, "now")
    if start is None and has_start_time:
        start = parse_time(str(options.start_time))
    if options.clock is None and options.clock_speed == 1 and not has_start_time:
        return HostClock(start)
    if options.clock_mode == "ticking":
        return TickingClock(start, options.clock_speed)
    if options.clock == "shared":
        from kube32_sim.apimachinery.clock.shared import SharedClock  # Only a project with that setting loads this.

        assert process.installed is not None
        return SharedClock(process.installed, start)
    if start is None and options.start_time == "now":
        start = RealClock().now() // 1  # Keep timers on whole seconds, as with the default start time.
    return VirtualClock() if start is None else VirtualClock(start)


async def open_state(
    options: ServeOptions, prepare_snapshot: Callable[[], Awaitable[tuple[ServeOptions, PendingSnapshot]]] | None = None
) -> InitialState:
    """Open the store and create the clock, ID generator and credentials from the options.

    If the store has no complete cluster yet, `prepare_snapshot` is called before anything is written. It returns the
    completed options, and the file that the caller will load.

    Raises StoreError, StoreUnavailableError, OptionError or OSError. The store is closed if any step fails.
    """
    clock = build_clock(options)
    table = build_builtin_table()
    store = await open_store(options.store_config, table, clock, options.limits, partial(apply_stored_options, options))
    try:
        is_new = not has_objects(store)
        unfinished = None if is_new else await find_pending_snapshot(store)
        if is_new or unfinished:
            options, pending = await prepare_snapshot() if prepare_snapshot else (options, None)
            _check_same_snapshot(options, unfinished, pending)
            await record_pending_snapshot(store, pending)
        options = await ensure_options(store, options)
        if options.store_config.kind == "sqlite":
            warn_if_world_readable("--store", options.store_config.path)
        if options.store_config.kind == "memory":
            _skip_revisions_of_earlier_clusters(store, clock)
        return InitialState(
            clock=clock,
            store=store,
            ids=_build_id_generator(options, store),
            table=table,
            credentials=await load_credentials(options, store),
            journal=Journal(clock, was_rolled_back=store.was_rolled_back),
            closers=(_StoreCloser(store, clock),),
            options=options,
        )
    except BaseException:
        await store.close()
        raise


def _check_same_snapshot(
    options: ServeOptions, unfinished: PendingSnapshot | None, given: PendingSnapshot | None
) -> None:
    if unfinished and (given is None or given.digest != unfinished.digest):
        raise StoreError(
            f"--store {options.store} is incomplete, because the server that created it has not finished loading "
            f"{unfinished.path}; pass that file to --snapshot, unchanged, or use another store"
        )


async def copy_state(
    options: ServeOptions, template_store: Store, template_clock: Clock, template_logs: LogStore
) -> InitialState:
    """Return what a restart would find in a template's store, with the template's logs and new credentials."""
    # Let the template finish the work that is due, so that the copy does not start halfway through it.
    await template_clock.wait_until_idle()
    await template_store.wait_until_durable(template_store.revision)
    await template_store.wait_until_writable()

    # Nothing suspends from here until the store is cloned, so the time, the objects and the logs agree.
    clock = build_clock(options, round_to_micros(template_clock.now()))
    return await clone_state(options, template_store, clock, template_logs.export())


async def clone_state(options: ServeOptions, original: Store, clock: Clock, logs: LogsByPod) -> InitialState:
    """Return a state with the objects that a store has at this moment, and with new credentials."""
    table = build_builtin_table()
    assert isinstance(original, MemoryStore)  # Every backend subclasses MemoryStore.
    store = ClonedStore(original, table, clock, omit_private=is_credential)
    _skip_revisions_of_earlier_clusters(store, clock)
    credentials = await load_credentials(options, store)
    await reissue_stored_tokens(store, credentials.key)
    return InitialState(
        clock=clock,
        store=store,
        ids=_build_id_generator(options, store),
        table=table,
        credentials=credentials,
        journal=Journal(clock),
        logs=logs,
    )


def _skip_revisions_of_earlier_clusters(store: Store, clock: Clock) -> None:
    """Make a new in-memory cluster answer 410 to a client that resumes its watch of an earlier one."""
    assert isinstance(store, MemoryStore)
    if clock.mode != VirtualClock.mode:  # A virtual clock promises the same revisions in every run.
        store.skip_revisions_of_earlier_clusters(RealClock().now())


def _build_id_generator(options: ServeOptions, store: Store) -> IdGenerator:
    seed = 0 if options.clock not in (None, "real") and options.seed is None else options.seed
    # The revision keeps a restarted cluster from generating the same names and UIDs again. The part of it that
    # depends on the date is left out, so that a seed gives the same ones in every run.
    assert isinstance(store, MemoryStore)
    revision = store.foreign_revisions.subtract_from(store.revision) if has_objects(store) else 0
    return IdGenerator(seed, revision)
