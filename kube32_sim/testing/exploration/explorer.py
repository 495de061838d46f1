"""The pytest plugin that `--kube32-explore` and `--kube32-fault` register."""

from __future__ import annotations

import os
import shlex
import sys
import warnings
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.util.terminal import format_names, pluralize
from kube32_sim.options import OptionError
from kube32_sim.options.platforms import require_posix
from kube32_sim.testing.clusters import CLUSTERS
from kube32_sim.testing.exploration import report
from kube32_sim.testing.exploration.budget import Budget
from kube32_sim.testing.exploration.causes import group_by_cause
from kube32_sim.testing.exploration.child import cancel_pytest_timeout
from kube32_sim.testing.exploration.exploration import Accepted, Exploration, Session
from kube32_sim.testing.exploration.launchers import ForkLauncher, Launcher, SessionLauncher
from kube32_sim.testing.exploration.new_session import get_name_in_file
from kube32_sim.testing.exploration.outcome import Fault
from kube32_sim.testing.exploration.pool import RunPool
from kube32_sim.testing.exploration.verdicts import Verdict
from kube32_sim.testing.options import ACCEPT_MARKER, FIXTURE, SUITE_PLUGIN

RUNS_PER_CPU = 8
MAX_DEFAULT_JOBS = 32
# The terminal gets a line about the exploration's progress at most once in this many seconds.
PROGRESS_INTERVAL = 5.0
# The exploration's summary is stored in this attribute of a test's report, because reports are what an xdist worker
# sends to the main pytest process.
SUMMARY = "kube32_exploration"
# Likewise, this attribute says how many faults the budget left out, and whether it left out the whole test.
LEFT_OUT = "kube32_left_out"
BUDGET_INPUT = "kube32_budget"  # the key under which an xdist worker is told how many seconds remain
OUT_OF_TIME = "not explored: left out by --kube32-explore-budget"
DOES_NOT_PASS = "not explored: it does not pass without faults"
SHARING_ADVICE = "if runs share a port or a database, use --kube32-explore-jobs=1"


@dataclass(slots=True)
class _TestResult:
    """What is reported for a test.

    Attributes:
        reports: pytest's reports of the test's own run, without faults.
        summary: Lines for the terminal summary.
        failures: The texts that make the test fail.
        is_complete: The exploration was not interrupted.
        faults_left_out: The number of faults for which the budget had no time.
        is_left_out: The budget had no time for even the first fault.
    """

    reports: list[pytest.TestReport] = field(default_factory=list)
    summary: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    is_complete: bool = False
    faults_left_out: int = 0
    is_left_out: bool = False


class Explorer:
    """Runs each test with its faults in other processes, and reports its findings as its failure.

    Under `--kube32-cluster`, a test first runs in pytest's own process as usual. That shows whether it sends requests,
    and keeps the result of a test that depends on earlier ones. If runs must take turns, the test runs only in other
    processes, because session fixtures in this one would hold on to the port or database that the runs share.
    Once the budget is spent, the remaining tests run only in pytest's own process.
    """

    def __init__(self, config: pytest.Config) -> None:
        try:
            require_posix("fault exploration")
        except OptionError as error:
            raise pytest.UsageError(str(error)) from None
        self._config = config
        self._options = config.option
        worker_input = getattr(config, "workerinput", {})
        workers = worker_input.get("workercount", 1)
        cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
        self._cpus = max(1, cpus // workers)
        self._jobs = self._options.kube32_explore_jobs or min(RUNS_PER_CPU * self._cpus, MAX_DEFAULT_JOBS)
        self._summaries: dict[str, list[str]] = {}
        self._left_out: dict[str, tuple[int, bool]] = {}
        self._suite = config.pluginmanager.get_plugin(SUITE_PLUGIN)
        self._runs_suite_here = self._suite is not None and self._jobs > 1 and self._options.kube32_fault is None
        self._call_sent_requests = False
        seconds = self._options.kube32_explore_budget if self._options.kube32_fault is None else None
        self._budget = Budget(worker_input.get(BUDGET_INPUT, seconds or inf), workers, RealClock().monotonic)
        self._session = Session(
            self._budget, self._options.kube32_explore_timeout, spares_fixtures=self._suite is not None
        )

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        node.workerinput[BUDGET_INPUT] = self._budget.remaining

    @cached_property
    def _launcher(self) -> Launcher:
        return ForkLauncher() if self._suite is None else SessionLauncher(self._config, self._suite)

    def _is_candidate(self, item: pytest.Item | None) -> bool:
        return isinstance(item, pytest.Function) and (self._suite is not None or FIXTURE in item.fixturenames)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        if self._options.kube32_fault is not None and session.items and not any(map(self._is_candidate, session.items)):
            raise pytest.UsageError(
                f"--kube32-fault: none of the selected tests uses the {FIXTURE} fixture; "
                "for tests that read KUBECONFIG, add --kube32-cluster"
            )
        for item in session.items:
            _read_accepted(item)  # Reject an invalid marker now, and not after minutes of exploring other tests.
        self._budget.plan([item.nodeid for item in session.items if self._is_candidate(item)])

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_teardown(self, item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, Any, Any]:
        try:
            return (yield)
        finally:
            # Before a test that runs in another process, also tear down the fixtures with a wider scope. That process
            # cannot use their threads and connections, and must set them up again.
            if self._is_candidate(nextitem) and not self._runs_suite_here and self._budget.remaining:
                item.session._setupstate.teardown_exact(None)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self) -> Generator[None, Any, Any]:
        logs = [entry.cluster.cluster.log_requests() for entry in self._config.stash[CLUSTERS]]
        before = sum(log.count for log in logs)
        try:
            return (yield)
        finally:
            self._call_sent_requests = sum(log.count for log in logs) > before

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        if not isinstance(item, pytest.Function) or not self._is_candidate(item):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        clock = RealClock()
        started_at = clock.monotonic()
        result = _TestResult()
        self._budget.start_share(item.nodeid, None if nextitem is None else nextitem.nodeid)
        runs_here = self._runs_suite_here or not self._budget.remaining
        if runs_here:
            self._call_sent_requests = False
            result.reports = runtestprotocol(item, log=False, nextitem=nextitem)
        try:
            if not runs_here or self._call_sent_requests:
                self._explore(item, result)
            result.is_complete = True
        finally:
            if result.reports or result.failures:  # After Ctrl-C, this reports what has been found so far.
                _log_reports(item, result, clock.monotonic() - started_at)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _create_exploration(self, item: pytest.Function) -> Exploration:
        cancel_pytest_timeout(item)
        # Create the base of `tmp_path` before forking. Otherwise, each run would empty it while others are using it.
        if hasattr(self._config, "_tmp_path_factory"):
            self._config._tmp_path_factory.getbasetemp()
        pool = RunPool(item, self._launcher, self._jobs, self._cpus)
        return Exploration(item.nodeid, pool, _read_accepted(item), self._session)

    def _run_without_faults(self, item: pytest.Function, exploration: Exploration, result: _TestResult) -> bool:
        """Return whether the test passes in another process, and add the reason to `result` if it does not."""
        markers = [marker.kwargs["clock"] for marker in item.iter_markers(FIXTURE) if "clock" in marker.kwargs]
        has_passed = exploration.run_without_faults(markers[0] if markers else self._config.getini(f"{FIXTURE}_clock"))
        ending = report.format_ending(exploration.shown.outcome, exploration.baseline_limit)
        if self._runs_suite_here:
            if not has_passed:
                result.summary += [f"not explored: it does not pass alone on a new cluster ({SHARING_ADVICE})", ending]
            return has_passed
        for arguments in exploration.shown.warnings:
            warnings.showwarning(*arguments)
        deserialize = self._config.hook.pytest_report_from_serializable
        result.reports = [deserialize(config=self._config, data=data) for data in exploration.shown.reports]
        if not has_passed:
            result.summary.append(DOES_NOT_PASS)
        if not result.reports:
            result.failures.append(f"Without any fault, {ending}")
        return has_passed

    def _explore(self, item: pytest.Function, result: _TestResult) -> None:
        if not all(test_report.passed for test_report in result.reports):
            result.summary.append(DOES_NOT_PASS)
            return
        if result.reports and not self._budget.has_share_left():
            result.is_left_out = True
            result.summary.append(OUT_OF_TIME)
            return
        exploration = self._create_exploration(item)
        if not self._run_without_faults(item, exploration, result):
            return
        if self._options.kube32_fault is not None:
            self._repeat(item, exploration, result)
        elif exploration.variation:
            result.summary.append(f"not explored: it varies without faults: {exploration.variation}")
        elif not exploration.faults:
            result.summary.append("no faults apply: it sends no requests over HTTP")
        else:
            faults = exploration.faults[: self._options.kube32_explore_max_runs]
            try:
                exploration.run_faults(faults, _Progress(item, exploration, faults).show)
                faults = [fault for fault in faults if fault.id in exploration.judgments]
            finally:
                self._summarize(item, exploration, faults, result)

    def _repeat(self, item: pytest.Function, exploration: Exploration, result: _TestResult) -> None:
        faults = {fault.id: fault for fault in exploration.faults}
        fault = faults.get(self._options.kube32_fault)
        if fault is None:
            valid = "".join(f"\n  {name}" for name in sorted(faults)) or " none"
            result.failures.append(f"Unknown fault ID {self._options.kube32_fault!r}. Valid for this test:{valid}")
            result.summary.append(f"it has no fault {self._options.kube32_fault}")
            return
        judgment = exploration.repeat(fault)
        result.summary += [report.format_heading(judgment), report.format_ending(judgment.outcome, exploration.limit)]
        if judgment.verdict.is_finding:
            result.failures.append(report.format_finding([judgment], _format_command(item), exploration.limit))
        else:
            result.summary += [*judgment.evidence.splitlines(), *report.format_timeline(judgment.outcome)]

    def _summarize(
        self, item: pytest.Function, exploration: Exploration, faults: Sequence[Fault], result: _TestResult
    ) -> None:
        """Add the findings and the summary to `result`. `faults` are those that no option has left out."""
        if exploration.variation:
            result.summary.append(f"not explored: it varies without faults ({SHARING_ADVICE}): {exploration.variation}")
            return
        is_accepted = exploration.accepted.covers
        judgments = [exploration.judgments[fault.id] for fault in faults if fault.id in exploration.judgments]
        reported = exploration.list_reported()
        for group in group_by_cause(reported):
            result.failures.append(report.format_finding(group, _format_command(item), exploration.limit))

        labels = {run.fault.id: "accepted" if is_accepted(run) else run.verdict.lower() for run in judgments}
        counts = report.format_counts(labels.get(fault.id, "interrupted") for fault in faults)
        result.summary.append(counts if faults else OUT_OF_TIME)
        result.summary += report.format_not_retried(reported)
        for first, *_ in exploration.suspected.values():
            result.summary.append(f"interrupted before it was confirmed: {report.format_heading(first)}")
        is_verbose = self._options.verbose > 0
        allowed = exploration.faults[: self._options.kube32_explore_max_runs]
        result.is_left_out = not faults
        result.faults_left_out = len(allowed) - len(faults)
        for option, left_out in (("budget", allowed[len(faults) :]), ("max-runs", exploration.faults[len(allowed) :])):
            if left_out:
                names = format_names([fault.id for fault in left_out], len(left_out) if is_verbose else 5)
                result.summary.append(
                    f"{pluralize(len(left_out), 'fault')} left out by --kube32-explore-{option}: {names}"
                )
        if is_verbose:
            result.summary += [report.format_verdict(run, is_accepted=is_accepted(run)) for run in judgments]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if summary := getattr(report, SUMMARY, None):
            self._summaries[report.nodeid] = summary
            self._left_out[report.nodeid] = getattr(report, LEFT_OUT)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._options.collectonly:
            return
        terminalreporter.section("kube32-sim: fault exploration")
        for test, (first, *rest) in self._summaries.items():
            terminalreporter.line(f"{test}: {first}")
            for line in "\n".join(rest).splitlines():
                terminalreporter.line(f"  {line}")
        if any(map(any, self._left_out.values())):
            terminalreporter.line(report.format_left_out(self._left_out.values()), yellow=True)
        if not self._summaries and self._suite is not None:
            terminalreporter.line("no test was explored; only tests whose body causes a request are")
        elif not self._summaries:
            terminalreporter.line(
                f"no test was explored; only tests that use the {FIXTURE} fixture are, unless you add --kube32-cluster"
            )


def _log_reports(item: pytest.Item, result: _TestResult, duration: float) -> None:
    """Pass a test's reports to pytest, with the findings and the duration of its exploration."""
    reports = result.reports or [
        pytest.TestReport(item.nodeid, item.location, {}, "passed", None, when)
        for when in ("setup", "call", "teardown")
    ]
    *_, call, teardown = reports
    if not any(test_report.skipped for test_report in reports):
        setattr(teardown, SUMMARY, result.summary)
        setattr(teardown, LEFT_OUT, (result.faults_left_out, result.is_left_out))
    call.duration += max(0.0, duration - sum(test_report.duration for test_report in reports))
    if result.failures:
        call.outcome = "failed"
        call.longrepr = "\n\n".join(result.failures)
        call.sections = []  # The captured output is that of the run without faults, so it would mislead.
        # Remove the report's xfail mark. Otherwise, pytest would not count the findings as a failure, and would exit
        # with 0.
        vars(call).pop("wasxfail", None)
    elif not result.is_complete and call.passed:
        call.outcome = "skipped"
        call.longrepr = (str(item.path), (item.location[1] or 0) + 1, "its exploration was interrupted")
    for test_report in reports:
        item.ihook.pytest_runtest_logreport(report=test_report)


def _format_command(item: pytest.Item) -> str:
    """Return the command that runs a test on the same cluster, from the directory in which pytest was started."""
    config = item.config
    words = ["pytest", f"{os.path.relpath(item.path, config.invocation_params.dir)}::{get_name_in_file(item)}"]
    if config.option.kube32_cluster:
        words.append("--kube32-cluster")
    if config.option.inifilename:
        words += ["-c", str(config.option.inifilename)]
    for plugin in config.option.plugins:
        words += [] if plugin.startswith("no:") else ["-p", plugin]
    for setting in config.option.override_ini or ():
        words += ["-o", setting]
    if config.option.kube32_explore_timeout is not None:
        words.append(f"--kube32-explore-timeout={config.option.kube32_explore_timeout:g}s")
    return shlex.join(words)


def _read_accepted(item: pytest.Item) -> Accepted:
    """Combine a test's `kube32_accept` markers. Raise `pytest.UsageError` if one has an unknown argument."""
    faults: list[str] = []
    fields: list[str] = []
    for marker in item.iter_markers(ACCEPT_MARKER):
        if unknown := sorted(marker.kwargs.keys() - {"fields", "reason"}):
            raise pytest.UsageError(
                f"{item.nodeid}: {ACCEPT_MARKER} has no argument {unknown[0]!r}; use it as in "
                f'{ACCEPT_MARKER}("delete-pods-*", fields=["status.retries"], reason="...")'
            )
        named = marker.kwargs.get("fields", ())
        fields += [named] if isinstance(named, str) else named
        for pattern in map(str, marker.args):
            # No fault ID contains a dot, so such a pattern can only mean a field.
            (fields if "." in pattern else faults).append(pattern)
    return Accepted(faults, [pattern.removeprefix(".") for pattern in fields])


class _Progress:
    """Prints suspected hangs and confirmed findings at once, and every few seconds how many faults are done."""

    def __init__(self, item: pytest.Item, exploration: Exploration, faults: Sequence[Fault]) -> None:
        self._item = item
        is_worker = hasattr(item.config, "workerinput")
        self._terminal = None if is_worker else item.config.pluginmanager.getplugin("terminalreporter")
        self._exploration = exploration
        self._total = len(faults)
        self._done = 0
        self._announced: set[str] = set()
        self._suspected: set[Fault] = set()
        self._clock = RealClock()
        self._shown_at = self._clock.monotonic()

    def show(self) -> None:
        self._announce_suspicions()
        if len(self._exploration.judgments) > self._done:
            self._done = len(self._exploration.judgments)
            self._announce_findings()
        now = self._clock.monotonic()
        if self._terminal is not None and now - self._shown_at >= PROGRESS_INTERVAL:
            self._shown_at = now
            self._write(f"  exploring: {self._done} of {self._total} faults done")

    def _announce_suspicions(self) -> None:
        """Name the faults whose confirmation will take long, because it has to wait for the code's own timeouts."""
        for fault in self._exploration.confirming - self._suspected:
            first = self._exploration.suspected[fault][0]
            if first.verdict == Verdict.HANG or first.outcome.was_cut_short:
                self._suspected.add(fault)
                self._write(
                    f"  suspected in {self._item.name}: {report.format_suspicion(first, self._exploration.limit)}"
                )

    def _announce_findings(self) -> None:
        for group in group_by_cause(self._exploration.list_reported()):
            if self._announced.isdisjoint(finding.fault.id for finding in group):
                self._announced.add(group[0].fault.id)
                self._write(f"  found in {self._item.name}: {report.format_heading(group[0])}")

    def _write(self, line: str) -> None:
        if self._terminal is None:
            # xdist discards a worker's standard output, but its standard error reaches the terminal.
            print(line, file=sys.stderr, flush=True)
        else:
            self._terminal.write_line(line)
            self._terminal.flush()
