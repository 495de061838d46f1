"""Lazily derive the Go types that both decoders use from the OpenAPI definitions."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Any

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.serializer.decode import gotypes
from kube32_sim.apimachinery.types import JsonObject

_NO_FIELDS: frozenset[str] = frozenset()
# Definitions with custom unmarshalers, by unqualified name.
_LEAVES = {
    "Quantity": "quantity",
    "IntOrString": "intorstring",
    "Time": "time",
    "MicroTime": "microtime",
    "RawExtension": "raw",
    "FieldsV1": "raw",
    "JSON": "raw",
    "Patch": "raw",
    "JSONSchemaPropsOrArray": "schema-or-array",
    "JSONSchemaPropsOrBool": "schema-or-bool",
    "JSONSchemaPropsOrStringArray": "schema-or-strings",
}
_ZEROS: Mapping[str, Any] = {
    "string": "",
    "bool": False,
    "int": 0,
    "float": 0,
    "bytes": "",
    "quantity": "0",
    "resource-amount": "0",
    "intorstring": 0,
}
# Scalars that are structs in Go, mapped to the table of their non-pointer fields.
_NON_POINTER_TABLES: Mapping[str, Mapping[str, frozenset[str]]] = {
    "quantity": gotypes.VALUE_QUANTITIES,
    "time": gotypes.VALUE_TIMES,
    "microtime": gotypes.VALUE_TIMES,
}
# Kinds whose zero value Go serializes if the field is required.
_SCALARS = ("string", "bool", "int", "float", "bytes", "intorstring")


@dataclass(frozen=True, slots=True)
class GoType:
    """A Go type. `kind` selects the decoder, `go_name` appears in errors, and `key` names its definition."""

    kind: str
    go_name: str
    key: str = ""
    elem: GoType | None = None
    bits: int = 0

    @property
    def zero_value(self) -> Any:
        """The value that null decodes to inside a list or map. Not used for structs."""
        return _ZEROS.get(self.kind)


_MANAGED_FIELDS = "managedFields"  # an empty list must survive decoding, because it requests a reset


@dataclass(frozen=True, slots=True)
class GoField:
    """A struct field, and whether it is serialized when zero (`keep_zero`) or missing (`always_written`)."""

    type: GoType
    keep_zero: bool
    always_written: bool


@dataclass(frozen=True)
class GoStruct:
    """A Go struct: its name in error messages, and its JSON fields."""

    key: str
    name: str
    schemas: Mapping[str, JsonObject]
    required: frozenset[str]
    top_level: bool
    field_cache: dict[str, GoField] = field(default_factory=dict)

    def get_field(self, name: str) -> GoField | None:
        entry = self.field_cache.get(name)
        if entry is None and name in self.schemas:
            entry = self.field_cache[name] = self._build_field(name, self.schemas[name])
        return entry

    @cached_property
    def always_written_fields(self) -> tuple[tuple[str, GoType], ...]:
        """The fields that Go serializes regardless of their value."""
        type_fields = ("apiVersion", "kind") if self.top_level else ()
        entries = ((name, self.get_field(name)) for name in self.schemas if name not in type_fields)
        return tuple((name, entry.type) for name, entry in entries if entry is not None and entry.always_written)

    def _build_field(self, name: str, definition: JsonObject) -> GoField:
        key = f"{self.name}.{name}"
        named = gotypes.NAMED_TYPES
        kind = resolve_go_type(definition, named.get(key) or named.get(f"{self.group}.{key}", ""))
        if kind.kind == "struct":
            value = self._is_value_struct(name, kind)
            return GoField(kind, keep_zero=True, always_written=value)
        if kind.go_name == "map[string]resource.Quantity" and self.group == "core":
            kind = GoType("map", "v1.ResourceList", elem=GoType("resource-amount", "resource.Quantity"))
        if kind.kind in ("list", "map"):
            keep = name == _MANAGED_FIELDS or name in self._get_fields_listed_in(gotypes.KEEP_EMPTY_LISTS)
            return GoField(
                kind, keep_zero=keep, always_written=name in self._get_fields_listed_in(gotypes.ALWAYS_WRITTEN_LISTS)
            )
        if (
            kind.kind in _SCALARS
            and name in self.required
            and name not in self._get_fields_listed_in(gotypes.POINTER_REQUIRED)
        ):
            return GoField(kind, keep_zero=True, always_written=True)
        if name in self._get_fields_listed_in(gotypes.ALWAYS_WRITTEN):
            return GoField(kind, keep_zero=True, always_written=True)
        always = name in self._get_fields_listed_in(_NON_POINTER_TABLES.get(kind.kind, {}))
        return GoField(kind, keep_zero=self._keeps_zero(name, kind), always_written=always)

    def _is_value_struct(self, name: str, kind: GoType) -> bool:
        if name in self.required:
            return name not in self._get_fields_listed_in(gotypes.POINTER_STRUCTS)
        if kind.go_name in ("v1.ObjectMeta", "v1.ListMeta"):
            return True
        return (self.top_level and name in ("spec", "status")) or name in self._get_fields_listed_in(
            gotypes.VALUE_STRUCTS
        )

    def _keeps_zero(self, name: str, kind: GoType) -> bool:
        if kind.kind == "bool":
            return name not in self._get_fields_listed_in(gotypes.VALUE_BOOLS)
        if kind.kind == "int":
            return name not in self._get_fields_listed_in(gotypes.VALUE_INTS)
        if kind.kind == "string":
            return name in self._get_fields_listed_in(gotypes.POINTER_STRINGS)
        return kind.kind != "bytes"

    def _get_fields_listed_in(self, table: Mapping[str, frozenset[str]]) -> frozenset[str]:
        """Return the field names that `table` lists for this struct."""
        return table.get(self.name, _NO_FIELDS) | table.get(f"{self.group}.{self.name}", _NO_FIELDS)

    @property
    def group(self) -> str:
        """The group segment of the key, such as `core` in `io.k8s.api.core.v1.Event`."""
        return self.key.split(".")[-3]


@cache
def get_struct(key: str) -> GoStruct:
    definition = schema.get_definition(key)
    return GoStruct(
        key=key,
        name=key.rsplit(".", 1)[-1],
        schemas=definition.get("properties", {}),
        required=frozenset(definition.get("required", ())),
        top_level="x-kubernetes-group-version-kind" in definition,
    )


def resolve_go_type(definition: JsonObject, go_name: str = "") -> GoType:
    """Return the Go type of a property. `go_name` is set if the property has a named type."""
    key = schema.get_ref_key(definition)
    if key is not None:
        return _resolve_referenced_type(key)
    kind = schema.get_json_type(definition)
    if kind == "string":
        return (
            GoType("bytes", "[]uint8") if definition.get("format") == "byte" else GoType("string", go_name or "string")
        )
    if kind == "boolean":
        return GoType("bool", "bool")
    if kind == "number":
        return GoType("float", "float64")
    if kind == "integer":
        bits = 32 if definition.get("format") == "int32" else 64
        return GoType("int", f"int{bits}", bits=bits)
    return _build_composite_type(kind, definition, go_name)


def _build_composite_type(kind: str | None, definition: JsonObject, go_name: str) -> GoType:
    if kind == "array":
        inner = resolve_go_type(definition["items"], go_name.removeprefix("[]"))
        return GoType("list", go_name or f"[]{inner.go_name}", elem=inner)
    if kind == "object" and "additionalProperties" in definition:
        inner = resolve_go_type(definition["additionalProperties"])
        return GoType("map", go_name or f"map[string]{inner.go_name}", elem=inner)
    return GoType("raw", "interface {}")


@cache
def _resolve_referenced_type(key: str) -> GoType:
    leaf = _LEAVES.get(key.rsplit(".", 1)[-1])
    return GoType(leaf or "struct", schema.get_go_type_name(key), key)
