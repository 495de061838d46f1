"""Test partial object matching and its difference reports."""

import copy
from functools import reduce
from operator import getitem
from typing import Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.cluster.python_api.matching import MAX_DIFFERENCES, find_differences, format_differences, matching

POD = {
    "metadata": {"name": "web", "labels": {"app.kubernetes.io/name": "web"}},
    "spec": {"containers": [{"name": "a", "image": "one"}, {"name": "b", "image": "two", "command": ["x", "y"]}]},
    "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}], "message": None, "ready": True},
}


@pytest.mark.parametrize(
    "expected",
    [
        {},
        {"status": {"phase": "Running"}},
        {"spec": {"containers": [{"name": "b", "image": "two"}]}},
        {"spec": {"containers": [{"name": "b"}, {"name": "a"}]}},
        {"spec": {"containers": [{"image": "one"}, {"command": ["x", "y"]}]}},
        {"status": {"conditions": [{"type": "Ready"}], "message": None, "reason": None, "phase": ...}},
        {"status": matching({"phase": "Running"})},
    ],
)
def test_matching_accepts_subset_of_object(expected: Any) -> None:
    matcher = matching(expected)
    assert matcher == POD
    assert POD == matcher  # noqa: SIM300  # users put the matcher on the right


@pytest.mark.parametrize(
    ("expected", "path", "expected_text", "actual"),
    [
        ({"status": {"phase": "Failed"}}, ".status.phase", '"Failed"', '"Running"'),
        ({"status": {"ready": 1}}, ".status.ready", "1", "true"),
        ({"status": {"phase": None}}, ".status.phase", "nothing", '"Running"'),
        ({"status": {"message": ...}}, ".status.message", "anything", "null"),
        ({"status": {"reason": ...}}, ".status.reason", "anything", "missing"),
        ({"status": {"ready": []}}, ".status.ready", "[]", "true"),
        ({"status": {"reason": "x"}}, ".status.reason", '"x"', "missing"),
        ({"status": {"phase": {"a": 1}}}, ".status.phase", '{"a": 1}', '"Running"'),
        (
            {"metadata": {"labels": {"app.kubernetes.io/name": "x"}}},
            ".metadata.labels['app.kubernetes.io/name']",
            '"x"',
            '"web"',
        ),
        ({"spec": {"containers": [{"name": "b", "image": "x"}]}}, ".spec.containers[name=b].image", '"x"', '"two"'),
        (
            {"spec": {"containers": [{"name": "c"}]}},
            ".spec.containers[name=c]",
            '{"name": "c"}',
            "missing; found: a, b",
        ),
        ({"spec": {"containers": [{"image": "x"}, {}]}}, ".spec.containers[0].image", '"x"', '"one"'),
        (
            {"status": {"conditions": []}},
            ".status.conditions",
            "0 items: []",
            '1 item: [{"type": "Ready", "status": "True"}]',
        ),
    ],
)
def test_difference_reports_path_expected_and_actual(expected: Any, path: str, expected_text: str, actual: str) -> None:
    assert list(find_differences(expected, POD)) == [(path, expected_text, actual)]
    assert matching(expected) != POD


@pytest.mark.parametrize("value", [True, False, 0, "", None, [], {"a": 1}])
def test_any_matches_every_field_that_is_present(value: Any) -> None:
    assert matching({"field": mock.ANY}) == {"field": value}


@pytest.mark.parametrize("expected", [mock.ANY, matching(mock.ANY), {"inner": mock.ANY}])
def test_any_does_not_match_an_absent_field(expected: Any) -> None:
    (difference,) = find_differences({"field": expected}, {})
    assert difference.actual == "missing"


def test_matcher_is_not_called_for_an_absent_field() -> None:
    class Positive:
        __hash__ = None

        def __eq__(self, other: Any) -> bool:
            return other > 0

    assert matching({"count": Positive()}) == {"count": 1}
    assert matching({"count": Positive()}) != {"count": 0}
    assert matching({"count": Positive()}) != {}


@pytest.mark.parametrize(("expected", "actual"), [(True, 1), (0, False), (1.0, True)])
def test_boolean_does_not_match_a_number(expected: Any, actual: Any) -> None:
    assert matching(expected) != actual


FIRST, SECOND = ({"name": "data", "mountPath": path} for path in ("/first", "/second"))
TOKEN = {"name": "token", "mountPath": "/token"}


@pytest.mark.parametrize(
    ("expected", "actual"),
    [
        ([FIRST, SECOND], [FIRST, SECOND]),
        ([FIRST, SECOND], [FIRST, SECOND, TOKEN]),
        ([{"name": mock.ANY}, {"name": ...}], [FIRST, TOKEN]),
        ([{"name": 1}], [{"name": 1}]),
        (
            [{"name": "a", "type": "x"}, {"name": "a", "type": "y"}],
            [{"name": "a", "type": "y"}, {"name": "a", "type": "x"}],
        ),
    ],
)
def test_list_matches_although_its_names_do_not_tell_the_items_apart(expected: Any, actual: Any) -> None:
    assert list(find_differences(expected, actual)) == []


@pytest.mark.parametrize(
    ("expected", "actual"),
    [
        ([FIRST, SECOND], [SECOND, FIRST]),
        ([FIRST, SECOND], [FIRST, SECOND, FIRST]),
        ([FIRST, SECOND], [FIRST, TOKEN]),
        ([{"name": "data"}, {"name": "data"}], [FIRST]),
        ([{"name": mock.ANY}], [FIRST, TOKEN]),
        ([{"name": "LOG", "value": "info"}], [{"name": "LOG", "value": "info"}, {"name": "LOG", "value": "debug"}]),
    ],
)
def test_list_with_repeated_or_open_names_differs(expected: Any, actual: Any) -> None:
    assert matching(expected) != actual


def test_long_values_and_many_differences_are_truncated() -> None:
    differences = list(find_differences({str(number): "x" * 1000 for number in range(MAX_DIFFERENCES + 5)}, {}))
    lines = format_differences(differences)
    assert lines[-1] == "and 5 more differences"
    assert "(1002 characters)" in lines[1]
    assert len(lines) == 3 * MAX_DIFFERENCES + 1


PLAIN = st.one_of(st.booleans(), st.integers(), st.text(max_size=3))
TREES = st.recursive(
    PLAIN, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3)
)


@given(TREES, st.data())
def test_value_matches_any_subset_of_itself(value: Any, data: st.DataObject) -> None:
    def subset(node: Any) -> Any:
        if isinstance(node, dict):
            return {name: subset(inner) for name, inner in node.items() if data.draw(st.booleans())}
        return [subset(inner) for inner in node] if isinstance(node, list) else node

    assert list(find_differences(subset(value), value)) == []


def leaves(value: Any, path: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    return [leaf for name, inner in items for leaf in leaves(inner, (*path, name))] or [path]


@pytest.mark.slow
@given(st.dictionaries(st.sampled_from(["a", "b", "c"]), TREES, min_size=1, max_size=3), st.data())
def test_changing_one_leaf_yields_one_difference(value: dict[str, Any], data: st.DataObject) -> None:
    *parents, last = data.draw(st.sampled_from(leaves(value)))
    changed = copy.deepcopy(value)
    parent = reduce(getitem, parents, changed)
    expected = 0 if parent[last] == {} else 1  # An empty dict matches any dict.
    parent[last] = {"is": "another"}
    assert len(list(find_differences(value, changed))) == expected


@pytest.mark.parametrize(
    ("name", "message"),
    [("node_name", "missing; did you mean nodeName?"), ("pod_ip", "missing; did you mean podIP?"), ("os", "missing")],
)
def test_missing_field_names_its_camel_case_spelling(name: str, message: str) -> None:
    (difference,) = find_differences({name: "pump"}, {"nodeName": "pump", "podIP": "10.0.0.1"})
    assert difference.actual == message


def test_snake_case_name_does_not_count_as_absent() -> None:
    (difference,) = find_differences({"node_name": None}, {"nodeName": "pump"})
    assert difference.actual == '"pump" in nodeName'


def test_snake_case_name_is_absent_if_the_other_spelling_is_expected_too() -> None:
    assert list(find_differences({"log_level": None, "logLevel": "1"}, {"logLevel": "1"})) == []
