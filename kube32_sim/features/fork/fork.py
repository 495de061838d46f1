"""A fork of a cluster in the same process: its state is taken at once, everything that lives on it begins when needed.

Until the first request comes it is a copy of where objects are found, and a socket; loops, boards, scheduler and all
that is read from the store begin then.  Its clock is virtual and stands still, so that makes no difference to it.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Generic, Protocol, TypeVar

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.clock import Clock, VirtualClock
from kube32_sim.apimachinery.util.hosts import client_host
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.features.fork.lazy_handler import LazyHandler
from kube32_sim.features.fork.resource import ForkQuota
from kube32_sim.features.why.journal import Journal
from kube32_sim.options import DEFAULT_ELECTION, NO_ETCD_TLS, ServeOptions
from kube32_sim.storage.clone import ClonedStore, clone_store
from kube32_sim.storage.interface import Store
from kube32_sim.storage.memory import MemoryStore


@dataclass(frozen=True, slots=True)
class Credentials:
    """known, token: as `Cluster` has them.  context, ca: of TLS, None without."""

    known: dict[bytes, User] | None
    token: str = field(repr=False)
    key: SigningKey = field(repr=False)
    context: ssl.SSLContext | None
    ca: bytes | None


@dataclass(frozen=True, slots=True)
class ForkState:
    """Of a fork.  table: without the custom types of the store, which are added when it begins.

    server: listens already, and hands its requests to `handler`, which waits for the handler.  quota: for forks of it.
    """

    table: ResourceTable
    store: ClonedStore
    clock: VirtualClock
    ids: IdGenerator
    journal: Journal
    credentials: Credentials
    server: ApiServer
    handler: LazyHandler
    quota: ForkQuota


class Runnable(Protocol):
    """What begins when a fork is needed: a `Cluster`."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...


C = TypeVar("C", bound=Runnable)
STOPPING_MESSAGE = "the fork is ending"


class Fork(Generic[C]):
    """See `resource.ForkHandle`.  Made by `fork`."""

    def __init__(self, clock: VirtualClock, ids: IdGenerator, revision: int, url: str) -> None:
        self.url, self.uid, self.revision, self.forked_at = url, ids.uid(), revision, clock.now()
        self._cluster: C | None = None
        self._server: ApiServer | None = None
        self._start_task: asyncio.Task[None] | None = None
        self._stopping = False

    def attach(self, cluster: C, server: ApiServer) -> None:
        self._cluster, self._server = cluster, server

    async def ensure_started(self) -> C:
        """The cluster, begun if it was not; raises what `Cluster.start` raises, ApiError where the fork is ending."""
        if self._cluster is None or (self._stopping and self._start_task is None):
            raise errors.unavailable(STOPPING_MESSAGE)
        if self._start_task is None:
            self._start_task = asyncio.get_running_loop().create_task(self._cluster.start(), name=f"fork at {self.url}")
        try:
            await asyncio.shield(self._start_task)
        except asyncio.CancelledError:
            if self._stopping and self._start_task.cancelled():
                raise errors.unavailable(STOPPING_MESSAGE) from None
            raise
        return self._cluster

    async def stop(self) -> None:
        """As a cluster stops: what lasts, such as an advance, is ended before its server waits for requests."""
        self._stopping = True
        if self._start_task is not None:
            self._start_task.cancel()  # nothing comes of it where it is done
            await asyncio.gather(self._start_task, return_exceptions=True)
        if self._cluster is not None:
            await self._cluster.stop()
        if self._server is not None:
            await self._server.stop()
        self._cluster = self._server = None


def fork_options(options: ServeOptions) -> ServeOptions:
    """A fork is as its original, but in memory, on a virtual clock, alone, and without faults of the API."""
    return replace(
        options,
        port=0,
        kubeconfig=None,
        nodes=0,
        board=None,
        store="memory",
        clock="virtual",
        seed=None,
        faults=None,
        election=DEFAULT_ELECTION,
        etcd=NO_ETCD_TLS,
    )


async def create_fork(
    options: ServeOptions,
    store: Store,
    clock: Clock,
    ids: IdGenerator,
    journal: Journal,
    credentials: Credentials,
    quota: ForkQuota,
    port: int,
    make: Callable[[ServeOptions, ForkState], C],
) -> Fork[C]:
    """A branch of a cluster from now on, which listens.  Raises OSError where it cannot, StoreUnavailableError.

    make: a cluster of options that stands on a ground.
    """
    door = LazyHandler()
    later = VirtualClock(clock.now())
    server = ApiServer(door, later, options.limits)
    await server.start(options.host, port, credentials.context)
    try:
        await clock.wait_until_idle()
        await store.wait_until_durable(store.revision)
    except BaseException:
        await server.stop()
        raise
    # From here to the end nothing else has its turn: this is the moment.
    later.resume(clock.now())
    moment = f"revision {store.revision} at {later.now():.6f}"
    table, own = builtin_table(), ids.fork(moment)
    assert isinstance(store, MemoryStore)  # all stores are, whatever keeps their bytes
    branch = clone_store(store, table, later)
    scheme = "https" if credentials.context is not None else "http"
    made: Fork[C] = Fork(later, own, store.revision, f"{scheme}://{client_host(options.host)}:{server.port}")
    fork_state = ForkState(table, branch, later, own, journal.fork(later), credentials, server, door, quota)
    made.attach(make(fork_options(options), fork_state), server)
    door.ensure_started = made.ensure_started
    return made
