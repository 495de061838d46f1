"""What OpenAPI documents say about the types that CustomResourceDefinitions define.

A version's schema is published as apiextensions-apiserver publishes it: without what is no part of a structural schema,
with the fields that every object has, and with what `x-kubernetes-int-or-string` and `x-kubernetes-embedded-resource`
stand for.  Version 2 knows neither alternatives nor `nullable` nor defaults, and kubectl takes what it lists for all
there is, so whatever may hold unknown fields, or null, loses its fields and its type there.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import orjson

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import OBJECT_META, definition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.endpoints.openapi.schemas import REF_PREFIX, OpenAPIVersion, custom_key

LIST_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta"

_PRESERVE_UNKNOWN_FIELDS = "x-kubernetes-preserve-unknown-fields"
_EMBEDDED = "x-kubernetes-embedded-resource"
_INT_OR_STRING = "x-kubernetes-int-or-string"
_FALSY_ALLOWED_KEYWORDS = ("additionalProperties", "default", "enum")
"""May be false and mean it."""
_PUBLISHED_KEYWORDS = frozenset(
    "type title description format pattern required nullable minimum maximum exclusiveMinimum"
    " exclusiveMaximum minLength maxLength minItems maxItems uniqueItems multipleOf minProperties maxProperties"
    f" x-kubernetes-list-type x-kubernetes-list-map-keys x-kubernetes-map-type x-kubernetes-validations"
    f" {_PRESERVE_UNKNOWN_FIELDS}"
    f" {_EMBEDDED} {_INT_OR_STRING}".split()
)
_COMBINATORS = ("allOf", "anyOf", "oneOf")
_NOT_IN_V2 = frozenset((*_COMBINATORS, "not", "nullable", "default"))
_INT_OR_STRING_SCHEMAS = [{"type": "integer"}, {"type": "string"}]


_MAX_DEPTH = 100
"""What is nested deeper could not be written down any more; validation lets fields go as deep."""


class _NotStructuralError(Exception):
    """The schema is none that upstream would publish: it has a list of schemas for items, or is too deep."""


@dataclass(frozen=True, slots=True)
class PublishedVersion:
    """One served version of a custom type.  schema: its openAPIV3Schema.  preserve_unknown_fields:
    spec.preserveUnknownFields."""

    group: str
    version: str
    kind: str
    list_kind: str
    plural: str
    schema: JsonObject | None
    preserve_unknown_fields: bool
    hash: str
    """Tells what is published apart from what would be published of another revision."""

    @property
    def key(self) -> str:
        return custom_key(self.group, self.version, self.kind)

    @property
    def list_key(self) -> str:
        return custom_key(self.group, self.version, self.list_kind)


GroupVersionKind = tuple[str, str, str]
"""Group, version and kind."""


def get_published_versions(crd: JsonObject) -> dict[GroupVersionKind, PublishedVersion]:
    """What is published of a CustomResourceDefinition, for all versions that it serves.

    Nothing, where it says itself that it is not established, as one whose names another one has.
    """
    found = () if _is_rejected(crd) else _iter_served_versions(crd["spec"])
    return {(each.group, each.version, each.kind): each for each in found}


def from_resource_type(resource_type: ResourceType) -> PublishedVersion:
    """A custom type that is served, though there is no definition of it."""
    return PublishedVersion(
        resource_type.group,
        resource_type.version,
        resource_type.kind,
        resource_type.list_kind,
        resource_type.plural,
        None,
        False,
        "",
    )


def _is_rejected(crd: JsonObject) -> bool:
    conditions = (crd.get("status") or {}).get("conditions") or ()
    return any(each.get("type") == "Established" and each.get("status") != "True" for each in conditions)


def _iter_served_versions(spec: JsonObject) -> Iterator[PublishedVersion]:
    names = spec.get("names") or {}
    kind = names.get("kind", "")
    for version in spec.get("versions") or ():
        if version.get("served"):
            hashed = hashlib.sha256(orjson.dumps([names, version, spec.get("preserveUnknownFields")]))
            yield PublishedVersion(
                spec.get("group", ""),
                version.get("name", ""),
                kind,
                names.get("listKind") or f"{kind}List",
                names.get("plural", ""),
                (version.get("schema") or {}).get("openAPIV3Schema"),
                bool(spec.get("preserveUnknownFields")),
                hashed.hexdigest(),
            )


def build_crd_definitions(each: PublishedVersion, flavour: OpenAPIVersion) -> dict[str, JsonObject]:
    """The definitions of the type and of its list, by key."""
    return {each.key: _build_object_schema(each, flavour), each.list_key: _build_list_schema(each, flavour)}


def _build_object_schema(each: PublishedVersion, flavour: OpenAPIVersion) -> JsonObject:
    kind = {"group": each.group, "version": each.version, "kind": each.kind}
    named = {"x-kubernetes-group-version-kind": [kind]}
    schema = each.schema
    # kubectl takes a list of fields for a complete one: where there may be others, none are listed
    bare = {"type": "object", **named}
    if schema is None or (flavour == 2 and (each.preserve_unknown_fields or schema.get(_PRESERVE_UNKNOWN_FIELDS))):
        return bare
    try:
        made = _to_structural(schema, 0)
    except _NotStructuralError:
        return bare
    if flavour == 2:
        made = _to_v2(made)
    made["properties"] = {
        **made.get("properties", {}),
        **_build_type_meta(),
        "metadata": _build_metadata_schema(OBJECT_META, flavour),
    }
    _add_embedded(made, flavour)
    return {**made, **named}


def _build_list_schema(each: PublishedVersion, flavour: OpenAPIVersion) -> JsonObject:
    kind = {"group": each.group, "version": each.version, "kind": each.list_kind}
    items = {
        "description": f"List of {each.plural}.",
        "type": "array",
        "items": {"$ref": REF_PREFIX[flavour] + each.key},
    }
    return {
        "description": f"{each.list_kind} is a list of {each.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {**_build_type_meta(), "items": items, "metadata": _build_metadata_schema(LIST_META, flavour)},
        "x-kubernetes-group-version-kind": [kind],
    }


@cache
def _descriptions() -> Mapping[str, str]:
    """What Kubernetes says of the fields that all objects and lists have."""
    pod = definition("io.k8s.api.core.v1.Pod")["properties"]
    listing = definition("io.k8s.api.coordination.v1.LeaseList")["properties"]
    return {
        "apiVersion": pod["apiVersion"]["description"],
        "kind": pod["kind"]["description"],
        OBJECT_META: pod["metadata"]["description"],
        LIST_META: listing["metadata"]["description"],
    }


def _build_type_meta() -> JsonObject:
    return {name: {"description": _descriptions()[name], "type": "string"} for name in ("apiVersion", "kind")}


def _build_metadata_schema(key: str, flavour: OpenAPIVersion) -> JsonObject:
    reference = {"$ref": REF_PREFIX[flavour] + key}
    told = {"description": _descriptions()[key]}
    return {"allOf": [reference], **told} if flavour == 3 else {**reference, **told}


def _to_structural(schema: Any, depth: int) -> JsonObject:
    """A copy of what a structural schema is made of; raises _NotStructural."""
    if not isinstance(schema, dict) or depth > _MAX_DEPTH:
        raise _NotStructuralError
    made: JsonObject = {}
    for name, value in schema.items():
        if name == "properties":
            made[name] = {field: _to_structural(part, depth + 1) for field, part in value.items()}
        elif name in _COMBINATORS:
            made[name] = [_to_structural(part, depth + 1) for part in value]
        elif name in ("items", "not") or (name == "additionalProperties" and isinstance(value, dict)):
            made[name] = _to_structural(value, depth + 1)
        elif name in _FALSY_ALLOWED_KEYWORDS or (name in _PUBLISHED_KEYWORDS and value is not False):
            made[name] = value
    if made.get(_INT_OR_STRING):
        _unfold(made)
    return made


def _unfold(schema: JsonObject) -> None:
    """Say in plain schema terms what `x-kubernetes-int-or-string` means, unless the schema says so itself."""
    if any(part.get("anyOf") == _INT_OR_STRING_SCHEMAS for part in (schema, *schema.get("allOf", ()))):
        return
    if "anyOf" in schema:
        schema["allOf"] = [*schema.get("allOf", ()), {"anyOf": _INT_OR_STRING_SCHEMAS}]
    else:
        schema["anyOf"] = _INT_OR_STRING_SCHEMAS


def _to_v2(schema: JsonObject) -> JsonObject:
    """A structural schema in the terms of version 2."""
    gone = set(_NOT_IN_V2)
    if schema.get("nullable"):
        gone |= {"type", "items", "properties"}
    if schema.get(_PRESERVE_UNKNOWN_FIELDS):
        gone |= {"items", "properties"}
        if schema.get("type") == "object":
            gone.add("type")
    kind = schema.get("type")
    if kind == "array" and ("items" in gone or "items" not in schema):
        gone.add("type")
    made = {name: value for name, value in schema.items() if name not in gone}
    required = _filter_required(schema, made.get("properties", {}))
    made.pop("required", None)
    if required:
        made["required"] = required
    for name in ("items", "additionalProperties"):
        if isinstance(made.get(name), dict):
            made[name] = _to_v2(made[name])
    if "properties" in made:
        made["properties"] = {name: _to_v2(part) for name, part in made["properties"].items()}
    return made


def _filter_required(schema: JsonObject, properties: Mapping[str, JsonObject]) -> list[str]:
    """kubectl would refuse the null of a field that is required and may be null."""
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict) and extra.get("nullable"):
        return []
    return [name for name in schema.get("required", ()) if not properties.get(name, {}).get("nullable")]


def _add_embedded(schema: JsonObject, flavour: OpenAPIVersion) -> None:
    """Give whole objects inside the object the fields that all objects have, unless v2 may not list any."""
    for part in schema.get("properties", {}).values():
        _add_embedded(part, flavour)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            _add_embedded(schema[name], flavour)
    if not schema.get(_EMBEDDED) or (flavour == 2 and schema.get(_PRESERVE_UNKNOWN_FIELDS)):
        return
    schema["properties"] = {
        **schema.get("properties", {}),
        **_build_type_meta(),
        "metadata": _build_metadata_schema(OBJECT_META, flavour),
    }
    schema["required"] = list(dict.fromkeys((*schema.get("required", ()), "kind", "apiVersion")))
