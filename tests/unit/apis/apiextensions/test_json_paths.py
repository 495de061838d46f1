"""The client-go dialect of JSONPath that printer columns use."""

from typing import Any

import pytest

from kube32_sim.apis.apiextensions.jsonpath import JSONPath, JSONPathError, parse_simple_path

POD = {
    "spec": {"replicas": 3, "a.b": "dotted", "tags": ["x", "y", "z"]},
    "status": {
        "conditions": [
            {"type": "Ready", "status": "True", "count": 2},
            {"type": "Synced", "status": "False", "count": 5, "note": {"deep": 1}},
        ]
    },
}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (".spec.replicas", [3]),
        ("{.spec.replicas}", [3]),
        ("$.spec.replicas", [3]),
        (".spec.nothing", []),
        (".spec.replicas.deeper", []),
        (".spec.a\\.b", ["dotted"]),
        (".spec['a.b']", ["dotted"]),
        ('.spec["a.b"]', ["dotted"]),
        (".spec.tags[0]", ["x"]),
        (".spec.tags[-1]", ["z"]),
        (".spec.tags[7]", []),
        (".spec.tags[]", ["x"]),
        (".spec.tags[2, 0]", ["z", "x"]),
        (".spec['replicas','a.b']", [3, "dotted"]),
        (".spec.tags[0:2]", ["x", "y"]),
        (".spec.tags[::2]", ["x", "z"]),
        (".spec.tags[*]", ["x", "y", "z"]),
        (".spec.tags.*", ["x", "y", "z"]),
        ('.status.conditions[?(@.type=="Ready")].status', ["True"]),
        (".status.conditions[?(@.type=='Ready')].status", ["True"]),
        ('.status.conditions[?(@.type != "Ready")].status', ["False"]),
        (".status.conditions[?(@.count>3)].type", ["Synced"]),
        (".status.conditions[?(@.count<=2)].type", ["Ready"]),
        (".status.conditions[?(@.note)].type", ["Synced"]),
        ('.status.conditions[?(@.count=="2")].type', []),
        ("..deep", [1]),
    ],
)
def test_find_returns_matching_values(path: str, expected: list[Any]) -> None:
    assert JSONPath(path).find(POD) == expected


@pytest.mark.parametrize("path", ["spec", ".a[", ".a[::0]", ".a[?(1==1=)]"])
def test_invalid_path_raises(path: str) -> None:
    with pytest.raises(JSONPathError):
        JSONPath(path)


def test_simple_path_is_split_into_field_names() -> None:
    assert parse_simple_path(".spec.replicas") == ("spec", "replicas")
    assert parse_simple_path("") == ()
