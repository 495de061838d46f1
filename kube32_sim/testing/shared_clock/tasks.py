"""Find the asyncio tasks of a program that have raised an exception which nothing has retrieved.

asyncio only logs such an exception, once the task is collected. This module reads two private attributes of a task,
`_exception` and `_log_traceback`, because asking for the exception would retrieve it.
"""

from __future__ import annotations

import asyncio
from asyncio import BaseEventLoop, CancelledError, Future, Task, _get_running_loop
from collections.abc import Callable
from functools import partial, wraps
from typing import Any
from weakref import WeakKeyDictionary, ref

from kube32_sim.testing import patches
from kube32_sim.testing.shared_clock.failures import describe_failure
from kube32_sim.testing.shared_clock.threads import ProgramStopped

_CRASHES = "kube32_crashes"  # the attribute of a crashed task that holds its program's `TaskCrashes`


class TaskCrashes:
    """The crashed tasks of one program. It keeps none of them alive.

    Args:
        on_loss: Is called when the program has dropped a crashed task, whose exception it can then never retrieve.

    Attributes:
        is_recording: Whether further crashes count. Those that result from a stop do not.
    """

    def __init__(self, on_loss: Callable[[], None]) -> None:
        self.is_recording = True
        self._on_loss = on_loss
        self._crashed: WeakKeyDictionary[Future[Any], str] = WeakKeyDictionary()  # with the texts that were asked for
        self._lost: str | None = None

    def describe_first(self) -> str | None:
        """Return the traceback of a dropped task, or else of the first whose exception is still unretrieved."""
        if self._lost is not None:
            return self._lost
        for task in filter(None, (reference() for reference in self._crashed.keyrefs())):
            if task._log_traceback:
                self._crashed[task] = self._crashed.get(task) or _describe_task(task)
                return self._crashed[task]
            self._crashed.pop(task, None)
        return None

    def note_end(self, task: Future[Any]) -> None:
        # The event loop passes these exceptions on to its caller.
        is_exit = isinstance(task._exception, SystemExit | KeyboardInterrupt | ProgramStopped)
        is_cancelled = isinstance(task._exception, CancelledError)  # `gather` stores that of a task as an exception.
        if self.is_recording and task._log_traceback and not is_exit and not is_cancelled:
            self._crashed[task] = ""
            setattr(task, _CRASHES, self)

    def note_unhandled(self, error: object) -> None:
        for task in filter(None, (reference() for reference in self._crashed.keyrefs())):
            if task._exception is error:
                self.note_loss(task)

    def note_loss(self, task: Future[Any]) -> None:
        if self._lost is None:
            self._lost = _describe_task(task)
            # The garbage collector may have interrupted code that holds a lock, so do no more from here.
            if _get_running_loop() is task.get_loop():
                task.get_loop().call_soon(self._on_loss)


def _describe_task(task: Future[Any]) -> str:
    assert task._exception is not None
    return f"one of its tasks crashed, and nothing retrieved the exception:\n{describe_failure(task._exception)}"


def watch_tasks(find_crashes: Callable[[], TaskCrashes | None]) -> None:
    """Watch tasks for the rest of the process. `find_crashes` returns the record of the calling thread's program."""
    create_task, handle_exception = BaseEventLoop.create_task, BaseEventLoop.call_exception_handler

    @wraps(create_task)
    def create_and_watch(loop: BaseEventLoop, *args: Any, **named: Any) -> Task[Any]:
        task: Task[Any] = create_task(loop, *args, **named)
        if (crashes := find_crashes()) and isinstance(task, Task):
            task.add_done_callback(crashes.note_end)
            task.cancel = partial(_cancel_unless_done, ref(task))  # type: ignore[method-assign]
        return task

    def watch_result(function: Callable[..., Future[Any]]) -> Callable[..., Future[Any]]:
        """Watch the result of a function that retrieves a task's exception even if nothing awaits that result."""

        @wraps(function)
        def call_and_watch(*awaitables: Any, **named: Any) -> Future[Any]:
            future = function(*awaitables, **named)
            if awaitables and (crashes := find_crashes()):
                future.add_done_callback(crashes.note_end)
            return future

        return call_and_watch

    @wraps(handle_exception)
    def note_and_handle(loop: BaseEventLoop, context: dict[str, Any]) -> None:
        task = context.get("future")
        if crashes := getattr(task, _CRASHES, None):
            crashes.note_loss(task)
        elif "transport" in context and (crashes := find_crashes()):
            # `start_server` retrieves the exception of a connection's task only to log it.
            crashes.note_unhandled(context.get("exception"))
        handle_exception(loop, context)

    patches.replace(asyncio, "gather", watch_result(asyncio.gather))
    patches.replace(asyncio, "shield", watch_result(asyncio.shield))
    patches.replace(BaseEventLoop, "create_task", create_and_watch)
    patches.replace(BaseEventLoop, "call_exception_handler", note_and_handle)


def _cancel_unless_done(reference: ref[Task[Any]], *args: Any, **named: Any) -> bool:
    """Stand in for `cancel`, which would mark a crash as retrieved. Many programs cancel all tasks as they end."""
    task = reference()
    return task is not None and not task.done() and type(task).cancel(task, *args, **named)
