"""Tests for list types, embedded resources and managed field shapes."""

from typing import Any

import pytest

from kube32_sim.apimachinery.managedfields import shapes
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from tests.support.crds import object_schema
from tests.support.validation_messages import BAD_DNS_1035_LABEL

STRING = {"type": "string"}
SET = {"type": "array", "items": STRING, "x-kubernetes-list-type": "set"}
PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True}


def keyed(*keys: str) -> JsonObject:
    items = {"type": "object", "properties": {key: {} for key in keys}}
    kind = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": list(keys)}
    return {"type": "array", "items": items, **kind}


def validate(schema: JsonObject, value: Any) -> list[str]:
    errors = StructuralSchema(object_schema(spec=schema)).validate({"spec": value})
    return [str(error) for error in errors]


LISTS: list[tuple[JsonObject, Any, list[str]]] = [
    (SET, ["a", "b", "a", "a", "b"], ['spec[2]: Duplicate value: "a"', 'spec[4]: Duplicate value: "b"']),
    ({**SET, "items": {}}, [1, 1.0, True, "1"], []),
    ({**SET, "items": PRESERVE}, [{"b": 1, "a": 2}, {"a": 2, "b": 1}], ['spec[1]: Duplicate value: {"a":2,"b":1}']),
    (keyed("k"), [{"k": "a"}, {"k": "b"}], []),
    (keyed("k"), [{"k": "a", "v": 1}, {"k": "a"}], ['spec[1]: Duplicate value: {"k":"a"}']),
    (keyed("k"), [{}, {"v": 1}], ["spec[1]: Duplicate value: {}"]),
    (keyed("p", "k"), [{"k": 1, "p": 2}, {"k": 1, "p": 2}], ['spec[1]: Duplicate value: {"k":1,"p":2}']),
    (
        {**keyed("k"), "items": PRESERVE},
        ["a"],
        ['spec[0]: Invalid value: "a": must be an object for an array of list-type map'],
    ),
    (
        {"type": "object", "additionalProperties": SET},
        {"x": ["a", "a"]},
        ['spec[x][1]: Duplicate value: "a"'],
    ),
    ({"type": "array", "items": SET}, [["a"], ["b", "b"]], ['spec[1][1]: Duplicate value: "b"']),
]


@pytest.mark.parametrize(("schema", "value", "expected"), LISTS)
def test_set_and_map_lists_reject_duplicates(schema: JsonObject, value: Any, expected: list[str]) -> None:
    assert validate(schema, value) == expected


RESOURCES: list[tuple[JsonObject, list[str]]] = [
    ({"apiVersion": "v1", "kind": "Pod"}, []),
    ({"apiVersion": "apps/v1", "kind": "My-kind", "metadata": {"name": "a.b", "generateName": "x"}}, []),
    ({}, ["spec.apiVersion: Required value", "spec.kind: Required value"]),
    (
        {"apiVersion": "", "kind": ""},
        [f'spec.{name}: Invalid value: "": must not be empty' for name in ("apiVersion", "kind")],
    ),
    (
        {"apiVersion": "a/b/c", "kind": "K"},
        ['spec.apiVersion: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c'],
    ),
    (
        {"apiVersion": "v1", "kind": "1K"},
        [f'spec.kind: Invalid value: "1K": may have mixed case, but should otherwise match: {BAD_DNS_1035_LABEL}'],
    ),
    (
        {"apiVersion": "v1", "kind": "K", "metadata": {"name": "a/b"}},
        ["spec.metadata.name: Invalid value: \"a/b\": may not contain '/'"],
    ),
]


@pytest.mark.parametrize(("value", "expected"), RESOURCES)
def test_embedded_resource_type_and_metadata_are_validated(value: JsonObject, expected: list[str]) -> None:
    assert validate({**EMBEDDED, **PRESERVE}, value) == expected


def test_shapes_follow_list_types_and_map_types() -> None:
    atomic = {"type": "object", "additionalProperties": STRING, "x-kubernetes-map-type": "atomic"}
    spec = {
        "type": "object",
        "properties": {"set": SET, "map": keyed("k"), "list": {"type": "array", "items": STRING}, "atomic": atomic}
        | {"port": {"x-kubernetes-int-or-string": True}, "open": {"type": "object", **PRESERVE}},
    }
    shape = StructuralSchema(object_schema(spec=spec)).shape
    inner = shape.get_child("spec")
    assert inner is not None
    assert inner.kind == shapes.MAP
    assert inner.get_child("other") is None
    kinds = {name: child.kind for name, (_, child) in inner.fields.items()}
    assert kinds == {
        "set": shapes.SET,
        "map": shapes.KEYED,
        "list": shapes.LEAF,
        "atomic": shapes.LEAF,
        "port": shapes.LEAF,
        "open": shapes.MAP,
    }
    assert shape.get_child("other") is None
    assert shape.get_child("apiVersion") is not None
    typed, expected = shape.get_child("metadata"), shapes.get_schemaless_resource_shape().get_child("metadata")
    assert typed is expected


def test_unknown_fields_are_free_form_and_embedded_metadata_is_typed() -> None:
    assert StructuralSchema({}).shape is shapes.get_schemaless_resource_shape()
    preserving = StructuralSchema({"type": "object", **PRESERVE}).shape
    assert preserving.get_child("anything") is shapes.FREE_SHAPE
    schema = object_schema(list={"type": "array", "items": {**EMBEDDED, **PRESERVE}})
    lists = StructuralSchema(schema).shape.get_child("list")
    assert lists is not None
    assert lists.item is not None
    assert lists.item.get_child("metadata") is shapes.get_schemaless_resource_shape().get_child("metadata")
    assert lists.item.get_child("spec") is shapes.FREE_SHAPE
