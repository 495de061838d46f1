"""A running cluster as programs hold it that are not in its event loop: those that wait, and those that await."""

from __future__ import annotations

import asyncio
import atexit
import shutil
import tempfile
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from functools import wraps
from pathlib import Path
from typing import Any, Concatenate, ParamSpec, TypeVar

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client.kubeconfig import absolute_path, write_kubeconfig
from kube32_sim.cluster.sync.event_loop import BackgroundLoop, acquire_loop, release_loop
from kube32_sim.cluster.sync.operations import ClusterOperations
from kube32_sim.cluster.sync.wait import RunningCluster
from kube32_sim.options import ServeOptions

P = ParamSpec("P")
T = TypeVar("T")

EXPECTED_ERRORS = (AssertionError, TimeoutError, ApiError, ValueError)
"""What tells the caller something: where in here it was raised is of no interest."""


def _blocking_method(
    act: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingCluster, P], T]:
    @wraps(act)
    def method(self: BlockingCluster, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        try:
            return self.run(act(self.acts, *args, **kwargs))
        except EXPECTED_ERRORS as error:
            raise error.with_traceback(None) from None

    return method  # type: ignore[return-value]  # to mypy a named self is another signature


def _async_method(
    act: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, T]]:
    @wraps(act)
    async def method(self: AsyncCluster, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        try:
            return await self.run(act(self.acts, *args, **kwargs))
        except EXPECTED_ERRORS as error:
            raise error.with_traceback(None) from None

    return method  # type: ignore[return-value]  # to mypy a named self is another signature


def _client_method(
    call: Callable[Concatenate[LocalClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingClient, P], T]:
    @wraps(call)
    def method(self: BlockingClient, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        try:
            return self.cluster.run(call(self.cluster.cluster.client, *args, **kwargs))
        except EXPECTED_ERRORS as error:
            raise error.with_traceback(None) from None

    return method  # type: ignore[return-value]  # to mypy a named self is another signature


class BlockingClient:
    """The verbs of `kube32_sim.client.Client` without `await`, for types such as `kube32_sim.client.PODS`."""

    def __init__(self, cluster: BlockingCluster) -> None:
        self.cluster = cluster

    get = _client_method(LocalClient.get)
    list = _client_method(LocalClient.list)
    create = _client_method(LocalClient.create)
    update = _client_method(LocalClient.update)
    patch = _client_method(LocalClient.patch)
    delete = _client_method(LocalClient.delete)


class AsyncCluster:
    """The methods of `BlockingCluster` for an event loop of asyncio that must go on meanwhile."""

    def __init__(self, operations: ClusterOperations, loop: BackgroundLoop) -> None:
        self.acts, self._loop = operations, loop

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """A coroutine in the cluster's own event loop, awaited from this one."""
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            work.close()
            raise RuntimeError("this event loop is not asyncio's: use the methods without aio, in a thread") from None
        return await asyncio.wrap_future(self._loop.submit(work))

    settle = _async_method(ClusterOperations.settle)
    advance = _async_method(ClusterOperations.advance)
    get = _async_method(ClusterOperations.get)
    list = _async_method(ClusterOperations.list)
    create = _async_method(ClusterOperations.create)
    apply = _async_method(ClusterOperations.apply)
    patch = _async_method(ClusterOperations.patch)
    delete = _async_method(ClusterOperations.delete)
    events = _async_method(ClusterOperations.events)
    fault = _async_method(ClusterOperations.fault)
    heal = _async_method(ClusterOperations.heal)
    wait_for = _async_method(ClusterOperations.wait_for)
    wait_for_watch = _async_method(ClusterOperations.wait_for_watch)
    assert_object = _async_method(ClusterOperations.assert_object)


class BlockingCluster:
    """A cluster that has been started in the background; `close` stops it.

    Every method waits for its answer and may be called from any thread, but not from the cluster's own.  In a coroutine
    it holds up the event loop; `aio` has the same methods to be awaited.  cluster: the `Cluster` itself, whose
    coroutines only `run` may run.
    """

    def __init__(self, cluster: RunningCluster) -> None:
        """Start it; raises what `Cluster.start` raises, and leaves nothing running."""
        self.cluster = cluster
        self.acts = ClusterOperations(cluster)
        self._folder: str | None = None
        self._closed = False
        self._loop = acquire_loop()
        try:
            self._loop.run(self._start())
        except BaseException:
            release_loop()
            raise
        atexit.register(self.close)  # of who forgets it, as notebooks do
        self.aio = AsyncCluster(self.acts, self._loop)
        self.client = BlockingClient(self)

    def __repr__(self) -> str:
        return f"<cluster at {self.url}, {self.options.clock} clock{', closed' * self._closed}>"

    async def _start(self) -> None:
        await self.cluster.start()
        if self.cluster.clock.mode == "Virtual":
            await self.cluster.settle()

    def close(self) -> None:
        """Stop it: its port is free from then on.  A second time does nothing."""
        if self._closed:
            return
        self._closed = True
        atexit.unregister(self.close)
        try:
            self._loop.run(self.cluster.stop())
        finally:
            release_loop()
            if self._folder is not None:
                shutil.rmtree(self._folder, ignore_errors=True)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """A coroutine in the cluster's own event loop: `kube32.run(kube32.cluster.settle())`."""
        __tracebackhide__ = True
        if self._closed:
            work.close()
            raise RuntimeError("this cluster is closed")
        return self._loop.run(work)

    @property
    def options(self) -> ServeOptions:
        return self.cluster.options

    @property
    def url(self) -> str:
        return self.cluster.url

    @property
    def port(self) -> int:
        return self.cluster.port

    @property
    def now(self) -> datetime:
        """The cluster's time."""
        return datetime.fromtimestamp(self.cluster.clock.now(), UTC)

    @property
    def kubeconfig(self) -> Path:
        """A file for clients: that of the options, or one that is written when it is asked for, and goes at the end."""
        if self.options.kubeconfig is not None:
            return absolute_path(self.options.kubeconfig)
        if self._folder is None:
            folder = tempfile.mkdtemp(prefix="kube32-sim-")
            self._folder = folder
            write_kubeconfig(Path(folder) / "kubeconfig", self.cluster.access)
        return Path(self._folder) / "kubeconfig"

    settle = _blocking_method(ClusterOperations.settle)
    advance = _blocking_method(ClusterOperations.advance)
    get = _blocking_method(ClusterOperations.get)
    list = _blocking_method(ClusterOperations.list)
    create = _blocking_method(ClusterOperations.create)
    apply = _blocking_method(ClusterOperations.apply)
    patch = _blocking_method(ClusterOperations.patch)
    delete = _blocking_method(ClusterOperations.delete)
    events = _blocking_method(ClusterOperations.events)
    fault = _blocking_method(ClusterOperations.fault)
    heal = _blocking_method(ClusterOperations.heal)
    wait_for = _blocking_method(ClusterOperations.wait_for)
    wait_for_watch = _blocking_method(ClusterOperations.wait_for_watch)
    assert_object = _blocking_method(ClusterOperations.assert_object)


def start_blocking(cluster: RunningCluster) -> BlockingCluster:
    """What `with Cluster(...) as cluster` answers."""
    return BlockingCluster(cluster)
