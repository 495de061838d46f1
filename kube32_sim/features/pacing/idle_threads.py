"""Recognize the threads that libraries keep for later jobs. Without a job, such a thread is no program to wait for.

No library has a public way to tell, so this reads the threads' stacks. A thread that is not recognized counts as busy.
"""

import asyncio
import sys
import threading
from collections.abc import Sequence
from traceback import walk_stack
from types import FrameType

_EXECUTOR = "concurrent.futures.thread"  # for `asyncio.to_thread` and `getaddrinfo`
_THREAD_POOL = "multiprocessing.pool"  # for the official client's `async_req=True`
_ANYIO = "anyio._backends._asyncio"  # for kr8s and httpx
_WAITING_MODULES = {"threading", "queue", "selectors", "multiprocessing.connection", "multiprocessing.queues"}
_KR8S_THREAD = "Kr8sSyncRunnerThread"  # runs the event loop behind the blocking API of kr8s


def is_idle_helper(thread: threading.Thread) -> bool:
    """Return whether a thread is a library's helper that runs no job. One that is about to wake for a job is idle."""
    top = sys._current_frames().get(thread.ident or 0)
    frames = [frame for frame, _ in walk_stack(top)] if top else []
    modules = set(map(_get_module, frames)) - _WAITING_MODULES
    if _EXECUTOR in modules:
        # During a job, the stack has two of the pool's `run` methods. With only one, the thread is delivering the
        # result, which can wake the job's caller before the thread is back in its loop.
        calls = [frame.f_code.co_name for frame in frames if _get_module(frame) == _EXECUTOR]
        return calls in (["_worker"], ["run", "_worker"])
    if modules == {_THREAD_POOL}:
        # The threads that manage this pool have its unfinished jobs in the variable `cache`.
        return not any(frame.f_locals.get("cache") for frame in frames)
    return modules == {_ANYIO} or (thread.name == _KR8S_THREAD and _runs_only_main_task(frames))


def get_resource_tracker_pid() -> int | None:
    """Return the ID of the child process that multiprocessing starts for its locks, even for a pool of threads."""
    tracker = getattr(sys.modules.get("multiprocessing.resource_tracker"), "_resource_tracker", None)
    return getattr(tracker, "_pid", None)


def _get_module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _runs_only_main_task(frames: Sequence[FrameType]) -> bool:
    loops = [frame.f_locals.get("self") for frame in frames if frame.f_code.co_name == "run_forever"]
    return any(isinstance(loop, asyncio.AbstractEventLoop) and len(asyncio.all_tasks(loop)) == 1 for loop in loops)
