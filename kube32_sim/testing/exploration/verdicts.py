"""Compare a run that had a fault with one that had none, and group the findings by cause.

A test that fails after a fault is not yet a finding: most tests simply raise the injected error.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from kube32_sim.testing.exploration.outcome import (
    ACTIVE,
    AFTER_TEST,
    JOBS,
    PODS,
    Failure,
    Fault,
    ObjectRecord,
    Outcome,
)

REQUEST_ERRORS = ("500", "429", "reset")


class Verdict(StrEnum):
    """The judgment of a run. Findings come first, and the more serious ones before the others."""

    HANG = "Hang"
    DUPLICATE = "Duplicate"
    ABANDONED_WORK = "Abandoned work"
    WRONG_RESULT = "Wrong result"
    LEAK = "Leak"
    SURVIVED = "Survived"
    GAVE_UP = "Gave up"
    NOT_REACHED = "Not reached"

    @property
    def is_finding(self) -> bool:
        return self not in (Verdict.SURVIVED, Verdict.GAVE_UP, Verdict.NOT_REACHED)


class Judgment(NamedTuple):
    """A verdict, and what differs from the run without faults."""

    fault: Fault
    outcome: Outcome
    verdict: Verdict
    evidence: str = ""


def judge(fault: Fault, baseline: Outcome, outcome: Outcome) -> Judgment:
    """Judge the outcome of a run with `fault`, given that of a run without faults."""
    return Judgment(fault, outcome, *_decide(fault, baseline, outcome))


def _decide(fault: Fault, baseline: Outcome, outcome: Outcome) -> tuple[Verdict, str]:
    failure = outcome.failure
    if outcome.fault_step is None:
        return Verdict.NOT_REACHED, ""
    if failure is not None:
        if _is_inconclusive(fault, outcome, failure):
            return Verdict.GAVE_UP, ""
        if failure.kind in ("hang", "timeout"):
            return Verdict.HANG, "without the fault, the test passes"
    if evidence := _find_duplicate(baseline, outcome):
        return Verdict.DUPLICATE, evidence
    if failure is not None:
        is_reported = failure.kind == "error" or outcome.logged_error
        # An assertion about a lost pod or a crash fails even if the code is right, so it proves nothing by itself.
        may_change_result = fault.is_pod_fault or fault.name == "killed"
        if not (is_reported or may_change_result or outcome.inspected_requests):
            return Verdict.WRONG_RESULT, "the code reported no error, but a check of the test failed"
        if (is_reported or fault.is_pod_fault) and (evidence := _find_abandoned_work(baseline, outcome, is_reported)):
            return Verdict.ABANDONED_WORK, evidence
    if evidence := _find_leak(baseline, outcome):
        return Verdict.LEAK, evidence
    return (Verdict.SURVIVED if failure is None else Verdict.GAVE_UP), ""


def _is_inconclusive(fault: Fault, outcome: Outcome, failure: Failure) -> bool:
    """Return whether a failure is due to the test and not to the code under test."""
    if failure.kind in ("own-request", "skip"):
        return True
    if failure.kind in ("check", "timeout") and outcome.was_still_working:
        return True  # The test did not wait for a retry.
    # The test waits for the pod's success, but nobody is there to replace the pod, or the loss was duly reported.
    return failure.kind == "timeout" and fault.is_pod_fault and not may_recover_from_lost_pod(outcome)


def may_recover_from_lost_pod(outcome: Outcome) -> bool:
    """Return whether a client that could deal with the lost pod has not done so yet."""
    return outcome.has_active_client and not outcome.has_reacted


def find_variation(first: Outcome, second: Outcome) -> str:
    """Describe a difference between two runs without faults that would count as a finding, or return ""."""
    if second.failure is not None:
        return f"another run failed with {second.failure.text}"
    for baseline, outcome in ((first, second), (second, first)):
        if _find_duplicate(baseline, outcome):
            return "two runs started different numbers of pods"
        if leak := _find_leak(baseline, outcome):
            return f"only in some runs, {leak.partition(';')[0]}"
    return ""


def _find_duplicate(baseline: Outcome, outcome: Outcome) -> str:
    pods = _list_started_pods(outcome)
    expected_pods = _list_started_pods(baseline)
    together = _find_most_concurrent(pods)
    expected = len(_find_most_concurrent(expected_pods))
    # The same pods may overlap more only because the fault changed their timing.
    if len(together) <= expected or len(pods) <= len(expected_pods) or expected == 0:
        return ""
    return f"{', '.join(map(str, together))} ran at the same time; without the fault, at most {expected} did"


def _list_started_pods(outcome: Outcome) -> list[ObjectRecord]:
    pods = (pod for pod in outcome.objects if pod.resource == PODS and pod.creator != "other" and not pod.is_victim)
    return [pod for pod in pods if (start := pod.find("Running")) and start.step < outcome.end_step]


def _find_most_concurrent(pods: Sequence[ObjectRecord]) -> list[ObjectRecord]:
    starts = (change.step for pod in pods for change in pod.history if change.state == "Running")
    groups = ([pod for pod in pods if pod.get_state(step + 1) == "Running"] for step in starts)
    return max(groups, key=len, default=[])


def _find_abandoned_work(baseline: Outcome, outcome: Outcome, is_reported: bool) -> str:
    assert outcome.failure is not None
    assert outcome.fault_step is not None
    line = outcome.failure.line
    if line == AFTER_TEST:
        return ""
    # Without a reported error, only work that outlasts the test shows that the code stopped waiting for it.
    since = outcome.fault_step if is_reported else outcome.failure.step
    for resource in (JOBS, PODS):
        twins = _list_work(baseline, resource)
        for index, work in enumerate(_list_work(outcome, resource)):
            if work.is_victim or work.find("Failed") or not twins or work.get_state(since) not in (None, *ACTIVE):
                continue
            if work.get_state(outcome.end_step) not in (*ACTIVE, "Succeeded"):
                continue
            end = twins[min(index, len(twins) - 1)].find("Succeeded", "Failed", "Terminating", "Gone")
            # Work that an earlier statement started, and that a later one would have ended, is still the test's.
            if work.history[0].line == line or (end is not None and end.line <= line):
                result = "succeeded" if work.find("Succeeded") else "kept running"
                return f"the code reported a failure, but {work} {result}"
    return ""


def _list_work(outcome: Outcome, resource: str) -> list[ObjectRecord]:
    return [record for record in outcome.objects if record.resource == resource and record.creator == "client"]


def _find_leak(baseline: Outcome, outcome: Outcome) -> str:
    # Names are often generated, so compare the number of objects of each type.
    line = AFTER_TEST if outcome.failure is None else outcome.failure.line
    leaks = []
    for resource in sorted(baseline.written_resources | outcome.written_resources | {PODS}):
        remaining = [record for record in outcome.objects if record.resource == resource and _remains(record)]
        expected = sum(
            _remains(record) or _is_removed_by_test_after(record, line)
            for record in baseline.objects
            if record.resource == resource
        )
        if len(remaining) > expected:
            names = ", ".join(map(str, remaining))
            leaks.append(f"{names} remained; without the fault, {expected or 'none'} did")
    return "\n".join(leaks)


def _remains(record: ObjectRecord) -> bool:
    if record.is_collected or record.is_victim or record.find("Failed") or record.state == "Gone":
        return False
    return record.resource != PODS or record.state != "Terminating"


def _is_removed_by_test_after(record: ObjectRecord, line: int) -> bool:
    removal = record.find("Terminating", "Gone")
    return removal is not None and line < removal.line < AFTER_TEST


def group_by_cause(judgments: Sequence[Judgment]) -> list[list[Judgment]]:
    """Group the findings among `judgments`. Both the groups and their members are in order of seriousness."""
    resets = {judgment.fault.target: judgment for judgment in judgments if judgment.fault.name == "reset"}
    findings = [judgment for judgment in judgments if judgment.verdict.is_finding]
    groups: dict[tuple[object, ...], list[Judgment]] = {}
    for finding in sorted(findings, key=lambda finding: list(Verdict).index(finding.verdict)):
        groups.setdefault(_identify_cause(finding, resets.get(finding.fault.target)), []).append(finding)
    return list(groups.values())


def _identify_cause(finding: Judgment, reset: Judgment | None) -> tuple[object, ...]:
    """Return a key for the cause of a finding. `reset` is the result of resetting the same request."""
    fault = finding.fault
    family = fault.name
    if fault.is_pod_fault:
        family = "pod"
    elif fault.name in REQUEST_ERRORS or fault.name == "lost-response":
        # A lost response is a cause of its own only for code that can handle an ordinary failure of the request.
        if fault.name != "lost-response" or (reset is not None and reset.verdict != Verdict.SURVIVED):
            family = "request"
        if reset is not None and reset.verdict == finding.verdict:
            finding = reset  # Code often ignores an error status but raises a reset. Either way, it does not retry.
    elif fault.target.startswith("watch-"):
        family = "watch"

    failure = finding.outcome.failure
    if failure is not None and failure.kind == "error" and finding.verdict in (Verdict.ABANDONED_WORK, Verdict.LEAK):
        return (family, "error")  # Which of the two an unhandled error leads to depends only on when it occurs.
    if failure is not None and finding.verdict == Verdict.HANG:
        return (family, finding.verdict, failure.line)
    return (family, finding.verdict)
