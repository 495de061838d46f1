"""Group the findings that have the same cause, so that each bug is reported once."""

from __future__ import annotations

import re
from collections.abc import Sequence

from kube32_sim.testing.exploration.verdicts import Judgment, Verdict

REQUEST_ERRORS = ("500", "429", "reset", "outage", "conflict")
_FIELD = re.compile(r"^\S+: (\S+) is ", re.MULTILINE)  # the path in a line that describes a differing field


def group_by_cause(judgments: Sequence[Judgment]) -> list[list[Judgment]]:
    """Group the findings among `judgments`. Both the groups and their members are in order of seriousness."""
    resets = {judgment.fault.target: judgment for judgment in judgments if judgment.fault.name == "reset"}
    findings = [judgment for judgment in judgments if judgment.verdict.is_finding]
    groups: dict[tuple[object, ...], list[Judgment]] = {}
    for finding in sorted(findings, key=lambda finding: finding.verdict.rank):
        groups.setdefault(_identify_cause(finding, resets.get(finding.fault.target)), []).append(finding)
    return list(groups.values())


def _identify_cause(finding: Judgment, reset: Judgment | None) -> tuple[object, ...]:
    """Return a key for the cause of a finding. `reset` is the result of resetting the same request."""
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
    if failure is not None and finding.verdict == Verdict.HANG:
        # Group hangs by the function that hung, because a test may call it from several lines. If the test's own code
        # hung, group them by the test's line instead.
        function = "" if failure.is_in_test_code else re.sub(r":\d+", "", failure.where)
        return (family, finding.verdict, function or failure.line)
    return (family, finding.verdict, *_FIELD.findall(finding.evidence))
