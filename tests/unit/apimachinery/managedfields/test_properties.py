"""Property tests for comparing, merging and applying documents of every shape."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.managedfields.apply import ApplyConflictError, apply_config, merge_values, remove_fields
from kube32_sim.apimachinery.managedfields.compare import compare_values, include_struct_members, to_field_set
from kube32_sim.apimachinery.managedfields.entries import ManagedFields, Manager
from kube32_sim.apimachinery.managedfields.fieldset import (
    compute_difference,
    compute_intersection,
    iter_paths,
    parse_fields_v1,
    sort_field_set,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, KEYED, MAP, SET, Shape, compile_shape
from kube32_sim.apimachinery.managedfields.update import FieldFilter, ManagedWrite, reconcile_with_schema, track_update
from kube32_sim.apimachinery.managedfields.validation import validate_value
from tests.support.crds import object_schema
from tests.support.properties import property_settings

TEXT = {"type": "string"}
TEXTS = {"type": "object", "additionalProperties": TEXT}
NAMES = {"type": "array", "x-kubernetes-list-type": "set", "items": TEXT}
ITEM = object_schema(k=TEXT, p={**TEXT, "default": "T"}, v=TEXT, m=TEXTS, s=NAMES)
KEYS = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k", "p"]}
SHAPE = compile_shape(
    object_schema(
        text=TEXT,
        number={"type": "integer"},
        whole={"type": "array", "items": TEXT},
        wholeMap={**TEXTS, "x-kubernetes-map-type": "atomic"},
        map=TEXTS,
        set=NAMES,
        struct=object_schema(a=TEXT, b=object_schema(c=TEXT)),
        items={"type": "array", "items": ITEM, **KEYS},
        free={"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    )
)

letters = st.sampled_from("abc")
anything = st.recursive(
    letters | st.integers(2, 3),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(letters, inner, max_size=2),
    max_leaves=4,
)


def values(shape: Shape) -> st.SearchStrategy[Any]:
    """Generate values of a shape, without duplicate items in associative lists."""
    if shape.kind == FREE:
        return anything
    if shape.kind == MAP or shape.expected_type == "map":
        if shape.fields:
            return st.fixed_dictionaries({}, optional={name: values(part) for name, (_, part) in shape.fields.items()})
        return st.dictionaries(letters, values(shape.item or shape), max_size=3)
    if shape.kind == SET:
        return st.lists(letters, max_size=3, unique=True)
    if shape.kind == KEYED and shape.item is not None:
        named = st.builds(lambda item, name: {**item, "k": name}, values(shape.item), letters)
        return st.lists(named, max_size=3, unique_by=lambda item: (item["k"], item.get("p", "T")))
    if shape.expected_type == "list":
        return st.lists(letters, max_size=2)
    return letters if shape.expected_type == "string" else st.integers(0, 1)


documents = values(SHAPE)


class OneVersion:
    def get_shape(self, version: str) -> Shape:
        return SHAPE

    def convert(self, obj: Any, source: str, target: str) -> Any:
        return obj


def write(manager: str) -> ManagedWrite:
    return ManagedWrite(manager, "", "now", "v1", SHAPE, FieldFilter({}), OneVersion())


@pytest.mark.slow
@property_settings(150)
@given(documents, documents)
def test_compare_is_consistent_in_both_directions(old, new):
    assert compare_values(SHAPE, old, json.loads(json.dumps(old))) == ({}, {})
    changed, removed = compare_values(SHAPE, old, new)
    reverse_changed, reverse_removed = compare_values(SHAPE, new, old)
    assert set(iter_paths(removed)) <= set(iter_paths(reverse_changed))
    assert set(iter_paths(reverse_removed)) <= set(iter_paths(changed))
    assert all(
        parse_fields_v1(fields) == fields == sort_field_set(fields)
        for fields in (changed, removed, reverse_changed, reverse_removed)
    )


@property_settings(150)
@given(documents, documents)
def test_merge_is_idempotent_and_includes_config(live, config):
    assert validate_value(SHAPE, config) == []
    merged = merge_values(SHAPE, live, config)
    assert merge_values(SHAPE, merged, config) == merged
    assert merge_values(SHAPE, merged, {}) == merged
    assert merge_values(SHAPE, {}, config) == config
    specified = to_field_set(SHAPE, config)
    assert compute_difference(specified, to_field_set(SHAPE, merged)) == {} or any(
        value == {} for value in _walk(config)
    )
    changed, removed = compare_values(SHAPE, live, merged)
    in_config, _ = compare_values(SHAPE, {}, config)
    assert compute_difference(changed, in_config) == {}, "only the config's fields change"
    assert all(path[0] == "f:free" for path in iter_paths(removed)), "only a change of type removes fields"


def _walk(value: Any) -> list[Any]:
    children = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return [value, *(node for item in children for node in _walk(item))]


@property_settings(150)
@given(documents)
def test_removing_all_fields_leaves_nothing(value):
    remaining = remove_fields(SHAPE, value, include_struct_members(SHAPE, to_field_set(SHAPE, value)))
    assert to_field_set(SHAPE, remaining or {}) == {}
    assert remove_fields(SHAPE, value, {}) == value
    specified = to_field_set(SHAPE, value)
    assert reconcile_with_schema(SHAPE, specified) is specified


steps = st.lists(st.tuples(st.sampled_from("ABC"), st.booleans(), documents), min_size=1, max_size=6)


@pytest.mark.slow
@property_settings(150)
@given(steps, documents)
def test_apply_is_idempotent_and_respects_other_owners(history, last):
    live: dict[str, Any] = {}
    owners: ManagedFields = {}
    for name, update, value in history:
        if update:
            live, owners = value, track_update(write(name), owners, live, value)
        else:
            merged, owners = apply_config(write(name), owners, live, value, force=True)
            live = live if merged is None else merged
        assert all(owned.fields for owned in owners.values())
    try:
        merged, remaining = apply_config(write("X"), owners, live, last, force=False)
    except ApplyConflictError as conflict:
        for manager, fields in conflict.conflicts.items():
            assert compute_difference(fields, owners[manager].fields) == {} != fields
        return
    new = live if merged is None else merged
    changed, _ = compare_values(SHAPE, live, new)
    assert all(compute_intersection(owned.fields, changed) == {} for owned in owners.values())
    reapplied, same = apply_config(write("X"), remaining, new, last, force=False)
    assert reapplied is None
    assert same == remaining
    released, final_owners = apply_config(write("X"), remaining, new, {}, force=False)
    assert Manager("X", "Apply") not in final_owners
    if released is not None:
        changed, _ = compare_values(SHAPE, new, released)
        assert changed == {}, "released fields are removed or unchanged"
