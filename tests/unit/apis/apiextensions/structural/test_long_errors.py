"""Long lists of wrong values, and long enums: what is told of them is bounded, and so is the work."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import MAX_ERROR_TEXT_LENGTH, MAX_FIELD_ERRORS
from kube32_sim.apis.apiextensions.structural.validation import MAX_VISITS, validate_value
from kube32_sim.apis.apiextensions.structural.values import EnumValues

NAMES = [f"name-{number}" for number in range(20_000)]


def test_of_a_long_list_no_more_faults_are_told_than_anybody_reads() -> None:
    found = validate_value({"type": "array", "items": {"type": "string"}}, [1] * 10 * MAX_FIELD_ERRORS)
    assert len(found.violations) == MAX_FIELD_ERRORS


def test_of_a_large_map_no_more_faults_are_told_than_anybody_reads() -> None:
    schema = {"type": "object", "additionalProperties": {"type": "string"}}
    found = validate_value(schema, {str(number): 1 for number in range(10 * MAX_FIELD_ERRORS)})
    assert len(found.violations) == MAX_FIELD_ERRORS


@pytest.mark.parametrize("schema", [{"enum": NAMES}, {"anyOf": [{"enum": NAMES}, {"enum": NAMES[1:]}]}])
def test_of_faults_that_show_a_long_enum_each_few_are_told(schema: dict[str, Any]) -> None:
    text = sum(map(len, validate_value({"type": "array", "items": schema}, ["x"] * 10_000).violations))
    assert text < MAX_ERROR_TEXT_LENGTH + 2 * sum(map(len, NAMES)) + len(NAMES) * 4


def test_alternatives_are_tried_for_no_more_items_than_it_takes_to_tell_what_is_wrong() -> None:
    one: dict[str, Any] = {"minimum": 2}
    for _ in range(3):
        one = {"anyOf": [one] * 10}
    found = validate_value({"type": "array", "items": one}, [1] * 500)
    assert found.violations
    assert found.visits < 2 * MAX_VISITS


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
def test_an_enum_allows_what_go_takes_for_the_same(value: object, values: list[object], allowed: bool) -> None:
    assert (value in EnumValues(values)) is allowed
