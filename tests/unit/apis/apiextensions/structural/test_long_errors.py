"""Tests for the limits on schema validation errors and work."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import MAX_ERROR_TEXT_LENGTH, MAX_FIELD_ERRORS
from kube32_sim.apis.apiextensions.structural.validation import MAX_VISITS, validate_value
from kube32_sim.apis.apiextensions.structural.values import EnumValues

NAMES = [f"name-{number}" for number in range(20_000)]


def test_errors_for_long_list_are_capped() -> None:
    result = validate_value({"type": "array", "items": {"type": "string"}}, [1] * 10 * MAX_FIELD_ERRORS)
    assert len(result.violations) == MAX_FIELD_ERRORS


def test_errors_for_large_map_are_capped() -> None:
    schema = {"type": "object", "additionalProperties": {"type": "string"}}
    result = validate_value(schema, {str(number): 1 for number in range(10 * MAX_FIELD_ERRORS)})
    assert len(result.violations) == MAX_FIELD_ERRORS


@pytest.mark.parametrize("schema", [{"enum": NAMES}, {"anyOf": [{"enum": NAMES}, {"enum": NAMES[1:]}]}])
def test_error_text_for_long_enum_is_capped(schema: dict[str, Any]) -> None:
    text = sum(map(len, validate_value({"type": "array", "items": schema}, ["x"] * 10_000).violations))
    assert text < MAX_ERROR_TEXT_LENGTH + 2 * sum(map(len, NAMES)) + len(NAMES) * 4


def test_nested_any_of_stops_at_visit_limit() -> None:
    schema: dict[str, Any] = {"minimum": 2}
    for _ in range(3):
        schema = {"anyOf": [schema] * 10}
    result = validate_value({"type": "array", "items": schema}, [1] * 500)
    assert result.violations
    assert result.visit_count < 2 * MAX_VISITS


@pytest.mark.parametrize(
    ("value", "values", "allowed"),
    [
        (1, [1.0], True),
        (1.9, [1], True),
        (1.5, [1.0], False),
        (1e30, [1], False),
        (True, [1], False),
        (1, [True], False),
        (None, [None], False),
        ({"a": 1, "b": [2]}, [{"b": [2], "a": 1}], True),
        ({"a": 1}, [{"a": 1.0}], False),
        ({"a": 1}, [{"a": True}], False),
        ("true", [True], False),
        ('{"a": 1}', [{"a": 1}], False),
    ],
)
def test_enum_membership_uses_go_equality(value: object, values: list[object], allowed: bool) -> None:
    assert (value in EnumValues(values)) is allowed
