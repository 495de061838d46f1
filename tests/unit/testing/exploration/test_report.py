"""Test the text of findings and summaries."""

from kube32_sim.testing.exploration import report
from kube32_sim.testing.exploration.outcome import TimelineEntry
from kube32_sim.testing.exploration.verdicts import Judgment, Verdict
from tests.support.outcomes import API_FAULT, ERROR, POD_FAULT, run


def test_long_timeline_is_cut_around_the_fault_and_merges_repeats() -> None:
    outcome = run(timeline=[TimelineEntry(0, text) for text in "abcdeFgghijklmnopq"], fault_step=5)
    entries = [line.removeprefix("    0.0s").strip() for line in report.format_timeline(outcome)]
    assert entries == [*"bcdeF", "g (x2)", *"hij", "(2 more)", *"mnopq"]


def test_hang_is_reported_with_its_place_and_the_first_lines_of_evidence() -> None:
    hang = Judgment(POD_FAULT, run(failure=ERROR._replace(kind="hang", where="app.py:1")), Verdict.HANG, "fact\n" * 12)
    lines = report.format_finding([hang], "pytest", limit=60).splitlines()
    assert lines[10:13] == ["  fact", "  (2 more)", "  the test was still running at app.py:1 after 60s"]


def test_summary_explains_only_the_verdicts_that_have_no_report() -> None:
    leak = Judgment(POD_FAULT, run(), Verdict.LEAK, "pods/p remained")
    not_retried = Judgment(API_FAULT, run(), Verdict.NOT_RETRIED, "pods/p remained")
    assert report.format_verdict(leak, is_accepted=False) == "pod-1-running:evicted leak"
    assert report.format_verdict(leak, is_accepted=True) == "pod-1-running:evicted accepted (leak)"
    assert report.format_verdict(not_retried, is_accepted=False) == "get-pods-1:500 not retried: pods/p remained"
    assert report.format_not_retried([leak, not_retried])[0].startswith("Not retried: get-pods-1 (500); ")
