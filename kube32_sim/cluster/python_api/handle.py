"""Blocking and async handles for using a cluster from outside its event loop."""

from __future__ import annotations

import asyncio
import atexit
import inspect
import shutil
import tempfile
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import copy_context
from datetime import datetime
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, NoReturn, ParamSpec, TypeVar

from kube32_sim.apimachinery.clock import process
from kube32_sim.apimachinery.clock.process import ProcessClock, Program, ProgramSource
from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.terminal import suggest
from kube32_sim.apimachinery.util.usage_errors import UsageError, UsageTypeError, UsageValueError
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.client.kubeconfig import to_absolute_path, write_kubeconfig
from kube32_sim.client.models import convert_models
from kube32_sim.cluster.event_loop import BackgroundLoop, acquire_loop, release_loop
from kube32_sim.cluster.python_api.examples import EXAMPLES, OVERVIEW, format_examples
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.cluster.python_api.wait import RunningCluster
from kube32_sim.features.pacing.concurrent_code import (
    BLOCKED_TASKS,
    BLOCKING_METHOD,
    CALLER_TASKS,
    awaits_current_task,
    describe_blocking_call,
    list_other_tasks,
)
from kube32_sim.options import ServeOptions

P = ParamSpec("P")
T = TypeVar("T")

# These are raised again without the internal traceback.
EXPECTED_ERRORS = (UsageError, ApiError)


def _call_operation(
    operations: ClusterOperations, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> Coroutine[Any, Any, Any]:
    """Return the coroutine of an operation. Raise TypeError, with the valid arguments, if the call does not fit."""
    try:
        coroutine: Coroutine[Any, Any, Any] = getattr(operations, name)(*args, **kwargs)
    except TypeError as error:
        _, *valid = inspect.signature(getattr(ClusterOperations, name)).parameters
        problem = str(error).removeprefix(f"{ClusterOperations.__name__}.")
        if len(unknown := [key for key in kwargs if key not in valid]) > 1 and "unexpected keyword" in problem:
            problem = f"{name}() got unexpected keyword arguments {', '.join(map(repr, unknown))}"
        raise UsageTypeError(f"{problem}; valid arguments: {', '.join(valid) or 'none'}") from None
    return coroutine


def _prepare_error(error: Exception, operations: ClusterOperations, method: str = "", hint: str = "") -> Exception:
    if isinstance(error, TypeError | ValueError):
        hint += format_examples(EXAMPLES.get(method, ()), operations.cluster.registry.store)
    if len(error.args) == 1 and isinstance(error.args[0], str):
        error.args = (operations.reword_hints(error.args[0]) + hint,)
    if type(error).__module__ == UsageError.__module__:
        # Raise the built-in base class, because pytest would print the name of ours with its whole module path.
        _, builtin = type(error).__bases__
        error = builtin(*error.args)
    return error.with_traceback(None)


def _build_blocking_method(
    operation: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingCluster, P], T]:
    name = operation.__name__
    blocked_tasks_hint = f"\n  hint: {describe_blocking_call(name)}"

    @wraps(operation)
    def method(self: BlockingCluster, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        blocked_tasks = list_other_tasks()
        context = copy_context()  # The coroutine inherits the context from which it is submitted.
        context.run(BLOCKED_TASKS.set, blocked_tasks)
        context.run(BLOCKING_METHOD.set, name if blocked_tasks else None)
        try:
            result: T = context.run(self.run, _call_operation(self.operations, name, args, kwargs))
        except EXPECTED_ERRORS as error:
            hint = blocked_tasks_hint if blocked_tasks and isinstance(error, TimeoutError) else ""
            raise _prepare_error(error, self.operations, name, hint) from None
        return result

    return method  # type: ignore[return-value]  # mypy treats a named `self` as a different signature


def _build_async_method(
    operation: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, T]]:
    @wraps(operation)
    async def method(self: AsyncCluster, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        try:
            result: T = await self.run(_call_operation(self.operations, operation.__name__, args, kwargs))
        except EXPECTED_ERRORS as error:
            raise _prepare_error(error, self.operations, operation.__name__) from None
        return result

    return method  # type: ignore[return-value]  # mypy treats a named `self` as a different signature


def _build_client_method(
    call: Callable[Concatenate[LocalClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingClient, P], T]:
    @wraps(call)
    def method(self: BlockingClient, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        try:
            return self.cluster.run(call(self.cluster.cluster.client, *convert_models(args), **convert_models(kwargs)))
        except EXPECTED_ERRORS as error:
            raise _prepare_error(error, self.cluster.operations) from None

    return method  # type: ignore[return-value]  # mypy treats a named `self` as a different signature


class BlockingClient:
    """A synchronous version of `kube32_sim.client.Client`. Takes resources such as `kube32_sim.client.PODS`."""

    def __init__(self, cluster: BlockingCluster) -> None:
        self.cluster = cluster

    get = _build_client_method(LocalClient.get)
    list = _build_client_method(LocalClient.list)
    create = _build_client_method(LocalClient.create)
    update = _build_client_method(LocalClient.update)
    patch = _build_client_method(LocalClient.patch)
    delete = _build_client_method(LocalClient.delete)


class AsyncCluster:
    """Awaitable versions of the `BlockingCluster` methods, for callers that run their own asyncio loop."""

    def __init__(self, operations: ClusterOperations, loop: BackgroundLoop) -> None:
        self.operations = operations
        self._loop = loop

    async def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the cluster's event loop and await its result in the current loop."""
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            coroutine.close()
            raise RuntimeError(
                "the .aio methods require a running asyncio event loop; without one, call the blocking methods"
            ) from None
        context = copy_context()  # The coroutine inherits the context from which it is submitted.
        context.run(CALLER_TASKS.set, frozenset(task for task in list_other_tasks() if not awaits_current_task(task)))
        return await asyncio.wrap_future(context.run(self._loop.submit, coroutine))

    settle = _build_async_method(ClusterOperations.settle)
    advance = _build_async_method(ClusterOperations.advance)
    get = _build_async_method(ClusterOperations.get)
    list = _build_async_method(ClusterOperations.list)
    create = _build_async_method(ClusterOperations.create)
    apply = _build_async_method(ClusterOperations.apply)
    patch = _build_async_method(ClusterOperations.patch)
    delete = _build_async_method(ClusterOperations.delete)
    events = _build_async_method(ClusterOperations.events)
    requests = _build_async_method(ClusterOperations.requests)
    clear_requests = _build_async_method(ClusterOperations.clear_requests)
    fault = _build_async_method(ClusterOperations.fault)
    heal = _build_async_method(ClusterOperations.heal)
    api_fault = _build_async_method(ClusterOperations.api_fault)
    clear_api_faults = _build_async_method(ClusterOperations.clear_api_faults)
    set_behavior = _build_async_method(ClusterOperations.set_behavior)
    run_locally = _build_async_method(ClusterOperations.run_locally)
    on_exec = _build_async_method(ClusterOperations.on_exec)
    logs = _build_async_method(ClusterOperations.logs)
    wait_for = _build_async_method(ClusterOperations.wait_for)
    wait_for_watch = _build_async_method(ClusterOperations.wait_for_watch)
    assert_object = _build_async_method(ClusterOperations.assert_object)


class BlockingCluster:
    """A synchronous handle to a cluster that runs in a background thread.

    Methods block until they complete, and may be called from any thread except the cluster's own.

    Attributes:
        aio: The same methods as coroutines, which do not block the caller's event loop.
        client: A synchronous low-level API client.
        cluster: The underlying `Cluster`. Pass its coroutines to `run`.
    """

    def __init__(self, cluster: RunningCluster) -> None:
        """Start the cluster. Errors from `Cluster.start` propagate and leave nothing running."""
        self.cluster = cluster
        self.operations = ClusterOperations(cluster)
        self._temp_dir: str | None = None
        self._closed = False
        self._programs: list[Program] = []
        self._loop = acquire_loop()
        try:
            self._loop.run(self._start())
        except BaseException:
            release_loop()
            raise
        atexit.register(self.close)  # notebooks often never call close()
        self.aio = AsyncCluster(self.operations, self._loop)
        self.client = BlockingClient(self)

    def __repr__(self) -> str:
        closed = ", closed" if self._closed else ""
        return f"<cluster at {self.url}, {self.options.clock_mode} clock{closed}>"

    if not TYPE_CHECKING:  # Type checkers would accept every attribute.

        def __getattr__(self, name: str) -> NoReturn:
            __tracebackhide__ = True
            public = [known for known in dir(self) if not known.startswith("_")]
            # A name that only ends like a method, such as `fail_requests`, means something else.
            hint = suggest(name, [known for known in public if known[0] == name[:1]])
            hint = hint or f"; it has {', '.join(public)}"
            if "aio" in vars(self):  # Otherwise the cluster has not started, and has no store.
                hint += format_examples(OVERVIEW, self.cluster.registry.store)
            raise AttributeError(f"the cluster has no attribute {name!r}{hint}")

    async def _start(self) -> None:
        await self.cluster.start()
        self.cluster.log_requests()
        self.cluster.log_events()
        if self.cluster.clock.mode == "Real":
            return
        try:
            await self.cluster.settle()
        except BaseException:
            await self.cluster.stop()
            raise

    def close(self) -> None:
        """Stop the cluster and release its port. Repeated calls have no effect."""
        if self._closed:
            return
        for program in self._programs:  # They would otherwise fail for the loss of their server.
            program.stop()
        self._closed = True
        atexit.unregister(self.close)
        try:
            self._loop.run(self.cluster.stop())
        finally:
            release_loop()
            if self._temp_dir is not None:
                shutil.rmtree(self._temp_dir, ignore_errors=True)

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the cluster's event loop, as in `kube32.run(kube32.cluster.settle())`."""
        __tracebackhide__ = True
        if not asyncio.iscoroutine(coroutine):
            raise UsageTypeError("run() takes a coroutine that uses kube32.cluster; call your own code directly")
        if self._closed:
            coroutine.close()
            raise RuntimeError("this cluster is closed")
        return self._loop.run(coroutine)

    def start(self, program: ProgramSource, *args: object, env: Mapping[str, str] | None = None) -> Program:
        """Run a Python script in a new process, or a function in a thread, and return once it first waits.

        This needs `kube32_clock = shared` in pytest's settings. If the program raises an exception, or exits with a
        status other than 0, the test fails with its traceback. The program is stopped when the test or fixture that
        started it ends, or when you call `stop()` on the result. For a script, `kill()` is a power cut.

        Args:
            program: A function, a coroutine function, the path of a script, or "-m", as in
                `start("-m", "kopf", "run", "handlers.py")`. A path is relative to the current directory, or to
                pytest's root directory.
            args: The arguments of the function, or the rest of the command line.
            env: Variables that a script gets in addition to the test's.

        Raises:
            ValueError: The cluster is on another clock, the script or module does not exist, or a function is
                given `env`.
        """
        __tracebackhide__ = True
        try:
            self._programs.append(started := self._get_process_clock("start").start_program(program, args, env))
        except UsageError as error:
            raise _prepare_error(error, self.operations) from None
        return started

    def real_time(self) -> AbstractContextManager[None]:
        """Return a context in which the shared clock skips no time, as in `with kube32.real_time():`.

        Use it around code that sleeps while it waits for something outside, such as a file or a database.

        Raises:
            ValueError: The cluster is on another clock.
        """
        __tracebackhide__ = True
        try:
            return self._get_process_clock("real_time").forbid_skipping()
        except UsageError as error:
            raise _prepare_error(error, self.operations) from None

    def _get_process_clock(self, method: str) -> ProcessClock:
        if process.installed is None or self.options.clock != "shared":
            raise UsageValueError(
                f"{method}() needs the shared clock, but this cluster's is {self.options.clock_mode}; put "
                f"`{process.SETTING}` in pytest's settings, and choose no other clock in a marker"
            )
        return process.installed

    @property
    def is_closed(self) -> bool:
        """Whether `close` has been called."""
        return self._closed

    @property
    def options(self) -> ServeOptions:
        """The options with which the cluster was started."""
        return self.cluster.options

    @property
    def url(self) -> str:
        """The URL of the API server. If its port serves both plain HTTP and TLS, this is the plain one."""
        return self.cluster.url

    @property
    def port(self) -> int:
        """The port on which the API server listens."""
        return self.cluster.port

    @property
    def now(self) -> datetime:
        """The current time on the cluster's clock, in UTC."""
        return to_datetime(self.cluster.clock.now())

    @property
    def kubeconfig(self) -> Path:
        """Path of the kubeconfig: the configured file, or else a temporary one that `close` deletes."""
        if self.options.kubeconfig is not None:
            return to_absolute_path(self.options.kubeconfig)
        if self._temp_dir is None:
            temp_dir = tempfile.mkdtemp(prefix="kube32-sim-")
            self._temp_dir = temp_dir
            write_kubeconfig(Path(temp_dir) / "kubeconfig", self.cluster.access)
        return Path(self._temp_dir) / "kubeconfig"

    settle = _build_blocking_method(ClusterOperations.settle)
    advance = _build_blocking_method(ClusterOperations.advance)
    get = _build_blocking_method(ClusterOperations.get)
    list = _build_blocking_method(ClusterOperations.list)
    create = _build_blocking_method(ClusterOperations.create)
    apply = _build_blocking_method(ClusterOperations.apply)
    patch = _build_blocking_method(ClusterOperations.patch)
    delete = _build_blocking_method(ClusterOperations.delete)
    events = _build_blocking_method(ClusterOperations.events)
    requests = _build_blocking_method(ClusterOperations.requests)
    clear_requests = _build_blocking_method(ClusterOperations.clear_requests)
    fault = _build_blocking_method(ClusterOperations.fault)
    heal = _build_blocking_method(ClusterOperations.heal)
    api_fault = _build_blocking_method(ClusterOperations.api_fault)
    clear_api_faults = _build_blocking_method(ClusterOperations.clear_api_faults)
    set_behavior = _build_blocking_method(ClusterOperations.set_behavior)
    run_locally = _build_blocking_method(ClusterOperations.run_locally)
    on_exec = _build_blocking_method(ClusterOperations.on_exec)
    logs = _build_blocking_method(ClusterOperations.logs)
    wait_for = _build_blocking_method(ClusterOperations.wait_for)
    wait_for_watch = _build_blocking_method(ClusterOperations.wait_for_watch)
    assert_object = _build_blocking_method(ClusterOperations.assert_object)
