"""Build and validate variations of a valid CustomResourceDefinition."""

from __future__ import annotations

import copy
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import run_create, update_errors

SCHEMA_PATH = "spec.validation.openAPIV3Schema"  # error path of a single version's schema
DNS_1035_MESSAGE = (
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, "
    "and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is "
    "'[a-z]([-a-z0-9]*[a-z0-9])?')"
)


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
    obj, errors, _ = run_create(body)
    assert errors == []
    return obj | {
        "status": obj["status"] | {"conditions": [{"type": condition, "status": "True"} for condition in conditions]}
    }


def crd_update_errors(old: JsonObject, body: JsonObject) -> list[str]:
    """Return the validation errors for updating `old`, a result of `stored`."""
    return update_errors(old, body)
