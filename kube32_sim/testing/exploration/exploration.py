"""Explore one test: run it without faults, then with each fault, and confirm the findings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from functools import partial
from math import inf
from typing import NamedTuple

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.causes import group_by_cause
from kube32_sim.testing.exploration.child import RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.faults import derive_faults, select_stable_faults
from kube32_sim.testing.exploration.outcome import Fault, Outcome
from kube32_sim.testing.exploration.pool import RunPool
from kube32_sim.testing.exploration.verdicts import Judgment, Verdict, confirm, find_variation, judge

# By default, a test's first runs, which have no faults, may each take this many seconds.
BASELINE_LIMIT = 120.0
# The time limit of a run with a fault includes this many seconds for retries. That is enough for a client that backs
# off for 1, 2, 4 and 8 seconds.
RETRY_ALLOWANCE = 15.0
# If a test needs an undisturbed clock, time is skipped only once it has run this many seconds longer than usual.
OVERDUE_MARGIN = 2.0
# A test's baseline starts with this many runs without faults, before any fault is injected.
INITIAL_RUNS = 2
# After the first suspected finding, the test runs this many more times without faults, to detect a flaky test.
CONTROL_RUNS = 2
# A run that confirms a finding waits this many seconds longer, so that the client's own timeouts can expire. For
# example, kopf retries a handler after 60 seconds, and KubeSpawner gives up on a pod after the same time.
CLIENT_TIMEOUT = 65.0
# Longer timeouts are common too, such as Airflow's 120 seconds for a pod to start. Waiting for them would make every
# hang take minutes, so the clocks of the code under test skip this many seconds instead.
CLIENT_TIME_SKIP = 120.0
# A healthy log can be quiet for a long time, so the timeouts that detect a silent one are longer still. For example,
# aiohttp's default is five minutes.
SILENT_LOG_TIME_SKIP = 1800.0
# An `outage` fault lasts this many seconds, which are added to the time limit of its run.
OUTAGE_ALLOWANCE = 5.0


class Accepted(NamedTuple):
    """The patterns of a test's `kube32_accept` markers."""

    faults: Sequence[str] = ()
    fields: Sequence[str] = ()

    def covers(self, judgment: Judgment) -> bool:
        is_reported = judgment.verdict.is_finding or judgment.verdict == Verdict.NOT_RETRIED
        return is_reported and any(fnmatchcase(judgment.fault.id, pattern) for pattern in self.faults)


class Exploration:
    """The runs of one test.

    Attributes:
        shown: The first run without faults, which has pytest's reports.
        faults: The faults to inject, most promising first.
        variation: Why the test is too unreliable to be explored, or "".
        limit: The seconds after which a run that confirms or repeats a finding hangs.
        judgments: The final results so far by fault ID.
        suspected: The runs of each fault whose finding has not been confirmed yet.
    """

    def __init__(self, pool: RunPool, timeout: float | None, accepted: Accepted, *, spares_fixtures: bool) -> None:
        """Create an exploration. `timeout` replaces the derived limits of all runs, and 0 removes them."""
        self.accepted = accepted
        self.shown = RunResult(Outcome())
        self.faults: list[Fault] = []
        self.variation = ""
        self.limit = BASELINE_LIMIT
        self.judgments: dict[str, Judgment] = {}
        self.suspected: dict[Fault, list[Judgment]] = {}
        self.baseline_limit = inf if timeout == 0 else max(BASELINE_LIMIT, timeout or 0)
        self._pool = pool
        self._timeout = timeout
        self._first_limit = BASELINE_LIMIT
        self._plan = RunPlan(spares_fixtures=spares_fixtures)
        self._baseline = Baseline([self.shown.outcome])
        self._has_control_runs = False
        self._awaiting_control_runs: list[Fault] = []

    def run_without_faults(self, clock: str) -> bool:
        """Run the test at least twice, derive its faults, and return whether it passed."""
        skips_time = clock != "virtual"  # A test that chooses a virtual clock wants to decide when time passes.
        self.shown = self._run_baseline(self._plan._replace(skip_after=0.0 if skips_time else None, is_shown=True))
        if skips_time and any(report["outcome"] == "failed" for report in self.shown.reports):
            # The test may have failed only because it expects the cluster's clock to keep pace with real time.
            skips_time = False
            self.shown = self._run_baseline(self._plan._replace(skip_after=None, is_shown=True))
        if not self.shown.reports or any(report["outcome"] != "passed" for report in self.shown.reports):
            return False

        # A test that needs an undisturbed clock gets one for as long as it usually runs. After that, time is skipped
        # anyway, because the pods of a lost node would otherwise be evicted only after five real minutes.
        skip_after = 0.0 if skips_time else self.shown.duration + OVERDUE_MARGIN
        self._plan = self._plan._replace(skip_after=skip_after)
        second = self._run_baseline(self._plan)
        self._baseline = Baseline([self.shown.outcome, second.outcome], self.accepted.fields)
        if self._timeout is None:
            self._first_limit = 2 * second.duration + skip_after + RETRY_ALLOWANCE
            self.limit = self._first_limit + CLIENT_TIMEOUT
        else:
            self._first_limit = self.limit = self._timeout or inf

        first_faults = derive_faults(self.shown.outcome)
        second_faults = derive_faults(second.outcome)
        self.faults = select_stable_faults(first_faults, second_faults)
        self.variation = find_variation(self.shown.outcome, second.outcome)
        if not self.variation and 2 * len(self.faults) < max(len(first_faults), len(second_faults)):
            self.variation = "two runs sent mostly different requests"
        return True

    def _run_baseline(self, plan: RunPlan) -> RunResult:
        return self._pool.run_one(plan, self.baseline_limit)

    def _prepare_run(self, fault: Fault, *, is_patient: bool) -> tuple[RunPlan, float]:
        """Return the plan and the limit of a run. A patient run waits long enough for a client's own timeouts."""
        plan = self._plan._replace(fault=fault, baseline=self._baseline)
        allowance = OUTAGE_ALLOWANCE if fault.name == "outage" else 0.0
        if not is_patient:
            return plan, self._first_limit + allowance
        usual_skip = SILENT_LOG_TIME_SKIP if fault.name == "silent" else CLIENT_TIME_SKIP
        skip = usual_skip if self._timeout is None else 0.0
        return plan._replace(patience=self._timeout or CLIENT_TIMEOUT, client_time_skip=skip), self.limit + allowance

    def repeat(self, fault: Fault) -> Judgment:
        """Run the test once with a fault, in a way that the user can watch and debug."""
        plan, limit = self._prepare_run(fault, is_patient=True)
        return judge(fault, self._baseline, self._pool.run_one(plan._replace(is_shown=True), limit).outcome)

    def run_faults(self, faults: Sequence[Fault], on_poll: Callable[[], None]) -> None:
        """Run the test with each fault, and again to confirm each finding that is not accepted."""
        for fault in faults:
            self._submit(fault, is_confirmation=False)
        self._pool.drain(on_poll)

    def _submit(self, fault: Fault, *, is_confirmation: bool) -> None:
        plan, limit = self._prepare_run(fault, is_patient=is_confirmation)
        # Move a confirming run to the front of the queue only for the first finding with its cause. Confirming a hang
        # takes over a minute, so further instances of a known bug would delay the search for other bugs.
        is_urgent = is_confirmation and self._is_first_of_its_cause(fault)
        self._pool.submit(plan, limit, partial(self._on_result, fault), is_urgent=is_urgent)

    def _is_first_of_its_cause(self, fault: Fault) -> bool:
        known = [*self.judgments.values(), *(runs[-1] for runs in self.suspected.values())]
        return any(group[0].fault == fault for group in group_by_cause(known))

    def _on_result(self, fault: Fault, result: RunResult) -> None:
        judgment = judge(fault, self._baseline, result.outcome)
        if self.accepted.covers(judgment):
            self.judgments[fault.id] = judgment
            self.suspected.pop(fault, None)
            return
        runs = self.suspected.setdefault(fault, [])
        runs.append(judgment)
        if len(runs) > 1 and not self._has_control_results:
            self._awaiting_control_runs.append(fault)
        else:
            self._conclude(fault)

    @property
    def _has_control_results(self) -> bool:
        return len(self._baseline.runs) == INITIAL_RUNS + CONTROL_RUNS

    def _conclude(self, fault: Fault) -> None:
        """Record the final judgment of a fault, or start the runs that it still needs."""
        runs = self.suspected[fault]
        if len(runs) > 1:
            # Judge again, because the control runs may have shown that more fields vary without faults.
            runs = [judge(fault, self._baseline, run.outcome) for run in runs]
        if (judgment := confirm(runs)) is not None:
            self.judgments[fault.id] = judgment
            del self.suspected[fault]
        elif not self.variation:
            self._submit(fault, is_confirmation=True)
            self._start_control_runs()

    def _start_control_runs(self) -> None:
        """Run the test without faults a few more times, so that a flaky test is not mistaken for a finding."""
        if not self._has_control_runs:
            self._has_control_runs = True
            for _ in range(CONTROL_RUNS):
                self._pool.submit(self._plan, self.limit, self._on_control_result, is_urgent=True)

    def _on_control_result(self, result: RunResult) -> None:
        self.variation = self.variation or find_variation(self.shown.outcome, result.outcome)
        if self.variation:
            self._pool.cancel_queued()
            return
        self._baseline = Baseline([*self._baseline.runs, result.outcome], self.accepted.fields)
        while self._has_control_results and self._awaiting_control_runs:
            self._conclude(self._awaiting_control_runs.pop())
