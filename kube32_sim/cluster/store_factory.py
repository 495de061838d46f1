"""Open the storage backend selected by `--store`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from importlib.util import find_spec
from typing import Any

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.cluster.stored_nodes import restore_node_options
from kube32_sim.options import DEFAULT_LIMITS, DEFAULT_PROFILE, Limits, ServeOptions, StoreConfig
from kube32_sim.storage.interface import Store, StoreCheck, StoreError, StoreUnavailableError
from kube32_sim.storage.memory import MemoryStore

_PROFILE_KEY = "profile"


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
        # A late import saves about 60 ms for the other storage backends.
        from kube32_sim.storage.etcd.connection import TlsConfig
        from kube32_sim.storage.etcd.store import EtcdStore

        access = config.tls
        tls = TlsConfig(access.etcd_cafile, access.etcd_certfile, access.etcd_keyfile) if access.etcd_cafile else None
        return await EtcdStore.open(table, clock, config.endpoints, config.prefix, tls=tls, **history)
    # A late import saves about 8 ms for the other storage backends.
    from kube32_sim.storage.sqlite.store import SqliteStore

    return SqliteStore(config.path, table, clock, check, **history)


def _resolve_stored_profile(options: ServeOptions, private: Mapping[str, bytes]) -> str:
    """Return the profile name recorded in a store's private entries, or the default if none is recorded.

    Raises:
        StoreError: `--profile` or `--strict` conflicts with the store's profile.
    """
    profile = private.get(_PROFILE_KEY, b"").decode() or DEFAULT_PROFILE
    if options.profile not in (None, profile) or (options.strict and profile != DEFAULT_PROFILE):
        option = f"--profile {options.profile}" if options.profile else "--strict"
        raise StoreError(
            f"{option} conflicts with --store {options.store}, which has the {profile} profile; "
            f"omit {option} or use another store"
        )
    return profile


def _has_objects(store: Store) -> bool:
    return any(map(store.count, store.list_group_resources()))


def apply_stored_options(options: ServeOptions, store: Store, private: Mapping[str, bytes]) -> ServeOptions:
    """Complete the options with the profile and the nodes of a store that has objects, or raise StoreError."""
    if not _has_objects(store):
        return options
    return restore_node_options(replace(options, profile=_resolve_stored_profile(options, private)), store, private)


async def ensure_options(store: Store, options: ServeOptions) -> ServeOptions:
    """Return the options completed from a store, and record the profile if the store has none yet.

    Raises StoreError if the options conflict with the store, or if its nodes cannot be simulated.
    """
    # Look for objects first. A replica that is creating the cluster writes the private values before any object.
    if _has_objects(store):
        options = apply_stored_options(options, store, await store.read_private())
    profile = await store.get_or_create_private(_PROFILE_KEY, (options.profile or DEFAULT_PROFILE).encode)
    return replace(options, profile=_resolve_stored_profile(options, {_PROFILE_KEY: profile}))


def to_startup_error(error: StoreUnavailableError, config: StoreConfig) -> StoreError:
    """Convert a write failure during startup into an error for the user."""
    if config.kind != "sqlite":
        return StoreError(error.message)
    # A late import saves about 7 ms for the other storage backends.
    from kube32_sim.storage.sqlite.journal import RETRY_HINT

    return StoreError(f"--store: {error.message.removesuffix(RETRY_HINT)}; free up disk space or use another file")
