"""What definitions of the simulator's own types are made of, in the form of `apimachinery.schema.all_definitions`."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject

GROUP = "sim.kube32.io"
VERSION = "v1alpha1"
API_VERSION = f"{GROUP}/{VERSION}"
PREFIX = "io.kube32.sim.v1alpha1"

META = "io.k8s.apimachinery.pkg.apis.meta.v1"


def boolean(description: str) -> JsonObject:
    return {"description": description, "type": ["boolean", "null"]}


def integer(description: str) -> JsonObject:
    return {"description": description, "format": "int32", "type": ["integer", "null"]}


def string(description: str) -> JsonObject:
    return {"description": description, "type": ["string", "null"]}


def reference(key: str, description: str) -> JsonObject:
    return {"$ref": f"#/$defs/{key}", "description": description}


def sim_reference(name: str, description: str) -> JsonObject:
    return reference(f"{PREFIX}.{name}", description)


def object_schema(description: str, properties: JsonObject) -> JsonObject:
    return {"description": description, "properties": properties, "type": ["object", "null"]}


def kind_schema(name: str, description: str, **parts: JsonObject) -> JsonObject:
    identity = {
        "apiVersion": {**string("Which version of which group the object is written in."), "enum": [API_VERSION]},
        "kind": {**string("What the object is."), "enum": [name]},
        "metadata": reference(f"{META}.ObjectMeta", "Standard metadata."),
    }
    named = [{"group": GROUP, "kind": name, "version": VERSION}]
    return {**object_schema(description, {**identity, **parts}), "x-kubernetes-group-version-kind": named}


def list_schema(name: str) -> JsonObject:
    items = {"description": "The objects.", "items": {"$ref": f"#/$defs/{PREFIX}.{name}"}, "type": "array"}
    made = kind_schema(f"{name}List", f"A list of objects of kind {name}.", items=items)
    made["properties"]["metadata"] = reference(f"{META}.ListMeta", "Standard metadata of lists.")
    return {**made, "required": ["items"]}


def text_list(description: str) -> JsonObject:
    return {"description": description, "items": {"type": "string"}, "type": ["array", "null"]}
