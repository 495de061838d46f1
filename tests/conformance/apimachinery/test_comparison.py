"""Test that the comparison with a recording does not depend on the second in which a write arrives."""

from typing import Any

import pytest

from tests.conformance.normalization import normalize_body
from tests.conformance.shapes import Bindings, Comparison

SELECTIONS = [{}, {"pick": ["/metadata"]}, {"pick": ["/metadata/managedFields", "/metadata/finalizers"]}]
ONE, TWO = {"manager": "one"}, {"manager": "two"}
RECORDED = {"managedFields": [ONE, TWO], "finalizers": ["a", "b"]}


def find_differences(selection: dict[str, Any], changed_metadata: dict[str, Any]) -> list[str]:
    step = {"managedFields": True, "select": selection}
    comparison = Comparison(Bindings())
    comparison.compare(
        normalize_body({"metadata": RECORDED}, step), normalize_body({"metadata": RECORDED | changed_metadata}, step)
    )
    return comparison.differences


@pytest.mark.parametrize("selection", SELECTIONS)
def test_managed_fields_match_in_any_order(selection: dict[str, Any]) -> None:
    assert find_differences(selection, {"managedFields": [TWO, ONE]}) == []


@pytest.mark.parametrize("selection", SELECTIONS)
@pytest.mark.parametrize(
    "change", [{"managedFields": [ONE, ONE]}, {"managedFields": [ONE]}, {"finalizers": ["b", "a"]}]
)
def test_other_changes_are_differences(selection: dict[str, Any], change: dict[str, Any]) -> None:
    assert find_differences(selection, change)
