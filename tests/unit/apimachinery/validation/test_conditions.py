"""Tests for status condition validation."""

import pytest

from kube32_sim.apimachinery.validation.conditions import validate_conditions

GOOD = {"type": "Ready", "status": "True", "reason": "Good", "lastTransitionTime": "2026-01-01T00:00:00Z"}


@pytest.mark.parametrize(
    ("message", "expected"),
    [("x" * 32768, []), ("é" * 16384, []), ("é" * 16385, ["status.conditions[0].message: Too long"])],
)
def test_condition_message_limit_counts_bytes(message: str, expected: list[str]) -> None:
    errors = validate_conditions([GOOD | {"message": message}], "status.conditions")
    assert [f"{error.field}: {error.message.partition(':')[0]}" for error in errors] == expected
