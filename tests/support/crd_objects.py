"""Build and validate variations of a valid CustomResourceDefinition."""

import copy
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import create_valid

SCHEMA_PATH = "spec.validation.openAPIV3Schema"  # error path of a single version's schema


def version(name: str = "v1", schema: JsonObject | None = None, **overrides: Any) -> JsonObject:
    """Build a CRD version. By default, only v1 is the storage version."""
    validation = {"openAPIV3Schema": {"type": "object"} if schema is None else schema}
    return {"name": name, "served": True, "storage": name == "v1", "schema": validation} | overrides


def crd(schema: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Build a CRD with one version. `spec` overrides fields of its spec."""
    names = {"plural": "widgets", "kind": "Widget"}
    defaults = {"group": "g.example.com", "scope": "Namespaced", "names": names, "versions": [version(schema=schema)]}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.g.example.com"},
        "spec": copy.deepcopy(defaults | spec),
    }


def one_version(**overrides: Any) -> JsonObject:
    return crd(versions=[version(**overrides)])


def with_fields(**properties: JsonObject) -> JsonObject:
    """Build a CRD whose schema has these properties."""
    return crd({"type": "object", "properties": properties})


def stored(body: JsonObject, *conditions: str) -> JsonObject:
    """Return a valid CRD as stored after creation, with these conditions set to True."""
    obj = create_valid(body)
    return obj | {
        "status": obj["status"] | {"conditions": [{"type": condition, "status": "True"} for condition in conditions]}
    }
