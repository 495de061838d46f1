"""Find the threads, tasks and child processes that run beside the code that uses a cluster."""

from __future__ import annotations

import asyncio
import gc
import re
import sys
import threading
from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from kube32_sim.features.pacing.processes import list_children

THREAD_NAME = "kube32-sim"

Code = threading.Thread | asyncio.Task[Any] | Future[Any] | int
"""A thread, a task, the future of a function that a pool runs, or the ID of a child process."""

CALLER: ContextVar[asyncio.Task[Any] | None] = ContextVar("caller", default=None)
"""The task that awaits the current operation, if that runs in another event loop."""

CALLER_TASKS: ContextVar[frozenset[asyncio.Task[Any]]] = ContextVar("caller_tasks", default=frozenset())
"""The other tasks in the event loop that awaits the current operation."""

BLOCKING_METHOD: ContextVar[str | None] = ContextVar("blocking_method", default=None)
"""The name of the current operation, if its caller blocks an event loop that has other tasks."""

OWN_THREADS = (THREAD_NAME, "sqlite")
_RUNNER_MODULES = ("anyio._backends", "ipykernel")  # Their tasks only run a test or a notebook's cell.
_OWN_MODULES = ("kube32_sim", "kube32_controllers", "aiohttp.web")
_POOL_WORKER = re.compile(r".*_\d+|AnyIO worker thread")  # `concurrent.futures` adds a number to its pool's name.


def list_other_tasks() -> frozenset[asyncio.Task[Any]]:
    """Return the tasks in this thread's event loop, if it has one, other than the current task and its runner."""
    with suppress(RuntimeError):  # The thread has no event loop.
        return frozenset(_exclude_tasks(asyncio.all_tasks() - {asyncio.current_task()}, _RUNNER_MODULES))
    return frozenset()


def list_tasks_beside_cluster() -> set[asyncio.Task[Any]]:
    """Return the user's other tasks in the cluster's event loop, which `async with Cluster()` shares with them."""
    if threading.current_thread().name == THREAD_NAME:
        return set()
    return _exclude_tasks(list_other_tasks(), _OWN_MODULES)


def _exclude_tasks(tasks: Iterable[asyncio.Task[Any]], modules: Iterable[str]) -> set[asyncio.Task[Any]]:
    """Return the tasks whose functions are not defined in any module whose name begins like one of `modules`."""
    files = filter(None, (getattr(sys.modules.get(name), "__file__", None) for name in modules))
    prefixes = tuple(file.removesuffix(".py").removesuffix("__init__") for file in files)
    functions = {task: getattr(task.get_coro(), "cr_code", None) for task in tasks}
    return {
        task for task, function in functions.items() if not (function and function.co_filename.startswith(prefixes))
    }


def is_pool_worker(thread: threading.Thread) -> bool:
    return _POOL_WORKER.fullmatch(thread.name) is not None


def list_pool_functions() -> set[Code]:
    """Return the futures of the functions that pools are running. If there is any pool, this scans the whole heap."""
    # A worker outlives its functions, and only their futures show whether it is running one.
    referrers = gc.get_referrers(Future) if any(map(is_pool_worker, list_threads())) else []
    size = len(vars(Future()))  # A future with fewer attributes is still being initialized by another thread.
    return {each for each in referrers if type(each) is Future and len(vars(each)) >= size and each.running()}


def is_running(code: Code) -> bool:
    if isinstance(code, int):
        return code in list_children()
    return code in threading.enumerate() if isinstance(code, threading.Thread) else not code.done()


def describe_code(code: Code) -> str:
    if isinstance(code, threading.Thread):
        return f"thread {code.name!r}"
    if isinstance(code, asyncio.Task):
        return f"task {code.get_name()!r}"
    return f"process {code}" if isinstance(code, int) else "a function in a pool"


def describe_blocking_call(method: str) -> str:
    return (
        f"{method}() blocked this thread's event loop, so its other tasks could not run; "
        f"use `await kube32.aio.{method}(...)`"
    )


def has_concurrent_code(old_threads: set[threading.Thread]) -> bool:
    """Return whether a task, a child process or a thread other than `old_threads` runs beside the waiting code."""
    return bool(CALLER_TASKS.get() or list_threads() - old_threads or list_children())


def list_threads() -> set[threading.Thread]:
    """Return the threads other than the main thread and the simulator's own."""
    threads = set(threading.enumerate()) - {threading.main_thread()}
    return {thread for thread in threads if thread.name.partition("_")[0] not in OWN_THREADS}
