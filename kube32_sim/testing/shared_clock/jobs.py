"""Make a thread of a `ThreadPoolExecutor` belong to the program that has submitted its job.

A pool at module level outlives the program that has started its threads. This module uses private names: those of a
pool's work items and threads, and the hook with which Python waits for those threads at its exit.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from concurrent.futures import Future
from concurrent.futures import thread as pools
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from kube32_sim.testing.shared_clock.stdlib import Original, patch_method
from kube32_sim.testing.shared_clock.threads import ProgramStopped, ThreadTable, TrackedThread

_POOL_THREADS = vars(pools)["_threads_queues"]
_is_cancelling = ContextVar("is_cancelling", default=False)


def is_pool_worker(tracked: TrackedThread) -> bool:
    return tracked.thread in _POOL_THREADS


def remove_from_pool(tracked: TrackedThread) -> None:
    """Let the pool of a thread that will never run again start another in its place."""
    match vars(tracked.thread).get("_args"):
        case (get_pool, *_) if is_pool_worker(tracked) and (pool := get_pool()):
            pool._threads = pool._threads - {tracked.thread}  # `shutdown` may be iterating over the old set.


def cancel_jobs(jobs: Iterable[Future[Any]]) -> None:
    """Cancel jobs that have not started. Their callbacks run in the calling thread, and cannot submit new ones."""
    with _is_cancelling.set(True):
        for job in jobs:
            job.cancel()


def track_jobs(table: ThreadTable) -> None:
    """Record who submits each job, for the rest of the process."""
    patch_method(table, vars(pools)["_WorkItem"], "__init__", _create_job)
    patch_method(table, vars(pools)["_WorkItem"], "run", _run_job)

    def abandon_jobs() -> None:
        """Keep Python from waiting for a program's job that could not be stopped, or that a spared thread submitted."""
        for tracked in table.read_waits():
            if tracked.program and is_pool_worker(tracked):
                vars(tracked.thread)["join"] = lambda timeout=None: None

    vars(threading)["_register_atexit"](abandon_jobs)  # Python calls this before the older hook of the pools.


def _create_job(submitter: TrackedThread, original: Original, job: Any, *args: Any, **named: Any) -> None:
    if _is_cancelling.get():
        raise RuntimeError("cannot schedule new futures, because the program has been stopped")
    original(job, *args, **named)
    if program := submitter.program:
        job.kube32_program = program
        program.jobs.add(job.future)
        job.future.add_done_callback(program.jobs.discard)


def _run_job(worker: TrackedThread, original: Original, job: Any, *args: Any) -> None:
    worker.interruption = None  # It was meant for the previous job.
    worker.program = getattr(job, "kube32_program", None)
    worker.is_in_job = True
    try:
        # A callback that reads the result of a stopped job raises this again, which would end the pool's thread.
        with suppress(ProgramStopped):
            original(job, *args)
    finally:
        worker.is_in_job = False
