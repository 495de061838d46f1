"""Helpers that build `sim.kube32.io` schemas in the format of `apimachinery.schema.get_all_definitions`."""

from collections.abc import Callable, Mapping

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.types import JsonObject

GROUP = "sim.kube32.io"
VERSION = "v1alpha1"
API_VERSION = f"{GROUP}/{VERSION}"
PREFIX = "io.kube32.sim.v1alpha1"

META = "io.k8s.apimachinery.pkg.apis.meta.v1"


def register_definitions(build: Callable[[], Mapping[str, JsonObject]]) -> None:
    """Add schemas to the group. `build` returns them by unqualified name, and is called when they are first needed."""
    schema.register(lambda: {f"{PREFIX}.{name}": entry for name, entry in build().items()})


def describe_boolean(description: str) -> JsonObject:
    return {"description": description, "type": ["boolean", "null"]}


def describe_integer(description: str) -> JsonObject:
    return {"description": description, "format": "int32", "type": ["integer", "null"]}


def describe_string(description: str) -> JsonObject:
    return {"description": description, "type": ["string", "null"]}


def describe_ref(key: str, description: str) -> JsonObject:
    return {"$ref": f"#/$defs/{key}", "description": description}


def describe_sim_ref(name: str, description: str) -> JsonObject:
    return describe_ref(f"{PREFIX}.{name}", description)


def describe_sim_ref_array(name: str, description: str) -> JsonObject:
    return {"description": description, "items": describe_sim_ref(name, description), "type": ["array", "null"]}


def describe_object(description: str, properties: JsonObject) -> JsonObject:
    return {"description": description, "properties": properties, "type": ["object", "null"]}


def build_kind_schema(
    name: str, description: str, api_version: str = API_VERSION, /, **properties: JsonObject
) -> JsonObject:
    """Build the schema of a kind from its properties, adding apiVersion, kind and metadata."""
    identity = {
        "apiVersion": {**describe_string("API group and version of the object."), "enum": [api_version]},
        "kind": {**describe_string("Kind of the object."), "enum": [name]},
        "metadata": describe_ref(f"{META}.ObjectMeta", "Standard metadata."),
    }
    group, _, version = api_version.partition("/")
    gvks = [{"group": group, "kind": name, "version": version}]
    return {**describe_object(description, {**identity, **properties}), "x-kubernetes-group-version-kind": gvks}


def build_list_schema(name: str, api_version: str = API_VERSION, prefix: str = PREFIX) -> JsonObject:
    """Build the schema of the list type for the kind `name`."""
    items = {"description": "The objects.", "items": {"$ref": f"#/$defs/{prefix}.{name}"}, "type": "array"}
    result = build_kind_schema(f"{name}List", f"A list of objects of kind {name}.", api_version, items=items)
    result["properties"]["metadata"] = describe_ref(f"{META}.ListMeta", "Standard list metadata.")
    return {**result, "required": ["items"]}


def describe_string_array(description: str) -> JsonObject:
    return {"description": description, "items": {"type": "string"}, "type": ["array", "null"]}
