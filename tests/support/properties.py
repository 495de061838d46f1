"""Hypothesis settings, and strategies for JSON documents and schema-conforming objects.

Examples are deterministic, and the regular suite runs a fifth of them (see tests/conftest.py). `PROPERTY_EXAMPLES=20`
runs twenty times as many, chosen at random.
"""

import math
import os
from typing import Any

from hypothesis import HealthCheck, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.patch.strategic import lookup_patch_meta
from kube32_sim.apimachinery.types import JsonObject

_EXAMPLE_MULTIPLIER = int(os.environ.get("PROPERTY_EXAMPLES", "1"))


def scale_examples(examples: int) -> int:
    """Return the share of `examples` that this run uses. The active profile's `max_examples` is the percentage."""
    return math.ceil(examples * settings().max_examples / 100)


def property_settings(examples: int) -> settings:
    """Return Hypothesis settings for `examples` examples, scaled by `PROPERTY_EXAMPLES`."""
    return settings(
        max_examples=scale_examples(examples) * _EXAMPLE_MULTIPLIER,
        derandomize=_EXAMPLE_MULTIPLIER == 1,
        suppress_health_check=list(HealthCheck),
    )


names = st.sampled_from(["a", "b", "c", "d"])
leaves = st.sampled_from(["", "x", "y", 2, 3.5, True, False])  # avoids 0 and 1, which equal False and True

values = st.recursive(
    leaves, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3), max_leaves=8
)
documents = st.dictionaries(names, values, max_size=4)
patches = st.recursive(
    st.dictionaries(names, leaves | st.none() | st.lists(leaves, max_size=2), max_size=3),
    lambda inner: st.dictionaries(names, inner | leaves | st.none(), max_size=3),
    max_leaves=6,
)


MAX_DEPTH = 7
_SCALARS: dict[str, st.SearchStrategy[Any]] = {
    "string": st.sampled_from(["", "x", "y", "z"]),
    "integer": st.integers(2, 5),
    "number": st.sampled_from([2.5, 3]),
    "boolean": st.booleans(),
}


@st.composite
def objects(draw: st.DrawFn, key: str, lists: bool = True) -> JsonObject:
    """Generate objects that match a schema definition, with unique merge keys in lists."""
    return _struct(draw, key, lists, 0)


def _struct(draw: st.DrawFn, key: str, lists: bool, depth: int) -> JsonObject:
    definition = schema.get_definition(key).get("properties", {})
    chosen = draw(st.lists(st.sampled_from(sorted(definition)), max_size=3, unique=True)) if definition else []
    result = {name: _value(draw, definition[name], key, name, lists, depth + 1) for name in chosen}
    return {name: value for name, value in result.items() if value is not None}


def _value(draw: st.DrawFn, definition: JsonObject, key: str, name: str, lists: bool, depth: int) -> Any:
    if depth > MAX_DEPTH:
        return None
    inner = schema.get_ref_key(definition)
    if inner is not None:
        return (
            _struct(draw, inner, lists, depth)
            if "properties" in schema.get_definition(inner)
            else draw(_SCALARS["string"])
        )
    kind = schema.get_json_type(definition)
    if kind == "array":
        return _list(draw, definition, key, name, depth) if lists else None
    if kind == "object":
        item = definition.get("additionalProperties")
        result = {entry: _value(draw, item or {}, "", "", lists, depth + 1) for entry in draw(st.sets(names))}
        return None if item is None or None in result.values() else result
    return draw(_SCALARS[kind or "string"])


def _list(draw: st.DrawFn, definition: JsonObject, key: str, name: str, depth: int) -> list[Any] | None:
    meta = lookup_patch_meta(key).get(name)
    count = draw(st.integers(0, 3))
    result = [_value(draw, definition["items"], "", "", True, depth + 1) for _ in range(count)]
    if None in result:
        return None
    if meta is None or not meta.merge:
        return result
    if not meta.merge_key:
        return [item for index, item in enumerate(result) if item not in result[:index]]
    return [
        item | {meta.merge_key: f"k{index}"}
        for index, item in zip(draw(st.permutations(range(count))), result, strict=True)
    ]
