"""Validation stops where there are more failures than anybody reads."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import (
    MAX_ERROR_TEXT_LENGTH,
    MAX_FIELD_ERRORS,
    FieldError,
    collect_field_errors,
    invalid_value,
    required,
)


def test_failures_are_all_told_where_they_are_few() -> None:
    few = [required(f"spec.x[{index}]") for index in range(MAX_FIELD_ERRORS - 1)]
    assert collect_field_errors(lambda: [required(each.field) for each in few]) == few


def test_validation_stops_at_so_many() -> None:
    looked_at = 0

    def validate() -> list[FieldError]:
        nonlocal looked_at
        found = []
        for index in range(10 * MAX_FIELD_ERRORS):
            looked_at += 1
            found.append(required(f"spec.x[{index}]"))
        return found

    found = collect_field_errors(validate)
    assert looked_at == MAX_FIELD_ERRORS
    assert len(found) == MAX_FIELD_ERRORS + 1
    assert found[-1].message == "Too many failures: the rest was not looked at"
    assert collect_field_errors(lambda: [required("x")]) == [required("x")]


def test_validation_stops_where_failures_show_too_much() -> None:
    shown = ["x" * 100] * 100
    found = collect_field_errors(lambda: [invalid_value("spec.x", shown, "no") for _ in range(MAX_FIELD_ERRORS - 1)])
    assert sum(len(each.message) for each in found) < MAX_ERROR_TEXT_LENGTH + 20_000
