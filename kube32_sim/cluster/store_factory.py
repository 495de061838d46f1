"""Open the storage backend selected by `--store`."""

import logging
from collections.abc import Mapping
from dataclasses import replace
from importlib.util import find_spec
from typing import Any, NamedTuple

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.records import add_record, find_latest_record
from kube32_sim.cluster.stored_nodes import restore_node_options
from kube32_sim.options import (
    BASELINE,
    DEFAULT_LIMITS,
    DEFAULT_PROFILE,
    Limits,
    ServeOptions,
    StoreConfig,
    get_firmware,
)
from kube32_sim.options.profiles import ProfileChoice, choose_profile
from kube32_sim.storage.interface import Store, StoreCheck, StoreError, StoreUnavailableError
from kube32_sim.storage.memory import MemoryStore

log = logging.getLogger(__name__)

_PROFILE_KEY = "profile"
_SCHEDULER_PREFIX = "scheduler-"  # Unlike the system, the scheduler can change, so its records are numbered.
_SNAPSHOT_PREFIX = "pending-snapshot-"


async def open_store(
    config: StoreConfig,
    table: ResourceTable,
    clock: Clock,
    limits: Limits = DEFAULT_LIMITS,
    check: StoreCheck | None = None,
) -> Store:
    """Open a store and load its data. A virtual clock resumes from the persisted time.

    Args:
        check: For SQLite only. Runs before the file is modified.

    Raises:
        StoreError: The store cannot be opened.
    """
    history: dict[str, Any] = {
        "history_events": limits.watch_history_events,
        "history_bytes": limits.watch_history_bytes,
        "history_seconds": limits.watch_history_duration,
    }
    if config.kind == "memory":
        return MemoryStore(table, clock, **history)
    if config.kind == "etcd":
        if find_spec("aetcd") is None or find_spec("grpc") is None:
            raise StoreError(
                "--store etcd:// needs the etcd extra, which is not available on Windows arm64; in the clone of "
                "kube32-sim, install it with: pip install '.[etcd]'"
            )
        from kube32_sim.storage.etcd.connection import TlsConfig
        from kube32_sim.storage.etcd.store import EtcdStore

        access = config.tls
        tls = TlsConfig(access.etcd_cafile, access.etcd_certfile, access.etcd_keyfile) if access.etcd_cafile else None
        return await EtcdStore.open(table, clock, config.endpoints, config.prefix, tls=tls, **history)
    from kube32_sim.storage.sqlite.store import SqliteStore

    return SqliteStore(config.path, table, clock, check, **history)


def _encode_profile(options: ServeOptions) -> bytes:
    """Return the record of the profile, such as `kube32`, and of a firmware other than the baseline: `kube32/0.1`.

    With a single entry, replicas agree on both, and a version that knows no firmware refuses the store.
    """
    firmware = "" if get_firmware(options.firmware) is BASELINE else f"/{options.firmware}"
    return f"{options.profile_choice.system}{firmware}".encode()


def _apply_stored_profile(options: ServeOptions, record: bytes) -> ServeOptions:
    """Return the options with the profile and firmware of a store's record, which is empty in the oldest stores.

    Raises:
        StoreError: `--profile`, `--firmware` or `--strict` conflicts with the record.
    """
    profile, _, name = (record.decode() or DEFAULT_PROFILE).partition("/")
    firmware = (name or BASELINE.name) if profile == DEFAULT_PROFILE else None
    stored = f"the {profile} profile"
    if options.profile is not None and options.profile_choice.system != profile:
        option = f"--profile {options.profile}"
    elif options.strict and profile != DEFAULT_PROFILE:
        option = "--strict"
    elif options.firmware not in (None, firmware):
        option = f"--firmware {options.firmware}"
        stored = f"the {firmware} firmware" if firmware else stored
    else:
        return replace(options, profile=options.profile or profile, firmware=firmware)
    raise StoreError(
        f"{option} conflicts with --store {options.store}, which has {stored}; omit {option} or use another store"
    )


def has_objects(store: Store) -> bool:
    return any(map(store.count, store.list_group_resources()))


def apply_stored_options(options: ServeOptions, store: Store, private: Mapping[str, bytes]) -> ServeOptions:
    """Complete the options with the profile, scheduler, firmware and nodes of a used store, or raise StoreError."""
    if not has_objects(store):
        return options
    restored = _apply_stored_profile(options, private.get(_PROFILE_KEY, b""))
    _, record = find_latest_record(private, _SCHEDULER_PREFIX)
    is_chosen = options.profile or options.scheduler_profile or options.scheduler_config
    if record and not is_chosen and "scheduler" in resolve_profile(restored).controllers:
        choice = choose_profile(restored.profile, record["name"])
        restored = replace(restored, profile=choice.name, scheduler_profile=choice.scheduler)
    return restore_node_options(restored, store, private)


async def record_scheduler(store: Store, choice: ProfileChoice) -> None:
    """Record the scheduler for the next start, and log a warning if the store has had another one."""
    _, record = find_latest_record(await store.read_private(), _SCHEDULER_PREFIX)
    previous = record.get("name", choice.system)  # A store without a record uses its system's own scheduler.
    if previous != choice.scheduler and has_objects(store):
        message = "the store's scheduler changes from %s to %s; to change it back, use --scheduler-profile %s"
        log.warning(message, previous, choice.scheduler, previous)
    await add_record(store, _SCHEDULER_PREFIX, {"name": choice.scheduler} if choice.overrides_scheduler else {})


class PendingSnapshot(NamedTuple):
    """The file of `--snapshot` that a store has yet to load completely, and a hash of its objects."""

    path: str
    digest: str


async def record_pending_snapshot(store: Store, pending: PendingSnapshot | None) -> None:
    """Record a file before a new store gets its first object, and None once the file has been loaded."""
    await add_record(store, _SNAPSHOT_PREFIX, pending._asdict() if pending else {})


async def find_pending_snapshot(store: Store) -> PendingSnapshot | None:
    _, record = find_latest_record(await store.read_private(), _SNAPSHOT_PREFIX)
    return PendingSnapshot(**record) if record else None


async def ensure_options(store: Store, options: ServeOptions) -> ServeOptions:
    """Return the options completed from a store, and record the profile and firmware if it has none yet.

    Raises StoreError if the options conflict with the store, or if its nodes cannot be simulated.
    """
    # Look for objects first. A replica that is creating the cluster writes the private values before any object.
    if has_objects(store):
        options = apply_stored_options(options, store, await store.read_private())
    record = await store.get_or_create_private(_PROFILE_KEY, lambda: _encode_profile(options))
    return _apply_stored_profile(options, record)


def to_startup_error(error: StoreUnavailableError, config: StoreConfig) -> StoreError:
    """Convert a write failure during startup into an error for the user."""
    if config.kind != "sqlite":
        return StoreError(error.message)
    from kube32_sim.storage.sqlite.journal import RETRY_HINT

    return StoreError(f"--store: {error.message.removesuffix(RETRY_HINT)}; free up disk space or use another file")
