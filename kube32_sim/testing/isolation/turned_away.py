"""Say so if isolation may have kept a real cluster's tests from their cluster, in a run that has not asked for it."""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator
from typing import Any, Literal

import pytest

from kube32_sim.testing.isolation import OPT_OUT, REASON
from kube32_sim.testing.options import FIXTURE, ISOLATE_SETTING

type _Fact = Literal["cluster", "refusal", "skip after refusal", "skip", "pass"]

_FACTS = "kube32_isolation_facts"  # An xdist worker or a fork sets this in its reports, and a worker in its output.
_SUMMARY = (
    f"kube32-sim: a client was turned away, and no simulated cluster was started. {REASON}.\n"
    f"For a simulated cluster, add the {FIXTURE} fixture. To test a real cluster instead, {OPT_OUT}.\n"
    f"If neither is needed, set {ISOLATE_SETTING} = true to end this message."
)
_FAILURE = "The run fails, because its tests may have been skipped for that reason."


def _is_skip(report: pytest.TestReport) -> bool:
    return report.skipped and not hasattr(report, "wasxfail")


class TurnedAwayCheck:
    """A pytest plugin for a run with `kube32_isolate = auto`.

    Args:
        count_refusals: Returns how often isolation has turned a client away so far.
    """

    def __init__(
        self,
        config: pytest.Config,
        *,
        count_refusals: Callable[[], int],
        has_started_cluster: Callable[[], bool],
    ) -> None:
        self._config = config
        self._summary: str | None = _SUMMARY  # until it has been shown
        self._count_refusals = count_refusals
        self._has_started_cluster = has_started_cluster
        self._refusals_before_test = 0
        self._facts: set[_Fact] = set()
        config.add_cleanup(self._print_missed_summary)

    def _collect_facts(self) -> list[_Fact]:
        own: dict[_Fact, bool] = {"cluster": self._has_started_cluster(), "refusal": self._count_refusals() > 0}
        return sorted(self._facts.union(fact for fact, is_true in own.items() if is_true))

    def _is_suspect(self) -> bool:
        facts = self._collect_facts()
        return "refusal" in facts and "cluster" not in facts and not hasattr(self._config, "workerinput")

    def _must_fail(self) -> bool:
        has_only_skips = "skip" in self._facts and "pass" not in self._facts
        may_hide_tests = has_only_skips or "skip after refusal" in self._facts
        return may_hide_tests and self._is_suspect() and not self._config.option.collectonly

    def pytest_runtest_logstart(self) -> None:
        self._refusals_before_test = self._count_refusals()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)  # An inner wrapper tells an xfail from a skip.
    def pytest_runtest_makereport(self) -> Generator[None, Any]:
        report: pytest.TestReport = (yield).get_result()
        if _is_skip(report) and self._count_refusals() > self._refusals_before_test:
            self._facts.add("skip after refusal")
        # The reports of a run without Kubernetes stay as they are, because some plugins print all of their attributes.
        if report.when == "teardown" and {"cluster", "refusal"}.intersection(facts := self._collect_facts()):
            setattr(report, _FACTS, facts)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._facts.update(getattr(report, _FACTS, ()))
        if _is_skip(report):
            self._facts.add("skip")
        elif report.passed and report.when == "call":
            self._facts.add("pass")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:
            self._facts.add("skip")

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._facts.update(getattr(node, "workeroutput", {}).get(_FACTS, ()))

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        getattr(self._config, "workeroutput", {})[_FACTS] = self._collect_facts()
        if self._must_fail():
            self._summary = f"{self._summary}\n{_FAILURE}"
            if session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
                session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._is_suspect():
            color = "red" if self._must_fail() else "yellow"
            terminalreporter.write_line(self._summary, **{color: True})
            self._summary = None

    def _print_missed_summary(self) -> None:
        """Cover the runs without a summary, as when a conftest.py that was turned away has ended pytest."""
        if self._summary and self._is_suspect():
            print(self._summary, file=sys.stderr)
