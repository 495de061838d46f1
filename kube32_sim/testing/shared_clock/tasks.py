"""Find the asyncio tasks of a program that have raised an exception which nothing has retrieved.

asyncio only logs such an exception, once the task is collected. This module reads two private attributes of a task,
`_exception` and `_log_traceback`, because asking for the exception would retrieve it.

The futures of functions such as `gather` and `run_in_executor` count as tasks. A crashed callback is reported at
once, like a dropped task, because its exception cannot be retrieved.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import sys
from asyncio import AbstractEventLoop, BaseEventLoop, CancelledError, Future, Task, _get_running_loop
from collections.abc import Callable
from functools import partial, wraps
from typing import Any
from weakref import WeakKeyDictionary, ref

from kube32_sim.testing import patches
from kube32_sim.testing.shared_clock.failures import describe_failure
from kube32_sim.testing.shared_clock.threads import ProgramStopped

_CRASHES = "kube32_crashes"  # the attribute of a crashed task that holds its program's `TaskCrashes`
_REMEDY = "hint: if the program would retrieve the exception later, pass check=False to start()"


class TaskCrashes:
    """The crashed tasks of one program. It keeps none of them alive.

    Args:
        on_loss: Is called when the program has dropped a crashed task, whose exception it can then never retrieve.
        on_retrieval: Is called when a thread has retrieved the exception of `run_coroutine_threadsafe`.
        check: Whether crashed tasks count. A crashed callback always does.

    Attributes:
        is_recording: Whether further crashes count. Those that result from a stop do not.
    """

    def __init__(
        self, on_loss: Callable[[], None], on_retrieval: Callable[[], None] = lambda: None, *, check: bool
    ) -> None:
        self._checks_tasks = check
        self.is_recording = True
        self.on_retrieval = on_retrieval
        self._on_loss = on_loss
        self._crashed: WeakKeyDictionary[_Watched, str] = WeakKeyDictionary()  # with the texts that were asked for
        self._lost: str | None = None

    def describe_first(self) -> str | None:
        """Return the traceback of a dropped task, or else of the first whose exception is still unretrieved."""
        if self._lost is not None:
            return self._lost
        for task in self._list_crashed():
            if task._log_traceback:
                self._crashed[task] = description = self._crashed.get(task) or _describe_task(task)
                return description
            self._crashed.pop(task, None)
        return None

    def _list_crashed(self) -> list[_Watched]:
        # Iterating over the dictionary itself would fail if another thread added a task.
        return [task for reference in self._crashed.keyrefs() if (task := reference()) is not None]

    def note_end(self, task: _Watched) -> None:
        if self._checks_tasks and task._log_traceback and self._is_crash(task._exception):
            self._crashed[task] = ""
            setattr(task, _CRASHES, self)

    def note_logged_error(self, loop: AbstractEventLoop, context: dict[str, Any]) -> None:
        """Judge what a loop of the program passes to its exception handler, other than the loss of a watched task."""
        error = context.get("exception")
        if "transport" in context:  # `start_server` retrieves the exception of a connection's task only to log it.
            for task in self._list_crashed():
                if task._exception is error:
                    self.note_loss(task)
        elif isinstance(error, BaseException) and self._is_crash(error):
            if "handle" in context:
                self._lose(loop, f"a callback of its event loop crashed:\n{describe_failure(error)}")
            elif isinstance(unwatched := context.get("future"), Task):  # `asyncio.Task(...)` bypasses `create_task`.
                self.note_loss(unwatched)

    def note_loss(self, task: _Watched) -> None:
        if self._checks_tasks and self._lost is None:
            self._lose(task.get_loop(), _describe_task(task))

    def _lose(self, loop: AbstractEventLoop, description: str) -> None:
        if self._lost is None:
            self._lost = description
            # The garbage collector may have interrupted code that holds a lock, so do no more from here.
            if _get_running_loop() is loop:
                loop.call_soon(self._on_loss)

    def _is_crash(self, error: BaseException | None) -> bool:
        # The event loop passes these exceptions on to its caller.
        is_exit = isinstance(error, SystemExit | KeyboardInterrupt | ProgramStopped)
        is_cancelled = isinstance(error, CancelledError)  # `gather` stores that of a task as an exception.
        return self.is_recording and not is_exit and not is_cancelled


class _ThreadsafeFuture(concurrent.futures.Future[Any]):
    """A result of `run_coroutine_threadsafe` that knows, as a task does, whether its exception has been retrieved."""

    _loop: AbstractEventLoop
    _is_retrieved = False

    @classmethod
    def watch(cls, future: concurrent.futures.Future[Any], loop: AbstractEventLoop, crashes: TaskCrashes) -> None:
        future.__class__ = cls  # The loop already has this very object, so it cannot be replaced with another.
        assert isinstance(future, cls)
        future._loop = loop
        future.add_done_callback(crashes.note_end)  # type: ignore[arg-type]

    @property
    def _log_traceback(self) -> bool:
        return self._exception is not None and not self._is_retrieved

    def get_loop(self) -> AbstractEventLoop:
        return self._loop

    def exception(self, timeout: float | None = None) -> BaseException | None:
        error = super().exception(timeout)
        self._is_retrieved = True
        if crashes := getattr(self, _CRASHES, None):
            crashes.on_retrieval()
        return error

    def result(self, timeout: float | None = None) -> Any:
        self.exception(timeout)
        return super().result()

    if sys.version_info >= (3, 15):

        def _get_snapshot(self) -> object:
            """Return the outcome to `wrap_future`, which calls this instead of `exception`."""
            if self.done() and not self.cancelled():
                self.exception()
            return super()._get_snapshot()  # type: ignore[misc]

    def __del__(self) -> None:
        if self._log_traceback and (crashes := getattr(self, _CRASHES, None)):
            crashes.note_loss(self)


_Watched = Future[Any] | _ThreadsafeFuture


def _describe_task(task: _Watched) -> str:
    assert task._exception is not None
    traceback = describe_failure(task._exception)
    return f"one of its tasks crashed, and nothing retrieved the exception:\n{traceback}\n{_REMEDY}"


def watch_tasks(find_crashes: Callable[[], TaskCrashes | None]) -> None:
    """Watch tasks for the rest of the process. `find_crashes` returns the record of the calling thread's program."""
    submit, handle_exception = asyncio.run_coroutine_threadsafe, BaseEventLoop.call_exception_handler

    def watch_task(function: Callable[..., Future[Any]]) -> Callable[..., Future[Any]]:
        @wraps(function)
        def create_and_watch(*args: Any, **named: Any) -> Future[Any]:
            task = function(*args, **named)
            if (crashes := find_crashes()) and isinstance(task, Future):
                task.add_done_callback(crashes.note_end)
                task.cancel = partial(_cancel_unless_done, ref(task))  # type: ignore[method-assign]
            return task

        return create_and_watch

    def watch_result(function: Callable[..., Future[Any]]) -> Callable[..., Future[Any]]:
        """Watch the result of a function that retrieves a task's exception even if nothing awaits that result."""

        @wraps(function)
        def call_and_watch(*awaitables: Any, **named: Any) -> Future[Any]:
            future = function(*awaitables, **named)
            if awaitables and (crashes := find_crashes()):
                future.add_done_callback(crashes.note_end)
                # `gather` retrieves these only once all are done, and a script's stop may come first.
                for child in future._children if named.get("return_exceptions") else ():  # type: ignore[attr-defined]
                    child.add_done_callback(lambda done: done.cancelled() or done.exception())
            return future

        return call_and_watch

    @wraps(submit)
    def submit_and_watch(coro: Any, loop: AbstractEventLoop) -> concurrent.futures.Future[Any]:
        future = submit(coro, loop)
        if crashes := find_crashes():
            _ThreadsafeFuture.watch(future, loop, crashes)
        return future

    @wraps(handle_exception)
    def note_and_handle(loop: BaseEventLoop, context: dict[str, Any]) -> None:
        task = context.get("future")
        if crashes := getattr(task, _CRASHES, None):
            crashes.note_loss(task)
        # The garbage collector also reports the tasks of other loops here, which may not be the program's.
        elif _get_running_loop() is loop and (crashes := find_crashes()):
            crashes.note_logged_error(loop, context)
        handle_exception(loop, context)

    patches.replace(asyncio, "gather", watch_result(asyncio.gather))
    patches.replace(asyncio, "shield", watch_result(asyncio.shield))
    patches.replace(asyncio, "run_coroutine_threadsafe", submit_and_watch)
    patches.decorate(BaseEventLoop, "create_task", watch_task)
    patches.decorate(BaseEventLoop, "run_in_executor", watch_task)
    patches.replace(BaseEventLoop, "call_exception_handler", note_and_handle)


def _cancel_unless_done(reference: ref[Future[Any]], *args: Any, **named: Any) -> bool:
    """Stand in for `cancel`, which would mark a crash as retrieved. Many programs cancel all tasks as they end."""
    task = reference()
    return task is not None and not task.done() and type(task).cancel(task, *args, **named)
