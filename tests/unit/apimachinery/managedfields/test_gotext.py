"""Test that values in error messages are formatted as in Go."""

from kube32_sim.apimachinery.managedfields.gotext import format_value


def test_format_value_matches_go() -> None:
    value = {"b": [1, "x", None, True], "a": {"f": 1.5, "g": 1e21, "h": 2.0, "i": 1e-7}}
    assert format_value(value) == "map[a:map[f:1.5 g:1e+21 h:2 i:1e-07] b:[1 x <nil> true]]"
