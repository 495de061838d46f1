"""Explore one test: run it without faults, then with each fault, and confirm the findings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from math import inf
from typing import NamedTuple

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.budget import Budget
from kube32_sim.testing.exploration.causes import CauseKey, group_by_cause, list_cause_keys
from kube32_sim.testing.exploration.child import RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.faults import derive_faults, prioritize, select_stable_faults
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


@dataclass(slots=True)
class Session:
    """What the explorations in one pytest process share.

    Attributes:
        timeout: Replaces the derived limits of all runs, and 0 removes them.
        spares_fixtures: Faults begin and end with the test function.
        tried: The faults that have been injected.
        confirmed: The test in which each cause was confirmed.
    """

    budget: Budget
    timeout: float | None = None
    spares_fixtures: bool = False
    tried: set[Fault] = field(default_factory=set)
    confirmed: dict[CauseKey, str] = field(default_factory=dict)


class Exploration:
    """The runs of one test.

    Attributes:
        shown: The first run without faults, which has pytest's reports.
        faults: The faults to inject, most promising first.
        variation: Why the test is too unreliable to be explored, or "".
        limit: The seconds after which a run that confirms or repeats a finding hangs.
        judgments: The final results so far by fault ID.
        suspected: The runs of each fault whose finding has not been confirmed yet.
        confirming: The suspected faults that have been given a confirming run. The others wait for their results.
    """

    def __init__(self, test: str, pool: RunPool, accepted: Accepted, session: Session) -> None:
        self.accepted = accepted
        self.shown = RunResult(Outcome())
        self.faults: list[Fault] = []
        self.variation = ""
        self.limit = BASELINE_LIMIT
        self.judgments: dict[str, Judgment] = {}
        self.suspected: dict[Fault, list[Judgment]] = {}
        self.confirming: set[Fault] = set()
        self.baseline_limit = inf if session.timeout == 0 else max(BASELINE_LIMIT, session.timeout or 0)
        self._test = test
        self._session = session
        self._pool = pool
        self._timeout = session.timeout
        self._first_limit = BASELINE_LIMIT
        self._plan = RunPlan(spares_fixtures=session.spares_fixtures)
        self._baseline = Baseline([self.shown.outcome])
        self._has_control_runs = False
        self._awaiting_result: set[Fault] = set()
        self._refuted: set[CauseKey] = set()

    def run_without_faults(self, clock: str) -> bool:
        """Run the test, twice if the budget allows it, derive its faults, and return whether it passed."""
        skips_time = clock != "virtual"  # A test that chooses a virtual clock wants to decide when time passes.
        self.shown = self._run_baseline(self._plan._replace(skip_after=0.0 if skips_time else None, is_shown=True))
        if skips_time and any(report["outcome"] == "failed" for report in self.shown.reports):
            # The test may have failed only because it expects the cluster's clock to keep pace with real time.
            skips_time = False
            self.shown = self._run_baseline(self._plan._replace(skip_after=None, is_shown=True))
        if not self.shown.reports or any(report["outcome"] != "passed" for report in self.shown.reports):
            return False
        self.faults = first_faults = derive_faults(self.shown.outcome)
        if not self._session.budget.has_share_left():
            return True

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

        second_faults = derive_faults(second.outcome)
        self.faults = prioritize(select_stable_faults(first_faults, second_faults), self._session.tried)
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
        """Run the test with each fault until its share of the budget ends, and confirm each new cause."""
        for fault in faults:
            plan, limit = self._prepare_run(fault, is_patient=False)
            self._pool.submit(
                plan, limit, partial(self._on_result, fault), may_start=self._session.budget.has_share_left
            )
        self._pool.drain(on_poll)
        # The cause of a lost response depends on the later result of a reset, so a group may have split since it was
        # confirmed. Each part gets its own report, and therefore needs its own confirmation.
        for first, *_ in group_by_cause(self.list_reported()):
            if first.confirmed_in == self._test:
                self.suspected[first.fault] = [self.judgments.pop(first.fault.id)._replace(confirmed_in="")]
                self._request_confirmation(first.fault)
        self._pool.drain(on_poll)

    def list_reported(self) -> list[Judgment]:
        """Return the final judgments that no marker accepts, in the order of their faults."""
        judgments = (self.judgments.get(fault.id) for fault in self.faults)
        return [judgment for judgment in judgments if judgment is not None and not self.accepted.covers(judgment)]

    def _on_result(self, fault: Fault, result: RunResult) -> None:
        self._awaiting_result.discard(fault)
        if result.outcome.fault_step is not None:
            self._session.tried.add(fault)
        self.suspected.setdefault(fault, []).append(judge(fault, self._baseline, result.outcome))
        self._review_suspects()

    @property
    def _has_control_results(self) -> bool:
        return len(self._baseline.runs) == INITIAL_RUNS + CONTROL_RUNS

    def _list_cause_keys(self, finding: Judgment) -> list[CauseKey]:
        return list_cause_keys(finding, self._test, self.judgments.values())

    def _review_suspects(self) -> None:
        """Record the judgments that have become final, and start the runs that the other suspects still need."""
        for fault in filter(self._is_ready_for_review, self.faults):
            self._conclude(fault)
        # Go by the order of the faults instead of that of their results, so that a report always shows the same fault.
        for fault in self.faults:
            if self.variation or (fault not in self.suspected and fault.id not in self.judgments):
                break
            if self._is_ready_for_review(fault):
                self._request_confirmation(fault)

    def _is_ready_for_review(self, fault: Fault) -> bool:
        if fault in self.confirming:
            return self._has_control_results and fault not in self._awaiting_result
        return fault in self.suspected

    def _conclude(self, fault: Fault) -> None:
        """Record the final judgment of a fault, if its runs so far or a confirmed cause decide it."""
        runs = self.suspected[fault]
        confirmed = self._session.confirmed
        keys = self._list_cause_keys(runs[-1])
        judgment = runs[-1] if self.accepted.covers(runs[-1]) else confirm(runs)
        if judgment is None:
            test = next((confirmed[key] for key in keys if key in confirmed), None)
            if test is None:
                return
            judgment = runs[-1]._replace(confirmed_in=test)
        # A cause from an earlier test gets no keys from this one, where a new bug may have the same symptom.
        if (
            judgment.verdict.is_finding
            and judgment.confirmed_in in ("", self._test)
            and not self.accepted.covers(judgment)
        ):
            for key in keys:
                confirmed.setdefault(key, self._test)
        if judgment.verdict != runs[0].verdict:
            self._refuted.update(self._list_cause_keys(runs[0]))
        self.judgments[fault.id] = judgment
        self.confirming.discard(fault)
        del self.suspected[fault]

    def _request_confirmation(self, fault: Fault) -> None:
        """Queue another run of a suspect, unless it can wait for that of another suspect with the same cause."""
        keys = set(self._list_cause_keys(self.suspected[fault][-1]))
        pending = (key for other in self.confirming for key in self._list_cause_keys(self.suspected[other][0]))
        # Code that is only slow to recover, as kopf is, makes many suspects, and each needs a minute to clear itself.
        # So after one false suspicion, similar suspects neither wait for each other nor delay the remaining faults.
        is_doubtful = not keys.isdisjoint(self._refuted)
        if fault in self.confirming or is_doubtful or keys.isdisjoint(pending):
            self.confirming.add(fault)
            self._awaiting_result.add(fault)
            plan, limit = self._prepare_run(fault, is_patient=True)
            self._pool.submit(plan, limit, partial(self._on_result, fault), is_urgent=not is_doubtful)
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
        # Judge again, because the control run may have shown that more fields vary without faults.
        for fault, runs in self.suspected.items():
            runs[:] = [judge(fault, self._baseline, run.outcome) for run in runs]
        self._review_suspects()
