"""Find the threads, tasks and child processes that run beside the code that uses a cluster."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from collections.abc import Iterable
from contextvars import ContextVar
from queue import SimpleQueue
from types import FrameType
from typing import Any

from kube32_sim.apimachinery.util.unmocked import unmocked_os
from kube32_sim.storage.gc_pause import pause_gc

THREAD_NAME = "kube32-sim"

Code = threading.Thread | asyncio.Task[Any] | int
"""A thread, a task or the ID of a child process."""

CALLER_TASKS: ContextVar[frozenset[asyncio.Task[Any]]] = ContextVar("caller_tasks", default=frozenset())
"""The other tasks in the event loop that awaits the current operation."""

BLOCKING_METHOD: ContextVar[str | None] = ContextVar("blocking_method", default=None)
"""The name of the current operation, if its caller blocks an event loop that has other tasks."""

_OWN_THREADS = (THREAD_NAME, "sqlite")
_RUNNER_MODULES = ("anyio._backends.", "ipykernel.")  # Their tasks only run a test or a notebook's cell.
_OWN_MODULES = ("kube32_sim.", "kube32_controllers.", "aiohttp.web")
_POOL_MODULE = "concurrent.futures.thread"
_SLEEP_ARGUMENTS = {("threading", "wait"): "timeout", ("asyncio.tasks", "sleep"): "delay"}  # by module and function
_SOCKET_MODULES = ("socket", "ssl", "httpcore._backends.sync", "aiohttp.streams", "asyncio.streams")


def list_other_tasks() -> frozenset[asyncio.Task[Any]]:
    """Return the tasks in this thread's event loop, if it has one, other than the current task and its runner."""
    try:
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
    except RuntimeError:
        return frozenset()
    return frozenset(task for task in tasks if not _get_task_module(task).startswith(_RUNNER_MODULES))


def list_tasks_beside_cluster() -> set[asyncio.Task[Any]]:
    """Return the user's other tasks in the cluster's event loop, which `async with Cluster()` shares with them."""
    if threading.current_thread().name == THREAD_NAME:
        return set()
    return {task for task in list_other_tasks() if not _get_task_module(task).startswith(_OWN_MODULES)}


def _get_module(frame: FrameType | None) -> str:
    return "" if frame is None else str(frame.f_globals.get("__name__"))


def _get_task_module(task: asyncio.Task[Any]) -> str:
    return _get_module(getattr(task.get_coro(), "cr_frame", None))


def _find_innermost_frame(code: Code) -> FrameType | None:
    """Return where a thread or task is running or waiting. That is unknown for a process."""
    if isinstance(code, int):
        return None
    if isinstance(code, threading.Thread):
        # Python 3.11 can deadlock if it collects garbage while it lists the frames.
        with pause_gc():
            return sys._current_frames().get(code.ident or 0)
    coroutine: Any = code.get_coro()
    while hasattr(getattr(coroutine, "cr_await", None), "cr_frame"):
        coroutine = coroutine.cr_await
    return getattr(coroutine, "cr_frame", None)


def may_be_reading_watch(code: Code) -> bool:
    """Return whether code is known to wait for a response, as opposed to sleeping."""
    return _get_module(_find_innermost_frame(code)) in _SOCKET_MODULES


def get_sleep_duration(code: Code) -> float:
    """Return the seconds that were passed to the `Event.wait` or `asyncio.sleep` in which code is waiting, or 0."""
    frame = _find_innermost_frame(code)
    argument = None if frame is None else _SLEEP_ARGUMENTS.get((_get_module(frame), frame.f_code.co_name))
    return float(frame.f_locals.get(argument) or 0) if frame and argument else 0.0


def classify_pool_workers() -> tuple[set[threading.Thread], set[threading.Thread]]:
    """Return the busy and the idle workers of the user's thread pools."""
    busy: set[threading.Thread] = set()
    idle: set[threading.Thread] = set()
    for thread in _list_threads(set()):
        if getattr(getattr(thread, "_target", None), "__module__", None) == _POOL_MODULE:
            # A worker that has just been given a function may not have woken up yet.
            has_work = any(isinstance(each, SimpleQueue) and each.qsize() for each in getattr(thread, "_args", ()))
            is_running = _get_module(_find_innermost_frame(thread)) != _POOL_MODULE
            (busy if has_work or is_running else idle).add(thread)
    return busy, idle


def describe_blocking_call(method: str) -> str:
    return (
        f"{method}() blocked this thread's event loop, so its other tasks could not run; "
        f"use `await kube32.aio.{method}(...)`"
    )


def has_concurrent_code(old_threads: set[threading.Thread]) -> bool:
    """Return whether a task, a child process or a thread other than `old_threads` runs beside the waiting code."""
    return bool(CALLER_TASKS.get() or _list_threads(old_threads) or _list_children(set()))


class CodeAtStart:
    """The threads and child processes that were running before a cluster started."""

    def __init__(self) -> None:
        self.threads = set(threading.enumerate())
        # On other systems, the check would slow down the start of every cluster, so all children count as new.
        self.children = _list_children(set()) if sys.platform == "linux" else set()

    def list_newer_code(self) -> set[Code]:
        """Return the tasks beside the waiting code, and the threads and child processes that were started since."""
        return {*CALLER_TASKS.get(), *_list_threads(self.threads), *_list_children(self.children)}


def _list_threads(ignored: set[threading.Thread]) -> list[threading.Thread]:
    threads = set(threading.enumerate()) - ignored - {threading.main_thread()}
    # A pool names its threads after itself, with a number after an underscore.
    return [thread for thread in threads if thread.name.partition("_")[0] not in _OWN_THREADS]


def _list_children(ignored: set[int]) -> set[int]:
    if sys.platform != "linux":  # Windows has no `os.waitid`, and macOS has it only from Python 3.13.
        import psutil

        return {child.pid for child in psutil.Process().children()} - ignored
    return set(filter(_has_child_process, _list_pids())) - ignored if _has_child_process() else set()


def _list_pids() -> Iterable[int]:
    """Return the IDs of all processes on Linux. If /proc cannot be read, return 0, which stands for any process."""
    try:
        return [int(name) for name in unmocked_os.listdir("/proc") if name.isdigit()]
    except OSError:
        return [0]


def _has_child_process(pid: int = 0) -> bool:
    """Return whether this process has a child with that ID, or any child if it is 0. This works only on Linux."""
    if sys.platform != "linux":
        raise NotImplementedError
    try:
        # WNOWAIT leaves the exit code to its owner.
        os.waitid(os.P_PID if pid else os.P_ALL, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
