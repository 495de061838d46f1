"""Recognize the findings that have the same cause, so that each bug is confirmed and reported once."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from kube32_sim.testing.exploration.verdicts import Judgment, Verdict

REQUEST_ERRORS = ("500", "429", "reset", "outage", "conflict")
_FIELD = re.compile(r"^\S+: (\S+) is ", re.MULTILINE)  # the path in a line that describes a differing field

CauseKey = tuple[object, ...]


def group_by_cause(judgments: Sequence[Judgment]) -> list[list[Judgment]]:
    """Group the findings of one test. Those with a confirming run come first, and then the more serious ones."""
    findings = [judgment for judgment in judgments if judgment.verdict.is_finding]
    groups: dict[int, list[Judgment]] = {}
    numbers: dict[CauseKey, int] = {}
    for finding in sorted(findings, key=lambda finding: (bool(finding.confirmed_in), finding.verdict.rank)):
        keys = list_cause_keys(finding, "", judgments)
        number = min(numbers.get(key, len(groups)) for key in keys)
        numbers |= dict.fromkeys(keys, number)
        groups.setdefault(number, []).append(finding)
    return list(groups.values())


def list_cause_keys(finding: Judgment, test: str, others: Iterable[Judgment]) -> list[CauseKey]:
    """Return the keys of a finding, given the test's other results. Findings that share a key have the same cause.

    Within a test, the same symptom is enough. Different tests must also have failed, or got the fault, at the same
    place in the code. Where test code failed does not count, because unrelated bugs often fail in the same helper.
    """
    fault = finding.fault
    failure = finding.outcome.failure
    reset = next((other for other in others if (other.fault.target, other.fault.name) == (fault.target, "reset")), None)
    symptom = _identify_symptom(finding, reset)
    function = "" if failure is None else re.sub(r":\d+", "", failure.where)
    # A test that hangs in its own code may have mishandled the response itself. Where the code under test hangs is not
    # part of a call site's key, because a busy loop is caught in a different function each time.
    hung_helper = function if failure and failure.kind == "hang" and failure.is_in_test_code else ""
    keys: list[CauseKey] = []
    if finding.outcome.disrupted and (request := finding.outcome.disrupted[0]).site:
        keys.append((symptom, hung_helper, request.site, request.resource, fault.target.partition("-")[0]))
    elif fault.is_pod_fault and fault.site:
        # All of a test's pod faults have the same site, so it takes the function to tell their bugs apart.
        keys.append((symptom, function if finding.verdict == Verdict.HANG else "", fault.site))
    if failure is None:
        return [*keys, (symptom, test)]

    where = "" if failure.is_in_test_code else failure.where
    if finding.verdict == Verdict.HANG:
        # Group hangs by the function that hung, because a test may call it from several lines. If the test's own code
        # hung, group them by the test's line instead.
        return [*keys, (symptom, function if where else (test, failure.line))]
    if where:
        # Many programs raise all of their deliberate errors in one function, so those also need the same fault.
        keys.append((symptom, where, failure.text if failure.kind == "crash" else fault.id))
    return [*keys, (symptom, test)]


def _identify_symptom(finding: Judgment, reset: Judgment | None) -> tuple[object, ...]:
    """Return what went wrong, and after which family of faults. `reset` is the result of resetting the same request."""
    fault = finding.fault
    failure = finding.outcome.failure
    if finding.verdict == Verdict.CRASH:
        return (finding.verdict, failure.where if failure and failure.kind == "crash" else finding.evidence)

    family = fault.name
    if fault.is_pod_fault:
        family = "pod"
    elif fault.target.startswith("watch-"):
        family = "watch"
    elif fault.name in REQUEST_ERRORS:
        family = "request"
    elif fault.name == "lost-response" and reset is not None and reset.verdict != Verdict.SURVIVED:
        # To the client, a lost response looks like a connection reset. The code did not survive a reset of this request
        # either, so group the finding with the request errors instead of reporting a separate bug.
        family = "request"

    if failure is not None and failure.kind == "error" and finding.verdict in (Verdict.ABANDONED_WORK, Verdict.LEAK):
        # Give both verdicts the same key, because they have one cause: the code does not clean up after an error. The
        # pod that it leaves behind counts as abandoned work if it is still running, and as a leak if it has finished.
        return (family, "error")
    return (family, finding.verdict, *_FIELD.findall(finding.evidence))
