"""The blocking and the awaitable handle of a cluster, and `Cluster`, which starts one and returns its handle."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import copy_context
from functools import partial, wraps
from os import PathLike, fspath
from typing import TYPE_CHECKING, Any, Concatenate, NoReturn, Protocol, Unpack, cast, overload

from kube32_sim.apimachinery.clock import process
from kube32_sim.apimachinery.clock.process import ProcessClock, ProgramSource
from kube32_sim.apimachinery.clock.timestamps import to_datetime
from kube32_sim.apimachinery.mock_defenses.fake_files import PYFAKEFS_REFUSAL, is_pyfakefs_active
from kube32_sim.apimachinery.mock_defenses.unmocked import datetime
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.util.usage_errors import UsageError, UsageTypeError, UsageValueError
from kube32_sim.cluster.copy_options import derive_copy_options
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.errors import EXPECTED_ERRORS, to_public_error
from kube32_sim.cluster.python_api.examples import EXAMPLES, OVERVIEW, format_examples
from kube32_sim.cluster.python_api.keywords import describe_extra_arguments
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.cluster.python_api.program import Program
from kube32_sim.cluster.python_api.running import RunningCluster
from kube32_sim.features.pacing.concurrent_code import (
    BLOCKED_TASKS,
    BLOCKING_METHOD,
    describe_blocking_call,
    list_other_tasks,
)
from kube32_sim.options import CommandError, OptionError, OptionKeywords, ServeOptions


class _Method[**P, T](Protocol):
    """The type of a generated method. ty does not bind `self` to a class attribute that is only a `Callable`."""

    @overload
    def __get__(self, handle: None, owner: type, /) -> Callable[Concatenate[Any, P], T]: ...
    @overload
    def __get__(self, handle: _Handle, owner: type | None = None, /) -> Callable[P, T]: ...


def _call_operation(
    operations: ClusterOperations, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> Coroutine[Any, Any, Any]:
    """Return the coroutine of an operation. Raise TypeError, with the valid arguments, if the call does not fit."""
    try:
        coroutine: Coroutine[Any, Any, Any] = getattr(operations, name)(*args, **kwargs)
    except TypeError as error:
        if problem := describe_extra_arguments(getattr(ClusterOperations, name), args):
            raise UsageTypeError(problem) from None
        _, *valid = inspect.signature(getattr(ClusterOperations, name)).parameters
        problem = str(error).removeprefix(f"{ClusterOperations.__name__}.")
        if len(unknown := [key for key in kwargs if key not in valid]) > 1 and "unexpected keyword" in problem:
            problem = f"{name}() got unexpected keyword arguments {', '.join(map(repr, unknown))}"
        raise UsageTypeError(f"{problem}; valid arguments: {', '.join(valid) or 'none'}") from None
    return coroutine


async def _run_operation(
    operations: ClusterOperations, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> Any:
    """Return the result of an operation, or the exception that it has raised, which `_unwrap` raises again.

    An operation can call the test's own code, such as a wait function or a matcher. asyncio does not pass every
    exception on: SystemExit and KeyboardInterrupt would stop the cluster's event loop, and the caller would hang.
    """
    __tracebackhide__ = True
    task = asyncio.current_task()
    try:
        return await _call_operation(operations, name, args, kwargs)
    except BaseException as error:
        if task is not None and task.cancelling():
            raise
        return error


def _unwrap(outcome: Any) -> Any:
    __tracebackhide__ = True
    if isinstance(outcome, BaseException):
        raise outcome
    return outcome


def _prepare_error(error: Exception, operations: ClusterOperations, method: str = "", hint: str = "") -> Exception:
    public = to_public_error(error)
    if isinstance(public, TypeError | ValueError):
        hint += format_examples(EXAMPLES.get(method, ()), operations.engine.store)
    if len(public.args) == 1 and isinstance(public.args[0], str):
        public.args = (operations.reword_hints(public.args[0]) + hint,)
    return public


def _build_blocking_method[**P, T](
    operation: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> _Method[P, T]:
    name = operation.__name__
    blocked_tasks_hint = f"\n  hint: {describe_blocking_call(name)}"

    @wraps(operation)
    def method(self: Kube32, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        operations = self._running.operations
        blocked_tasks = list_other_tasks()
        context = copy_context()  # The coroutine inherits the context from which it is submitted.
        context.run(BLOCKED_TASKS.set, blocked_tasks)
        context.run(BLOCKING_METHOD.set, name if blocked_tasks else None)
        try:
            result: T = _unwrap(context.run(self._running.run, _run_operation(operations, name, args, kwargs)))
        except EXPECTED_ERRORS as error:
            hint = blocked_tasks_hint if blocked_tasks and isinstance(error, TimeoutError) else ""
            raise _prepare_error(error, operations, name, hint) from None
        return result

    return cast("_Method[P, T]", method)


def _require_await[AsyncMethod: Callable[..., Coroutine[Any, Any, Any]]](method: AsyncMethod) -> AsyncMethod:
    """Make a call of a method fail the test or the block, unless it is awaited."""

    @wraps(method)
    def call(self: AsyncKube32, *args: Any, **kwargs: Any) -> Coroutine[Any, Any, Any]:
        caller = sys._getframe(1)
        location = f"{caller.f_code.co_filename}:{caller.f_lineno}"
        return self._running.unawaited.track(partial(method, self, *args, **kwargs), method.__name__, location)

    inspect.markcoroutinefunction(call)  # unittest's `addAsyncCleanup` awaits no other kind of function.
    return cast("AsyncMethod", call)


def _build_async_method[**P, T](
    operation: Callable[Concatenate[ClusterOperations, P], Coroutine[Any, Any, T]],
) -> _Method[P, Coroutine[Any, Any, T]]:
    name = operation.__name__

    @_require_await
    @wraps(operation)
    async def method(self: AsyncKube32, *args: P.args, **kwargs: P.kwargs) -> T:
        __tracebackhide__ = True
        operations = self._running.operations
        try:
            result: T = _unwrap(await self._running.run_async(_run_operation(operations, name, args, kwargs)))
        except EXPECTED_ERRORS as error:
            raise _prepare_error(error, operations, name) from None
        return result

    return cast("_Method[P, Coroutine[Any, Any, T]]", method)


class _Handle:
    """The members that are the same in both handles, because they wait for nothing."""

    def __init__(self, running: RunningCluster) -> None:
        self._running = running

    def __repr__(self) -> str:
        closed = ", closed" if self.is_closed else ""
        return f"<cluster at {self.url}, {self.options.clock_mode} clock{closed}>"

    if not TYPE_CHECKING:  # Type checkers would accept every attribute.

        def __getattr__(self, name: str) -> NoReturn:
            __tracebackhide__ = True
            if name.startswith("_"):  # Tools probe for such names, and `copy` does so before `_running` is set.
                raise AttributeError(name)
            public = [known for known in dir(self) if not known.startswith("_")]
            # A name that only ends like a method, such as `fail_requests`, means something else.
            hint = suggest(name, [known for known in public if known[0] == name[:1]]) or f"; it has {', '.join(public)}"
            examples = format_examples(OVERVIEW, self._running.engine.store)
            raise AttributeError(f"the cluster has no attribute {name!r}{hint}{examples}")

    @property
    def url(self) -> str:
        """The URL of the API server. If its port serves both plain HTTP and TLS, this is the plain one."""
        return self._running.engine.url

    @property
    def port(self) -> int:
        """The port on which the API server listens."""
        return self._running.engine.port

    @property
    def kubeconfig(self) -> str:
        """Path of the kubeconfig: the configured file, or else a temporary one that `close` deletes."""
        return str(self._running.ensure_kubeconfig())  # The official client rejects a Path.

    @property
    def now(self) -> datetime:
        """The current time on the cluster's clock, in UTC."""
        return to_datetime(self._running.engine.clock.now())

    @property
    def options(self) -> ServeOptions:
        """The options with which the cluster was started. This property is provisional."""
        return self._running.engine.options

    @property
    def is_closed(self) -> bool:
        """Whether the cluster has been stopped."""
        return self._running.is_closed

    def copy(self, **fields: Unpack[OptionKeywords]) -> Cluster:
        """Return a `Cluster` that starts as a copy of this one. Keyword arguments override this cluster's options.

        The objects, logs, time and `run_locally` settings are copied when `with` or `async with` starts the new
        cluster. The copy has its own port and credentials, and keeps its objects in memory.

        Raises:
            OptionError: An option is invalid, or is one that a copy cannot change, such as `profile`.
        """
        __tracebackhide__ = True
        copy = Cluster(derive_copy_options(self.options, fields))
        copy._template = self._running
        return copy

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
            raise _prepare_error(error, self._running.operations) from None

    def _start_program(
        self, source: ProgramSource, args: Sequence[object], env: Mapping[str, str] | None, *, check: bool
    ) -> Program:
        __tracebackhide__ = True
        try:
            _check_command_line(source, args)
            program = None
            if isinstance(source, str | PathLike) and self._running.start_executable is not None:
                program = self._running.start_executable(source, args, env, check=check)
            if program is None:
                program = self._get_process_clock("start").start_program(source, args, env, check=check)
        except UsageError as error:
            raise _prepare_error(error, self._running.operations) from None
        self._running.programs.append(program)
        return Program(program)

    def _get_process_clock(self, method: str) -> ProcessClock:
        if process.installed is None or self.options.clock != "shared":
            raise UsageValueError(
                f"{method}() needs the shared clock, but this cluster's is {self.options.clock_mode}; put "
                f"`{process.SETTING}` in pytest's settings, and choose no other clock in a marker"
            )
        return process.installed


def _check_command_line(source: object, args: Sequence[object]) -> None:
    """Raise a TypeError that shows the right call if a command is written as for `subprocess`, in a list."""
    words = (source, *args)
    if callable(source) or not any(isinstance(word, list | tuple) for word in words):
        return  # A function can take a list as an argument.
    flat = [item for word in words for item in (word if isinstance(word, list | tuple) else [word])]
    if flat and flat[0] in (sys.executable, "python", "python3"):
        del flat[0]  # `start` chooses the interpreter of a script by itself.
    call = ", ".join(repr(fspath(word) if isinstance(word, PathLike) else word) for word in flat)
    raise UsageTypeError(
        f"start() takes each word of a command as an argument of its own, and no list; write start({call}), "
        "or unpack the list with *"
    )


class AsyncKube32(_Handle):
    """The awaitable handle of a cluster, which you get from `kube32.aio` or `async with Cluster()`.

    It has the properties and methods of `Kube32`. Await each method, except for `copy` and `real_time`. A call that is
    never awaited fails the test, or raises `RuntimeError` at the end of the cluster's block.
    """

    @_require_await
    async def close(self) -> None:
        """Stop the cluster and release its port. Repeated calls have no effect."""
        await self._running.close_async()

    @_require_await
    async def start(
        self, program: ProgramSource, *args: object, env: Mapping[str, str] | None = None, check: bool = True
    ) -> Program:
        """Start a program, like `Kube32.start`. Your other tasks do not run until it first waits."""
        __tracebackhide__ = True
        return self._start_program(program, args, env, check=check)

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


class Kube32(_Handle):
    """The blocking handle of a cluster, which you get from a fixture or from `with Cluster()`.

    The cluster runs in a background thread. Methods block until they complete, and you can call them from any thread.
    """

    @property
    def aio(self) -> AsyncKube32:
        """The same methods as coroutines, which do not block the caller's event loop."""
        return AsyncKube32(self._running)

    def close(self) -> None:
        """Stop the cluster and release its port. Repeated calls have no effect."""
        self._running.close()

    def start(
        self, program: ProgramSource, *args: object, env: Mapping[str, str] | None = None, check: bool = True
    ) -> Program:
        """Run a Python script or another executable in a new process, or a function in a thread.

        A script or function needs `kube32_clock = shared` in pytest's settings, and the call returns once it first
        waits. Any other executable runs in real time, and needs a fixture's cluster on the ticking or real clock.

        If the program raises an exception, or exits with a status other than 0, the test fails. The program is stopped
        when the test or fixture that started it ends, or when you call `stop()` on the result. For a process, `kill()`
        is a power cut.

        An integer that a function returns counts as its exit status. A crashed asyncio task fails the test too, unless
        the program retrieves its exception.

        Args:
            program: A function, a coroutine function, a path, or "-m", as in
                `start("-m", "kopf", "run", "handlers.py")`. A path is relative to the current directory, or to
                pytest's root directory. An executable can also be on PATH.
            args: The arguments of the function, or the rest of the command line.
            env: Variables that a process gets in addition to the test's.
            check: Whether an exit status, a signal or a task's unretrieved exception fails the test. An exception that
                ends a thread always does.

        Raises:
            TypeError: A process's command line, or a part of it, is in a list.
            ValueError: The cluster is on another clock, the program does not exist or cannot run, or a function
                is given `env`.
        """
        __tracebackhide__ = True
        return self._start_program(program, args, env, check=check)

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


def get_running_cluster(handle: Kube32 | AsyncKube32) -> RunningCluster:
    """Return what is behind a handle. This is for the simulator's own packages and tests."""
    return handle._running


class Cluster:
    """Starts a cluster without pytest, for the duration of a `with` or `async with` block.

    Pass options as keyword arguments, or as a `ServeOptions`, which is provisional. The defaults are those of `serve`,
    except that the port is a free one, and that your kubeconfig files are not written.

    The cluster runs in a background thread. `with` gives you a `Kube32`, and `async with` an `AsyncKube32`::

        async with Cluster(nodes=2) as cluster:
            await cluster.advance("330s")
            pods = await cluster.list("pods")

    Raises:
        OptionError: An option is unknown or invalid, or a file that it names is.
        OSError: A file cannot be accessed or the port cannot be bound.
        RuntimeError: pyfakefs is active.
        StoreError: The store cannot be opened or written.
    """

    def __init__(self, options: ServeOptions | None = None, **fields: Unpack[OptionKeywords]) -> None:
        self._options = Engine(options, **fields).options  # Building an engine checks the options, and starts nothing.
        self._template: RunningCluster | None = None
        self._running: RunningCluster | None = None

    if not TYPE_CHECKING:  # Type checkers would accept every attribute.

        def __getattr__(self, name: str) -> NoReturn:
            __tracebackhide__ = True
            raise AttributeError(
                f"Cluster has no attribute {name!r}; start it with `with Cluster() as cluster` or `async with`, and "
                "use the handle that you get"
            )

    def __enter__(self) -> Kube32:
        __tracebackhide__ = True
        running = self._prepare()
        try:
            running.run(running.start())
        except BaseException as error:
            running.close()
            _raise_start_error(error)
        return Kube32(running)

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        __tracebackhide__ = True
        if self._running is not None:
            self._running.close()
            _report_problems(self._running, error)

    async def __aenter__(self) -> AsyncKube32:
        __tracebackhide__ = True
        running = self._prepare()
        try:
            await running.run_async(running.start())
        except BaseException as error:
            await running.close_async()
            _raise_start_error(error)
        return AsyncKube32(running)

    async def __aexit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        __tracebackhide__ = True
        if self._running is not None:
            await self._running.close_async()
            _report_problems(self._running, error)

    def _prepare(self) -> RunningCluster:
        """Return a new cluster to start. Raise RuntimeError under pyfakefs, or if the previous one still runs."""
        __tracebackhide__ = True
        if is_pyfakefs_active():
            raise RuntimeError(PYFAKEFS_REFUSAL)
        if self._running is not None and not self._running.is_closed:
            raise RuntimeError("this Cluster is already running; create another one for a second cluster")
        engine = Engine(self._options)
        engine.template = None if self._template is None else self._template.engine
        self._running = RunningCluster(engine)
        return self._running


def _report_problems(running: RunningCluster, block_error: BaseException | None) -> None:
    """Raise what went wrong unnoticed in a block, unless that would replace the block's own error."""
    __tracebackhide__ = True
    if block_error is None:
        running.raise_background_errors()
    else:
        for problem in running.unawaited.pop_problems(is_final=True):
            block_error.add_note(problem)


def _raise_start_error(error: BaseException) -> NoReturn:
    """Raise an error of a cluster's start again, as one of the types that `Cluster` documents."""
    __tracebackhide__ = True
    if isinstance(error, CommandError):  # An option names a file that is not usable, such as a foreign kubeconfig.
        raise OptionError(*error.args) from None
    if isinstance(error, EXPECTED_ERRORS):
        raise to_public_error(error) from None
    raise error
