"""Derive a custom resource's field ownership shape from its schema."""

from functools import partial

from kube32_sim.apimachinery.managedfields.shapes import (
    FREE_SHAPE,
    MAP,
    Shape,
    compile_shape,
    get_schemaless_resource_shape,
)
from kube32_sim.apimachinery.schema import PRESERVE_UNKNOWN_FIELDS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.embedded import is_embedded
from kube32_sim.apis.apiextensions.structural.values import get_additional_properties, get_items_schema

_META: JsonObject = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"$ref": "#/$defs/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"},
}


def build_object_shape(schema: JsonObject) -> Shape:
    """Return the shape of a root schema. Its metadata is always ObjectMeta, regardless of the schema."""
    if not schema:
        return get_schemaless_resource_shape()
    typed = _add_implied_keywords(schema, preserved=False)
    inner = compile_shape({key: value for key, value in typed.items() if key != "x-kubernetes-map-type"})
    allows_unknown = schema.get(PRESERVE_UNKNOWN_FIELDS) or schema.get("additionalProperties") is not None
    item = inner.item or FREE_SHAPE if allows_unknown else None
    return Shape(MAP, properties={**(typed.get("properties") or {}), **_META}, item=item)


def _add_implied_keywords(schema: JsonObject, *, preserved: bool) -> JsonObject:
    """Return the schema as upstream's field manager reads it.

    Embedded resources get apiVersion, kind and ObjectMeta. Unlike in pruning, preserving unknown fields extends to all
    descendants, so an apply may contain unknown fields there, which are then pruned.
    """
    preserved = preserved or bool(schema.get(PRESERVE_UNKNOWN_FIELDS))
    adapt = partial(_add_implied_keywords, preserved=preserved)
    result = {**schema, PRESERVE_UNKNOWN_FIELDS: preserved}
    properties = {name: adapt(child) for name, child in (schema.get("properties") or {}).items()}
    if is_embedded(schema):
        properties |= _META
    if properties:
        result["properties"] = properties
    additional = get_additional_properties(schema)
    items = get_items_schema(schema)
    if additional is not None:
        result["additionalProperties"] = adapt(additional)
    if items is not None:
        result["items"] = adapt(items)
    return result
