"""Tests for pruning and defaulting by structural schemas."""

from typing import Any

import pytest

from kube32_sim.apimachinery.serializer.decode import DecodeError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from tests.support.crds import object_schema

STRING = {"type": "string"}
PRESERVE = "x-kubernetes-preserve-unknown-fields"
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True}


def pruned(spec: JsonObject, value: Any) -> tuple[Any, list[str]]:
    """Prune a `spec` value and return it with the paths of the unknown fields."""
    result, unknown = StructuralSchema(object_schema(spec=spec)).prune({"spec": value})
    return result.get("spec"), unknown


PRUNED: list[tuple[JsonObject, Any, Any, list[str]]] = [
    (object_schema(a=STRING), {"a": "x", "b": 1}, {"a": "x"}, ["spec.b"]),
    (object_schema(a=STRING), {"a": {"b": 1}}, {"a": {}}, ["spec.a.b"]),
    (
        {"type": "array", "items": object_schema(a=STRING)},
        [{"a": "x"}, {"b": [1]}, 5],
        [{"a": "x"}, {}, 5],
        ["spec[1].b"],
    ),
    ({"type": "object"}, {"b": 1, "a": 1}, {}, ["spec.a", "spec.b"]),
    ({"type": "object", PRESERVE: True}, {"a": [{"b": None}]}, {"a": [{"b": None}]}, []),
    (
        {"type": "object", PRESERVE: True, "properties": {"a": {"type": "object"}}},
        {"a": {"b": 1}, "c": {"d": 1}},
        {"a": {}, "c": {"d": 1}},
        ["spec.a.b"],
    ),
    (
        {"type": "object", "additionalProperties": object_schema(a=STRING)},
        {"x": {"a": "s", "b": 1}, "": {"b": 1}},
        {"x": {"a": "s"}, "": {}},
        ["spec..b", "spec.x.b"],
    ),
    ({"type": "object", "additionalProperties": True}, {"x": {"a": 1}, "y": 5}, {"x": {}, "y": 5}, ["spec.x.a"]),
    (object_schema(a=STRING), {"a": None}, {}, []),
    (object_schema(a={**STRING, "nullable": True}), {"a": None}, {"a": None}, []),
    (object_schema(a={**STRING, "default": "x"}), {"a": None}, {"a": None}, []),
    ({"type": "object", "additionalProperties": STRING}, {"a": None, "b": "x"}, {"b": "x"}, []),
    ({"type": "array", "items": STRING}, [None], [None], []),
    (
        {**EMBEDDED, "properties": {"spec": STRING}},
        {"kind": "K", "apiVersion": "v1", "metadata": {"name": "a", "odd": 1}, "spec": "s", "more": 1},
        {"kind": "K", "apiVersion": "v1", "metadata": {"name": "a"}, "spec": "s"},
        ["spec.more", "spec.metadata.odd"],
    ),
    (
        {**EMBEDDED, PRESERVE: True},
        {"kind": "K", "apiVersion": "v1", "metadata": {"creationTimestamp": None}, "data": {"a": 1}},
        {"kind": "K", "apiVersion": "v1", "metadata": {}, "data": {"a": 1}},
        [],
    ),
]


@pytest.mark.parametrize(("schema", "value", "expected", "unknown"), PRUNED)
def test_prune_removes_and_reports_unknown_fields(
    schema: JsonObject, value: Any, expected: Any, unknown: list[str]
) -> None:
    assert pruned(schema, value) == (expected, unknown)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ({"kind": 1}, "spec.kind: Invalid value: 1: must be a string"),
        (
            {"metadata": {"name": 1}},
            'spec.metadata: Invalid value: {"name":1}: json: cannot unmarshal number into Go struct field'
            " ObjectMeta.name of type string",
        ),
    ],
)
def test_malformed_embedded_resource_raises_decode_error(value: JsonObject, message: str) -> None:
    with pytest.raises(DecodeError) as raised:
        pruned({**EMBEDDED, PRESERVE: True}, value)
    assert str(raised.value) == message


def test_stored_embedded_resource_drops_malformed_fields() -> None:
    schema = StructuralSchema(object_schema(a={**EMBEDDED, PRESERVE: True}, b=EMBEDDED))
    bad = {"kind": 1, "apiVersion": "v1", "metadata": {"name": 1, "labels": {"a": "b"}}}
    result, unknown = schema.prune({"metadata": {}, "a": bad, "b": {"metadata": "x"}}, stored=True)
    assert result == {"metadata": {}, "a": {"apiVersion": "v1", "metadata": {"labels": {"a": "b"}}}, "b": {}}
    assert unknown == []


def test_prune_shares_metadata_and_copies_preserved_fields() -> None:
    obj: JsonObject = {"metadata": {"name": "a"}, "spec": {"a": [1]}, "other": {"b": 1}}
    result, unknown = StructuralSchema({"type": "object"}).prune(obj, preserve=True)
    assert result == obj
    assert unknown == []
    assert result["metadata"] is obj["metadata"]
    assert result["spec"]["a"] is not obj["spec"]["a"]
    result, unknown = StructuralSchema({"type": "object"}).prune(obj)
    assert result == {"metadata": {"name": "a"}}
    assert unknown == ["other", "spec"]


def test_prune_rejects_deeply_nested_object() -> None:
    deep: list[Any] = []
    for _ in range(5000):
        deep = [deep]
    with pytest.raises(DecodeError):
        pruned({"type": "object", PRESERVE: True}, {"a": deep})


def defaulted(schema: JsonObject, value: Any) -> Any:
    obj = {"spec": value}
    StructuralSchema(object_schema(spec=schema)).set_defaults(obj)
    return obj["spec"]


DEFAULTED: list[tuple[JsonObject, Any, Any]] = [
    ({"properties": {"a": {**STRING, "default": "x"}}}, {}, {"a": "x"}),
    ({"properties": {"a": {**STRING, "default": "x"}}}, {"a": "y"}, {"a": "y"}),
    ({"properties": {"a": {**STRING, "default": "x"}}}, {"a": None}, {"a": "x"}),
    ({"properties": {"a": {**STRING, "default": "x", "nullable": True}}}, {"a": None}, {"a": None}),
    ({"properties": {"a": STRING, "b": {**STRING, "nullable": True}}}, {"a": None, "b": None}, {"a": None, "b": None}),
    ({"properties": {"a": {"default": {}, "properties": {"b": {"default": 1}}}}}, {}, {"a": {"b": 1}}),
    ({"properties": {"a": {"properties": {"b": {"default": 1}}}}}, {}, {}),
    ({"items": {"properties": {"a": {"default": 1}}}}, [{}, {"a": 2}, 5], [{"a": 1}, {"a": 2}, 5]),
    ({"items": {**STRING, "default": "x"}}, [None, "y"], ["x", "y"]),
    ({"additionalProperties": {"properties": {"a": {"default": [1]}}}}, {"x": {}}, {"x": {"a": [1]}}),
    ({"additionalProperties": {**STRING, "default": "x"}}, {"x": None}, {"x": "x"}),
    ({"properties": {"a": {"default": 0}}}, {}, {"a": 0}),
]


@pytest.mark.parametrize(("schema", "value", "expected"), DEFAULTED)
def test_defaults_fill_missing_and_null_fields(schema: JsonObject, value: Any, expected: Any) -> None:
    assert defaulted(schema, value) == expected


def test_defaulting_does_not_mutate_shared_metadata() -> None:
    metadata = {"properties": {"name": {**STRING, "default": "x"}}}
    shared: JsonObject = {}
    obj = {"metadata": shared}
    StructuralSchema(object_schema(metadata=metadata)).set_defaults(obj)
    assert obj == {"metadata": {"name": "x"}}
    assert shared == {}


def test_has_defaults_detects_nested_defaults() -> None:
    assert not StructuralSchema(object_schema(a=STRING)).has_defaults
    assert StructuralSchema(object_schema(a={"items": {"default": 1}})).has_defaults
    StructuralSchema({}).set_defaults({"metadata": {}})
