"""Run write strategies as the registry does, but without admission or storage."""

from __future__ import annotations

import copy
from collections.abc import Sequence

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
