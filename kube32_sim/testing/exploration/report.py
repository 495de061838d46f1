"""Format findings and summaries."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby

from kube32_sim.apimachinery.util.terminal import pluralize
from kube32_sim.testing.exploration.faults import describe
from kube32_sim.testing.exploration.outcome import Outcome, TimelineEntry
from kube32_sim.testing.exploration.verdicts import Judgment, Verdict

LINES_BEFORE_FAULT = 4
LINES_AFTER_FAULT = 10
WIDTH = 116
TIMEOUT_ADVICE = "if the code has a timeout of its own that is longer, raise --kube32-explore-timeout"
MAX_EVIDENCE_LINES = 10
MAX_DETAIL_LENGTH = 120


def format_heading(finding: Judgment) -> str:
    return f"{finding.verdict}: {finding.fault.id} ({describe(finding.fault)})"


def format_suspicion(suspect: Judgment, limit: float) -> str:
    """Describe a finding that awaits its second run. The text must not be mistaken for the heading of a report."""
    return (
        f"{suspect.verdict.lower()} after {suspect.fault.id} ({describe(suspect.fault)}); "
        f"a second run gives the code about {limit:.0f}s to recover"
    )


def format_finding(group: Sequence[Judgment], command: str, limit: float) -> str:
    """Describe the first finding of a group, and name the others. `command` runs the test without faults."""
    finding = group[0]
    lines = [format_heading(finding)]
    if finding.confirmed_in:
        lines += _indent([f"as reported for {finding.confirmed_in}"])
    # Two bugs may look like one cause if all that they show is a failed check or a leak, so keep the evidence of those.
    if not finding.confirmed_in or finding.verdict not in (Verdict.HANG, Verdict.CRASH):
        lines += _indent(_describe_run(finding, limit))
    if not finding.confirmed_in:
        lines += _indent(["timeline:", *_indent(format_timeline(finding.outcome))])
    lines += _indent([f"repeat: {command} --kube32-fault {finding.fault.id}"])
    for verdict, others in groupby(group[1:], key=lambda other: other.verdict):
        text = f"same cause ({verdict}): {', '.join(other.fault.id for other in others)}"
        lines += _indent(textwrap.wrap(text, WIDTH, subsequent_indent="  ", break_on_hyphens=False))
    return "\n".join(lines)


def _describe_run(finding: Judgment, limit: float) -> list[str]:
    evidence = finding.evidence.splitlines()
    if len(evidence) > MAX_EVIDENCE_LINES:
        evidence[MAX_EVIDENCE_LINES:] = [f"({len(evidence) - MAX_EVIDENCE_LINES} more)"]
    return [*evidence, *format_ending(finding.outcome, limit).splitlines()]


def format_left_out(tests: Collection[tuple[int, bool]]) -> str:
    """Sum up what the budget left out, given for each test the number of such faults and whether it got none."""
    faults = pluralize(sum(count for count, _ in tests), "fault")
    text = f"--kube32-explore-budget left out {faults} and {pluralize(sum(is_whole for _, is_whole in tests), 'test')}"
    if uncounted := sum(is_whole and not count for count, is_whole in tests):
        text += f"; the faults of {pluralize(uncounted, 'test')} were not counted"
    return text


def format_not_retried(judgments: Iterable[Judgment]) -> list[str]:
    """Return the lines of the note that lists the requests whose errors were not retried, if there are any."""
    names: dict[str, list[str]] = {}
    for judgment in judgments:
        if judgment.verdict == Verdict.NOT_RETRIED:
            names.setdefault(judgment.fault.prefix + judgment.fault.target, []).append(judgment.fault.name)
    if not names:
        return []
    requests = ", ".join(f"{target} ({', '.join(faults)})" for target, faults in names.items())
    text = f"Not retried: {requests}; the error reached the test, and objects or work were left behind"
    return textwrap.wrap(text, WIDTH, subsequent_indent="  ", break_on_hyphens=False)


def format_verdict(judgment: Judgment, *, is_accepted: bool) -> str:
    """Return a fault's line in the verbose summary. It gives the reason unless the fault has a report of its own."""
    verdict = judgment.verdict.lower()
    if is_accepted:
        return f"{judgment.fault.id} accepted ({verdict})"
    if judgment.verdict.is_finding or not judgment.evidence:
        return f"{judgment.fault.id} {verdict}"
    return f"{judgment.fault.id} {verdict}: {judgment.evidence.splitlines()[0][:MAX_DETAIL_LENGTH]}"


def format_ending(outcome: Outcome, limit: float) -> str:
    failure = outcome.failure
    if failure is None:
        return "the test passed"
    where = f" at {failure.where}" if failure.where else ""
    if failure.kind == "hang":
        return f"the test was still running{where} after {limit:.0f}s\n{TIMEOUT_ADVICE}"
    return f"the test failed{where}: {failure.text}"


def format_timeline(outcome: Outcome) -> list[str]:
    """Return the entries around the fault, with repeated ones merged."""
    step = outcome.fault_step or 0
    before = _merge_repeats(outcome.timeline[:step])
    after = _merge_repeats(outcome.timeline[step:])
    omitted = len(after) - LINES_AFTER_FAULT
    if omitted > 1:
        half = LINES_AFTER_FAULT // 2
        after[half:-half] = [f"{'':>8}  ({omitted} more)"]
    return before[-LINES_BEFORE_FAULT:] + after


def _merge_repeats(entries: Sequence[TimelineEntry]) -> list[str]:
    lines = []
    for text, group in groupby(entries, key=lambda entry: entry.text):
        first, *repeats = group
        lines.append(f"{first.time:7.1f}s  {text}" + (f" (x{len(repeats) + 1})" if repeats else ""))
    return lines


def _indent(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" for line in lines]


def format_counts(labels: Iterable[str]) -> str:
    """Format the verdicts of runs, as in `12 faults: 9 survived, 3 gave up`."""
    counts = Counter(labels)
    order = [verdict.lower() for verdict in Verdict]
    ranked = sorted(counts, key=lambda label: order.index(label) if label in order else len(order))
    return f"{pluralize(counts.total(), 'fault')}: " + ", ".join(f"{counts[label]} {label}" for label in ranked)
