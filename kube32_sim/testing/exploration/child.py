"""Run one test in a process that was forked from pytest's, and send back the result."""

from __future__ import annotations

import gc
import inspect
import logging
import os
import pdb
import shutil
import sys
import tempfile
import threading
import warnings
from collections.abc import Generator
from contextlib import suppress
from math import inf
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import pytest
from _pytest.runner import runtestprotocol

from kube32_sim.cluster.sync import BlockingCluster
from kube32_sim.options import ServeOptions
from kube32_sim.testing import ApiWarning
from kube32_sim.testing.exploration.cluster import ExploredCluster, PatientFixture, RunPlan
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import Failure, Outcome
from kube32_sim.testing.exploration.processes import ProcessTree, adopt_orphans
from kube32_sim.testing.options import RUN_PLUGIN

TRACEBACK = "Traceback (most recent call last)"


class RunResult(NamedTuple):
    """What a run sends back.

    Attributes:
        reports: pytest's reports in serialized form, if the run is shown and has ended by itself.
        warnings: The arguments of `warnings.showwarning`, if the run is shown.
        modules: The modules that the run imported.
        duration: The seconds that the run took, without the time that it waited for a CPU.
    """

    outcome: Outcome
    reports: tuple[dict[str, Any], ...] = ()
    warnings: tuple[tuple[str, type[Warning], str, int], ...] = ()
    modules: tuple[str, ...] = ()
    duration: float = 0.0


class ChildRun:
    """A pytest plugin that exists only in the process of a run."""

    def __init__(self, item: pytest.Function, plan: RunPlan, connection: Connection, directory: str) -> None:
        self._item = item
        self._plan = plan
        self._connection = connection
        self._directory = directory
        self._outcome = Outcome()
        self._reports: list[pytest.TestReport] = []
        self._test = TestObserver(inspect.unwrap(item.function).__code__)
        self._fixture: BlockingCluster | None = None
        self._cluster: ExploredCluster | None = None
        self._send_lock = threading.Lock()

    def run(self) -> None:
        """Run the test, send the result, and wait to be killed."""
        self._isolate()
        watchdog = threading.Thread(target=self._obey_parent, name="kube32-sim watchdog", daemon=True)
        watchdog.start()
        config = self._item.config
        # Only the parent may report to the terminal, a JUnit file or xdist. Subtests would do so from here.
        log_report = config.hook.pytest_runtest_logreport
        for implementation in log_report.get_hookimpls():
            log_report._remove_plugin(implementation.plugin)
        config.pluginmanager.register(self, RUN_PLUGIN)
        self._count_logged_errors()
        imported = set(sys.modules)
        with warnings.catch_warnings(record=True) as caught:
            runtestprotocol(self._item, nextitem=None)
        result = RunResult(self._outcome, modules=tuple(name for name in list(sys.modules) if name not in imported))
        if self._plan.is_shown:
            serialize = config.hook.pytest_report_to_serializable
            result = result._replace(
                reports=tuple(serialize(config=config, report=report) for report in self._reports),
                warnings=tuple(map(_serialize_warning, caught)),
            )
            sys.stdout.flush()
        self._send(result)
        watchdog.join()

    def _isolate(self) -> None:
        os.setsid()
        adopt_orphans()
        gc.freeze()  # A collection would copy all pages that are shared with the parent.
        os.environ["TMPDIR"] = tempfile.tempdir = self._directory
        config = self._item.config
        capture = config.pluginmanager.getplugin("capturemanager")
        if capture is not None:  # The files that capture output are shared with the other runs.
            capture.stop_global_capturing()
        if not self._plan.is_shown:
            null = os.open(os.devnull, os.O_RDWR)
            for descriptor in (0, 1, 2):
                os.dup2(null, descriptor)
            config.option.tbstyle = "native"  # The other styles parse source files.
        if not (self._plan.is_shown and self._plan.fault):
            pdb.set_trace = sys.breakpointhook = lambda *args, **options: None
            for name in ("pdbinvoke", "pdbtrace"):
                if config.pluginmanager.has_plugin(name):
                    config.pluginmanager.unregister(name=name)
        if capture is not None:
            capture.start_global_capturing()
            capture.suspend_global_capture()

    def _send(self, message: RunResult | float) -> None:
        """Send the parent a result, or the seconds to add to this run's time limit."""
        with self._send_lock:
            self._connection.send(message)

    def _obey_parent(self) -> None:
        """Send what is known when the parent says that time is up, and end this process if the parent has died."""
        with suppress(EOFError, OSError):
            while True:
                self._connection.recv()
                self._note_hang()
                self._send(RunResult(self._outcome))
        shutil.rmtree(self._directory, ignore_errors=True)
        ProcessTree(os.getpid()).kill()

    def _note_hang(self) -> None:
        failure = Failure("hang", "", self._test.locate(), line=self._test.get_line())
        if self._cluster is not None and self._cluster.current_wait:
            self._cluster.note_active_client()
            failure = failure._replace(kind="timeout", text=self._cluster.current_wait)
        self._outcome.failure = failure

    def _count_logged_errors(self) -> None:
        create_record = logging.getLogRecordFactory()  # A handler would miss the loggers that do not propagate.

        def create_and_count(*args: Any, **options: Any) -> logging.LogRecord:
            record = create_record(*args, **options)
            if (record.levelno or 0) >= logging.ERROR and not record.name.startswith(("kube32_", "aiohttp.server")):
                self._note_logged_error()
            return record

        logging.setLogRecordFactory(create_and_count)

    def _note_logged_error(self) -> None:
        if self._outcome.fault_step is not None and self._outcome.failure is None:
            self._outcome.logged_error = True

    def start_cluster(self, options: ServeOptions) -> BlockingCluster:
        """Start the cluster of the `kube32` fixture."""
        cluster = ExploredCluster(options, self._plan, self._outcome, self._test, self._send)
        self._fixture = PatientFixture(cluster)
        self._cluster = cluster
        return self._fixture

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None, object, object]:
        report_crash = threading.excepthook

        def note_crash(crash: threading.ExceptHookArgs) -> None:
            self._note_logged_error()
            report_crash(crash)

        threading.excepthook = note_crash
        with self._test.observe_call():
            return (yield)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any, pytest.TestReport]:
        report: pytest.TestReport = yield
        if call.excinfo is not None and self._outcome.failure is None:
            if TRACEBACK in report.capstdout or TRACEBACK in report.capstderr:
                self._note_logged_error()
            self._outcome.failure = self._test.classify(call.excinfo.value, len(self._outcome.timeline))
        if call.when == "call" and self._cluster is not None and self._fixture and not self._fixture.is_closed:
            self._fixture.run(self._cluster.finish_test())
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        is_subtest = type(report) is not pytest.TestReport
        if report.failed or not is_subtest:
            self._reports.append(report)

    def pytest_enter_pdb(self) -> None:
        self._send(inf)
        if self._cluster is not None:
            self._cluster.pacer.holds += 1


def _serialize_warning(warning: warnings.WarningMessage) -> tuple[str, type[Warning], str, int]:
    """Replace the category with a base class that the parent is sure to have imported."""
    category = next(base for base in warning.category.__mro__ if base is ApiWarning or base.__module__ == "builtins")
    return str(warning.message), category, warning.filename, warning.lineno
