"""Test which suspected findings get a confirming run."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from unittest.mock import Mock

import pytest

from kube32_sim.testing.exploration.budget import Budget
from kube32_sim.testing.exploration.child import RunResult
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.exploration import Accepted, Exploration, Session
from kube32_sim.testing.exploration.outcome import DisruptedRequest, Outcome, RequestRecord
from kube32_sim.testing.exploration.pool import RunPool
from kube32_sim.testing.exploration.report import format_finding
from kube32_sim.testing.exploration.verdicts import Verdict
from tests.support.outcomes import CHECK, ERROR, run

REQUESTS = [RequestRecord("create-secrets-1", "create"), RequestRecord("create-jobs-1", "create")]
FIRST = "create-secrets-1:500"
SECOND = "create-jobs-1:500"
THIRD = "create-jobs-1:429"


class ScriptedPool(RunPool):
    """Gives each fault its listed outcomes, and repeats the last. All queued runs start at once, and end in reverse.

    Attributes:
        confirmations: The faults of the confirming runs, grouped by when they started.
    """

    def __init__(self, outcomes: dict[str, list[Outcome]]) -> None:
        super().__init__(Mock(), Mock(), size=1, cpus=1)
        self.outcomes = outcomes
        self.confirmations: list[list[str]] = []

    def drain(self, on_poll: Callable[[], None] = lambda: None) -> None:
        while jobs := list(self._queue):
            self.cancel_queued()
            if faults := [job.plan.fault.id for job in jobs if job.plan.fault and job.plan.client_time_skip]:
                self.confirmations.append(faults)
            for job in reversed(jobs):
                job.on_result(RunResult(self._take_outcome(job.plan), reports=({"outcome": "passed"},)))

    def _take_outcome(self, plan: RunPlan) -> Outcome:
        outcomes = self.outcomes.get(plan.fault.id if plan.fault else "", [run(requests=REQUESTS)])
        return outcomes.pop(0) if len(outcomes) > 1 else outcomes[0]


@pytest.fixture
def session() -> Session:
    return Session(Budget(inf, workers=1, get_time=lambda: 0))


def explore(session: Session, test: str, pool: ScriptedPool, *accepted: str) -> Exploration:
    exploration = Exploration(test, pool, Accepted(accepted), session)
    exploration.run_without_faults("ticking")
    exploration.run_faults(exploration.faults, lambda: None)
    return exploration


def hang(function: str = "wait", site: str = "") -> Outcome:
    failure = ERROR._replace(kind="hang", where=f"app.py:1 in {function}")
    return run(failure=failure, was_cut_short=True, disrupted=[DisruptedRequest("pods", site=site)])


def wrong_result(site: str = "") -> Outcome:
    return run(failure=CHECK._replace(where="utils.py:1 in check"), disrupted=[DisruptedRequest("pods", site=site)])


def test_only_the_first_fault_with_a_cause_is_confirmed(session: Session) -> None:
    pool = ScriptedPool({FIRST: [hang()], SECOND: [hang()]})
    exploration = explore(session, "a", pool)
    assert pool.confirmations == [[FIRST]]
    assert exploration.judgments[SECOND].verdict == Verdict.HANG


def test_suspects_are_confirmed_together_after_a_false_suspicion(session: Session) -> None:
    pool = ScriptedPool({FIRST: [hang(), run()], SECOND: [hang(), run()], THIRD: [hang()]})
    exploration = explore(session, "a", pool)
    assert pool.confirmations == [[FIRST], [SECOND, THIRD]]
    assert exploration.judgments[SECOND].verdict == Verdict.SURVIVED
    assert exploration.judgments[THIRD].verdict == Verdict.HANG


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        pytest.param(hang(), hang(), id="same function"),
        pytest.param(hang("send", "app.py:5"), hang("decode", "app.py:5"), id="busy loop"),
        pytest.param(wrong_result("app.py:5"), wrong_result("app.py:5"), id="same call site"),
    ],
)
def test_cause_from_an_earlier_test_is_not_confirmed_again(session: Session, earlier: Outcome, later: Outcome) -> None:
    explore(session, "a", ScriptedPool({FIRST: [earlier]}))
    pool = ScriptedPool({SECOND: [later]})
    exploration = explore(session, "b", pool)
    assert pool.confirmations == []
    assert exploration.judgments[SECOND].confirmed_in == "a"


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        pytest.param(hang("start"), hang("stop"), id="other function"),
        pytest.param(wrong_result("app.py:5"), wrong_result("app.py:9"), id="other call site"),
        pytest.param(wrong_result(), wrong_result(), id="unknown call site"),
    ],
)
def test_same_verdict_in_other_code_is_confirmed(session: Session, earlier: Outcome, later: Outcome) -> None:
    explore(session, "a", ScriptedPool({FIRST: [earlier]}))
    pool = ScriptedPool({FIRST: [later]})
    explore(session, "b", pool)
    assert pool.confirmations == [[FIRST]]


def test_known_cause_does_not_hide_a_new_one_with_the_same_symptom(session: Session) -> None:
    explore(session, "a", ScriptedPool({FIRST: [wrong_result("app.py:5")]}))
    pool = ScriptedPool({FIRST: [wrong_result("app.py:5")], SECOND: [wrong_result("app.py:9")]})
    explore(session, "b", pool)
    assert pool.confirmations == [[SECOND]]


def test_wrong_result_with_a_known_cause_still_shows_its_failed_check(session: Session) -> None:
    explore(session, "a", ScriptedPool({FIRST: [wrong_result("app.py:5")], SECOND: [wrong_result("app.py:9")]}))
    exploration = explore(session, "b", ScriptedPool({SECOND: [wrong_result("app.py:9")]}))
    report = format_finding([exploration.judgments[SECOND]], "pytest", limit=60)
    assert "as reported for a" in report
    assert "the test failed at utils.py:1 in check" in report


def test_accepted_finding_does_not_confirm_its_cause(session: Session) -> None:
    explore(session, "a", ScriptedPool({FIRST: [hang()]}), "*:500")
    pool = ScriptedPool({FIRST: [hang()]})
    explore(session, "b", pool)
    assert pool.confirmations == [[FIRST]]


def test_group_that_splits_after_its_confirmation_is_confirmed_again(session: Session) -> None:
    secret, job = "create-secrets-1:lost-response", "create-jobs-1:lost-response"
    pool = ScriptedPool({secret: [hang()], job: [hang()], "create-jobs-1:reset": [run(failure=ERROR)]})
    exploration = Exploration("a", pool, Accepted(), session)
    exploration.run_without_faults("ticking")
    exploration.run_faults(exploration.faults[:4], lambda: None)
    assert pool.confirmations == [[secret]]

    exploration.run_faults(exploration.faults[4:], lambda: None)
    assert pool.confirmations == [[secret], [job]]


@pytest.mark.parametrize(
    ("later_runs", "variation"),
    [
        ([run(requests=[RequestRecord("get-pods-1", "get")])], "two runs sent mostly different requests"),
        ([run(requests=REQUESTS), run(failure=ERROR), run()], "another run failed with TaskError"),
    ],
)
def test_flaky_test_gets_no_finding(session: Session, later_runs: list[Outcome], variation: str) -> None:
    exploration = explore(session, "a", ScriptedPool({"": [run(requests=REQUESTS), *later_runs], FIRST: [hang()]}))
    assert exploration.variation == variation
    assert FIRST not in exploration.judgments
