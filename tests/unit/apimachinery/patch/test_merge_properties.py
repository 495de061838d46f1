"""Property tests for JSON Merge Patch (RFC 7396)."""

import copy
from typing import Any

from hypothesis import assume, given

from kube32_sim.apimachinery.patch import apply_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from tests.support.properties import documents, patches, property_settings
from tests.unit.apimachinery.patch.helpers import difference


def compose(first: JsonObject, second: JsonObject) -> JsonObject | None:
    """Combine two patches. Return None if `second` merges an object into a value that `first` replaced."""
    result = dict(first)
    for name, value in second.items():
        if not isinstance(value, dict) or name not in first:
            result[name] = value
            continue
        if not isinstance(first[name], dict):
            return None
        inner = compose(first[name], value)
        if inner is None:
            return None
        result[name] = inner
    return result


def has_null(value: Any) -> bool:
    if isinstance(value, dict):
        return any(item is None or has_null(item) for item in value.values())
    return False


@property_settings(80)
@given(documents, documents)
def test_computed_patch_turns_old_into_new(old: JsonObject, new: JsonObject) -> None:
    assert apply_merge_patch(old, difference(old, new)) == new
    assert difference(old, old) == {}


@property_settings(80)
@given(documents, patches)
def test_merge_patch_is_idempotent(document: JsonObject, patch: JsonObject) -> None:
    once = apply_merge_patch(document, patch)
    assert apply_merge_patch(once, patch) == once


@property_settings(120)
@given(documents, patches, patches)
def test_composed_patch_equals_sequential_patches(document: JsonObject, first: JsonObject, second: JsonObject) -> None:
    composed = compose(first, second)
    assume(composed is not None)
    assert apply_merge_patch(document, composed) == apply_merge_patch(apply_merge_patch(document, first), second)


@property_settings(80)
@given(documents, patches)
def test_nulls_delete_and_other_fields_are_unchanged(document: JsonObject, patch: JsonObject) -> None:
    before, original_patch = copy.deepcopy(document), copy.deepcopy(patch)
    result = apply_merge_patch(document, patch)
    assert (document, patch) == (before, original_patch)
    assert not has_null(result)
    for name in before.keys() - patch.keys():
        assert result[name] == before[name]
    assert apply_merge_patch(document, {}) == document
