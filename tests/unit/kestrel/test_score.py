"""Test Kestrel's integer scoring and tie-breaking."""

import pytest

from kube32_sim.kestrel.policies import KESTREL
from kube32_sim.kestrel.score import (
    build_rank_key,
    compute_mean,
    compute_percent_of_allocatable,
    compute_percent_or_zero,
)
from kube32_sim.scheduler.kube32.model import KUBE32


@pytest.mark.parametrize(
    ("free", "capacity", "expected"),
    [(3000, 4000, 75), (0, 5, 0), (1, 3, 33), (5, 0, 0), (5, -1, 0), (-1, 3, -34), (2**53 + 1, 2**53 + 1, 100)],
)
def test_percent_is_floored_and_zero_without_capacity(free, capacity, expected):
    assert compute_percent_or_zero(free, capacity) == expected


@pytest.mark.parametrize(("free", "allocatable", "expected"), [(2, 3, 66), (1, 1, 100), (-1, 1, 0), (0, 0, 100)])
def test_kube32_percent_is_floored_never_negative_and_full_without_allocatable(free, allocatable, expected):
    assert compute_percent_of_allocatable(free, allocatable) == expected


def test_the_score_is_the_floored_mean_of_floored_percentages():
    assert (
        compute_mean(compute_percent_or_zero(3000, 4000), compute_percent_or_zero(7168, 8192)) == (75 + 87) // 2 == 81
    )
    assert compute_mean(compute_percent_or_zero(1, 3), compute_percent_or_zero(0, 1)) == 16
    assert compute_mean(-1, 0) == -1


def test_the_score_does_not_round_through_floats():
    huge = 10**30
    assert compute_mean(compute_percent_or_zero(huge - 1, huge), compute_percent_or_zero(huge, huge)) == (99 + 100) // 2


def test_highest_score_wins_and_ties_go_to_the_smallest_name():
    scores = {"b": 5, "n-9": 7, "n-10": 7, "a": 5, "n-2": 7}
    assert sorted(scores, key=lambda name: build_rank_key(name, scores[name])) == ["n-10", "n-2", "n-9", "a", "b"]


def test_policies_define_scored_resources():
    assert KESTREL.scored == ("cpu", "mem")
    assert KUBE32.scored == ("memory", "esp32.io/gpio")
