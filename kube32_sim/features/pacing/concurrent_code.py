"""Find the threads, tasks and child processes that run beside the code that uses a cluster."""

import asyncio
import re
import sys
import threading
from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from kube32_sim.apimachinery.util.threads import get_thread_name, list_threads
from kube32_sim.features.pacing.processes import list_children, read_process_name

Code = threading.Thread | asyncio.Task[Any] | int
"""A thread, a task, or the ID of a child process."""

CALLER_TASKS: ContextVar[frozenset[asyncio.Task[Any]]] = ContextVar("caller_tasks", default=frozenset())
"""The other tasks in the event loop that awaits the current operation."""

BLOCKED_TASKS: ContextVar[frozenset[asyncio.Task[Any]]] = ContextVar("blocked_tasks", default=frozenset())
"""The other tasks in the event loop that the current operation blocks."""

BLOCKING_METHOD: ContextVar[str | None] = ContextVar("blocking_method", default=None)
"""The name of the current operation, if its caller blocks an event loop that has other tasks."""

_RUNNER_MODULES = ("anyio._backends", "ipykernel")  # Their tasks only run a test or a notebook's cell.


def list_other_tasks() -> frozenset[asyncio.Task[Any]]:
    """Return the tasks in this thread's event loop, if it has one, other than the current task and its runner."""
    with suppress(RuntimeError):  # The thread has no event loop.
        return frozenset(_exclude_tasks(asyncio.all_tasks() - {asyncio.current_task()}, _RUNNER_MODULES))
    return frozenset()


def _exclude_tasks(tasks: Iterable[asyncio.Task[Any]], modules: Iterable[str]) -> set[asyncio.Task[Any]]:
    """Return the tasks whose functions are not defined in any module whose name begins like one of `modules`."""
    files = filter(None, (getattr(sys.modules.get(name), "__file__", None) for name in modules))
    prefixes = tuple(file.removesuffix(".py").removesuffix("__init__") for file in files)
    functions = {task: getattr(task.get_coro(), "cr_code", None) for task in tasks}
    return {
        task for task, function in functions.items() if not (function and function.co_filename.startswith(prefixes))
    }


def describe_code(code: Code) -> str:
    if isinstance(code, threading.Thread):
        return f"thread {get_thread_name(code)!r}"
    return f"process {code}" if isinstance(code, int) else f"task {code.get_name()!r}"


def describe_without_number(code: Code) -> str:
    """Name code without its serial number or process ID, so that pytest can group the warnings of several tests."""
    if isinstance(code, int):
        return f"process {read_process_name(code)!r}"
    if isinstance(code, threading.Thread):
        name = re.sub(r"^(Thread\w*)-\d+", r"\1", get_thread_name(code))
        return f"thread {name!r}"
    name = re.sub(r"^Task-\d+$", getattr(code.get_coro(), "__name__", "Task"), code.get_name())
    return f"task {name!r}"


def describe_blocking_call(method: str) -> str:
    return (
        f"{method}() blocked this thread's event loop, so its other tasks could not run; "
        f"use `await kube32.aio.{method}(...)`"
    )


def has_concurrent_code(old_threads: set[threading.Thread]) -> bool:
    """Return whether a task, a child process or a thread other than `old_threads` runs beside the waiting code."""
    return bool(CALLER_TASKS.get() or list_threads() - old_threads or list_children())
