"""Test how the time of a session is divided among its tests."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from kube32_sim.testing.exploration.budget import Budget
from kube32_sim.testing.exploration.report import format_left_out


def use_up_share(budget: Budget, clock: Mock, test: str, following: str | None) -> int:
    """Advance the clock to the end of a test's share, and return the length of that share."""
    budget.start_share(test, following)
    seconds = 0
    while budget.has_share_left():
        clock.return_value += 1
        seconds += 1
    return seconds


@pytest.mark.parametrize(("first_duration", "second_share"), [(20, 20), (2, 29), (50, 5), (70, 0)])
def test_share_is_an_equal_part_of_the_time_that_remains(first_duration: int, second_share: int) -> None:
    clock = Mock(return_value=0)
    budget = Budget(60, workers=1, get_time=clock)
    budget.plan(["a", "b", "c"])
    budget.start_share("a", "b")
    clock.return_value = first_duration

    assert use_up_share(budget, clock, "b", "c") == second_share


@pytest.mark.parametrize("tests", ["abc", "def", "ace"])
def test_xdist_worker_divides_the_whole_budget_among_its_own_tests(tests: str) -> None:
    clock = Mock(return_value=0)
    budget = Budget(60, workers=2, get_time=clock)
    budget.plan(list("abcdef"))

    assert use_up_share(budget, clock, tests[0], tests[1]) == 20
    assert use_up_share(budget, clock, tests[1], tests[2]) >= 13
    use_up_share(budget, clock, tests[2], None)
    assert budget.remaining == 0


def test_summary_says_if_the_number_of_faults_is_incomplete() -> None:
    summary = format_left_out([(0, False), (3, False), (4, True), (0, True)])
    assert summary == "--kube32-explore-budget left out 7 faults and 2 tests; the faults of 1 test were not counted"
