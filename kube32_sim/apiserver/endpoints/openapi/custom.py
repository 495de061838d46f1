"""Convert CRD schemas to OpenAPI definitions, as apiextensions-apiserver does.

Non-structural keywords are removed, the standard object fields are added, and `x-kubernetes-int-or-string` and
`x-kubernetes-embedded-resource` are expanded. The v2 form also drops combinators, `nullable` and defaults. In v2,
object schemas that allow null or unknown fields lose their properties too, because kubectl would otherwise reject valid
objects.
"""

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import orjson

from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import (
    EMBEDDED,
    INT_OR_STRING,
    INT_OR_STRING_ANY_OF,
    OBJECT_META,
    PRESERVE_UNKNOWN_FIELDS,
    get_definition,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.openapi.schemas import REF_PREFIX, OpenAPIVersion, build_custom_definition_key

LIST_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta"

_FALSY_ALLOWED_KEYWORDS = ("additionalProperties", "default", "enum")  # published even if false
_PUBLISHED_KEYWORDS = frozenset(
    "type title description format pattern required nullable minimum maximum exclusiveMinimum"
    " exclusiveMaximum minLength maxLength minItems maxItems uniqueItems multipleOf minProperties maxProperties"
    f" x-kubernetes-list-type x-kubernetes-list-map-keys x-kubernetes-map-type x-kubernetes-validations"
    f" {PRESERVE_UNKNOWN_FIELDS}"
    f" {EMBEDDED} {INT_OR_STRING}".split()
)
_COMBINATORS = ("allOf", "anyOf", "oneOf")
_V3_ONLY_KEYWORDS = frozenset((*_COMBINATORS, "not", "nullable", "default"))


_MAX_DEPTH = 100  # deeper schemas cannot be serialized


class _NotStructuralError(Exception):
    """A schema cannot be published because `items` is a list or it is nested too deeply."""


@dataclass(frozen=True, slots=True)
class PublishedVersion:
    """A served version of a CRD. `schema` is its openAPIV3Schema."""

    group: str
    version: str
    kind: str
    list_kind: str
    plural: str
    schema: JsonObject | None
    preserve_unknown_fields: bool
    hash: str  # changes whenever the published content does
    selectable_fields: tuple[str, ...] = ()

    @property
    def key(self) -> str:
        return build_custom_definition_key(self.group, self.version, self.kind)

    @property
    def list_key(self) -> str:
        return build_custom_definition_key(self.group, self.version, self.list_kind)


GroupVersionKind = tuple[str, str, str]


def get_published_versions(crd: JsonObject) -> dict[GroupVersionKind, PublishedVersion]:
    """Return the served versions of a CRD, keyed by (group, version, kind).

    The result is empty if the CRD has an Established condition whose status is not True.
    """
    versions = () if _is_rejected(crd) else _iter_served_versions(crd["spec"])
    return {(published.group, published.version, published.kind): published for published in versions}


def build_schemaless_version(resource_type: ResourceType) -> PublishedVersion:
    """Return a schemaless PublishedVersion for a custom resource type that has no stored CRD."""
    gvk = resource_type.group, resource_type.version, resource_type.kind
    return PublishedVersion(*gvk, resource_type.list_kind, resource_type.plural, None, False, "")


def _is_rejected(crd: JsonObject) -> bool:
    return any(
        condition.get("type") == "Established" and condition.get("status") != "True"
        for condition in get_conditions(crd)
    )


def _iter_served_versions(spec: JsonObject) -> Iterator[PublishedVersion]:
    names = spec.get("names") or {}
    kind = names.get("kind", "")
    for version in spec.get("versions") or ():
        if version.get("served"):
            digest = hashlib.sha256(orjson.dumps([names, version, spec.get("preserveUnknownFields")]))
            yield PublishedVersion(
                spec.get("group", ""),
                version.get("name", ""),
                kind,
                names.get("listKind") or f"{kind}List",
                names.get("plural", ""),
                (version.get("schema") or {}).get("openAPIV3Schema"),
                bool(spec.get("preserveUnknownFields")),
                digest.hexdigest(),
                tuple(entry.get("jsonPath", "") for entry in version.get("selectableFields") or ()),
            )


def build_crd_definitions(published: PublishedVersion, openapi_version: OpenAPIVersion) -> dict[str, JsonObject]:
    """Build the definitions of a custom kind and its list type, by definition key."""
    fields = [{"fieldPath": path.removeprefix(".")} for path in published.selectable_fields]
    selectable = {"x-kubernetes-selectable-fields": fields} if fields else {}
    return {
        published.key: _build_object_schema(published, openapi_version) | selectable,
        published.list_key: _build_list_schema(published, openapi_version) | selectable,
    }


def _build_object_schema(published: PublishedVersion, openapi_version: OpenAPIVersion) -> JsonObject:
    kind = {"group": published.group, "version": published.version, "kind": published.kind}
    gvk_extension = {"x-kubernetes-group-version-kind": [kind]}
    schema = published.schema
    # kubectl treats a property list as exhaustive, so omit it if unknown fields are allowed.
    bare = {"type": "object", **gvk_extension}
    if schema is None or (
        openapi_version == 2 and (published.preserve_unknown_fields or schema.get(PRESERVE_UNKNOWN_FIELDS))
    ):
        return bare
    try:
        result = _to_structural(schema, 0)
    except _NotStructuralError:
        return bare
    if openapi_version == 2:
        result = _to_v2(result)
    _add_object_fields(result, openapi_version)
    _add_embedded_resource_fields(result, openapi_version)
    return {**result, **gvk_extension}


def _build_list_schema(published: PublishedVersion, openapi_version: OpenAPIVersion) -> JsonObject:
    kind = {"group": published.group, "version": published.version, "kind": published.list_kind}
    items = {
        "description": f"List of {published.plural}.",
        "type": "array",
        "items": {"$ref": REF_PREFIX[openapi_version] + published.key},
    }
    return {
        "description": f"{published.list_kind} is a list of {published.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            **_build_type_meta(),
            "items": items,
            "metadata": _build_metadata_schema(LIST_META, openapi_version),
        },
        "x-kubernetes-group-version-kind": [kind],
    }


@cache
def _get_standard_descriptions() -> Mapping[str, str]:
    """Return upstream's descriptions of apiVersion, kind and metadata."""
    pod = get_definition("io.k8s.api.core.v1.Pod")["properties"]
    listing = get_definition("io.k8s.api.coordination.v1.LeaseList")["properties"]
    return {
        "apiVersion": pod["apiVersion"]["description"],
        "kind": pod["kind"]["description"],
        OBJECT_META: pod["metadata"]["description"],
        LIST_META: listing["metadata"]["description"],
    }


def _add_object_fields(schema: JsonObject, openapi_version: OpenAPIVersion) -> None:
    metadata = _build_metadata_schema(OBJECT_META, openapi_version)
    schema["properties"] = {**schema.get("properties", {}), **_build_type_meta(), "metadata": metadata}


def _build_type_meta() -> JsonObject:
    return {
        name: {"description": _get_standard_descriptions()[name], "type": "string"} for name in ("apiVersion", "kind")
    }


def _build_metadata_schema(key: str, openapi_version: OpenAPIVersion) -> JsonObject:
    reference = {"$ref": REF_PREFIX[openapi_version] + key}
    description = {"description": _get_standard_descriptions()[key]}
    return {"allOf": [reference], **description} if openapi_version == 3 else {**reference, **description}


def _to_structural(schema: Any, depth: int) -> JsonObject:
    """Copy the structural keywords of a schema, or raise _NotStructuralError."""
    if not isinstance(schema, dict) or depth > _MAX_DEPTH:
        raise _NotStructuralError
    result: JsonObject = {}
    for name, value in schema.items():
        if name == "properties":
            result[name] = {field: _to_structural(part, depth + 1) for field, part in value.items()}
        elif name in _COMBINATORS:
            result[name] = [_to_structural(part, depth + 1) for part in value]
        elif name in ("items", "not") or (name == "additionalProperties" and isinstance(value, dict)):
            result[name] = _to_structural(value, depth + 1)
        elif name in _FALSY_ALLOWED_KEYWORDS or (name in _PUBLISHED_KEYWORDS and value is not False):
            result[name] = value
    if result.get(INT_OR_STRING):
        _unfold_int_or_string(result)
    return result


def _unfold_int_or_string(schema: JsonObject) -> None:
    """Add an anyOf of integer and string to a schema in place, unless the schema already has that anyOf."""
    if any(part.get("anyOf") == INT_OR_STRING_ANY_OF for part in (schema, *schema.get("allOf", ()))):
        return
    if "anyOf" in schema:
        schema["allOf"] = [*schema.get("allOf", ()), {"anyOf": INT_OR_STRING_ANY_OF}]
    else:
        schema["anyOf"] = INT_OR_STRING_ANY_OF


def _to_v2(schema: JsonObject) -> JsonObject:
    """Convert a structural schema to OpenAPI v2."""
    dropped = set(_V3_ONLY_KEYWORDS)
    if schema.get("nullable"):
        dropped |= {"type", "items", "properties"}
    if schema.get(PRESERVE_UNKNOWN_FIELDS):
        dropped |= {"items", "properties"}
        if schema.get("type") == "object":
            dropped.add("type")
    kind = schema.get("type")
    if kind == "array" and ("items" in dropped or "items" not in schema):
        dropped.add("type")
    result = {name: value for name, value in schema.items() if name not in dropped}
    required = _filter_required(schema, result.get("properties", {}))
    result.pop("required", None)
    if required:
        result["required"] = required
    for name in ("items", "additionalProperties"):
        if isinstance(result.get(name), dict):
            result[name] = _to_v2(result[name])
    if "properties" in result:
        result["properties"] = {name: _to_v2(part) for name, part in result["properties"].items()}
    return result


def _filter_required(schema: JsonObject, properties: Mapping[str, JsonObject]) -> list[str]:
    """Return the required fields that are not nullable, because kubectl rejects null for a required field.

    The result is empty if the schema's additionalProperties are nullable.
    """
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict) and extra.get("nullable"):
        return []
    return [name for name in schema.get("required", ()) if not properties.get(name, {}).get("nullable")]


def _add_embedded_resource_fields(schema: JsonObject, openapi_version: OpenAPIVersion) -> None:
    """Recursively add apiVersion, kind and metadata properties to the schemas of embedded resources.

    In OpenAPI v2, schemas that preserve unknown fields are skipped.
    """
    for part in schema.get("properties", {}).values():
        _add_embedded_resource_fields(part, openapi_version)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            _add_embedded_resource_fields(schema[name], openapi_version)
    if not schema.get(EMBEDDED) or (openapi_version == 2 and schema.get(PRESERVE_UNKNOWN_FIELDS)):
        return
    _add_object_fields(schema, openapi_version)
    schema["required"] = list(dict.fromkeys((*schema.get("required", ()), "kind", "apiVersion")))
