"""Test deriving size limits from schemas and looking them up by expression path."""

from typing import Any

import pytest

from kube32_sim.apimachinery.util.integers import MAX_UINT64
from kube32_sim.apis.cel.cost_sizes import Range, SizedType, build_sized_type
from kube32_sim.apis.cel.types import escape_property_name
from tests.support.crds import object_schema
from tests.unit.apis.cel.cost_helpers import sized_type

_MAX_REQUEST_BYTES = 3 * 1024 * 1024


@pytest.mark.parametrize(
    ("schema", "kind", "max_size", "min_bytes"),
    [
        ({"type": "string"}, "string", _MAX_REQUEST_BYTES - 2, 2),
        ({"type": "string", "maxLength": 10}, "string", 40, 2),
        ({"type": "string", "maxLength": -1}, "string", 0, 2),
        ({"type": "string", "enum": ["a", "grün", 5]}, "string", 5, 2),
        ({"type": "string", "enum": ["a"], "maxLength": 3}, "string", 12, 2),
        ({"type": "string", "format": "byte"}, "bytes", _MAX_REQUEST_BYTES - 2, 2),
        ({"type": "string", "format": "byte", "maxLength": 10}, "bytes", 10, 2),
        ({"type": "string", "format": "date", "maxLength": 5}, "timestamp", 12, 12),
        ({"type": "string", "format": "date-time"}, "timestamp", 32, 21),
        ({"type": "string", "format": "duration"}, "duration", 32, 3),
        ({"type": "string", "format": "email"}, "string", _MAX_REQUEST_BYTES - 2, 2),
        ({"type": "integer"}, "int", 0, 1),
        ({"type": "number"}, "double", 0, 1),
        ({"type": "boolean"}, "bool", 0, 4),
        ({"x-kubernetes-int-or-string": True}, "dyn", _MAX_REQUEST_BYTES - 2, 1),
        ({"x-kubernetes-int-or-string": True, "maxLength": 5}, "dyn", 20, 1),
        ({"type": "array", "items": {"type": "string"}}, "list", (_MAX_REQUEST_BYTES - 2) // 3, 2),
        ({"type": "array", "items": {"type": "string"}, "maxItems": 5}, "list", 5, 2),
        ({"type": "object", "additionalProperties": {"type": "integer"}}, "map", (_MAX_REQUEST_BYTES - 2) // 7, 2),
        ({"type": "object", "additionalProperties": {"type": "integer"}, "maxProperties": 0}, "map", 0, 2),
        ({"type": "object"}, "object", 0, 2),
        ({"type": "object", "additionalProperties": True}, "object", 0, 2),
        ({"type": "object", "properties": {"ü": {"type": "integer"}}, "required": ["ü"]}, "object", 0, 9),
    ],
)
def test_schema_determines_kind_and_size_limits(
    schema: dict[str, Any], kind: str, max_size: int, min_bytes: int
) -> None:
    sized = sized_type(schema)
    assert (sized.kind, sized.max_size, sized.min_bytes) == (kind, max_size, min_bytes)
    assert sized.size == Range(0, max_size)


@pytest.mark.parametrize(
    "schema",
    [
        {},
        {"type": "array"},
        {"type": "array", "items": {}},
        {"type": "object", "additionalProperties": {"x-kubernetes-preserve-unknown-fields": True}},
    ],
)
def test_untyped_schema_has_no_cel_type(schema: dict[str, Any]) -> None:
    assert build_sized_type(schema) is None
    assert sized_type(object_schema(a=schema)).fields == {}


_SPEC = object_schema(
    ports={"type": "array", "items": {"type": "object", "properties": {"host-name": {"type": "string"}}}},
    labels={"type": "object", "additionalProperties": {"type": "string", "maxLength": 1}},
)


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        (["self"], "object"),
        (["oldSelf", "ports"], "list"),
        (["self", "ports", "@items", "host__dash__name"], "string"),
        (["self", "labels", "@values"], "string"),
        (["self", "labels", "@keys"], "string"),
        (["self", "ports", "@keys"], None),
        (["self", "missing"], None),
        (["self", "missing", "deeper"], None),
        (["self", "@items"], None),
        ([], None),
    ],
)
def test_path_resolves_to_nested_type(path: list[str], kind: str | None) -> None:
    resolved = sized_type(_SPEC).resolve_path(path)
    assert (resolved and resolved.kind) == kind


def test_map_keys_have_zero_size() -> None:
    labels = sized_type(_SPEC).fields["labels"]
    assert labels.key is not None
    assert labels.key.size == Range(0, 0)


def _root(**properties: Any) -> SizedType:
    return sized_type({"type": "object", "properties": properties, "required": ["kind"]}, resource_root=True)


def test_resource_root_gets_implicit_type_meta_and_name() -> None:
    root = _root(metadata={"type": "object"})
    assert root.resolve_path(["self", "metadata", "name"]) == root.fields["kind"] == sized_type({"type": "string"})
    assert root.min_bytes == 2 + len("kind") + 2 + 4
    inner = sized_type(object_schema(of={"type": "object", "x-kubernetes-embedded-resource": True}))
    assert inner.resolve_path(["self", "of", "apiVersion"]) is not None


def test_name_limit_applies_only_if_all_standard_fields_are_declared() -> None:
    text, name = {"type": "string"}, {"type": "string", "maxLength": 5}
    metadata = object_schema(name=name, generateName=text)
    bounded = _root(kind=text, apiVersion=text, metadata=metadata).resolve_path(["self", "metadata", "name"])
    assert bounded == sized_type(name)
    overruled = _root(kind=text, metadata=metadata).resolve_path(["self", "metadata", "name"])
    assert overruled == sized_type(text)


@pytest.mark.parametrize(
    ("name", "identifier"),
    [
        ("plain", "plain"),
        ("a-b.c/d", "a__dash__b__dot__c__slash__d"),
        ("a__b", "a__underscores__b"),
        ("_a_b", "_a_b"),
        ("namespace", "__namespace__"),
        ("namespaces", "namespaces"),
        ("-a", "__dash__a"),
        ("1a", None),
        ("a b", None),
        ("ü", None),
        ("", None),
    ],
)
def test_property_names_are_escaped_as_identifiers(name: str, identifier: str | None) -> None:
    assert escape_property_name(name) == identifier


def test_arithmetic_does_not_overflow_and_rounds_up() -> None:
    assert Range(1, MAX_UINT64).add(Range(2, 5)) == Range(3, MAX_UINT64)
    assert Range(3, MAX_UINT64).multiply(Range(2, 5)) == Range(6, MAX_UINT64)
    assert Range(0, MAX_UINT64).multiply(Range(0, 0)) == Range(0, 0)
    assert Range(1, 11).scale(0.1) == Range(1, 2)
    assert Range(0, MAX_UINT64).scale(0.1) == Range(0, 1844674407370955264)
    assert Range(1, MAX_UINT64).scale(2) == Range(2, MAX_UINT64)
    assert Range(3, 5).union(Range(1, 4)) == Range(1, 5)
