"""Build small, valid CustomResourceDefinitions and custom resources."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource

CRDS = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
GROUP = "example.com"


def object_schema(**properties: JsonObject) -> JsonObject:
    return {"type": "object", "properties": properties}


ANY_OBJECT_SCHEMA = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


def version(name: str = "v1", *, schema: JsonObject | None = None, stored: bool = True, **fields: Any) -> JsonObject:
    schema = object_schema(spec=ANY_OBJECT_SCHEMA, status=ANY_OBJECT_SCHEMA) if schema is None else schema
    return {"name": name, "served": True, "storage": stored, "schema": {"openAPIV3Schema": schema}, **fields}


def definition(
    plural: str = "widgets",
    kind: str = "Widget",
    *versions: JsonObject,
    group: str = GROUP,
    scope: str = "Namespaced",
    names: JsonObject | None = None,
) -> JsonObject:
    spec = {
        "group": group,
        "scope": scope,
        "names": {"plural": plural, "kind": kind, **(names or {})},
        "versions": list(versions) or [version()],
    }
    return {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}


def definition_manifest(plural: str, kind: str, *versions: JsonObject, group: str = GROUP) -> JsonObject:
    body = definition(plural, kind, *versions, group=group)
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", **body}


def crd_resource(plural: str = "widgets", name: str = "v1", group: str = GROUP) -> Resource:
    return Resource(group, name, plural)


def custom_object(name: str, kind: str = "Widget", api_version: str = f"{GROUP}/v1", **parts: Any) -> JsonObject:
    metadata = {"name": name, **parts.pop("metadata", {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **parts}
