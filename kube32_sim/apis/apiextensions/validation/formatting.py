"""Convert parts of a CRD to upstream's internal Go structs, as they appear in error messages."""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.types import JsonObject

_SCHEMA_FIELDS: tuple[tuple[str, str, Any], ...] = (
    ("ID", "id", ""),
    ("Schema", "$schema", ""),
    ("Ref", "$ref", None),
    ("Description", "description", ""),
    ("Type", "type", ""),
    ("Nullable", "nullable", False),
    ("Format", "format", ""),
    ("Title", "title", ""),
    ("Default", "default", None),
    ("Maximum", "maximum", None),
    ("ExclusiveMaximum", "exclusiveMaximum", False),
    ("Minimum", "minimum", None),
    ("ExclusiveMinimum", "exclusiveMinimum", False),
    ("MaxLength", "maxLength", None),
    ("MinLength", "minLength", None),
    ("Pattern", "pattern", ""),
    ("MaxItems", "maxItems", None),
    ("MinItems", "minItems", None),
    ("UniqueItems", "uniqueItems", False),
    ("MultipleOf", "multipleOf", None),
    ("Enum", "enum", None),
    ("MaxProperties", "maxProperties", None),
    ("MinProperties", "minProperties", None),
    ("Required", "required", None),
    ("Items", "items", None),
    ("AllOf", "allOf", None),
    ("OneOf", "oneOf", None),
    ("AnyOf", "anyOf", None),
    ("Not", "not", None),
    ("Properties", "properties", None),
    ("AdditionalProperties", "additionalProperties", None),
    ("PatternProperties", "patternProperties", None),
    ("Dependencies", "dependencies", None),
    ("AdditionalItems", "additionalItems", None),
    ("Definitions", "definitions", None),
    ("ExternalDocs", "externalDocs", None),
    ("Example", "example", None),
    ("XPreserveUnknownFields", "x-kubernetes-preserve-unknown-fields", None),
    ("XEmbeddedResource", "x-kubernetes-embedded-resource", False),
    ("XIntOrString", "x-kubernetes-int-or-string", False),
    ("XListMapKeys", "x-kubernetes-list-map-keys", None),
    ("XListType", "x-kubernetes-list-type", None),
    ("XMapType", "x-kubernetes-map-type", None),
    ("XValidations", "x-kubernetes-validations", None),
)
"""(Go name, JSON name, zero value), in struct order."""

GO_NAMES = tuple((go, name) for go, name, _ in _SCHEMA_FIELDS)


def format_version(version: JsonObject) -> JsonObject:
    """Convert an entry of `InternalSpec.versions` to its Go struct form."""
    schema = version.get("schema")
    return {
        "Name": version.get("name", ""),
        "Served": bool(version.get("served")),
        "Storage": bool(version.get("storage")),
        "Deprecated": bool(version.get("deprecated")),
        "DeprecationWarning": version.get("deprecationWarning"),
        "Schema": None
        if schema is None
        else {"OpenAPIV3Schema": _format_optional_schema(schema.get("openAPIV3Schema"))},
        "Subresources": _format_subresources(version.get("subresources")),
        "AdditionalPrinterColumns": _format_columns(version.get("additionalPrinterColumns")),
        "SelectableFields": [{"JSONPath": item.get("jsonPath", "")} for item in version.get("selectableFields") or ()]
        or None,
    }


def _format_subresources(subresources: JsonObject | None) -> JsonObject | None:
    if subresources is None:
        return None
    scale = subresources.get("scale")
    return {
        "Status": subresources.get("status"),
        "Scale": None
        if scale is None
        else {
            "SpecReplicasPath": scale.get("specReplicasPath", ""),
            "StatusReplicasPath": scale.get("statusReplicasPath", ""),
            "LabelSelectorPath": scale.get("labelSelectorPath"),
        },
    }


def _format_columns(columns: list[JsonObject] | None) -> list[JsonObject] | None:
    return [
        {
            "Name": item.get("name", ""),
            "Type": item.get("type", ""),
            "Format": item.get("format", ""),
            "Description": item.get("description", ""),
            "Priority": item.get("priority", 0),
            "JSONPath": item.get("jsonPath", ""),
        }
        for item in columns or ()
    ] or None


def format_schema(schema: JsonObject) -> JsonObject:
    """Convert a schema to its Go struct form, recursively."""
    return {go_name: _format_field(name, schema.get(name, zero)) for go_name, name, zero in _SCHEMA_FIELDS}


def _format_optional_schema(schema: JsonObject | None) -> JsonObject | None:
    return None if schema is None else format_schema(schema)


def _format_field(name: str, value: Any) -> Any:
    formatter = _NESTED_FORMATTERS.get(name)
    if value is None or formatter is None:
        return int(value) if isinstance(value, float) and value.is_integer() else value
    return formatter(value)


def _format_list(schemas: list[JsonObject]) -> list[JsonObject]:
    return [format_schema(item) for item in schemas]


def _format_map(schemas: JsonObject) -> JsonObject:
    return {name: format_schema(item) for name, item in sorted(schemas.items())}


def _format_schema_or_list(value: JsonObject | list[JsonObject]) -> JsonObject:
    if isinstance(value, list):
        return {"Schema": None, "JSONSchemas": _format_list(value)}
    return {"Schema": format_schema(value), "JSONSchemas": None}


def _format_schema_or_bool(value: JsonObject | bool) -> JsonObject:
    if isinstance(value, bool):
        return {"Allows": value, "Schema": None}
    return {"Allows": True, "Schema": format_schema(value)}


def _format_dependencies(value: JsonObject) -> JsonObject:
    return {
        name: {"Schema": None, "Property": item}
        if isinstance(item, list)
        else {"Schema": format_schema(item), "Property": None}
        for name, item in sorted(value.items())
    }


_RULE_FIELDS = (
    ("Rule", "rule", ""),
    ("Message", "message", ""),
    ("MessageExpression", "messageExpression", ""),
    ("Reason", "reason", None),
    ("FieldPath", "fieldPath", ""),
    ("OptionalOldSelf", "optionalOldSelf", None),
)


def format_rule(rule: JsonObject) -> JsonObject:
    """Convert an x-kubernetes-validations rule to its Go struct form."""
    return {go_name: rule.get(name, zero) for go_name, name, zero in _RULE_FIELDS}


def _format_docs(value: JsonObject) -> JsonObject:
    return {"Description": value.get("description", ""), "URL": value.get("url", "")}


_NESTED_FORMATTERS: dict[str, Callable[[Any], Any]] = {
    "items": _format_schema_or_list,
    "allOf": _format_list,
    "oneOf": _format_list,
    "anyOf": _format_list,
    "not": format_schema,
    "properties": _format_map,
    "additionalProperties": _format_schema_or_bool,
    "patternProperties": _format_map,
    "dependencies": _format_dependencies,
    "additionalItems": _format_schema_or_bool,
    "definitions": _format_map,
    "externalDocs": _format_docs,
    "x-kubernetes-validations": lambda rules: [format_rule(rule) for rule in rules],
}
