"""Split randomized tests between the default and slow suites."""

import pytest


def seeds(values: range) -> list[object]:
    """Return test parameters of which the first fifth (at least one) run by default and the rest are marked slow."""
    default = max(1, len(values) // 5)
    return [*values[:default], *(pytest.param(seed, marks=pytest.mark.slow) for seed in values[default:])]
