"""Test that strategies and admission handle random schema-shaped objects without crashing."""

import random
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.serializer.decode import decode
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata, validate_metadata_update
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.options.admission import DEFAULT_PLUGINS
from tests.support import admission
from tests.support.strategies import NOW, builtin_object, resource_type_of

KINDS = ["Pod", "Node", "Namespace", "Event", "ServiceAccount", "Lease"]
WORDS = ["", "a", "a", "web", "Bad Name", "x.y", "..", "../x", "/abs", "é", "100%", "Always", "None", "Exists", "In"]
QUANTITIES = ["0", "1", "-1", "100m", "1Gi", "1e3", "0.5", "9223372036854775807"]


class FakeCluster(ObjectReader):
    def get(self, group_resource: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
        if group_resource == ("", "namespaces"):
            labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("warn", "enforce")}
            return {"metadata": {"name": name, "labels": labels}, "status": {"phase": "Active"}}
        return None

    def list(self, group_resource: tuple[str, str], namespace: str = "") -> Sequence[JsonObject]:
        if group_resource == ("", "limitranges"):
            limit = {"type": "Container", "default": {"cpu": "1"}, "max": {"memory": "1Gi"}, "min": {"cpu": "1m"}}
            return [{"metadata": {"name": "l"}, "spec": {"limits": [limit, {**limit, "type": "Pod"}]}}]
        if group_resource == ("", "resourcequotas"):
            return [{"metadata": {"name": "q"}, "spec": {"hard": {"pods": "3", "requests.cpu": "1"}}}]
        return []


class RandomValueGenerator:
    """Generator of random values for a schema. It omits most fields and limits the nesting depth."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def value(self, node: JsonObject, depth: int) -> Any:
        key = schema.get_ref_key(node)
        node = schema.resolve_ref(node)
        kind = schema.get_json_type(node)
        if key and key.endswith("Quantity"):
            return self.random.choice(QUANTITIES)
        if key and key.endswith("MicroTime"):
            return "2026-01-01T00:00:00.000000Z"
        if node.get("format") == "date-time" or (key and key.endswith("Time")):
            return NOW
        if key and key.endswith("IntOrString"):
            return self.random.choice([0, 80, -1, 70000, "http", "x y"])
        if kind == "array":
            return [self.value(node["items"], depth - 1) for _ in range(self.random.randint(0, 2))] if depth > 0 else []
        if kind == "object" or "properties" in node:
            return self.object(node, depth)
        if kind == "integer":
            return self.random.choice([0, 1, -1, 80, 70000, 2**31 - 1])
        if kind == "boolean":
            return self.random.random() < 0.5
        return self.random.choice(WORDS)

    def object(self, node: JsonObject, depth: int) -> JsonObject:
        if "properties" in node:
            probability = 0.35 if depth > 0 else 0.0
            names = [name for name in node["properties"] if self.random.random() < probability]
            return {name: self.value(node["properties"][name], depth - 1) for name in names}
        inner = node.get("additionalProperties")
        if isinstance(inner, dict):
            keys = ["cpu", "memory", "a/b/c", "esp32.io/gpio", "app", "Bad Key"]
            return {self.random.choice(keys): self.value(inner, depth - 1) for _ in range(self.random.randint(0, 2))}
        return {}


@pytest.mark.parametrize("kind", KINDS)
def test_random_objects_are_accepted_or_rejected_without_crashing(kind: str) -> None:
    resource_type = resource_type_of(builtin_object(kind))
    context = WriteContext(resource_type, "ns" if resource_type.namespaced else "", "n", NOW, FakeCluster())
    outcomes = set()
    previous: JsonObject | None = None
    for seed in range(120):
        obj = random_object(resource_type.schema, resource_type.kind, seed)
        obj.setdefault("metadata", {}).update({"name": "n", "uid": "u"})
        if resource_type.namespaced:
            obj["metadata"]["namespace"] = "ns"
        outcomes.add(create(obj, context))
        if previous is not None:
            outcomes.add(update(obj, previous, context))
        previous = obj
    assert "rejected" in outcomes


def random_object(key: str, kind: str, seed: int) -> JsonObject:
    raw = RandomValueGenerator(seed).value(schema.get_definition(key), 7)
    raw.pop("apiVersion", None)
    raw.pop("kind", None)
    obj, _ = decode(raw, key, kind)
    return obj


def create(obj: JsonObject, context: WriteContext) -> str:
    strategy, config = context.resource_type.strategy, AdmissionConfig(plugins=frozenset(DEFAULT_PLUGINS))
    strategy.set_defaults(obj)
    admitted = is_admitted(admission.mutate, obj, context, config)
    strategy.prepare_create(obj, context)
    errors = validate_metadata(obj["metadata"], context.resource_type) + strategy.validate(obj, context)
    assert all(isinstance(error, FieldError) for error in errors)
    assert all(isinstance(text, str) for text in strategy.get_warnings(obj, None, context))
    admitted = is_admitted(admission.validate, obj, context, config) and admitted
    return "accepted" if admitted and not errors else "rejected"


def is_admitted(step: Callable[..., object], obj: JsonObject, context: WriteContext, config: AdmissionConfig) -> bool:
    try:
        step("create", obj, None, context, config)
    except ApiError as error:
        if error.code == 403:
            return False
        raise
    return True


def update(obj: JsonObject, old: JsonObject, context: WriteContext) -> str:
    strategy = context.resource_type.strategy
    strategy.prepare_update(obj, old, context)
    errors = validate_metadata_update(obj["metadata"], old["metadata"], context.resource_type)
    errors += strategy.validate_update(obj, old, context)
    status = {**obj, "metadata": dict(obj["metadata"])}
    strategy.prepare_status_update(status, old, context)
    errors += strategy.validate_status_update(status, old, context)
    assert all(isinstance(error, FieldError) for error in errors)
    return "rejected" if errors else "accepted"
