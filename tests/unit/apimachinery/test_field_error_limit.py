"""Test the limits on the number and size of field errors."""

from kube32_sim.apimachinery.errors import (
    MAX_ERROR_TEXT_LENGTH,
    MAX_FIELD_ERRORS,
    FieldError,
    collect_field_errors,
    invalid,
    invalid_value,
    required,
)


def test_all_errors_below_limit_are_returned() -> None:
    few = [required(f"spec.x[{index}]") for index in range(MAX_FIELD_ERRORS - 1)]
    assert collect_field_errors(lambda: [required(error.field) for error in few]) == few


def test_validation_stops_at_error_count_limit() -> None:
    checked = 0

    def validate() -> list[FieldError]:
        nonlocal checked
        errors = []
        for index in range(10 * MAX_FIELD_ERRORS):
            checked += 1
            errors.append(required(f"spec.x[{index}]"))
        return errors

    errors = collect_field_errors(validate)
    assert checked == MAX_FIELD_ERRORS
    assert len(errors) == MAX_FIELD_ERRORS + 1
    assert errors[-1].message == "Too many errors: validation stopped early"
    assert collect_field_errors(lambda: [required("x")]) == [required("x")]


def test_validation_stops_at_error_text_limit() -> None:
    large_value = ["x" * 100] * 100
    errors = collect_field_errors(
        lambda: [invalid_value("spec.x", large_value, "no") for _ in range(MAX_FIELD_ERRORS - 1)]
    )
    assert sum(len(error.message) for error in errors) < MAX_ERROR_TEXT_LENGTH + 20_000


def test_status_keeps_field_and_reason_around_long_value() -> None:
    status = invalid("", "Pod", "p", [invalid_value("spec.x", "x" * 100_000, "must be short")] * 100).to_status()
    *causes, last = status["details"]["causes"]
    for message in (status["message"], causes[0]["message"]):
        assert 'Invalid value: "xxx' in message
        assert "characters omitted" in message
        assert message.endswith('xxx": must be short')
    assert last["message"] == f"Too many errors: {100 - len(causes)} more omitted"
