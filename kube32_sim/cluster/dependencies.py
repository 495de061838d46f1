"""Build a cluster's store, clock, ID generator and credentials."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Sequence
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
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apimachinery.util.hosts import list_certificate_hosts
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.authentication.authenticator import read_tokens, select_kubeconfig_token
from kube32_sim.apiserver.authentication.client_certificates import configure_tls, trust_client_ca
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.apiserver.server.tls import create_self_signed_context, load_context_from_files
from kube32_sim.cluster.credentials import (
    ensure_admin_token,
    ensure_ca,
    ensure_signing_key,
    get_last_revision,
    is_credential,
    reissue_stored_tokens,
)
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.store_factory import apply_stored_options, ensure_options, open_store
from kube32_sim.cluster.wiring import Stoppable
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import ServeOptions
from kube32_sim.storage.clone import ClonedStore
from kube32_sim.storage.interface import Store, StoreUnavailableError
from kube32_sim.storage.logs import LogsByPod, LogStore
from kube32_sim.storage.memory import MemoryStore

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterDependencies:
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


def _build_clock(options: ServeOptions, start: float | None = None) -> Clock:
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


async def build_dependencies(options: ServeOptions) -> ClusterDependencies:
    """Open the store and create the clock, ID generator and credentials from the options.

    Raises StoreError, StoreUnavailableError, OptionError or OSError. The store is closed if any step fails.
    """
    clock = _build_clock(options)
    table = build_builtin_table()
    store = await open_store(options.store_config, table, clock, options.limits, partial(apply_stored_options, options))
    try:
        options = await ensure_options(store, options)
        if options.store_config.kind == "sqlite":
            warn_if_world_readable("--store", options.store_config.path)
        return ClusterDependencies(
            clock=clock,
            store=store,
            ids=_build_id_generator(options, store),
            table=table,
            credentials=await _load_credentials(options, store),
            journal=Journal(clock, was_rolled_back=store.was_rolled_back),
            closers=(_StoreCloser(store, clock),),
            options=options,
        )
    except BaseException:
        await store.close()
        raise


async def copy_dependencies(
    options: ServeOptions, template_store: Store, template_clock: Clock, template_logs: LogStore
) -> ClusterDependencies:
    """Return what a restart would find in a template's store, with the template's logs and new credentials."""
    # Let the template finish the work that is due, so that the copy does not start halfway through it.
    await template_clock.wait_until_idle()
    await template_store.wait_until_durable(template_store.revision)
    await template_store.wait_until_writable()

    # Nothing suspends from here until the logs are exported, so the time, the objects and the logs agree.
    clock = _build_clock(options, round_to_micros(template_clock.now()))
    table = build_builtin_table()
    assert isinstance(template_store, MemoryStore)  # Every backend subclasses MemoryStore.
    store = ClonedStore(template_store, table, clock, omit_private=is_credential)
    logs = template_logs.export()
    credentials = await _load_credentials(options, store)
    await reissue_stored_tokens(store, credentials.key)
    return ClusterDependencies(
        clock=clock,
        store=store,
        ids=_build_id_generator(options, store),
        table=table,
        credentials=credentials,
        journal=Journal(clock),
        logs=logs,
    )


def _build_id_generator(options: ServeOptions, store: Store) -> IdGenerator:
    seed = 0 if options.clock not in (None, "real") and options.seed is None else options.seed
    # The revision keeps a restarted cluster from generating the same names and UIDs again.
    return IdGenerator(seed, get_last_revision(store))


async def _load_credentials(options: ServeOptions, store: Store) -> Credentials:
    users_by_token, token = await _load_tokens(options, store)
    key = await ensure_signing_key(store, options)
    context, ca = await _build_server_tls(options, store)
    authority = None
    if context is not None and "csrsigning" in resolve_profile(options).controllers:
        authority = await ensure_ca(store, RealClock().now())
        trust_client_ca(context, authority.certificate.decode())
    return Credentials(users_by_token=users_by_token, token=token, key=key, context=context, ca=ca, authority=authority)


async def _load_tokens(options: ServeOptions, store: Store) -> tuple[dict[bytes, User] | None, str]:
    if options.token_file is not None:
        tokens = read_tokens(options.token_file)
        return tokens, select_kubeconfig_token(tokens, options).decode()
    if options.tls:
        token = await ensure_admin_token(store)
        return {token.encode(): ADMIN}, token
    return None, ""


async def _build_server_tls(options: ServeOptions, store: Store) -> tuple[ssl.SSLContext | None, bytes | None]:
    """Return the server's TLS context and the PEM certificate that clients trust. Both are None without TLS."""
    if options.tls_cert is not None and options.tls_key is not None:
        context, ca = load_context_from_files(options.tls_cert, options.tls_key)
    elif options.requires_authentication:  # kubectl sends a token only over TLS.
        # Clients validate certificates against real time, so do not use the virtual clock.
        now = RealClock().now()
        authority = await ensure_ca(store, now)
        context, ca = create_self_signed_context(
            list_certificate_hosts(options.host, options.allowed_hosts), now, authority
        )
    else:
        return None, None
    configure_tls(context, options.client_ca_file)
    return context, ca
