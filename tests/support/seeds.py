"""Split randomized and repeated tests between the regular suite, the slow suite and long runs."""

import os

import pytest


def choose_size[T](usual: T, *, long: T) -> T:
    """Return the amount of work that a test does: `long` if `LONG_TESTS=1` is set, and otherwise `usual`."""
    return long if os.environ.get("LONG_TESTS") == "1" else usual


def seeds(values: range) -> list[object]:
    """Return test parameters of which the first fifth (at least one) run by default and the rest are marked slow."""
    default = max(1, len(values) // 5)
    return [*values[:default], *(pytest.param(seed, marks=pytest.mark.slow) for seed in values[default:])]
