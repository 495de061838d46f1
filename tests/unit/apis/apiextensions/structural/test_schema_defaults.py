"""Tests for validating the default values in a schema."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.default_validation import validate_defaults
from tests.support.crds import object_schema
from tests.support.strategies import assert_start_with, error_texts

STRING = {"type": "string"}
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True}
PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}


def spec(schema: JsonObject) -> JsonObject:
    return object_schema(spec=schema)


def named(default: Any) -> JsonObject:
    return {"metadata": object_schema(name={**STRING, "default": default})}


CASES: list[tuple[JsonObject, list[str]]] = [
    (spec({**STRING, "default": "a"}), []),
    (
        spec({"type": "integer", "default": "a"}),
        ['s.properties[spec].default: Invalid value: "string":  in body must be of type integer'],
    ),
    (
        spec({"type": "object", "default": {"a": 1}}),
        ['s.properties[spec].default: Invalid value: {"a":1}: must not have unknown fields'],
    ),
    (
        spec({"type": "object", "properties": {"a": {"type": "integer", "maximum": 1}}, "default": {"a": 2}}),
        ["s.properties[spec].default.a: Invalid value: 2: a in body should be less than or equal to 1"],
    ),
    (
        spec({"type": "array", "items": object_schema(b={**STRING, "default": 5})}),
        ['s.properties[spec].items.properties[b].default: Invalid value: "integer":  in body must be of type string'],
    ),
    (spec({"type": "object", "additionalProperties": {**STRING, "default": 5}}), []),
    (
        spec({**EMBEDDED, **PRESERVE, "default": {"kind": "K"}}),
        ["s.properties[spec].default.apiVersion: Required value"],
    ),
    (
        spec({**EMBEDDED, **PRESERVE, "default": {"kind": 5}}),
        ["s.properties[spec].default.kind: Invalid value: 5: must be a string"],
    ),
    (spec({**EMBEDDED, **PRESERVE, "properties": named("good")}), []),
    (
        spec({**EMBEDDED, **PRESERVE, "properties": named("a/b")}),
        [
            's.properties[spec].properties[metadata].properties[name].default: Invalid value: "a/b": must result in '
            "valid metadata: metadata.name: Invalid value: \"a/b\": may not contain '/'"
        ],
    ),
    (
        {"type": "object", "properties": named(5)},
        [
            "s.properties[metadata].properties[name].default: Invalid value: 5: must result in valid metadata: "
            'metadata: Invalid value: {"name":5}: json: cannot unmarshal number'
        ],
    ),
]


@pytest.mark.parametrize(("schema", "expected"), CASES)
def test_defaults_must_satisfy_their_schema(schema: JsonObject, expected: list[str]) -> None:
    assert_start_with(error_texts(validate_defaults(schema, "s")), expected)
