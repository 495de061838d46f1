"""Test the conversion of floats that Go would write as integers."""

from kube32_sim.apimachinery.util.floats import convert_whole_floats


def test_only_whole_floats_in_the_safe_range_become_integers() -> None:
    assert repr(convert_whole_floats({"a": [1.0, 1.5, 1e18, True]})) == "{'a': [1, 1.5, 1e+18, True]}"
