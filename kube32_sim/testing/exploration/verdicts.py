"""Compare a run that had a fault with one that had none.

A test that fails after a fault is not yet a finding: most tests simply raise the injected error.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from kube32_sim.testing.exploration import damage, reactions
from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.outcome import Failure, Fault, Outcome


class Verdict(StrEnum):
    """The judgment of a run. Findings come first, and the more serious ones before the others."""

    HANG = "Hang"
    CRASH = "Crash"
    DUPLICATE = "Duplicate"
    ABANDONED_WORK = "Abandoned work"
    WRONG_RESULT = "Wrong result"
    LEAK = "Leak"
    SURVIVED = "Survived"
    GAVE_UP = "Gave up"
    NOT_RETRIED = "Not retried"
    INCONCLUSIVE = "Inconclusive"
    NOT_REACHED = "Not reached"

    @property
    def rank(self) -> int:
        return list(Verdict).index(self)

    @property
    def is_finding(self) -> bool:
        return self.rank < Verdict.SURVIVED.rank


class Judgment(NamedTuple):
    """A verdict, and the evidence for it, such as what differs from the run without faults.

    Attributes:
        confirmed_in: For a finding that needed no confirmation, the test in which its cause was confirmed.
    """

    fault: Fault
    outcome: Outcome
    verdict: Verdict
    evidence: str = ""
    confirmed_in: str = ""


Decision = tuple[Verdict, str]


def judge(fault: Fault, baseline: Baseline, outcome: Outcome) -> Judgment:
    """Judge the outcome of a run with `fault`."""
    if outcome.simulator_error:
        return Judgment(fault, outcome, Verdict.INCONCLUSIVE, f"a bug in kube32-sim: {outcome.simulator_error}")
    if outcome.fault_step is None:
        return Judgment(fault, outcome, Verdict.NOT_REACHED)
    if outcome.failure is None:
        verdict, evidence = _judge_passed_test(fault, baseline, outcome)
    else:
        verdict, evidence = _judge_failed_test(fault, baseline, outcome, outcome.failure)
    if verdict == Verdict.GAVE_UP and fault.closes_watch:
        verdict = Verdict.WRONG_RESULT
        evidence = f"the watch ended normally, but the code gave up instead of watching again: {evidence}"
    # Frameworks such as kopf log a handler's exception and call it again. That is no crash if the code then recovers.
    has_recovered = verdict in (Verdict.SURVIVED, Verdict.INCONCLUSIVE)
    for error in reactions.list_new_errors(baseline, outcome):
        if error.is_crash and verdict != Verdict.CRASH and (error.is_fatal or not has_recovered):
            return Judgment(fault, outcome, Verdict.CRASH, f"the code raised {error.text}")
    if verdict.is_finding and (death := reactions.find_dead_thread(baseline, outcome)):
        evidence += f"\n{death}"
    return Judgment(fault, outcome, verdict, evidence)


def _judge_passed_test(fault: Fault, baseline: Baseline, outcome: Outcome) -> Decision:
    if evidence := damage.find_duplicate(baseline.first, outcome):
        return Verdict.DUPLICATE, evidence
    differences = damage.compare_final_state(baseline, outcome)
    report = reactions.find_final_report(fault, baseline, outcome)
    leak = damage.find_leak(baseline.first, outcome)
    if (differences or leak) and reactions.has_disrupted_test(outcome):
        return Verdict.INCONCLUSIVE, "the fault hit a request of the test itself"
    if differences and not report:
        return Verdict.WRONG_RESULT, differences
    if leak:
        return (Verdict.NOT_RETRIED if reactions.find_caught_error(fault, baseline, outcome) else Verdict.LEAK), leak
    return (Verdict.GAVE_UP, report) if differences else (Verdict.SURVIVED, "")


def _judge_failed_test(fault: Fault, baseline: Baseline, outcome: Outcome, failure: Failure) -> Decision:
    """Judge a run whose test failed. The first of these that applies decides.

    1. The code crashed.
    2. The test itself is the reason for the failure.
    3. The test or one of its waits did not end, and the code has not reported that it gave up.
    4. Pods were duplicated.
    5. A check failed, and the code has reported no error.
    6. The code has reported an error, and may have left something behind.
    """
    if failure.kind == "crash":
        return Verdict.CRASH, "the code raised a programming error instead of handling or reporting the fault"
    if reason := _blame_test(fault, baseline, outcome, failure):
        return Verdict.INCONCLUSIVE, reason
    report = reactions.find_final_report(fault, baseline, outcome)
    if failure.kind == "hang" and not failure.is_in_test_code:
        return Verdict.HANG, "without the fault, the test passes"
    if not report and reactions.has_timed_out(baseline, outcome, failure):
        return _judge_timeout(fault, baseline, outcome, failure)
    if evidence := damage.find_duplicate(baseline.first, outcome):
        return Verdict.DUPLICATE, evidence

    report = failure.text if failure.kind == "error" else report
    wrong_values = "" if fault.is_pod_fault else damage.find_wrong_values(baseline, outcome)
    # An error in the log counts as a report of the failure only if the code wrote no wrong values. Logging does not
    # excuse a retry that then writes, for example, a count that is too high.
    if not report and not wrong_values:
        report = reactions.find_logged_report(baseline, outcome)
    if not report:
        return _judge_unreported_failure(fault, baseline, outcome, wrong_values)

    abandoned = damage.find_abandoned_work(baseline.first, outcome, is_reported=True)
    leak = damage.find_leak(baseline.first, outcome)
    if not abandoned and not leak:
        return Verdict.GAVE_UP, report
    has_raised_injected_error = failure.kind == "error" and reactions.is_injected_error(fault, outcome, failure)
    if has_raised_injected_error or reactions.find_caught_error(fault, baseline, outcome):
        return Verdict.NOT_RETRIED, abandoned or leak
    return (Verdict.ABANDONED_WORK, abandoned) if abandoned else (Verdict.LEAK, leak)


def _blame_test(fault: Fault, baseline: Baseline, outcome: Outcome, failure: Failure) -> str:
    """Return why a failure is due to the test and says nothing about the code under test, or ""."""
    if failure.kind == "skip":
        return "the test skipped itself"
    if reactions.has_hit_own_request(fault, baseline, outcome, failure):
        return "the fault hit a request of the test itself"
    if failure.is_in_test_code and reactions.was_still_recovering(fault, baseline, outcome, failure):
        return "the test failed while the code was still recovering"
    if failure.examines_requests and reactions.has_retried(outcome, failure):
        return "the code retried, and the test does not expect the additional request"
    return ""


def _judge_timeout(fault: Fault, baseline: Baseline, outcome: Outcome, failure: Failure) -> Decision:
    had_client = outcome.has_active_client or reactions.find_dead_thread(baseline, outcome)
    if fault.is_pod_fault and failure.kind != "hang" and not had_client:
        return Verdict.INCONCLUSIVE, "the test waited in vain, but no client was left that could replace the pod"
    return Verdict.HANG, "without the fault, the test passes"


def _judge_unreported_failure(fault: Fault, baseline: Baseline, outcome: Outcome, wrong_values: str) -> Decision:
    # After a lost pod or a restart, even correct code fails a check such as `run() == "Succeeded"` or
    # `restartCount == 0`, so only the state of the cluster can show a bug.
    if wrong_values or not (fault.is_pod_fault or fault.name == "killed"):
        return Verdict.WRONG_RESULT, wrong_values or "the code reported no error, but a check of the test failed"
    if evidence := damage.find_false_success(baseline, outcome):
        return Verdict.WRONG_RESULT, evidence
    if fault.is_pod_fault and (evidence := damage.find_abandoned_work(baseline.first, outcome, is_reported=False)):
        return Verdict.ABANDONED_WORK, evidence
    if evidence := damage.find_leak(baseline.first, outcome):
        return Verdict.LEAK, evidence
    return Verdict.INCONCLUSIVE, "a check of the test failed, as it may after this fault even if the code is right"


def confirm(runs: list[Judgment]) -> Judgment | None:
    """Return the final judgment of a fault, given those of its runs so far, or None if it needs another run.

    A finding needs two runs that agree. All runs but the first wait long enough for a client's own timeouts, so they
    overrule a first run that was cut short.
    """
    first, last = runs[0], runs[-1]
    if not first.verdict.is_finding:
        return first
    if len(runs) == 1:
        return None
    if last.verdict.is_finding:
        if any(run.verdict == last.verdict for run in runs[:-1]):
            return last
        if len(runs) == 2:
            return None
    elif len(runs) == 2 and first.outcome.was_cut_short and last.verdict != Verdict.NOT_REACHED:
        return last
    verdicts = ", then ".join(run.verdict.lower() for run in runs)
    return first._replace(verdict=Verdict.INCONCLUSIVE, evidence=f"its runs disagree: {verdicts}")


def find_variation(first: Outcome, second: Outcome) -> str:
    """Describe a difference between two runs without faults that would count as a finding, or return ""."""
    if second.failure is not None:
        return f"another run failed with {second.failure.text}" if second.failure.text else "another run did not end"
    for baseline, outcome in ((first, second), (second, first)):
        if damage.find_duplicate(baseline, outcome):
            return "two runs started different numbers of pods"
        if leak := damage.find_leak(baseline, outcome):
            return f"only in some runs, {leak.partition(';')[0]}"
    return ""
