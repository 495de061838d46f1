"""Tests for terminal output helpers."""

from kube32_sim.apimachinery.output.terminal import format_names, format_table


def test_table_aligns_wide_combining_and_escaped_characters() -> None:
    rows = [("NAME", "AGE"), ("日本", "1"), ("e\u0301", "2"), ("a\n", "3")]
    assert format_table(rows) == ["NAME   AGE", "日本   1", "e\u0301      2", "a\\n    3"]


def test_only_names_beyond_the_limit_are_counted() -> None:
    assert format_names(["a", "b"], limit=2) == "a, b"
    assert format_names(["a", "b", "c"], limit=2) == "a, b and 1 more"
