"""Compile OpenAPI schemas into shapes, which define the granularity of field ownership.

There are five kinds of shape:

    LEAF   a scalar, or an atomic list or map (lists are atomic by default)
    MAP    a struct (`fields`), a map (`item`), or both
    KEYED  a list of objects identified by `keys`
    SET    a list of scalars identified by value
    FREE   no schema: a map is a MAP of FREE values, and any other value is a LEAF

Atomic lists and maps also describe their contents, for validation. Shapes are compiled lazily because schemas can be
recursive.
"""

from collections.abc import Mapping
from functools import cache
from typing import Any

from kube32_sim.apimachinery import leniency, schema
from kube32_sim.apimachinery.managedfields.fieldset import build_field_element
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict

LEAF, MAP, KEYED, SET, FREE = range(5)

_PREFIX = "io.k8s.apimachinery.pkg."
_SCALARS = frozenset(
    _PREFIX + name
    for name in ("api.resource.Quantity", "util.intstr.IntOrString", "apis.meta.v1.Time", "apis.meta.v1.MicroTime")
)
_KEY_DEFAULTS = {
    ("io.k8s.api.core.v1.ContainerPort", "protocol"): "TCP",
    ("io.k8s.api.core.v1.ServicePort", "protocol"): "TCP",
    ("io.k8s.api.core.v1.LocalObjectReference", "name"): "",
}
"""Default values of list keys, which the bundled OpenAPI definitions omit."""

ELEMENT_CACHE_SIZE = 1024  # path elements cached per list shape


class Shape:
    """The merge and ownership structure of a value.

    Attributes:
        expected_type: Required type of a LEAF: `string`, `number`, `boolean`, `scalar`, `list`, `map`, or "" for any.
        element_cache: Cache of the path elements of list items, by key value.
    """

    __slots__ = ("_fields", "_properties", "defaults", "element_cache", "expected_type", "item", "keys", "kind")

    def __init__(
        self,
        kind: int,
        *,
        expected_type: str = "",
        properties: Mapping[str, JsonObject] | None = None,
        item: Shape | None = None,
        keys: tuple[str, ...] = (),
        defaults: Mapping[str, Any] | None = None,
    ) -> None:
        self.kind = kind
        self.expected_type = expected_type
        self.item = item
        self.keys = keys
        self.defaults = defaults or {}
        self.element_cache: dict[Any, str] = BoundedDict(ELEMENT_CACHE_SIZE)
        self._properties = properties or {}
        self._fields: dict[str, tuple[str, Shape]] | None = None

    @property
    def fields(self) -> dict[str, tuple[str, Shape]]:
        """The path element and shape of each struct field, by name."""
        fields = self._fields
        if fields is None:
            fields = {
                name: (build_field_element(name), compile_shape(schema)) for name, schema in self._properties.items()
            }
            self._fields = fields
        return fields

    def get_child(self, name: str) -> Shape | None:
        """Return the shape of the named entry of a MAP, or None if the schema does not allow it."""
        entry = self.fields.get(name)
        return self.item if entry is None else entry[1]


FREE_SHAPE = Shape(FREE)
ANY_LEAF = Shape(LEAF)
_LEAVES = {name: Shape(LEAF, expected_type=name) for name in ("string", "number", "boolean", "scalar")}
_LEAF_TYPES = {"string": "string", "integer": "number", "number": "number", "boolean": "boolean"}


def compile_shape(field_schema: JsonObject) -> Shape:
    """Compile the shape of an OpenAPI schema, resolving references."""
    key = schema.get_ref_key(field_schema)
    for part in field_schema.get("allOf", ()):
        key = key or schema.get_ref_key(part)
    map_type = field_schema.get("x-kubernetes-map-type")
    if key is None:
        return _build_inline_shape(field_schema, map_type)
    if map_type is None:
        return get_definition_shape(key)
    return _build_inline_shape(schema.get_definition(key), map_type)


@cache
def get_definition_shape(key: str) -> Shape:
    """Return the shape of a definition such as `io.k8s.api.core.v1.Pod`. Raise KeyError if it is unknown."""
    if key in _SCALARS:
        return _LEAVES["scalar"]
    definition = schema.get_definition(key)
    if key == leniency.VOLUME_SCHEMA_KEY:
        definition = leniency.with_sd_volume_source(definition)
    if not definition.get("properties") and "additionalProperties" not in definition:
        return ANY_LEAF
    return _build_inline_shape(definition, definition.get("x-kubernetes-map-type"))


def _build_inline_shape(field_schema: JsonObject, map_type: str | None) -> Shape:
    if field_schema.get("x-kubernetes-int-or-string") and not field_schema.get("type"):
        return ANY_LEAF  # As in upstream, leave it to schema validation to reject other types.
    kind = schema.get_json_type(field_schema)
    if kind == "string" and field_schema.get("format", "") not in ("", "byte"):
        return _LEAVES["scalar"]  # Upstream takes a format such as date-time for a type of its own.
    if kind in _LEAF_TYPES:
        return _LEAVES[_LEAF_TYPES[kind]]
    if kind == "array":
        return _build_list_shape(field_schema)
    if kind not in ("object", None):
        return ANY_LEAF
    shape = _build_map_shape(field_schema)
    if map_type == "atomic":
        item = FREE_SHAPE if shape is FREE_SHAPE else shape.item
        return Shape(LEAF, expected_type="map", properties=field_schema.get("properties"), item=item)
    return shape


def _build_map_shape(field_schema: JsonObject) -> Shape:
    properties = field_schema.get("properties")
    additional = field_schema.get("additionalProperties")
    item = compile_shape(additional) if isinstance(additional, dict) and additional else None
    if item is None and (additional is not None or field_schema.get("x-kubernetes-preserve-unknown-fields")):
        item = FREE_SHAPE
    if not properties and (item is None or (item is FREE_SHAPE and schema.get_json_type(field_schema) is None)):
        return FREE_SHAPE
    return Shape(MAP, properties=properties, item=item)


def _build_list_shape(field_schema: JsonObject) -> Shape:
    kind = schema.get_list_type(field_schema)
    item = field_schema.get("items") or {}
    if kind == "set":
        return Shape(SET, item=compile_shape(item))
    if kind != "map":
        return Shape(LEAF, expected_type="list", item=compile_shape(item))
    keys = schema.get_list_map_keys(field_schema)
    properties = schema.resolve_ref(item).get("properties", {})
    defaults = {}
    for name in keys:
        if "default" in properties.get(name, {}):
            defaults[name] = properties[name]["default"]
        elif (schema.get_ref_key(item) or "", name) in _KEY_DEFAULTS:
            defaults[name] = _KEY_DEFAULTS[schema.get_ref_key(item) or "", name]
    return Shape(KEYED, item=compile_shape(item), keys=keys, defaults=defaults)


@cache
def get_schemaless_resource_shape() -> Shape:
    """Return the shape of a schemaless custom resource: typed metadata and free-form content."""
    meta = {"$ref": f"#/$defs/{_PREFIX}apis.meta.v1.ObjectMeta"}
    text = {"type": "string"}
    return Shape(MAP, properties={"apiVersion": text, "kind": text, "metadata": meta}, item=FREE_SHAPE)
