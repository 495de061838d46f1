"""Validation ratcheting ignores errors in values that can be correlated and are unchanged."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from tests.support.crds import object_schema

SHORT = {"type": "string", "maxLength": 2}
ITEM = {"type": "object", "properties": {"k": {"type": "string"}, "v": SHORT}, "required": ["v"]}
AS_MAP = {
    "type": "array",
    "items": ITEM,
    "x-kubernetes-list-type": "map",
    "x-kubernetes-list-map-keys": ["k"],
}
AS_SET = {"type": "array", "items": SHORT, "x-kubernetes-list-type": "set"}
PLAIN = {"type": "array", "items": SHORT}


def error_fields(schema: JsonObject, new: Any, old: Any) -> list[str]:
    root = object_schema(spec=schema)
    compiled = StructuralSchema(root)
    errors = compiled.validate({"metadata": {"generation": 2}, "spec": new}, {"metadata": {}, "spec": old})
    return [error.field for error in errors]


OBJECT = {"type": "object", "properties": {"a": SHORT, "b": SHORT}, "required": ["b"]}
CASES: list[tuple[JsonObject, Any, Any, list[str]]] = [
    (SHORT, "abc", "abc", []),
    (SHORT, "abc", "abd", ["spec"]),
    (OBJECT, {"a": "abc", "b": "x"}, {"a": "abc", "b": "y"}, []),
    (OBJECT, {"a": "abc"}, {"a": "abc"}, []),
    (OBJECT, {"a": "abc"}, {"a": "abd"}, ["spec.a", "spec.b"]),
    (OBJECT, {"a": "ab"}, {"a": "abc"}, ["spec.b"]),
    (OBJECT, {"a": "abc", "b": "x"}, {"b": "x"}, ["spec.a"]),
    (OBJECT, {"a": "x", "unknown": 1}, {"a": "x", "unknown": 1}, ["spec.b"]),
    ({"type": "object", "additionalProperties": SHORT}, {"x": "abc", "y": "abc"}, {"x": "abc"}, ["spec.y"]),
    (PLAIN, ["abc"], ["abc"], []),
    (PLAIN, ["abc", "x"], ["abc"], ["spec[0]"]),
    (AS_SET, ["abc", "x"], ["abc"], ["spec[0]"]),
    (AS_MAP, [{"k": "1", "v": "x"}, {"k": "2", "v": "abc"}], [{"k": "2", "v": "abc"}], []),
    (AS_MAP, [{"k": "2", "v": "abc"}], [{"k": "2", "v": "abd"}], ["spec[0].v"]),
    (AS_MAP, [{"k": "3", "v": "abc"}], [{"k": "2", "v": "abc"}], ["spec[0].v"]),
    (AS_MAP, [{"k": "1"}, {"k": "2", "v": "x"}], [{"k": "2", "v": "y"}, {"k": "1"}], []),
    (AS_MAP, [{"v": "abc"}, {"k": "1", "v": "x"}], [{"v": "abc"}], ["spec[0].v"]),
    ({**AS_MAP, "maxItems": 1}, [{"k": "1", "v": "x"}, {"k": "2", "v": "x"}], [{"k": "2", "v": "x"}], ["spec"]),
    (
        {**AS_MAP, "maxItems": 1},
        [{"k": "1", "v": "x"}, {"k": "2", "v": "x"}],
        [{"k": "2", "v": "x"}, {"k": "1", "v": "x"}],
        [],
    ),
    (
        object_schema(a={"type": "string"}, c={"type": "integer"}) | {"allOf": [{"properties": {"a": SHORT}}]},
        {"a": "abc", "c": 1},
        {"a": "abc", "c": 2},
        ["spec.a", "<nil>"],
    ),
]


@pytest.mark.parametrize(("schema", "new", "old", "expected"), CASES)
def test_update_ignores_only_errors_in_unchanged_values(
    schema: JsonObject, new: Any, old: Any, expected: list[str]
) -> None:
    assert error_fields(schema, new, old) == expected


def test_missing_root_field_is_not_ratcheted() -> None:
    schema = StructuralSchema({"type": "object", "required": ["spec"], "properties": {"spec": {"type": "object"}}})
    assert [error.field for error in schema.validate({"metadata": {}}, {"metadata": {}})] == ["spec"]


def test_duplicates_are_ratcheted_if_old_object_has_any() -> None:
    assert error_fields(AS_SET, ["a", "b", "b"], ["a", "a"]) == []
    assert error_fields(AS_SET, ["a", "b", "b"], ["a"]) == ["spec[2]"]
