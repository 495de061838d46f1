"""Derive a custom resource's field ownership shape from its schema."""

from __future__ import annotations

from kube32_sim.apimachinery.managedfields.shapes import (
    FREE_SHAPE,
    MAP,
    Shape,
    compile_shape,
    get_schemaless_resource_shape,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.embedded import is_embedded
from kube32_sim.apis.apiextensions.structural.values import get_additional_properties, get_items_schema
from kube32_sim.apis.apiextensions.structural.visitor import build_visitor

_META: JsonObject = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"$ref": "#/$defs/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"},
}


def build_object_shape(schema: JsonObject) -> Shape:
    """Return the shape of a root schema. Its metadata is always ObjectMeta, regardless of the schema."""
    if not schema:
        return get_schemaless_resource_shape()
    typed = _with_typed_metadata(schema)
    inner = compile_shape({key: value for key, value in typed.items() if key != "x-kubernetes-map-type"})
    allows_unknown = (
        schema.get("x-kubernetes-preserve-unknown-fields") or schema.get("additionalProperties") is not None
    )
    item = inner.item or FREE_SHAPE if allows_unknown else None
    return Shape(MAP, properties={**(typed.get("properties") or {}), **_META}, item=item)


def _with_typed_metadata(schema: JsonObject) -> JsonObject:
    """Return the schema with apiVersion, kind and ObjectMeta added to every embedded resource."""
    if build_visitor(schema, is_embedded) is None:
        return schema
    result = dict(schema)
    properties = {name: _with_typed_metadata(child) for name, child in (schema.get("properties") or {}).items()}
    if is_embedded(schema):
        properties |= _META
    if properties:
        result["properties"] = properties
    additional = get_additional_properties(schema)
    items = get_items_schema(schema)
    if additional is not None:
        result["additionalProperties"] = _with_typed_metadata(additional)
    if items is not None:
        result["items"] = _with_typed_metadata(items)
    return result
