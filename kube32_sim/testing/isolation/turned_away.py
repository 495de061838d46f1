"""Say so if isolation may have kept a real cluster's tests from their cluster, in a run that has not asked for it."""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator
from typing import Any, Literal

import pytest

from kube32_sim.testing.isolation import OPT_OUT, REASON
from kube32_sim.testing.options import FIXTURE, ISOLATE_SETTING

type _Fact = Literal[
    "user's cluster",  # by the end of collection, because tests may make up kubeconfigs
    "removed service host",  # likewise
    "simulated cluster",
    "refusal",
    "refusal before tests",
    "skip",
    "skip after refusal",  # in the same test
]

_FACTS = "kube32_isolation_facts"  # An xdist worker or a fork sets this in its reports, and a worker in its output.
_SUMMARY = (
    f"kube32-sim: a client was turned away. {REASON}.\n"
    f"For a simulated cluster, add the {FIXTURE} fixture. To test a real cluster instead, {OPT_OUT}.\n"
    f"If neither is needed, set {ISOLATE_SETTING} = true to end this message."
)
_FAILURE = (
    "The run fails, because tests may have been skipped for that reason. "
    f"If those skips are intended, {ISOLATE_SETTING} = true lets it pass."
)
_SERVICE_HOST_NOTE = (
    "kube32-sim: tests were skipped, and isolation has removed KUBERNETES_SERVICE_HOST. If they need that cluster, "
    f"set {ISOLATE_SETTING} = false; otherwise, {ISOLATE_SETTING} = true ends this message."
)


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
        has_user_cluster: Callable[[], bool],
        has_removed_service_host: Callable[[], bool],
    ) -> None:
        self._config = config
        self._summary: str | None = _SUMMARY  # until it has been shown
        self._count_refusals = count_refusals
        self._has_started_cluster = has_started_cluster
        self._has_user_cluster = has_user_cluster
        self._has_removed_service_host = has_removed_service_host
        self._refusals_before_test = 0
        # Under xdist, the controller removes the variable, but does not collect.
        self._facts: set[_Fact] = {"removed service host"} if has_removed_service_host() else set()
        config.add_cleanup(self._print_missed_summary)

    def _collect_facts(self) -> set[_Fact]:
        facts = set(self._facts)
        if self._has_started_cluster():
            facts.add("simulated cluster")
        if self._count_refusals():
            facts.add("refusal")
        return facts

    def _needs_summary(self) -> bool:
        if hasattr(self._config, "workerinput"):
            return False
        facts = self._collect_facts()
        if "simulated cluster" not in facts:
            return "refusal" in facts
        may_hide_tests = "skip after refusal" in facts or {"refusal before tests", "skip"} <= facts
        return may_hide_tests and "user's cluster" in facts

    def _must_fail(self) -> bool:
        if "user's cluster" not in self._facts or self._config.option.collectonly or not self._needs_summary():
            return False
        facts = self._collect_facts()
        # In a project that uses the simulator, a probe at import is too little evidence against an unrelated skip.
        may_have_skipped_at_import = {"refusal before tests", "skip"} <= facts and "simulated cluster" not in facts
        return may_have_skipped_at_import or "skip after refusal" in facts

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self) -> None:
        if self._count_refusals():
            self._facts.add("refusal before tests")
        if self._has_user_cluster():
            self._facts.add("user's cluster")
        if self._has_removed_service_host():
            self._facts.add("removed service host")

    def pytest_runtest_logstart(self) -> None:
        self._refusals_before_test = self._count_refusals()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)  # An inner wrapper tells an xfail from a skip.
    def pytest_runtest_makereport(self) -> Generator[None, Any]:
        report: pytest.TestReport = (yield).get_result()
        if _is_skip(report) and self._count_refusals() > self._refusals_before_test:
            self._facts.add("skip after refusal")
        # The reports of a run without Kubernetes stay as they are, because some plugins print all of their attributes.
        if report.when == "teardown" and {"simulated cluster", "refusal"} & (facts := self._collect_facts()):
            setattr(report, _FACTS, sorted(facts))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._facts.update(getattr(report, _FACTS, ()))
        if _is_skip(report):
            self._facts.add("skip")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:
            self._facts.add("skip")

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._facts.update(getattr(node, "workeroutput", {}).get(_FACTS, ()))

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        getattr(self._config, "workeroutput", {})[_FACTS] = sorted(self._collect_facts())
        if self._must_fail():
            self._summary = f"{self._summary}\n{_FAILURE}"
            if session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
                session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if {"removed service host", "skip"} <= self._facts:
            terminalreporter.write_line(_SERVICE_HOST_NOTE, yellow=True)
        if self._needs_summary():
            color = "red" if self._must_fail() else "yellow"
            terminalreporter.write_line(self._summary, **{color: True})
            self._summary = None

    def _print_missed_summary(self) -> None:
        """Cover the runs without a summary, as when a conftest.py that was turned away has ended pytest."""
        if self._summary and self._needs_summary():
            print(self._summary, file=sys.stderr)
