"""Property tests for pruning, defaulting and validation with structural schemas."""

import json
from typing import Any

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from kube32_sim.apimachinery.equality import is_deep_equal
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from kube32_sim.apis.apiextensions.structural.fast_validation import FastValidator
from kube32_sim.apis.apiextensions.structural.validation import validate_value
from kube32_sim.apis.apiextensions.structural.values import deep_copy
from tests.support.properties import property_settings

pytestmark = pytest.mark.slow

names = st.sampled_from(["a", "b", "c", "k"])
scalars = st.sampled_from(["", "a", "ab", "1.2.3.4", 0, 1, 2, 7, 1 << 31, 1 << 63, 0.5, 1.0, 2.5, 1e300, True, False])
anything = st.recursive(
    scalars | st.none(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3),
    max_leaves=9,
)
maybe = st.booleans


def optional_keywords(**parts: st.SearchStrategy[Any]) -> st.SearchStrategy[JsonObject]:
    """Generate schemas with any subset of these keywords."""
    return st.fixed_dictionaries({}, optional={name.replace("__", "-"): part for name, part in parts.items()})


counts = st.integers(0, 2)
enums = st.lists(scalars, min_size=1, max_size=4)
texts = optional_keywords(
    maxLength=counts, minLength=counts, pattern=st.sampled_from(["^a", "b$", "(?=x)"]), enum=enums
)
formats = optional_keywords(format=st.sampled_from(["ipv4", "int32", "int64", "float", "date-time", "none", "byte"]))
bounds = st.sampled_from([0, 1, 2, 1.0, 0.5, 2.5, 1 << 40])
numbers = optional_keywords(
    minimum=bounds, maximum=bounds, multipleOf=st.sampled_from([1, 2, 0.5]), exclusiveMinimum=maybe(), enum=enums
)
fields = optional_keywords(
    required=st.lists(names, max_size=2, unique=True), minProperties=counts, maxProperties=counts
)
lengths = optional_keywords(minItems=counts, maxItems=counts, uniqueItems=maybe())
plain = st.builds(lambda *parts: {key: value for part in parts for key, value in part.items()}, texts, numbers, fields)
values = st.recursive(
    plain,
    lambda inner: st.builds(
        lambda base, logic: {**base, **logic},
        plain,
        optional_keywords(
            anyOf=st.lists(inner, min_size=1, max_size=2),
            oneOf=st.lists(inner, min_size=1, max_size=2),
            allOf=st.lists(inner, min_size=1, max_size=2),
            properties=st.dictionaries(names, inner, max_size=2),
        )
        | st.builds(lambda one: {"not": one}, inner),
    ),
    max_leaves=4,
)


def typed(kind: str, *parts: st.SearchStrategy[JsonObject]) -> st.SearchStrategy[JsonObject]:
    common = optional_keywords(default=anything.filter(lambda value: value is not None), nullable=maybe())
    return st.builds(
        lambda *fragments: {"type": kind} | {key: value for part in fragments for key, value in part.items()},
        common,
        *parts,
    )


leaves = (
    typed("string", texts, formats)
    | typed("integer", numbers, formats)
    | typed("number", numbers, formats)
    | typed("boolean")
    | st.builds(lambda base: {"x-kubernetes-int-or-string": True, **base}, plain)
    | typed("object", optional_keywords(x__kubernetes__preserve__unknown__fields=st.just(True)))
)


def _container_schemas(inner: st.SearchStrategy[JsonObject]) -> st.SearchStrategy[JsonObject]:
    as_map = st.just({"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]})
    lists: st.SearchStrategy[JsonObject] = st.just({}) | as_map | st.just({"x-kubernetes-list-type": "set"})
    return (
        typed("object", optional_keywords(properties=st.dictionaries(names, inner, max_size=3)), fields, values)
        | typed("object", st.builds(lambda item: {"additionalProperties": item}, inner), fields)
        | typed("array", st.builds(lambda item: {"items": item}, inner), lengths, lists)
    )


schemas = st.recursive(leaves, _container_schemas, max_leaves=6)
roots = st.builds(lambda spec: {"type": "object", "properties": {"spec": spec}}, schemas)
objects = st.builds(lambda spec: {"metadata": {"name": "a"}, "spec": spec}, anything)


@property_settings(100)
@given(roots, objects)
def test_pruning_is_idempotent_and_does_not_mutate_input(schema: JsonObject, obj: JsonObject) -> None:
    compiled, before = StructuralSchema(schema), deep_copy(obj)
    result, _ = compiled.prune(obj)
    assert is_deep_equal(obj, before)
    repeated, unknown = compiled.prune(result)
    assert is_deep_equal(repeated, result)
    assert unknown == []


@property_settings(100)
@given(roots, objects)
def test_defaulting_is_idempotent(schema: JsonObject, obj: JsonObject) -> None:
    compiled = StructuralSchema(schema)
    result, _ = compiled.prune(obj)
    compiled.set_defaults(result)
    stored = json.loads(json.dumps(result))
    compiled.set_defaults(result)
    assert is_deep_equal(result, stored)
    pruned, _ = compiled.prune(stored)
    compiled.set_defaults(pruned)
    twice = deep_copy(pruned)
    compiled.set_defaults(twice)
    assert is_deep_equal(twice, pruned)


@property_settings(100)
@given(roots, objects)
def test_result_shares_no_state_with_schema(schema: JsonObject, obj: JsonObject) -> None:
    compiled, before = StructuralSchema(schema), deep_copy(schema)
    result, _ = compiled.prune(obj)
    compiled.set_defaults(result)
    _mutate_deeply(result["spec"]) if "spec" in result else None
    assert is_deep_equal(schema, before)
    fresh, _ = StructuralSchema(before).prune(obj)
    repeated, _ = compiled.prune(obj)
    assert is_deep_equal(fresh, repeated)


def _mutate_deeply(value: Any) -> None:
    """Modify every map and list in a value."""
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        _mutate_deeply(item)
    if isinstance(value, dict):
        value["spoiled"] = True
    elif isinstance(value, list):
        value.append("spoiled")


@property_settings(250)
@given(schemas, anything)
def test_fast_validator_agrees_with_full_validator(schema: JsonObject, value: Any) -> None:
    assert FastValidator(schema).is_valid(value) == (not validate_value(schema, value).violations)


@property_settings(100)
@given(roots, objects)
def test_unchanged_object_passes_update_validation(schema: JsonObject, obj: JsonObject) -> None:
    """Fields without a schema and list items without keys count as changed, so they are excluded."""
    assume(not any(kind in json.dumps(schema) for kind in ("preserve-unknown-fields", "list-map-keys")))
    compiled = StructuralSchema(schema)
    result, _ = compiled.prune(obj)
    assert compiled.validate(result, deep_copy(result)) == []
