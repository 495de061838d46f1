"""Run write strategies as the registry does, but without admission or storage."""

import copy
from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata, validate_metadata_update
from kube32_sim.apis.builtin import build_builtin_table

TABLE = build_builtin_table()
NOW = "2026-01-01T00:00:00Z"
UID = "11111111-2222-4333-8444-555555555555"


class EmptyLookup:
    """An object lookup for an empty cluster."""

    def get(self, group_resource: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
        return None

    def list(self, group_resource: tuple[str, str], namespace: str = "") -> Sequence[JsonObject]:
        return ()


def get_type(group: str, plural: str, version: str = "v1") -> ResourceType:
    resource_type = TABLE.get_by_path(group, version, plural)
    assert resource_type is not None
    return resource_type


def builtin_object(kind: str, name: str = "o", **fields: Any) -> JsonObject:
    """Build the manifest of any built-in kind. `apiVersion` defaults to the version in which the kind is stored."""
    served = next(resource_type for resource_type in TABLE if resource_type.kind == kind)
    stored = TABLE.get_by_group_resource(served.group_resource) or served
    return {"apiVersion": stored.api_version, "kind": kind, "metadata": {"name": name}, **fields}


def true_conditions(*types: str) -> JsonObject:
    """Build a status in which these conditions are True."""
    return {"conditions": [{"type": name, "status": "True"} for name in types]}


def resource_type_of(body: JsonObject) -> ResourceType:
    group, _, version = body["apiVersion"].rpartition("/")
    resource_type = TABLE.get_by_kind(group, version, body["kind"])
    assert resource_type is not None, body
    return resource_type


def context_of(resource_type: ResourceType, body: JsonObject, subresource: str = "") -> WriteContext:
    name = body["metadata"].get("name", "")
    return WriteContext(
        resource_type, "ns" if resource_type.namespaced else "", name, NOW, EmptyLookup(), subresource=subresource
    )


def decoded(body: JsonObject) -> JsonObject:
    obj, unknown = decode_value(copy.deepcopy(body), resource_type_of(body).schema)
    assert not unknown
    obj.pop("apiVersion")
    obj.pop("kind")
    resource_type_of(body).strategy.set_defaults(obj)
    return obj


def run_create(body: JsonObject) -> tuple[JsonObject, list[FieldError], list[str]]:
    """Simulate a POST and return the resulting object, field errors and warnings."""
    resource_type = resource_type_of(body)
    obj = decoded(body)
    metadata = obj["metadata"]
    if resource_type.namespaced:
        metadata["namespace"] = "ns"
    metadata |= {"uid": UID, "creationTimestamp": NOW}
    context = context_of(resource_type, body)
    warnings: list[str] = []
    context.warn = warnings.extend
    resource_type.strategy.prepare_create(obj, context)
    errors = validate_metadata(metadata, resource_type)
    errors += resource_type.strategy.validate(obj, context)
    resource_type.strategy.canonicalize(obj)
    warnings += [] if errors else resource_type.strategy.get_warnings(obj, None, context)
    return obj, errors, warnings


def run_update(old: JsonObject, body: JsonObject, subresource: str = "") -> tuple[JsonObject, list[FieldError]]:
    """Simulate a PUT of `body` over `old` and return the resulting object and field errors."""
    resource_type = resource_type_of(body)
    before = copy.deepcopy(old)
    obj = decoded(body)
    metadata = obj["metadata"]
    for key in ("namespace", "uid", "creationTimestamp", "generation"):
        if key in old["metadata"]:
            metadata[key] = old["metadata"][key]
    context = context_of(resource_type, body, subresource)
    if subresource == "status":
        resource_type.strategy.prepare_status_update(obj, old, context)
        errors = resource_type.strategy.validate_status_update(obj, old, context)
    else:
        resource_type.strategy.prepare_update(obj, old, context)
        errors = resource_type.strategy.validate_update(obj, old, context)
    assert old == before, "the old object was changed"
    return obj, validate_metadata_update(metadata, old["metadata"]) + errors


def error_texts(errors: Sequence[FieldError]) -> list[str]:
    return [str(error) for error in errors]


def create_errors(body: JsonObject) -> list[str]:
    return error_texts(run_create(body)[1])


def update_errors(old: JsonObject, body: JsonObject, subresource: str = "") -> list[str]:
    return error_texts(run_update(old, body, subresource)[1])


def create_valid(body: JsonObject) -> JsonObject:
    """Simulate a POST that must succeed, and return the resulting object."""
    obj, errors, _ = run_create(body)
    assert not errors, error_texts(errors)
    return obj


def update_valid(old: JsonObject, body: JsonObject, subresource: str = "") -> JsonObject:
    """Simulate a PUT that must succeed, and return the resulting object."""
    obj, errors = run_update(old, body, subresource)
    assert not errors, error_texts(errors)
    return obj


def create_warnings(body: JsonObject) -> list[str]:
    """Simulate a POST that must succeed, and return its warnings."""
    _, errors, warnings = run_create(body)
    assert not errors, error_texts(errors)
    return warnings


def update_warnings(old: JsonObject, body: JsonObject) -> list[str]:
    """Simulate a PUT that must succeed, and return its warnings."""
    resource_type = resource_type_of(body)
    return resource_type.strategy.get_warnings(update_valid(old, body), old, context_of(resource_type, body))


def fields_of(errors: Sequence[str]) -> list[str]:
    """Return the field path that each error starts with."""
    return [error.partition(": ")[0] for error in errors]


def assert_start_with(errors: Sequence[str], prefixes: Sequence[str]) -> None:
    """Assert that there is one error for each prefix, in the same order."""
    assert len(errors) == len(prefixes), errors
    assert all(map(str.startswith, errors, prefixes)), errors
