"""Tests that a scenario with a fixed seed produces identical output."""

import sys
from collections.abc import Sequence

import pytest

from tests.support import scenario
from tests.support.servers import run_to_completion

pytestmark = pytest.mark.slow


def run_in_subprocess(driver: str, seed: int, hash_seed: str) -> list[str]:
    """Run the scenario in a subprocess with the given PYTHONHASHSEED."""
    command = [sys.executable, "-m", "tests.support.scenario", driver, str(seed)]
    return run_to_completion(command, PYTHONHASHSEED=hash_seed).splitlines()


def assert_same(expected: Sequence[str], other: Sequence[str]) -> None:
    """Report only the first difference, because pytest's full diff would take minutes."""
    different = next(((a, b) for a, b in zip(expected, other, strict=False) if a != b), None)
    assert different is None
    assert len(expected) == len(other)


@pytest.mark.parametrize("driver", scenario.DRIVERS)
async def test_same_seed_gives_same_output_across_processes(driver: str) -> None:
    expected = await scenario.run(driver, 0)
    assert len(expected) > 500
    for hash_seed in ("1", "2"):
        assert_same(expected, run_in_subprocess(driver, 0, hash_seed))


async def test_seed_changes_output_and_defaults_to_zero() -> None:
    first, again, other = [await scenario.run("in_process", seed) for seed in (0, None, 6)]
    assert_same(first, again)
    assert first != other
    assert {line.split(" ")[0] for line in first} == {line.split(" ")[0] for line in other}
