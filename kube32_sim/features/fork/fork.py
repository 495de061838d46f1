"""Fork a cluster within the same process.

The state is copied and the port is opened immediately, but the components start on the first request. The delay is not
observable, because the fork's virtual clock does not advance in the meantime.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Generic, Protocol, TypeVar

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import SECRETS
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock, cancel_and_wait
from kube32_sim.apimachinery.util.hosts import get_client_host
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.core.service_account_tokens import TOKEN_SECRET_TYPE, SigningKey, holds_token, reissue_stored_token
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.client.runtime.recorder import EventHistory
from kube32_sim.client.runtime.runner import RunnerState
from kube32_sim.features.fork.lazy_handler import LazyHandler
from kube32_sim.features.fork.resource import ForkQuota
from kube32_sim.features.why.journal import Journal
from kube32_sim.kubelet.runtime.manager import ContainerRuntime, RuntimeState
from kube32_sim.kubelet.state.kubelet import KubeletState
from kube32_sim.options import SERVE_OPTIONS, ServeOptions
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.storage.clone import ClonedStore, clone_store
from kube32_sim.storage.interface import Store
from kube32_sim.storage.logs import LogsByPod
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import StoredObject


@dataclass(frozen=True, slots=True)
class ForkState:
    """The state from which a fork's cluster is built.

    Attributes:
        table: The built-in resource types. Custom types are added when the fork starts.
        server: A server that is already listening and passes its requests to `handler`.
    """

    table: ResourceTable
    store: ClonedStore
    clock: VirtualClock
    ids: IdGenerator
    journal: Journal
    logs: LogsByPod
    runtime: RuntimeState
    kubelets: dict[str, KubeletState]
    controllers: dict[str, RunnerState]
    events: EventHistory
    scheduler_pods: dict[str, PodInfo]
    credentials: Credentials
    server: ApiServer
    handler: LazyHandler
    quota: ForkQuota
    is_parent_ticking: bool


class ClusterLifecycle(Protocol):
    """The lifecycle methods of `Cluster`, which this package must not import."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...


C = TypeVar("C", bound=ClusterLifecycle)
STOPPING_MESSAGE = "the fork is stopping"


class Fork(Generic[C]):
    """A `resource.ForkHandle` that starts its cluster on demand. Created by `create_fork`."""

    def __init__(self, clock: VirtualClock, ids: IdGenerator, revision: int, url: str) -> None:
        self.url = url
        self.uid = ids.generate_uid()
        self.revision = revision
        self.forked_at = clock.now()
        self._cluster: C | None = None
        self._server: ApiServer | None = None
        self._start_task: asyncio.Task[None] | None = None
        self._stopping = False

    def attach(self, cluster: C, server: ApiServer) -> None:
        self._cluster = cluster
        self._server = server

    async def ensure_started(self) -> C:
        """Start the cluster if necessary and return it. Raise ApiError (503) if the fork is stopping."""
        if self._cluster is None or (self._stopping and self._start_task is None):
            raise errors.service_unavailable(STOPPING_MESSAGE)
        if self._start_task is None:
            self._start_task = asyncio.get_running_loop().create_task(self._cluster.start(), name=f"fork at {self.url}")
        try:
            await asyncio.shield(self._start_task)
        except asyncio.CancelledError:
            if self._stopping and self._start_task.cancelled():
                raise errors.service_unavailable(STOPPING_MESSAGE) from None
            raise
        return self._cluster

    async def stop(self) -> None:
        """Stop the fork's cluster and then its HTTP server.

        Stopping the cluster first cancels any clock advance in progress, which the server would otherwise wait for.
        """
        self._stopping = True
        await cancel_and_wait(self._start_task)
        if self._cluster is not None:
            await self._cluster.stop()
        if self._server is not None:
            await self._server.stop()
        self._cluster = self._server = None


def derive_fork_options(options: ServeOptions) -> ServeOptions:
    """Derive a fork's options: in-memory store, virtual clock, and no new nodes, leader election or API faults."""
    defaults = {name: option.default for name, option in SERVE_OPTIONS.items() if not option.inherited}
    return replace(options, **defaults, port=0, nodes=0, clock="virtual")


async def _remove_parent_tokens(store: ClonedStore, key: SigningKey) -> None:
    """Remove the parent's ServiceAccount tokens from a fork's Secrets and their history. Never suspends.

    Otherwise, a user who may read Secrets only in the fork could use those tokens on the parent.
    """

    def reissue(stored: StoredObject) -> JsonObject:
        secret = stored.copy()
        reissue_stored_token(secret, key)
        return secret

    for stored in store.list(SECRETS):
        if _holds_token(stored):
            await store.update(SECRETS, stored.key, reissue)
    history = store.list_events_since(SECRETS, store.get_oldest_revision(SECRETS))
    if any(event.previous is not None and _holds_token(event.previous) for event in history):
        store.discard_history(SECRETS)


def _holds_token(secret: StoredObject) -> bool:
    # The first test avoids decoding other Secrets, which can be large.
    return secret.get_field_value("type") == TOKEN_SECRET_TYPE and holds_token(secret.get_object())


async def create_fork(
    options: ServeOptions,
    store: Store,
    clock: Clock,
    ids: IdGenerator,
    journal: Journal,
    runtime: ContainerRuntime,
    kubelets: Mapping[str, KubeletState],
    copy_controllers: Callable[[], dict[str, RunnerState]],
    events: EventHistory,
    scheduler_pods: Mapping[str, PodInfo],
    credentials: Credentials,
    quota: ForkQuota,
    port: int,
    cluster_factory: Callable[[ServeOptions, ForkState], C],
) -> Fork[C]:
    """Copy a cluster's current state into a fork that listens on `port`.

    Raises:
        OSError: The port cannot be bound.
        StoreUnavailableError: The parent's pending writes cannot be persisted.
    """
    handler = LazyHandler()
    fork_clock = VirtualClock(clock.now())
    server = ApiServer(handler, fork_clock, options.limits)
    await server.start(options.host, port, credentials.context)
    try:
        await clock.wait_until_idle()
        await store.wait_until_durable(store.revision)
        await store.wait_until_writable()
    except BaseException:
        await server.stop()
        raise
    # Nothing below this line may suspend: the state must be copied atomically.
    fork_clock.jump_forward(clock.now())
    fork_point = f"revision {store.revision} at {fork_clock.now():.6f}"
    table = build_builtin_table()
    fork_ids = ids.fork(fork_point)
    assert isinstance(store, MemoryStore)  # every backend subclasses MemoryStore
    fork_store = clone_store(store, table, fork_clock)
    scheme = "https" if credentials.context is not None else "http"
    fork: Fork[C] = Fork(
        fork_clock, fork_ids, store.revision, f"{scheme}://{get_client_host(options.host)}:{server.port}"
    )
    credentials = replace(credentials, key=SigningKey(parent=credentials.key), authority=None)
    await _remove_parent_tokens(fork_store, credentials.key)
    fork_state = ForkState(
        table=table,
        store=fork_store,
        clock=fork_clock,
        ids=fork_ids,
        journal=journal.fork(fork_clock),
        logs=runtime.logs.export(),
        runtime=runtime.state.copy(),
        kubelets={name: state.copy() for name, state in kubelets.items()},
        controllers=copy_controllers(),
        events=events.copy(),
        scheduler_pods=dict(scheduler_pods),
        credentials=credentials,
        server=server,
        handler=handler,
        quota=quota,
        is_parent_ticking=clock.mode == "Ticking",
    )
    fork.attach(cluster_factory(derive_fork_options(options), fork_state), server)
    handler.ensure_started = fork.ensure_started
    return fork
