"""Test field set operations against plain sets of paths, and FieldsV1 parsing and formatting."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.managedfields.fieldset import (
    build_set_from_path,
    compute_difference,
    compute_intersection,
    compute_recursive_difference,
    compute_union,
    format_path,
    has_path,
    iter_paths,
    parse_fields_v1,
    sort_field_set,
)

ELEMENTS = ("f:a", "f:b", 'k:{"name":"x"}', 'v:"y"', "i:2", "i:10")
PATHS = st.lists(st.sampled_from(ELEMENTS), min_size=1, max_size=4).map(tuple)
MEMBERS = st.frozensets(PATHS, max_size=8)


def build_set(members):
    fields = {}
    for path in sorted(members):
        fields = compute_union(fields, build_set_from_path(path))
    return fields


@given(MEMBERS)
def test_field_set_contains_its_paths(members):
    fields = build_set(members)
    assert set(iter_paths(fields)) == members
    assert all(has_path(fields, path) for path in members)
    assert parse_fields_v1(fields) == fields
    assert sort_field_set(fields) == fields


@given(MEMBERS, MEMBERS)
def test_set_operations_match_python_sets(paths, other):
    first, second = build_set(paths), build_set(other)
    for fields, members in (
        (compute_union(first, second), paths | other),
        (compute_difference(first, second), paths - other),
        (compute_intersection(first, second), paths & other),
    ):
        assert set(iter_paths(fields)) == members
        assert fields == build_set(members), "the result is canonical"
    assert (first, second) == (build_set(paths), build_set(other)), "the operands are unchanged"


@given(MEMBERS, MEMBERS)
def test_recursive_difference_removes_children(paths, other):
    expected = {path for path in paths if not any(path[: len(prefix)] == prefix for prefix in other)}
    assert set(iter_paths(compute_recursive_difference(build_set(paths), build_set(other)))) == expected


def test_sort_set_matches_upstream_order():
    mixed = {"i:10": {}, 'v:"b"': {}, "f:b": {}, "i:9": {}, 'k:{"a":1}': {}, "f:a": {"f:z": {}, ".": {}}}
    assert list(sort_field_set(mixed)) == ["f:a", "f:b", 'k:{"a":1}', 'v:"b"', "i:9", "i:10"]
    assert list(sort_field_set(mixed)["f:a"]) == [".", "f:z"]


def test_iter_paths_yields_siblings_before_children():
    fields = {"f:a": {"f:deep": {}}, "f:b": {}}
    assert list(iter_paths(fields)) == [("f:b",), ("f:a", "f:deep")]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (("f:data", "f:a"), ".data.a"),
        (("f:spec", "f:containers", 'k:{"name":"app"}', "f:image"), '.spec.containers[name="app"].image'),
        (("f:ports", 'k:{"containerPort":80,"protocol":"TCP"}'), '.ports[containerPort=80,protocol="TCP"]'),
        (("f:finalizers", 'v:"a/b"'), '.finalizers[="a/b"]'),
        (("f:list", "i:3"), ".list[3]"),
        (("f:set", "v:1.5", 'v:"\\u0001\\"é"', "v:null", "v:true"), '.set[=1.5][="\\x01\\"é"][=null][=true]'),
    ],
)
def test_format_path_matches_upstream(path, expected):
    assert format_path(path) == expected


@pytest.mark.parametrize(
    "value",
    [[], "f:a", 1, {"a": {}}, {"": {}}, {"ab": {}}, {"f:a": []}, {"f:a": "x"}, {"k:{": {}}, {"k:[1]": {}}, {"v:": {}},
     {"i:x": {}}, {"i:": {}}, {"i:1 ": {}}, {"i:99999999999999999999": {}}],
)  # fmt: skip
def test_parse_returns_none_for_invalid_fields_v1(value):
    assert parse_fields_v1(value) is None


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (None, {}),
        ({".": {}}, {}),
        ({"f:a": None}, {"f:a": {}}),
        ({"f:a": {".": {"f:b": {}}}}, {"f:a": {}}),
        ({"f:a": {"x:b": {}}}, {"f:a": {}}),
        ({"x:a": {}, "f:b": {}}, {"f:b": {}}),
        ({'k:{"protocol": "TCP", "port": 80}': {}}, {'k:{"port":80,"protocol":"TCP"}': {}}),
        ({'k:{"page":2.0}': {}, "v:1.0": {}, "i:+7": {}}, {'k:{"page":2}': {}, "v:1": {}, "i:7": {}}),
        ({'v:"a<b"': {}}, {'v:"a\\u003cb"': {}}),
        ({'v:"\\u00e9"': {}}, {'v:"é"': {}}),
    ],
)
def test_parse_normalizes_path_elements(value, expected):
    assert parse_fields_v1(value) == expected


def test_elements_sort_by_decoded_value():
    items = ['k:{"port":443}', 'k:{"port":80}', 'k:{"port":"a"}', 'k:{"a":1,"b":1}', 'k:{"a":1}', 'v:"a b"', 'v:"a"',
             "v:10", "v:9", "v:true", "v:null", "i:10", "i:9", "f:b", "f:B"]  # fmt: skip
    assert list(sort_field_set({item: {} for item in items})) == [
        "f:B", "f:b", 'k:{"a":1}', 'k:{"a":1,"b":1}', 'k:{"port":80}', 'k:{"port":443}', 'k:{"port":"a"}',
        "v:9", "v:10", 'v:"a"', 'v:"a b"', "v:true", "v:null", "i:9", "i:10",
    ]  # fmt: skip


@given(MEMBERS, MEMBERS)
def test_noop_operations_return_same_object(paths, other):
    first = build_set(paths)
    assert compute_union(first, build_set(paths & other)) is first or not paths & other
    assert compute_difference(first, build_set(other - paths)) is first
