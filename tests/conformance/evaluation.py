"""Check conformance results against `known_gaps.json`, and compute scores by area.

A mismatch fails unless it is a known gap. A known gap that matches also fails, so the file alone determines the scores.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from tests.conformance.kubectl_player import load_commands
from tests.conformance.player import Result, load_cases, play

CASES = load_cases()
GAPS_FILE = Path(__file__).with_name("known_gaps.json")
KNOWN_GAPS: dict[str, dict[str, Any]] = json.loads(GAPS_FILE.read_bytes())
MISSING_REASON = "MISSING REASON"
NO_GAP: dict[str, Any] = {"steps": [], "reason": ""}

Case = Mapping[str, Any]


def all_cases() -> dict[str, dict[str, Any]]:
    """Return the HTTP and kubectl cases by ID (`area/name`)."""
    return CASES | load_commands()


def count_compared_steps(case: Case) -> int:
    steps = [inner for step in case["steps"] for inner in (step, *step.get("during", ()))]
    return sum("expect" in step and not step.get("unchecked") for step in steps)


def assert_only_gaps_differ(case_id: str, differing: Mapping[str, list[str]]) -> None:
    """Assert that the steps with differences, given by label, are exactly those of the case's known gap."""
    gap = KNOWN_GAPS.get(case_id, NO_GAP)
    new = [line for step, lines in differing.items() if step not in gap["steps"] for line in lines]
    assert not new, "\n     ".join([f"{case_id}: {len(new)} differences", *new[:12]])
    matching = [step for step in gap["steps"] if step not in differing]
    assert not matching, f"{case_id}: steps {matching} now match; remove them from known_gaps.json"


def check_result(case_id: str, case: Case, result: Result) -> None:
    """Assert that exactly the known gaps differ, and mark the case as xfail if it has any."""
    assert_only_gaps_differ(case_id, result.differing)
    assert result.compared == count_compared_steps(case), f"{case_id}: steps were skipped"
    if gap := KNOWN_GAPS.get(case_id):
        pytest.xfail(f"{len(gap['steps'])} of {result.compared} steps: {gap['reason']}")


@dataclass
class Score:
    """Passing and total counts of the cases and steps in one area."""

    passed: int = 0
    cases: int = 0
    matching: int = 0
    steps: int = 0

    def __add__(self, other: Score) -> Score:
        added = (getattr(self, name) + getattr(other, name) for name in ("passed", "cases", "matching", "steps"))
        return Score(*added)

    def count(self, case: Case, differing: int) -> None:
        self.passed += not differing
        self.cases += 1
        self.matching += count_compared_steps(case) - differing
        self.steps += count_compared_steps(case)


def scores() -> dict[str, Score]:
    """Compute each area's score from the known gaps, without the cases from older releases."""
    by_area: dict[str, Score] = {}
    for case_id, case in all_cases().items():
        area = case_id.partition("/")[0]
        if "release" not in case:
            by_area.setdefault(area, Score()).count(case, len(KNOWN_GAPS.get(case_id, NO_GAP)["steps"]))
    return by_area


def list_case_ids(*areas: str) -> list[str]:
    return [case_id for case_id in CASES if case_id.partition("/")[0] in areas]


@cache
def replay(case_id: str, *, url: str, token: str) -> Result:
    """Play an HTTP case only once, although the tests of several packages check it."""
    return play(CASES[case_id], url, token)
