"""Test the checks for repeated keys and for the size of JSON values."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.serializer import jsontext
from tests.support.properties import scale_examples

KEYS = st.sampled_from(["a", "b", 'c":', "d"])
PAIRS = st.recursive(
    st.integers(0, 9) | st.sampled_from(["x", ":", '":"', "\\"]),
    lambda inner: st.lists(st.tuples(KEYS, inner), max_size=3).map(tuple) | st.lists(inner, max_size=3),
    max_leaves=12,
)


def _to_json(value: Any) -> str:
    if isinstance(value, tuple):
        return "{" + ",".join(f"{json.dumps(name)} : {_to_json(item)}" for name, item in value) + "}"
    return "[" + ",".join(map(_to_json, value)) + "]" if isinstance(value, list) else json.dumps(value)


def _has_duplicate_keys(value: Any) -> bool:
    if isinstance(value, tuple):
        names = [name for name, _ in value]
        return len(set(names)) < len(names) or any(_has_duplicate_keys(item) for _, item in value)
    return isinstance(value, list) and any(map(_has_duplicate_keys, value))


@settings(max_examples=scale_examples(300))
@given(PAIRS)
def test_duplicate_key_precheck_is_exact(value: Any) -> None:
    data = _to_json(value).encode()
    encoded = jsontext.encode_within_limits(jsontext.loads(data))
    assert jsontext.may_have_duplicate_keys(data, encoded) is _has_duplicate_keys(value)
    assert bool(jsontext.index_paths(data)[1]) is _has_duplicate_keys(value)


def test_values_are_counted_in_nested_objects_and_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jsontext, "MAX_VALUES", 4)
    assert jsontext.encode_within_limits({"a": [1, ",,"]}) == b'{"a":[1,",,"]}'
    with pytest.raises(jsontext.JsonError, match="contains more than"):
        jsontext.encode_within_limits({"a": [1, 2, 3]})
