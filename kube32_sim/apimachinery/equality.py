"""Compare JSON values as Go does. Python's `==` takes `true` for 1, and `false` for 0."""

from typing import Any

import orjson

from kube32_sim.apimachinery.util.floats import convert_whole_floats


def is_deep_equal(left: Any, right: Any) -> bool:
    """Compare JSON values by type and value, like Go's reflect.DeepEqual."""
    kind = type(left)
    if kind is not type(right):
        return False
    if kind is dict:
        return left.keys() == right.keys() and all(map(is_deep_equal, left.values(), map(right.__getitem__, left)))
    if kind is list:
        return len(left) == len(right) and all(map(is_deep_equal, left, right))
    return bool(left == right)


def is_json_equal(left: Any, right: Any) -> bool:
    """Return whether Go would encode two values as the same JSON: 1 equals 1.0, but unlike in Python, not `true`.

    Use this instead of `==` for anything that can contain a field without a fixed type, such as a custom object.
    """
    if left != right:
        return False
    if left is right or left.__class__ is str or orjson.dumps(left) == orjson.dumps(right):
        return True
    # The encodings also differ if keys are in another order, or if only one of two equal numbers is a float.
    return _encode_canonically(left) == _encode_canonically(right)


def _encode_canonically(value: Any) -> bytes:
    return orjson.dumps(convert_whole_floats({"value": value}), option=orjson.OPT_SORT_KEYS)
