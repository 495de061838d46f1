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
        # To the client, a lost response looks like a reset. It is a separate bug only if the code survives a reset.
        family = "request"

    if failure is not None and failure.kind == "error" and finding.verdict in (Verdict.ABANDONED_WORK, Verdict.LEAK):
        # The same missing cleanup abandons a pod that is still running, and leaks one that has finished.
        return (family, "error")
    if failure is not None and finding.verdict == Verdict.HANG:
        # A test may call the same faulty function from several of its lines.
        function = "" if failure.is_in_test_code else re.sub(r":\d+", "", failure.where)
        return (family, finding.verdict, function or failure.line)
    return (family, finding.verdict, *_FIELD.findall(finding.evidence))
