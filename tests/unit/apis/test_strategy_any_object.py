"""Strategies never crash on arbitrary objects that match the schema."""

import copy
import random
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import get_definition, get_json_type, get_ref_key
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service.validation import validate_cluster_ips
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from tests.support.strategies import NOW, TABLE, UID, builtin_object, context_of

STORED_TYPES = [row for row in TABLE if row.is_stored]
TEXTS = (
    "",
    "a",
    "A_b",
    "None",
    "Always",
    "10.96.0.1",
    "fe80::1",
    "x" * 300,
    "50%",
    "9" * 5000 + "%",
    "-1",
    "é\n",
    "a/b",
)
WORDS = (
    "ClusterIP",
    "NodePort",
    "LoadBalancer",
    "ExternalName",
    "Indexed",
    "RollingUpdate",
    "In",
    "Container",
    "Limited",
)
LEAVES: dict[str, tuple[Any, ...]] = {
    "Quantity": ("1Gi", "0", "-5m", "1e3"),
    "IntOrString": (0, 1, -3, "25%", "101%", "x", "9" * 5000 + "%"),
    "Time": (NOW,),
    "MicroTime": ("2026-01-01T00:00:00.000000Z",),
}


class ObjectGenerator:
    """Generates seeded random objects that match a schema but are mostly invalid."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)

    def struct(self, key: str, depth: int = 0) -> Any:
        name = key.rpartition(".")[2]
        if name in LEAVES:
            return self.rng.choice(LEAVES[name])
        share = 0.7 if depth < 4 else 0.25
        fields = get_definition(key).get("properties", {})
        return {
            field: self.value(schema, depth + 1)
            for field, schema in fields.items()
            if depth < 9 and self.rng.random() < share
        }

    def value(self, schema: JsonObject, depth: int) -> Any:
        key = get_ref_key(schema)
        if key is not None:
            return self.struct(key, depth)
        kind = get_json_type(schema)
        if kind == "array":
            return [self.value(schema.get("items", {}), depth) for _ in range(self.rng.randrange(3))]
        if kind == "object":
            inner = schema.get("additionalProperties")
            return {text: self.value(inner, depth) for text in self.rng.sample(TEXTS, 2)} if inner else {}
        if kind == "string":
            return self._text(schema)
        if kind in ("integer", "number"):
            return self.rng.choice((0, 1, -1, 80, 30080, 70000, 2**31 - 1))
        return self.rng.random() < 0.5

    def _text(self, schema: JsonObject) -> str:
        if schema.get("format") == "byte":
            return self.rng.choice(("", "e30=", "AA=="))
        if schema.get("format") == "date-time":
            return NOW
        return self.rng.choice(TEXTS + WORDS)


def random_object(resource: ResourceType, generator: ObjectGenerator) -> JsonObject:
    body = generator.struct(resource.schema) | builtin_object(resource.kind, generator.rng.choice(TEXTS))
    obj, _ = decode_value(body, resource.schema)
    return {key: value for key, value in obj.items() if key not in ("kind", "apiVersion")}


def run_create_hooks(resource: ResourceType, obj: JsonObject) -> JsonObject:
    resource.strategy.set_defaults(obj)
    obj["metadata"] |= {"namespace": "ns", "uid": UID}
    context = context_of(resource, obj)
    resource.strategy.prepare_create(obj, context)
    resource.strategy.validate(obj, context)
    resource.strategy.get_warnings(obj, None, context)
    return obj


@pytest.mark.parametrize("resource", STORED_TYPES, ids=lambda row: f"{row.plural}.{row.version}.{row.group}")
def test_strategy_does_not_raise_on_random_objects(resource: ResourceType) -> None:
    generator = ObjectGenerator(7)
    for _ in range(12):
        old = run_create_hooks(resource, random_object(resource, generator))
        before = copy.deepcopy(old)
        new = random_object(resource, generator)
        for subresource in ("", "status"):
            obj = copy.deepcopy(new)
            resource.strategy.set_defaults(obj)
            context = context_of(resource, obj, subresource)
            if subresource:
                resource.strategy.prepare_status_update(obj, old, context)
                resource.strategy.validate_status_update(obj, old, context)
            else:
                resource.strategy.prepare_update(obj, old, context)
                resource.strategy.validate_update(obj, old, context)
            resource.strategy.get_warnings(obj, old, context)
            assert old == before, "the old object was changed"


@pytest.mark.parametrize("resource", STORED_TYPES, ids=lambda row: f"{row.plural}.{row.version}.{row.group}")
def test_defaulting_is_idempotent(resource: ResourceType) -> None:
    generator = ObjectGenerator(11)
    for _ in range(5):
        obj = random_object(resource, generator)
        resource.strategy.set_defaults(obj)
        once = copy.deepcopy(obj)
        resource.strategy.set_defaults(obj)
        assert obj == once


def test_random_service_is_allocated_or_rejected_with_422() -> None:
    resource = next(resource for resource in STORED_TYPES if resource.kind == "Service")
    generator, allocators = ObjectGenerator(3), ServiceAllocators()
    codes: list[int] = []
    for _ in range(300):
        service = run_create_hooks(resource, random_object(resource, generator))
        if validate_cluster_ips(service["spec"]):  # Other errors do not keep the registry from allocating.
            continue
        try:
            allocate(service, None, allocators)
        except ApiError as error:
            codes.append(error.code)
        else:
            allocators.observe(service, None)
            codes.append(201)
    assert set(codes) == {201, 422}
