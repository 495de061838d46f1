"""Fork a process for each run, end the runs that hang, and leave nothing behind."""

from __future__ import annotations

import os
import shutil
import signal
import sys
import tempfile
import traceback
import warnings
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe, wait
from typing import NamedTuple, NoReturn

import pytest

from kube32_sim.testing.exploration.child import ChildRun, RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.outcome import Failure, Outcome
from kube32_sim.testing.exploration.processes import ProcessTree, Stopwatch

POLL_INTERVAL = 0.1  # seconds
REPORT_TIMEOUT = 3.0  # seconds for a hung run to describe itself, which it cannot do while it holds the GIL


class _Job(NamedTuple):
    plan: RunPlan
    limit: float
    on_result: Callable[[RunResult], None]


class _Run:
    """A forked process that runs a job."""

    def __init__(self, job: _Job, pid: int, connection: Connection, directory: str) -> None:
        self.job = job
        self.connection = connection
        self._pid = pid
        self._directory = directory
        self._tree = ProcessTree(pid)
        self.stopwatch = Stopwatch(self._tree)
        self._limit = job.limit
        self._is_overdue = False
        self._has_exited = False

    def poll(self) -> RunResult | None:
        """Return the result if the run is over."""
        try:
            message = self.connection.recv() if self.connection.poll() else None
        except (EOFError, OSError):
            message = None
        if isinstance(message, RunResult):
            return message
        self._limit += message or 0.0
        pid, status = os.waitpid(self._pid, os.WNOHANG)
        if pid:
            self._has_exited = True
            return self._build_result(Failure("error", f"the process exited with {os.waitstatus_to_exitcode(status)}"))
        if self.stopwatch.elapsed < self._limit:
            return None
        if not self._is_overdue:
            self._is_overdue = True
            with suppress(OSError):
                self.connection.send(None)
        if self.stopwatch.elapsed < self._limit + REPORT_TIMEOUT:
            return None
        return self._build_result(Failure("hang", ""))

    def _build_result(self, failure: Failure) -> RunResult:
        # Nothing is known about the run, but it differed from the one without faults, so it did get its fault.
        return RunResult(Outcome(failure=failure, fault_step=0))

    def kill(self) -> None:
        self._tree.kill()
        if not self._has_exited:
            os.kill(self._pid, signal.SIGKILL)  # It may not lead its process group yet.
            self._has_exited = True  # After Ctrl-C, this method is called again.
            os.waitpid(self._pid, 0)
        self.connection.close()
        shutil.rmtree(self._directory, ignore_errors=True)


class RunPool:
    """Runs one test with different plans, up to `size` at a time."""

    def __init__(self, item: pytest.Function, size: int, cpus: int) -> None:
        self._item = item
        self._size = size
        self._cpus = cpus
        self._queue: deque[_Job] = deque()
        self._runs: list[_Run] = []

    def submit(
        self, plan: RunPlan, limit: float, on_result: Callable[[RunResult], None], *, is_urgent: bool = False
    ) -> None:
        """Queue a run that is ended after `limit` seconds. `on_result` may submit further runs."""
        (self._queue.appendleft if is_urgent else self._queue.append)(_Job(plan, limit, on_result))

    def cancel_queued(self) -> None:
        self._queue.clear()

    def run_one(self, plan: RunPlan, limit: float) -> RunResult:
        results: list[RunResult] = []
        self.submit(plan, limit, results.append)
        self.drain()
        return results[0]

    def drain(self, on_poll: Callable[[], None] = lambda: None) -> None:
        """Run all jobs. If this is interrupted, no run is left."""
        try:
            while self._queue or self._runs:
                # Runs mostly wait. Those that compute must not starve each other, or the tests' own timeouts expire.
                computing = sum(run.stopwatch.is_computing for run in self._runs)
                for _ in range(min(len(self._queue), self._size - len(self._runs), self._cpus - computing)):
                    self._start(self._queue.popleft())
                wait([run.connection for run in self._runs], POLL_INTERVAL)
                self._collect()
                on_poll()
        finally:
            while self._runs:
                self._runs.pop().kill()

    def _collect(self) -> None:
        for run in list(self._runs):
            run.stopwatch.sample()
            if (result := run.poll()) is not None:
                run.kill()
                self._runs.remove(run)
                run.job.on_result(result._replace(duration=run.stopwatch.elapsed))

    def _start(self, job: _Job) -> None:
        directory = tempfile.mkdtemp(prefix="kube32-")
        connection, child_connection = Pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        with warnings.catch_warnings():
            # Python warns about threads, such as that of an xdist worker. The child does not use what they hold.
            warnings.simplefilter("ignore", DeprecationWarning)
            pid = os.fork()
        if pid == 0:
            connection.close()
            self._become_child(job.plan, child_connection, directory)
        self._runs.append(_Run(job, pid, connection, directory))
        child_connection.close()

    def _become_child(self, plan: RunPlan, connection: Connection, directory: str) -> NoReturn:
        try:
            for run in self._runs:
                run.connection.close()  # Otherwise, that run would not notice the parent's death.
            ChildRun(self._item, plan, connection, directory).run()
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)  # Never return into the parent's stack, or run its exit handlers.
