"""Each schema keyword rejects values with upstream's messages, reasons and paths."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from tests.support.crds import object_schema

INVALID, REQUIRED, TYPE = "FieldValueInvalid", "FieldValueRequired", "FieldValueTypeInvalid"
STRING, INTEGER, NUMBER = ({"type": name} for name in ("string", "integer", "number"))


def validate(schema: JsonObject, value: Any) -> list[tuple[str, str, str]]:
    """Validate a value as `spec.x` and return (reason, field, message) without the `Invalid value: ` prefix."""
    root = object_schema(spec=object_schema(x=schema))
    errors = StructuralSchema(root).validate({"metadata": {"name": "a"}, "spec": {"x": value}})
    return [(error.reason, error.field, error.message.removeprefix("Invalid value: ")) for error in errors]


def error_at(reason: str, message: str, path: str = "spec.x") -> list[tuple[str, str, str]]:
    return [(reason, path, message)]


INVALID_CASES: list[tuple[JsonObject, Any, list[tuple[str, str, str]]]] = [
    (STRING, 5, error_at(TYPE, '"integer": spec.x in body must be of type string: "integer"')),
    (STRING, None, error_at(TYPE, '"null": spec.x in body must be of type string: "null"')),
    (STRING, ["a"], error_at(TYPE, '"array": spec.x in body must be of type string: "array"')),
    (INTEGER, True, error_at(TYPE, '"boolean": spec.x in body must be of type integer: "boolean"')),
    (NUMBER, {}, error_at(TYPE, '"object": spec.x in body must be of type number: "object"')),
    ({"type": "object"}, 1.5, error_at(TYPE, '"number": spec.x in body must be of type object: "number"')),
    ({"type": "boolean"}, "a", error_at(TYPE, '"string": spec.x in body must be of type boolean: "string"')),
    (
        {"x-kubernetes-int-or-string": True},
        True,
        error_at(TYPE, '"boolean": spec.x in body must be of type integer,string: "boolean"'),
    ),
    ({**STRING, "maxLength": 2}, "äöü", error_at("FieldValueTooLong", "Too long: may not be more than 2 bytes")),
    ({**STRING, "minLength": 2}, "a", error_at(INVALID, '"a": spec.x in body should be at least 2 chars long')),
    ({**STRING, "pattern": "^a+$"}, "b", error_at(INVALID, "\"b\": spec.x in body should match '^a+$'")),
    ({**STRING, "format": "email"}, "b", error_at(TYPE, '"b": spec.x in body must be of type email: "b"')),
    ({**STRING, "format": "date-time"}, "b", error_at(TYPE, '"b": spec.x in body must be of type date-time: "b"')),
    ({**STRING, "format": "date"}, 5, error_at(TYPE, '"int64": spec.x in body must be of type date: "int64"')),
    ({**STRING, "format": "date"}, True, error_at(TYPE, '"": spec.x in body must be of type date: ""')),
    (
        {**STRING, "enum": ["b", "a"]},
        "c",
        error_at("FieldValueNotSupported", 'Unsupported value: "c": supported values: "b", "a"'),
    ),
    (
        {**NUMBER, "enum": [1, 2.5]},
        3,
        error_at("FieldValueNotSupported", 'Unsupported value: 3: supported values: "1", "2.5"'),
    ),
    (
        {**STRING, "nullable": True, "enum": ["a"]},
        None,
        error_at("FieldValueNotSupported", 'Unsupported value: null: supported values: "a"'),
    ),
    ({**INTEGER, "minimum": 2}, 1, error_at(INVALID, "1: spec.x in body should be greater than or equal to 2")),
    ({**INTEGER, "maximum": 2}, 3, error_at(INVALID, "3: spec.x in body should be less than or equal to 2")),
    (
        {**INTEGER, "minimum": 2, "exclusiveMinimum": True},
        2,
        error_at(INVALID, "2: spec.x in body should be greater than 2"),
    ),
    (
        {**NUMBER, "maximum": 2.5, "exclusiveMaximum": True},
        2.5,
        error_at(INVALID, "2.5: spec.x in body should be less than 2.5"),
    ),
    ({**NUMBER, "maximum": 10.0}, 11.0, error_at(INVALID, "11: spec.x in body should be less than or equal to 10")),
    ({**NUMBER, "maximum": 10.5}, 11, error_at(INVALID, "11: spec.x in body should be less than or equal to 10")),
    ({**INTEGER, "multipleOf": 3}, 4, error_at(INVALID, "4: spec.x in body should be a multiple of 3")),
    ({**NUMBER, "multipleOf": 0.5}, 0.7, error_at(INVALID, "0.7: spec.x in body should be a multiple of 0.5")),
    (
        {**INTEGER, "format": "int32"},
        1 << 31,
        error_at(INVALID, '"": Checked value must be of type integer with format int32 in spec.x', "<nil>"),
    ),
    (
        {**NUMBER, "format": "float"},
        3.5e38,
        error_at(INVALID, '"": Checked value must be of type number with format float in spec.x', "<nil>"),
    ),
    ({"type": "array", "minItems": 2}, [1], error_at(INVALID, "1: spec.x in body should have at least 2 items")),
    ({"type": "array", "maxItems": 1}, [1, 2], error_at("FieldValueTooMany", "Too many: 2: must have at most 1 item")),
    (
        {"type": "array", "uniqueItems": True},
        [1, 2, 1],
        error_at(INVALID, '"": spec.x in body shouldn\'t contain duplicates'),
    ),
    (
        {"type": "array", "items": STRING},
        ["a", 5],
        error_at(TYPE, '"integer": spec.x[1] in body must be of type string: "integer"', "spec.x[1]"),
    ),
    (
        {"type": "object", "minProperties": 1},
        {},
        error_at(INVALID, "0: spec.x in body should have at least 1 properties"),
    ),
    (
        {"type": "object", "maxProperties": 1},
        {"a": 1, "b": 2},
        error_at("FieldValueTooMany", "Too many: 2: must have at most 1 item"),
    ),
    ({"type": "object", "required": ["a"]}, {}, error_at(REQUIRED, "Required value", "spec.x.a")),
    (
        {"type": "object", "additionalProperties": STRING},
        {"a.b": 5},
        error_at(TYPE, '"integer": spec.x.a.b in body must be of type string: "integer"', "spec.x.a.b"),
    ),
    (
        {"not": {"required": ["a"]}},
        {"a": 1},
        error_at(INVALID, '"": "spec.x" must not validate the schema (not)', "<nil>"),
    ),
]


@pytest.mark.parametrize(("schema", "value", "expected"), INVALID_CASES)
def test_keyword_rejects_invalid_value(schema: JsonObject, value: Any, expected: list[tuple[str, str, str]]) -> None:
    assert validate(schema, value) == expected


VALID_CASES: list[tuple[JsonObject, Any]] = [
    (INTEGER, 3.0),
    (NUMBER, 3),
    ({**STRING, "nullable": True}, None),
    ({**STRING, "format": "of-our-own"}, "x"),
    ({**STRING, "format": "date"}, ["a list", "passes where there is a format"]),
    ({**NUMBER, "enum": [3]}, 3.0),
    ({**NUMBER, "minimum": 0.5}, 0),
    ({**INTEGER, "format": "int64"}, (1 << 63) - 1),
    ({"x-kubernetes-int-or-string": True}, "80%"),
    ({}, None),
    (object_schema(a=STRING), {"b": 5}),
    ({"anyOf": [{"required": ["a"]}, {"required": ["b"]}]}, {"b": 1}),
    ({"oneOf": [{"required": ["a"]}, {"required": ["b"]}]}, {"b": 1}),
]


@pytest.mark.parametrize(("schema", "value"), VALID_CASES)
def test_valid_value_is_accepted(schema: JsonObject, value: Any) -> None:
    assert validate(schema, value) == []


def test_keywords_apply_even_if_type_is_wrong() -> None:
    errors = validate({**INTEGER, "maxLength": 2, "enum": [1]}, "abc")
    assert [message for _, _, message in errors] == [
        '"string": spec.x in body must be of type integer: "string"',
        "Too long: may not be more than 2 bytes",
        'Unsupported value: "abc": supported values: "1"',
    ]


def test_non_integer_value_or_bound_adds_format_error() -> None:
    assert [message for _, _, message in validate({**INTEGER, "maximum": 2}, 3.5)] == [
        '"number": spec.x in body must be of type integer: "number"',
        '"": Checked value must be of type integer (default format) in spec.x',
        "3.5: spec.x in body should be less than or equal to 2",
    ]
    assert [message for _, _, message in validate({**INTEGER, "maximum": 2.5}, 3)] == [
        '"": Maximum boundary value must be of type integer (default format) in spec.x',
        "3: spec.x in body should be less than or equal to 2.5",
    ]


def test_any_of_keyword_reports_errors_of_best_matching_schema() -> None:
    schema = {
        "anyOf": [
            {"required": ["a"], "properties": {"b": STRING}},
            {"required": ["a"], "properties": {"b": INTEGER, "c": INTEGER}},
        ]
    }
    assert validate(schema, {"b": 5, "c": 5}) == [
        (INVALID, "<nil>", '"": "spec.x" must validate at least one schema (anyOf)'),
        (REQUIRED, "spec.x.a", "Required value"),
    ]
    assert validate(schema, {"b": "s"})[1:] == [(REQUIRED, "spec.x.a", "Required value")]


def test_one_of_keyword_reports_number_of_matches() -> None:
    schema = {"oneOf": [{"required": ["a"]}, {"required": ["b"]}]}
    assert validate(schema, {}) == [
        (INVALID, "<nil>", '"": "spec.x" must validate one and only one schema (oneOf). Found none valid'),
        (REQUIRED, "spec.x.a", "Required value"),
    ]
    assert validate(schema, {"a": 1, "b": 1}) == [
        (INVALID, "<nil>", '"": "spec.x" must validate one and only one schema (oneOf). Found 2 valid alternatives'),
    ]


def test_all_of_keyword_reports_every_error() -> None:
    schema = {"allOf": [{"required": ["a"]}, {"required": ["b"]}]}
    assert validate(schema, {}) == [
        (REQUIRED, "spec.x.a", "Required value"),
        (REQUIRED, "spec.x.b", "Required value"),
        (INVALID, "<nil>", '"": "spec.x" must validate all the schemas (allOf). None validated'),
    ]
    assert validate(schema, {"a": 1})[1][2] == '"": "spec.x" must validate all the schemas (allOf)'


def test_root_errors_have_no_path_prefix() -> None:
    schema = StructuralSchema({"type": "object", "required": ["spec", "kind"], "properties": {"kind": STRING}})
    assert [str(error) for error in schema.validate({"metadata": {}})] == ["spec: Required value"]


def test_invalid_pattern_rejects_every_value() -> None:
    (error,) = validate({**STRING, "pattern": "(?=a)"}, "a")
    assert error[2].startswith('"a": spec.x in body should match \'(?=a), but pattern is invalid: ')


def test_excessively_nested_value_is_rejected() -> None:
    schema: JsonObject = STRING
    value: Any = 5
    for _ in range(900):
        schema, value = object_schema(a=schema), {"a": value}
    assert validate(schema, value) == [(INVALID, "<nil>", '"": exceeded max depth')]
