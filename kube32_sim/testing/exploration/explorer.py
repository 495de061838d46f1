"""The pytest plugin that `--kube32-explore` and `--kube32-fault` register."""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest

from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.terminal import format_names, pluralize
from kube32_sim.options import OptionError
from kube32_sim.options.platforms import require_posix
from kube32_sim.testing.exploration import report
from kube32_sim.testing.exploration.exploration import Exploration, is_accepted
from kube32_sim.testing.exploration.outcome import Fault
from kube32_sim.testing.exploration.pool import RunPool
from kube32_sim.testing.exploration.verdicts import Judgment, Verdict, group_by_cause
from kube32_sim.testing.options import ACCEPT_MARKER, FIXTURE

RUNS_PER_CPU = 8
MAX_DEFAULT_JOBS = 32
PROGRESS_INTERVAL = 5.0  # seconds
SUMMARY = "kube32_exploration"  # an attribute of a test's report, which is how an xdist worker can pass it on


@dataclass(slots=True)
class _TestResult:
    """Lines for the terminal summary, and the texts that make the test fail."""

    summary: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def _is_explored(item: pytest.Item | None) -> bool:
    return isinstance(item, pytest.Function) and FIXTURE in item.fixturenames


class Explorer:
    """Runs each test that uses the `kube32` fixture in forked processes, and reports its findings as its failure."""

    def __init__(self, config: pytest.Config) -> None:
        try:
            require_posix("fault exploration")
        except OptionError as error:
            raise pytest.UsageError(str(error)) from None
        self._config = config
        self._options = config.option
        workers = getattr(config, "workerinput", {}).get("workercount", 1)
        cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
        self._cpus = max(1, cpus // workers)
        self._jobs = self._options.kube32_explore_jobs or min(RUNS_PER_CPU * self._cpus, MAX_DEFAULT_JOBS)
        self._summaries: dict[str, list[str]] = {}
        self._reported: dict[tuple[str, ...], str] = {}  # the test for which each finding was first reported

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        if self._options.kube32_fault is not None and session.items and not any(map(_is_explored, session.items)):
            raise pytest.UsageError(f"--kube32-fault: none of the selected tests uses the {FIXTURE} fixture")

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_teardown(self, item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, Any, Any]:
        try:
            return (yield)
        finally:
            if _is_explored(nextitem):  # A forked process cannot share a fixture's threads and connections.
                item.session._setupstate.teardown_exact(None)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        if not isinstance(item, pytest.Function) or not _is_explored(item):
            return None
        if hasattr(item.ihook, "pytest_timeout_cancel_timer"):  # pytest-timeout's limit is meant for a single run.
            item.ihook.pytest_timeout_cancel_timer(item=item)
        if hasattr(self._config, "_tmp_path_factory"):  # Otherwise, each run would create or empty this directory.
            self._config._tmp_path_factory.getbasetemp()
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        exploration = Exploration(RunPool(item, self._jobs, self._cpus), self._options.kube32_explore_timeout)
        result = _TestResult()
        try:
            self._explore(item, exploration, result)
        finally:
            if exploration.shown.reports or result.failures:  # Also print what was found before Ctrl-C.
                self._log_reports(item, exploration, result)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _explore(self, item: pytest.Function, exploration: Exploration, result: _TestResult) -> None:
        markers = [marker.kwargs["clock"] for marker in item.iter_markers(FIXTURE) if "clock" in marker.kwargs]
        if not exploration.run_without_faults(markers[0] if markers else self._config.getini(f"{FIXTURE}_clock")):
            result.summary.append("not explored: it does not pass without faults")
            if not exploration.shown.reports:
                ending = report.format_ending(exploration.shown.outcome, exploration.baseline_limit)
                result.failures.append(f"Without any fault, {ending}")
        elif self._options.kube32_fault is not None:
            self._repeat(item, exploration, result)
        elif exploration.variation:
            result.summary.append(f"not explored: it varies without faults: {exploration.variation}")
        elif not exploration.faults:
            result.summary.append("no faults apply: it sends no requests over HTTP")
        else:
            faults = exploration.faults[: self._options.kube32_explore_max_runs]
            try:
                exploration.run_faults(faults, _read_accepted(item), _Progress(self._config, exploration, faults).show)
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
            result.failures.append(report.format_finding([judgment], _format_argument(item), exploration.limit))
        else:
            result.summary += report.format_timeline(judgment.outcome)

    def _summarize(
        self, item: pytest.Function, exploration: Exploration, faults: Sequence[Fault], result: _TestResult
    ) -> None:
        if exploration.variation:
            advice = "if runs share a port or a database, use --kube32-explore-jobs=1"
            result.summary.append(f"not explored: it varies without faults ({advice}): {exploration.variation}")
            return
        patterns = _read_accepted(item)
        judgments = [exploration.judgments[fault.id] for fault in faults if fault.id in exploration.judgments]
        accepted = [run for run in judgments if run.verdict.is_finding and is_accepted(run.fault, patterns)]
        judgments = [judgment for judgment in judgments if judgment not in accepted]
        for group in group_by_cause(judgments):
            result.failures.append(self._format_once(item, group, exploration.limit))
        for judgment in exploration.suspected.values():
            result.summary.append(f"interrupted before it was confirmed: {report.format_heading(judgment)}")

        labels = {judgment.fault.id: judgment.verdict.lower() for judgment in judgments}
        labels |= {judgment.fault.id: "accepted" for judgment in accepted}
        labels |= {judgment.fault.id: "not confirmed" for judgment in exploration.unconfirmed}
        result.summary.insert(0, report.format_counts(labels.get(fault.id, "interrupted") for fault in faults))
        is_verbose = self._options.verbose > 0
        if left_out := [fault.id for fault in exploration.faults[len(faults) :]]:
            names = format_names(left_out, len(left_out) if is_verbose else 5)
            result.summary.append(f"{pluralize(len(left_out), 'fault')} left out by --kube32-explore-max-runs: {names}")
        if is_verbose:
            for judgment in sorted([*judgments, *accepted, *exploration.unconfirmed], key=lambda run: run.fault.id):
                failure = judgment.outcome.failure
                detail = f": {failure.text[:100]}" if failure and judgment.verdict == Verdict.GAVE_UP else ""
                if judgment.verdict.is_finding and labels[judgment.fault.id] != judgment.verdict.lower():
                    detail = f" ({judgment.verdict.lower()})"
                result.summary.append(f"{judgment.fault.id} {labels[judgment.fault.id]}{detail}")

    def _format_once(self, item: pytest.Item, group: Sequence[Judgment], limit: float) -> str:
        """Describe a group of findings, or refer to the test that had the same finding in the same function."""
        finding = group[0]
        where = "" if finding.outcome.failure is None else finding.outcome.failure.where
        first_test = self._reported.setdefault((finding.verdict, finding.fault.id, where or item.nodeid), item.nodeid)
        if first_test != item.nodeid:
            return f"{report.format_heading(finding)}\n  as reported for {first_test}"
        return report.format_finding(group, _format_argument(item), limit)

    def _log_reports(self, item: pytest.Item, exploration: Exploration, result: _TestResult) -> None:
        for arguments in exploration.shown.warnings:
            warnings.showwarning(*arguments)
        deserialize = self._config.hook.pytest_report_from_serializable
        reports = [deserialize(config=self._config, data=data) for data in exploration.shown.reports] or [
            pytest.TestReport(item.nodeid, item.location, {}, "passed", None, when)
            for when in ("setup", "call", "teardown")
        ]
        if result.failures:
            call = reports[-2]  # The last report is that of the teardown.
            call.outcome = "failed"
            call.longrepr = "\n\n".join(result.failures)
            call.sections = []  # They belong to the run without faults.
            vars(call).pop("wasxfail", None)  # With this, pytest would exit with 0.
        if not any(test_report.skipped for test_report in reports):
            setattr(reports[-1], SUMMARY, result.summary)
        for test_report in reports:
            item.ihook.pytest_runtest_logreport(report=test_report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if summary := getattr(report, SUMMARY, None):
            self._summaries[report.nodeid] = summary

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._options.collectonly:
            return
        terminalreporter.section("kube32-sim: fault exploration")
        for test, (first, *rest) in self._summaries.items():
            terminalreporter.line(f"{test}: {first}")
            for line in rest:
                terminalreporter.line(f"  {line}")
        if any(re.search(r"\d survived", first) for first, *_ in self._summaries.values()):
            terminalreporter.line(report.SURVIVED_CAVEAT)
        if not self._summaries:
            terminalreporter.line(f"no test was explored; only tests that use the {FIXTURE} fixture are")


def _format_argument(item: pytest.Item) -> str:
    """Return the argument that selects a test from the directory in which pytest was started."""
    path = os.path.relpath(item.path, item.config.invocation_params.dir)
    return f"{path}::{item.nodeid.partition('::')[2]}"


def _read_accepted(item: pytest.Item) -> list[str]:
    return [str(pattern) for marker in item.iter_markers(ACCEPT_MARKER) for pattern in marker.args]


class _Progress:
    """Prints how many of a test's faults are done, every few seconds."""

    def __init__(self, config: pytest.Config, exploration: Exploration, faults: Sequence[Fault]) -> None:
        self._terminal = None if hasattr(config, "workerinput") else config.pluginmanager.getplugin("terminalreporter")
        self._exploration = exploration
        self._total = len(faults)
        self._clock = RealClock()
        self._shown_at = self._clock.monotonic()

    def show(self) -> None:
        now = self._clock.monotonic()
        if self._terminal is None or now - self._shown_at < PROGRESS_INTERVAL:
            return
        self._shown_at = now
        exploration = self._exploration
        done = len(exploration.judgments) + len(exploration.unconfirmed)
        self._terminal.write_line(f"  exploring: {done} of {self._total} faults done")
