"""Explore one test: run it without faults, then with each fault, and confirm the findings."""

from __future__ import annotations

import importlib
import sys
import warnings
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from math import inf

from kube32_sim.testing.exploration.child import RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.faults import derive_faults, select_stable_faults
from kube32_sim.testing.exploration.observer import CLIENT_LIBRARIES
from kube32_sim.testing.exploration.outcome import Fault, Outcome
from kube32_sim.testing.exploration.pool import RunPool
from kube32_sim.testing.exploration.verdicts import Judgment, find_variation, judge

BASELINE_LIMIT = 120.0  # seconds
RETRY_ALLOWANCE = 15.0  # seconds; enough for waits of 1, 2, 4 and 8 seconds
OVERDUE_MARGIN = 2.0  # seconds
CONTROL_RUNS = 2
PRELOADED_PACKAGES = {
    "kube32_sim",
    "kube32_controllers",
    "uvloop",
    "yaml",
    "jwt",
    "cryptography",
    *CLIENT_LIBRARIES,
    *sys.stdlib_module_names,
}


class Exploration:
    """The runs of one test.

    Attributes:
        shown: The run without faults that gives the test's own result.
        faults: The faults to inject, most promising first.
        variation: Why the test is too unreliable to be explored, or "".
        limit: The seconds after which a run with a fault hangs.
        judgments: The results so far by fault ID. A finding is only listed once a second run has confirmed it.
        suspected: The findings that await their second run.
        unconfirmed: The findings that their second run did not confirm.
    """

    def __init__(self, pool: RunPool, timeout: float | None) -> None:
        """Create an exploration. `timeout` replaces the derived limit of a run, and 0 removes it."""
        self.shown = RunResult(Outcome())
        self.faults: list[Fault] = []
        self.variation = ""
        self.limit = BASELINE_LIMIT
        self.judgments: dict[str, Judgment] = {}
        self.suspected: dict[str, Judgment] = {}
        self.unconfirmed: list[Judgment] = []
        self.baseline_limit = inf if timeout == 0 else max(BASELINE_LIMIT, timeout or 0)
        self._pool = pool
        self._timeout = timeout
        self._plan = RunPlan()
        self._has_control_runs = False

    def run_without_faults(self, clock: str) -> bool:
        """Run the test at least twice, derive its faults, and return whether it passed."""
        skips_time = clock != "virtual"  # A test that chooses a virtual clock wants to decide when time passes.
        self.shown = self._run_baseline(RunPlan(skip_after=0.0 if skips_time else None, is_shown=True))
        if skips_time and any(report["outcome"] == "failed" for report in self.shown.reports):
            skips_time = False  # It may rely on the cluster's time passing at the same rate as its own.
            self.shown = self._run_baseline(RunPlan(skip_after=None, is_shown=True))
        if not self.shown.reports or any(report["outcome"] != "passed" for report in self.shown.reports):
            return False

        # Even such a test must not wait five minutes for a lost node, so time is skipped once it is overdue.
        skip_after = 0.0 if skips_time else self.shown.duration + OVERDUE_MARGIN
        second = self._run_baseline(RunPlan(skip_after=skip_after))
        self._plan = RunPlan(baseline=self.shown.outcome, skip_after=skip_after)
        derived_limit = 2 * second.duration + skip_after + RETRY_ALLOWANCE
        self.limit = derived_limit if self._timeout is None else self._timeout or inf

        first_faults = derive_faults(self.shown.outcome)
        second_faults = derive_faults(second.outcome)
        self.faults = select_stable_faults(first_faults, second_faults)
        self.variation = find_variation(self.shown.outcome, second.outcome)
        if not self.variation and 2 * len(self.faults) < max(len(first_faults), len(second_faults)):
            self.variation = "two runs sent mostly different requests"
        return True

    def _run_baseline(self, plan: RunPlan) -> RunResult:
        result = self._pool.run_one(plan, self.baseline_limit)
        _preload(result.modules)
        return result

    def repeat(self, fault: Fault) -> Judgment:
        """Run the test once with a fault, in a way that the user can watch and debug."""
        result = self._pool.run_one(self._plan._replace(fault=fault, is_shown=True), self.limit)
        self.judgments[fault.id] = judge(fault, self.shown.outcome, result.outcome)
        return self.judgments[fault.id]

    def run_faults(self, faults: Sequence[Fault], accepted: Sequence[str], on_poll: Callable[[], None]) -> None:
        """Run the test with each fault. Findings whose IDs match an `accepted` pattern need no confirmation."""
        for fault in faults:
            needs_confirmation = not is_accepted(fault, accepted)
            on_result = partial(self._on_first_result, fault, needs_confirmation)
            self._pool.submit(self._plan._replace(fault=fault), self.limit, on_result)
        self._pool.drain(on_poll)

    def _on_first_result(self, fault: Fault, needs_confirmation: bool, result: RunResult) -> None:
        judgment = judge(fault, self.shown.outcome, result.outcome)
        if not judgment.verdict.is_finding or not needs_confirmation:
            self.judgments[fault.id] = judgment
            return
        self.suspected[fault.id] = judgment
        on_result = partial(self._on_second_result, fault)
        self._pool.submit(self._plan._replace(fault=fault), self.limit, on_result, is_urgent=True)
        if not self._has_control_runs:  # Make sure that the test does not fail like this by itself.
            self._has_control_runs = True
            for _ in range(CONTROL_RUNS):
                self._pool.submit(self._plan, self.limit, self._on_control_result, is_urgent=True)

    def _on_second_result(self, fault: Fault, result: RunResult) -> None:
        first = self.suspected.pop(fault.id)
        if judge(fault, self.shown.outcome, result.outcome).verdict.is_finding:
            self.judgments[fault.id] = first
        else:
            self.unconfirmed.append(first)

    def _on_control_result(self, result: RunResult) -> None:
        self.variation = self.variation or find_variation(self.shown.outcome, result.outcome)
        if self.variation:
            self._pool.cancel_queued()


def is_accepted(fault: Fault, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(fault.id, pattern) for pattern in patterns)


def _preload(modules: Iterable[str]) -> None:
    """Import what a run imported on first use, so that later runs inherit it. Other imports may have side effects."""
    for name in modules:
        if name.partition(".")[0] in PRELOADED_PACKAGES:
            with suppress(ImportError), warnings.catch_warnings(action="ignore"):
                importlib.import_module(name)
