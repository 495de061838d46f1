"""Run a test several times at once, end the runs that hang, and leave nothing behind."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import wait
from typing import NamedTuple

import pytest

from kube32_sim.features.pacing.processes import ProcessTree, Stopwatch
from kube32_sim.testing.exploration.child import STARTED, RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.launchers import Launcher
from kube32_sim.testing.exploration.outcome import Failure, Outcome

# The pool waits at most this many seconds for a message before it checks all of its runs again.
POLL_INTERVAL = 0.1
STARTUP_LIMIT = 300.0  # seconds for a run to import its suite and to get to where faults begin
REPORT_TIMEOUT = 3.0  # seconds for a hung run to describe itself, which it cannot do while it holds the GIL


class _Job(NamedTuple):
    plan: RunPlan
    limit: float
    on_result: Callable[[RunResult], None]
    may_start: Callable[[], bool]


class _Run:
    """A forked process that runs a job."""

    def __init__(self, job: _Job, launcher: Launcher, item: pytest.Function) -> None:
        self.job = job
        self._launcher = launcher
        self._directory = tempfile.mkdtemp(prefix="kube32-")
        self._pid, self.connection = launcher.start(item, job.plan, self._directory)
        self._tree = ProcessTree(self._pid)
        self.stopwatch = Stopwatch(self._tree)
        self._started_at: float | None = None
        self._limit = max(job.limit, STARTUP_LIMIT)
        self._is_overdue = False
        self._has_exited = False

    def poll(self) -> RunResult | None:
        """Return the result if the run is over."""
        try:
            message = self.connection.recv() if self.connection.poll() else None
        except (EOFError, OSError):
            message = None
        if isinstance(message, RunResult):
            return message._replace(duration=self.stopwatch.elapsed - (self._started_at or 0.0))
        if message == STARTED:
            self._started_at = self.stopwatch.elapsed
            self._limit = self._started_at + self.job.limit
        elif message is not None:
            self._limit += message
            self._is_overdue = False
        elif (code := self._launcher.reap(self._pid, os.WNOHANG)) is not None:
            self._has_exited = True
            return self._build_result(Failure("error", f"the process exited with {code}"))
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
        # The run's process has died or hung without sending a result, so it is unknown whether the fault was injected.
        # If the run got as far as the test, assume that it was, at step 0.
        fault_step = None if self._started_at is None else 0
        return RunResult(Outcome(failure=failure, fault_step=fault_step, was_cut_short=failure.kind == "hang"))

    def kill(self) -> None:
        self._tree.kill()
        if not self._has_exited:
            # Set this first, because if Ctrl-C interrupts this method, it is called again and must not reap twice.
            self._has_exited = True
            self._launcher.reap(self._pid, 0)
        self.connection.close()
        shutil.rmtree(self._directory, ignore_errors=True)


class RunPool:
    """Runs one test with different plans, up to `size` at a time."""

    def __init__(self, item: pytest.Function, launcher: Launcher, size: int, cpus: int) -> None:
        self._launcher = launcher
        self._item = item
        self._size = size
        self._cpus = cpus
        self._queue: deque[_Job] = deque()
        self._runs: list[_Run] = []

    def submit(
        self,
        plan: RunPlan,
        limit: float,
        on_result: Callable[[RunResult], None],
        *,
        is_urgent: bool = False,
        may_start: Callable[[], bool] = lambda: True,
    ) -> None:
        """Queue a run that is ended after `limit` seconds. `on_result` may submit further runs.

        The run is dropped without a result if `may_start` returns False while it is queued.
        """
        (self._queue.appendleft if is_urgent else self._queue.append)(_Job(plan, limit, on_result, may_start))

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
                self._queue = deque(job for job in self._queue if job.may_start())
                # There are more runs than CPUs, because runs mostly sleep. Start another only while a CPU is free, or
                # the runs would slow each other down until the timeouts in the tests expire.
                computing = sum(run.stopwatch.is_computing for run in self._runs)
                for _ in range(min(len(self._queue), self._size - len(self._runs), self._cpus - computing)):
                    self._runs.append(_Run(self._queue.popleft(), self._launcher, self._item))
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
                self._launcher.preload(result.modules)
                run.job.on_result(result)
