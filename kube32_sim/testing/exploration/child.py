"""Run one test in the process of a run, and send back the result."""

from __future__ import annotations

import asyncio
import inspect
import os
import pdb
import shutil
import sys
import tempfile
import threading
import unittest
import warnings
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import wraps
from math import inf
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import pytest
from _pytest.runner import runtestprotocol

from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.python_api import BlockingCluster
from kube32_sim.features.pacing.processes import ProcessTree, adopt_orphans
from kube32_sim.testing import ApiWarning
from kube32_sim.testing.exploration.catches import record_catches
from kube32_sim.testing.exploration.client_time import cap_socket_timeouts, skip_client_time
from kube32_sim.testing.exploration.cluster import ExploredCluster, PatientFixture, RunPlan
from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import AFTER_TEST, Failure, LoggedError, Outcome
from kube32_sim.testing.exploration.preloading import list_preloadable_modules
from kube32_sim.testing.options import RUN_PLUGIN

TRACEBACK = "Traceback (most recent call last)"
# After the clocks of the code under test have skipped ahead, a run gets this many more seconds. That lets a polling
# client notice that its deadline has passed, and clean up.
SKIP_ALLOWANCE = 12.0
STARTED = "started"  # the message with which a run tells the parent that its time limit begins


class RunResult(NamedTuple):
    """What a run sends back.

    Attributes:
        reports: pytest's reports in serialized form, if the run is shown and has ended by itself.
        warnings: The arguments of `warnings.showwarning`, if the run is shown.
        modules: The modules that the run imported, and that later runs may inherit.
        duration: The seconds that the run took, without the time that it waited for a CPU.
    """

    outcome: Outcome
    reports: tuple[dict[str, Any], ...] = ()
    warnings: tuple[tuple[str, type[Warning], str, int], ...] = ()
    modules: Sequence[str] = ()
    duration: float = 0.0


class ChildRun:
    """A pytest plugin that exists only in the process of a run.

    Attributes:
        fixture: The name of the fixture whose cluster gets the fault.
        is_shown: The user sees this run's reports.
        terminal: Copies of the standard file descriptors, if those have been redirected until the test begins.
    """

    def __init__(self, plan: RunPlan, fixture: str, connection: Connection, directory: str) -> None:
        """Take over the current process, which from now on ends when the parent does."""
        self.fixture = fixture
        self.is_shown = plan.is_shown
        self.terminal: list[int] = []
        self._plan = plan
        self._connection = connection
        self._directory = directory
        self._outcome = Outcome()
        self._reports: list[pytest.TestReport] = []
        self._test = TestObserver()
        self._errors = ErrorRecorder(self._outcome)
        self._handle: BlockingCluster | None = None
        self._cluster: ExploredCluster | None = None
        self._send_lock = threading.Lock()
        self._inherited_count = len(sys.modules)
        os.setsid()
        adopt_orphans()
        os.environ["TMPDIR"] = tempfile.tempdir = directory
        self._watchdog = threading.Thread(target=self._obey_parent, name="kube32-sim watchdog", daemon=True)
        self._watchdog.start()

    def run(self, item: pytest.Function) -> None:
        """Run the test, send the result, and wait to be killed."""
        config = item.config
        self._redirect_output(config)
        cancel_pytest_timeout(item)
        # Subtests log their reports at once. Remove all receivers, because only the parent may write to the terminal,
        # to a JUnit file or to xdist.
        log_report = config.hook.pytest_runtest_logreport
        for implementation in log_report.get_hookimpls():
            if implementation.plugin is not self:
                log_report._remove_plugin(implementation.plugin)
        if not config.pluginmanager.has_plugin(RUN_PLUGIN):
            config.pluginmanager.register(self, RUN_PLUGIN)
        self._test.code = inspect.unwrap(item.function).__code__
        self._errors.observe_logging()
        if self._plan.client_time_skip and self._plan.fault and self._plan.fault.name == "silent":
            cap_socket_timeouts(self._plan.patience / 2)  # The other half is left for the code to recover.
        if not self._plan.spares_fixtures:
            self._send(STARTED)
        with warnings.catch_warnings(record=True) as caught:
            runtestprotocol(item, nextitem=None)
        result = RunResult(self._outcome, modules=list_preloadable_modules(self._inherited_count))
        if self._plan.is_shown:
            serialize = config.hook.pytest_report_to_serializable
            result = result._replace(
                reports=tuple(serialize(config=config, report=report) for report in self._reports),
                warnings=tuple(map(_serialize_warning, caught)),
            )
            sys.stdout.flush()
        self._send(result)
        self._watchdog.join()

    def abort(self, reason: str) -> None:
        """Tell the parent why the test cannot be run, and wait to be killed."""
        self._send(RunResult(Outcome(failure=Failure("error", reason))))
        self._watchdog.join()

    def _redirect_output(self, config: pytest.Config) -> None:
        # Restart capturing, because a forked run would otherwise share the files for it with all other runs.
        capture = config.pluginmanager.getplugin("capturemanager")
        if capture is not None:
            capture.stop_global_capturing()
        if self._plan.is_shown:
            sys.stdout.flush()
            for descriptor, copy in enumerate(self.terminal):
                os.dup2(copy, descriptor)
        else:
            discard_output()
            config.option.tbstyle = "native"  # Nobody reads this traceback, and the other styles are slow to format.
        if not (self._plan.is_shown and self._plan.fault):
            pdb.set_trace = sys.breakpointhook = lambda *args, **options: None
            for name in ("pdbinvoke", "pdbtrace"):
                if config.pluginmanager.has_plugin(name):
                    config.pluginmanager.unregister(name=name)
        if capture is not None:
            capture.start_global_capturing()
            capture.suspend_global_capture()

    def _send(self, message: RunResult | float | str) -> None:
        """Send the parent a result, `STARTED`, or the seconds to add to this run's time limit."""
        with self._send_lock:
            self._connection.send(message)

    def _obey_parent(self) -> None:
        """Send what is known when the parent says that time is up, and end this process if the parent has died."""
        with suppress(EOFError, OSError):
            self._connection.recv()
            if self._plan.client_time_skip and self._test.is_in_body and not self._test.is_in_test_code():
                self._skip_client_time()
                self._connection.recv()
            while True:
                self._note_hang()
                self._send(RunResult(self._outcome))
                self._connection.recv()
        shutil.rmtree(self._directory, ignore_errors=True)
        ProcessTree(os.getpid()).kill()

    def _skip_client_time(self) -> None:
        self._send(SKIP_ALLOWANCE)
        skip_client_time(self._plan.client_time_skip)
        if self._test.task is not None:
            # The event loop may be asleep until a timer that is due by now.
            self._test.task.get_loop().call_soon_threadsafe(lambda: None)

    @property
    def _accepts_failure(self) -> bool:
        """Whether a failure at this point decides the run. Only the first does, and not one in a spared teardown."""
        is_spared = self._plan.spares_fixtures and self._plan.fault is not None and self._test.get_line() == AFTER_TEST
        return self._outcome.failure is None and not is_spared

    def _note_hang(self) -> None:
        self._outcome.was_cut_short = True
        if not self._accepts_failure:
            return
        test = self._test
        step = len(self._outcome.timeline)
        failure = Failure("hang", "", test.locate(), step, test.get_line(), is_in_test_code=test.is_in_test_code())
        if self._cluster is not None and self._cluster.current_wait:
            self._cluster.note_active_client()
            failure = failure._replace(kind="timeout", text=self._cluster.current_wait)
        self._outcome.failure = failure

    def start_cluster(self, original: Cluster) -> BlockingCluster:
        """Start the cluster that gets the fault, in place of one that has not been started."""
        cluster = ExploredCluster(original, self._plan, self._outcome, self._test, self._errors, self._send)
        self._handle = PatientFixture(cluster)
        self._cluster = cluster
        return self._handle

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Function) -> Generator[None, object, object]:
        # Wrap the function itself. This hook also covers the `setUp` and `tearDown` of a unittest class, and it ends
        # only after the event loop of an async test has stopped.
        self._errors.observe_threads()
        function = item.obj
        item.obj = self._wrap_async(function) if inspect.iscoroutinefunction(function) else self._wrap(function)
        if isinstance(item.instance, unittest.TestCase):
            setattr(item.instance, item.name, item.obj)
        try:
            return (yield)
        finally:
            item.obj = function

    def _wrap(self, function: Callable[..., object]) -> Callable[..., object]:
        @wraps(function)
        def call(*args: object, **options: object) -> object:
            __tracebackhide__ = True
            try:
                with self._observe_body():
                    return function(*args, **options)
            finally:
                self._finish_body()

        return call

    def _wrap_async(self, function: Callable[..., Any]) -> Callable[..., object]:
        @wraps(function)
        async def call(*args: object, **options: object) -> object:
            __tracebackhide__ = True
            try:
                with self._observe_body():
                    return await function(*args, **options)
            finally:
                if self._test.task is not None and len(asyncio.all_tasks()) > 1:
                    # The code under test may be among the other tasks, which need the event loop to finish their work.
                    await asyncio.to_thread(self._finish_body)
                else:
                    self._finish_body()

        return call

    @contextmanager
    def _observe_body(self) -> Iterator[None]:
        if self._plan.spares_fixtures:
            self._send(STARTED)
        try:
            with self._test.observe_call(), record_catches(self._test, self._outcome):
                yield
        except BaseException as error:
            self._note_failure(error)
            raise

    def _note_failure(self, error: BaseException) -> None:
        if self._accepts_failure:
            self._outcome.failure = self._test.classify(error, len(self._outcome.timeline))

    def _finish_body(self) -> None:
        if self._cluster is not None and self._handle is not None and not self._handle.is_closed:
            self._handle.run(self._cluster.finish_test())
        self._errors.is_recording = False
        self._test.begin_teardown()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any, pytest.TestReport]:
        report: pytest.TestReport = yield
        if call.excinfo is not None:
            self._note_failure(call.excinfo.value)
        if call.when == "call" and TRACEBACK in report.capstdout + report.capstderr:
            self._outcome.errors.append(LoggedError(TRACEBACK, "a traceback", len(self._outcome.timeline)))
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        is_subtest = type(report) is not pytest.TestReport
        if report.failed or not is_subtest:
            self._reports.append(report)

    def pytest_enter_pdb(self) -> None:
        self._send(inf)
        if self._cluster is not None:
            self._cluster.pacer.holds += 1


def discard_output() -> None:
    """Connect this process's standard input and output to the null device."""
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)


def cancel_pytest_timeout(item: pytest.Item) -> None:
    """Stop the timer of the pytest-timeout plugin, whose limit was chosen for a single run without faults."""
    if hasattr(item.ihook, "pytest_timeout_cancel_timer"):
        item.ihook.pytest_timeout_cancel_timer(item=item)


def _serialize_warning(warning: warnings.WarningMessage) -> tuple[str, type[Warning], str, int]:
    """Replace the category with a base class that the parent is sure to have imported."""
    category = next(base for base in warning.category.__mro__ if base is ApiWarning or base.__module__ == "builtins")
    return str(warning.message), category, warning.filename, warning.lineno
