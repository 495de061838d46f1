"""Test comparing, merging and removing fields with the shapes of built-in kinds."""

import pytest

from kube32_sim.apimachinery.managedfields.apply import merge_values, remove_fields
from kube32_sim.apimachinery.managedfields.compare import compare_values, to_field_set
from kube32_sim.apimachinery.managedfields.shapes import compile_shape, get_definition_shape
from kube32_sim.apimachinery.managedfields.update import reconcile_with_schema

POD = get_definition_shape("io.k8s.api.core.v1.PodSpec")
META = get_definition_shape("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")
A, B = 'k:{"name":"a"}', 'k:{"name":"b"}'


def env(*names, value=""):
    return {"containers": [{"name": "c", "env": [{"name": name, "value": value or name} for name in names]}]}


def in_env(fields):
    return fields["f:containers"]['k:{"name":"c"}']["f:env"]


@pytest.mark.parametrize(
    ("old", "new", "changed", "removed"),
    [
        ({}, {"labels": {"a": "1"}}, {"f:labels": {".": {}, "f:a": {}}}, {}),
        ({"labels": {}}, {"labels": {"a": "1"}}, {"f:labels": {"f:a": {}}}, {}),
        ({"labels": None}, {"labels": {"a": "1"}}, {"f:labels": {"f:a": {}}}, {}),
        ({"labels": {"a": "1"}}, {"labels": {"a": "2"}}, {"f:labels": {"f:a": {}}}, {}),
        ({"labels": {"a": "1"}}, {}, {}, {"f:labels": {".": {}, "f:a": {}}}),
        ({"labels": {"a": "1"}}, {"labels": {}}, {}, {"f:labels": {"f:a": {}}}),
        ({}, {"labels": {}}, {"f:labels": {}}, {}),
        ({"finalizers": ["a", "b"]}, {"finalizers": ["b", "a"]}, {}, {}),
        ({"finalizers": ["a"]}, {"finalizers": "b"}, {"f:finalizers": {}}, {}),
        ({"finalizers": "a"}, {"finalizers": ["a"]}, {"f:finalizers": {}}, {}),
        ({"finalizers": ["a"]}, {"finalizers": ["a", "b"]}, {"f:finalizers": {'v:"b"': {}}}, {}),
        ({"finalizers": ["a", "b"]}, {"finalizers": ["b"]}, {}, {"f:finalizers": {'v:"a"': {}}}),
    ],
)  # fmt: skip
def test_compare_reports_changed_and_removed_metadata(old, new, changed, removed):
    assert compare_values(META, old, new) == (changed, removed)


def test_keyed_list_is_compared_by_item():
    changed, removed = compare_values(POD, env("a"), env("b", "a"))
    assert in_env(changed) == {B: {".": {}, "f:name": {}, "f:value": {}}}
    assert removed == {}


def test_atomic_list_changes_as_a_whole():
    assert compare_values(POD, {"tolerations": [{"key": "a"}]}, {"tolerations": [{"key": "b"}]})[0] == {
        "f:tolerations": {}
    }


def test_omitted_key_uses_its_default():
    before = {"containers": [{"name": "c", "ports": [{"containerPort": 80}]}]}
    after = {"containers": [{"name": "c", "ports": [{"containerPort": 80, "protocol": "TCP"}]}]}
    port = {'k:{"containerPort":80,"protocol":"TCP"}': {"f:protocol": {}}}
    assert compare_values(POD, before, after)[0] == {"f:containers": {'k:{"name":"c"}': {"f:ports": port}}}


def test_duplicate_items_are_owned_as_one():
    changed, removed = compare_values(POD, env("a"), env("a", "a"))
    assert in_env(changed) == {A: {}}
    assert in_env(removed) == {A: {".": {}, "f:name": {}, "f:value": {}}}
    changed, removed = compare_values(POD, env("a", "a"), env("a"))
    assert in_env(changed) == {A: {".": {}, "f:name": {}, "f:value": {}}}
    assert in_env(removed) == {A: {}}
    assert compare_values(POD, env("a", "a"), env("a", "a", value="x"))[0] == {
        "f:containers": {'k:{"name":"c"}': {"f:env": {A: {}}}}
    }
    assert compare_values(POD, env("a", "a"), env("a", "a")) == ({}, {})


def test_to_field_set_lists_specified_fields():
    config = {"containers": [{"name": "c", "command": ["x"], "resources": {"limits": {"cpu": "1"}}}], "hostAliases": []}
    container = {".": {}, "f:name": {}, "f:command": {}, "f:resources": {"f:limits": {"f:cpu": {}}}}
    assert to_field_set(POD, config) == {"f:containers": {'k:{"name":"c"}': container}}
    assert to_field_set(META, {"labels": {}, "annotations": {"k": "v"}, "finalizers": ["x"]}) == {
        "f:labels": {},
        "f:annotations": {"f:k": {}},
        "f:finalizers": {'v:"x"': {}},
    }


@pytest.mark.parametrize(
    ("live", "config", "expected"),
    [
        ("ab", "ab", "ab"),
        ("ab", "ba", "ba"),
        ("ab", "c", "abc"),
        ("abc", "ca", "bca"),
        ("axb", "ba", "xba"),
        ("", "ab", "ab"),
        ("ab", "", "ab"),
        ("abcd", "dxa", "bcdxa"),
        ("aa", "a", "a"),
        ("xy", "ya", "xya"),
        ("aab", "ac", "acb"),
        ("aab", "c", "aabc"),
        ("aba", "ba", "ba"),
        ("abc", "cdb", "acdb"),
    ],
)
def test_merged_list_has_expected_order(live, config, expected):
    merged = merge_values(META, {"finalizers": list(live)}, {"finalizers": list(config)})
    assert "".join(merged["finalizers"]) == expected


def test_merge_recurses_into_items_and_replaces_atomic_values():
    live = {"containers": [{"name": "a", "image": "1", "args": ["x"]}, {"name": "b"}], "nodeSelector": {"k": "v"}}
    config = {"containers": [{"name": "a", "args": ["y"]}], "nodeSelector": {"l": "w"}}
    assert merge_values(POD, live, config) == {
        "containers": [{"name": "a", "image": "1", "args": ["y"]}, {"name": "b"}],
        "nodeSelector": {"l": "w"},
    }


def test_remove_fields_turns_emptied_containers_into_none():
    value = {"labels": {"a": "1", "b": "2"}, "finalizers": ["x"]}
    assert remove_fields(META, value, {"f:labels": {"f:a": {}}}) == {"labels": {"b": "2"}, "finalizers": ["x"]}
    assert remove_fields(META, value, {"f:labels": {"f:a": {}, "f:b": {}}}) == {"labels": None, "finalizers": ["x"]}
    assert remove_fields(META, value, {"f:labels": {".": {}, "f:a": {}}, "f:finalizers": {'v:"x"': {}}}) == {
        "finalizers": None
    }
    assert remove_fields(META, value, {"f:labels": {}, "f:finalizers": {}}) is None


FREE = compile_shape({"type": "object", "x-kubernetes-preserve-unknown-fields": True})
CHILD = {"f:a": {}}


@pytest.mark.parametrize(
    ("old", "new", "changed", "removed"),
    [
        ({"x": {"a": 1}}, {"x": "s"}, {"f:x": {}}, {"f:x": CHILD}),
        ({"x": {"a": 1}}, {"x": [1]}, {"f:x": {}}, {"f:x": CHILD}),
        ({"x": "s"}, {"x": {"a": 1}}, {"f:x": {".": {}, **CHILD}}, {}),
        ({"x": [1]}, {"x": {}}, {"f:x": {}}, {}),
        ({"x": None}, {"x": {"a": 1}}, {"f:x": CHILD}, {}),
        ({"x": {"a": 1}}, {"x": None}, {}, {"f:x": CHILD}),
        ({"x": None}, {"x": {}}, {"f:x": {}}, {}),
        ({"x": [1]}, {"x": None}, {"f:x": {}}, {}),
    ],
)
def test_compare_reports_schemaless_type_changes(old, new, changed, removed):
    assert compare_values(FREE, old, new) == (changed, removed)


@pytest.mark.parametrize(
    ("live", "config", "expected"),
    [
        ({}, {"labels": None}, {"labels": None}),
        ({"labels": {}}, {"labels": None}, {"labels": None}),
        ({"labels": None}, {"labels": {}}, {"labels": {}}),
        ({"labels": {"a": "1"}}, {"labels": None}, {"labels": {"a": "1"}}),
        ({"labels": {"a": "1"}}, {"labels": {}}, {"labels": {"a": "1"}}),
        ({"labels": {"a": "1"}}, {"labels": {"a": None}}, {"labels": {"a": None}}),
        ({"finalizers": ["a"]}, {"finalizers": None}, {"finalizers": ["a"]}),
        ({"finalizers": ["a"]}, {"finalizers": []}, {"finalizers": ["a"]}),
        ({"name": "a"}, {"name": None}, {"name": None}),
    ],
)
def test_null_does_not_clear_granular_containers(live, config, expected):
    assert merge_values(META, live, config) == expected


def test_null_replaces_atomic_values():
    live = {"tolerations": [{"key": "a"}], "nodeSelector": {"k": "v"}, "priority": 1}
    nulls = dict.fromkeys(live)
    assert merge_values(POD, live, nulls) == nulls
    assert merge_values(FREE, {"x": {"a": 1}, "y": [1], "z": 1}, dict.fromkeys("xyz")) == {
        "x": {"a": 1},
        "y": None,
        "z": None,
    }


def test_applied_item_replaces_duplicates():
    live = {"containers": [{"name": "c", "env": [{"name": "a", "value": "1"}, {"name": "a", "valueFrom": {}}]}]}
    merged = merge_values(POD, live, env("a", value="2"))
    assert merged == env("a", value="2")
    assert to_field_set(POD, live)["f:containers"]['k:{"name":"c"}']["f:env"] == {A: {}}


def test_reconcile_collapses_atomic_fields():
    atomic = {"f:nodeSelector": {}, "f:tolerations": {}, "f:hostname": {}}
    granular = {"f:nodeSelector": {"f:k": {}}, "f:tolerations": {".": {}, "k:{}": {}}, "f:hostname": {}}
    assert reconcile_with_schema(POD, granular) == atomic
    assert reconcile_with_schema(POD, atomic) is atomic
    items = {"f:containers": {A: {".": {}, "f:args": {"i:0": {}}, "f:name": {}}}}
    assert reconcile_with_schema(POD, items) == {"f:containers": {A: {".": {}, "f:args": {}, "f:name": {}}}}
    unknown = {"f:nope": {"f:a": {}}, "f:containers": {}}
    assert reconcile_with_schema(POD, unknown) is unknown
