"""Opens the store that the options name."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.options import DEFAULT_LIMITS, Limits, StoreConfig
from kube32_sim.storage.interface import Store, StoreError, StoreUnavailableError
from kube32_sim.storage.memory import MemoryStore


async def open_store(place: StoreConfig, table: ResourceTable, clock: Clock, limits: Limits = DEFAULT_LIMITS) -> Store:
    """A store with everything that was kept in it.  A virtual clock goes on from the time that it had reached.

    limits: of the history.  Raises StoreError.
    """
    history: dict[str, Any] = {
        "history_events": limits.watch_history_events,
        "history_bytes": limits.watch_history_bytes,
        "history_seconds": limits.watch_history_duration,
    }
    if place.kind == "memory":
        return MemoryStore(table, clock, **history)
    if place.kind == "etcd":
        from kube32_sim.storage.etcd.connection import TlsConfig
        from kube32_sim.storage.etcd.store import EtcdStore  # with gRPC, which nobody else needs

        access = place.access
        tls = TlsConfig(access.etcd_cafile, access.etcd_certfile, access.etcd_keyfile) if access.etcd_cafile else None
        return await EtcdStore.open(table, clock, place.endpoints, place.prefix, tls=tls, **history)
    if place.kind == "sqlite":
        from kube32_sim.storage.sqlite.store import SqliteStore

        return SqliteStore(place.path, table, clock, **history)
    raise StoreError(f"--store: {place.kind} is not supported")


def startup_error(error: StoreUnavailableError, place: StoreConfig) -> StoreError:
    """What there is to say of a store that could be opened, but not written as much as a start needs to."""
    if place.kind != "sqlite":
        return StoreError(error.message)
    from kube32_sim.storage.sqlite.journal import RETRY_HINT

    return StoreError(f"--store: {error.message.removesuffix(RETRY_HINT)}; make room, or name another file")
