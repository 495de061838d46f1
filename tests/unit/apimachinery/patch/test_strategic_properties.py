"""Property tests for strategic merge patch on built-in kinds."""

import copy
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.patch import apply_merge_patch, apply_strategic_merge_patch
from kube32_sim.apimachinery.patch.strategic import PatchMeta, lookup_patch_meta
from kube32_sim.apimachinery.types import JsonObject
from tests.support.properties import objects, property_settings
from tests.unit.apimachinery.patch.helpers import difference

POD_SPEC = "io.k8s.api.core.v1.PodSpec"
KINDS = (
    POD_SPEC,
    "io.k8s.api.core.v1.Service",
    "io.k8s.api.core.v1.ServiceAccount",
    "io.k8s.api.core.v1.NodeStatus",
    "io.k8s.api.apps.v1.Deployment",
    "io.k8s.api.batch.v1.JobSpec",
    "io.k8s.api.networking.v1.NetworkPolicy",
    "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta",
)
kinds = st.sampled_from(KINDS)


def strategic_difference(old: JsonObject, new: JsonObject, key: str) -> JsonObject:
    """Compute the patch from `old` to `new` as kubectl does, including deletion and ordering directives."""
    result: JsonObject = dict.fromkeys(old.keys() - new.keys())
    for name, value in new.items():
        before, meta = old.get(name), lookup_patch_meta(key).get(name, PatchMeta())
        if isinstance(value, dict) and isinstance(before, dict):
            inner = strategic_difference(before, value, meta.key)
            if inner:
                result[name] = inner
        elif isinstance(value, list) and isinstance(before, list) and meta.merge and value != before:
            result |= list_difference(name, before, value, meta)
        elif value != before or name not in old:
            result[name] = value
    return result


def list_difference(name: str, old: list[Any], new: list[Any], meta: PatchMeta) -> JsonObject:
    if not meta.merge_key:
        added, removed = [item for item in new if item not in old], [item for item in old if item not in new]
        parts = {name: added, f"$deleteFromPrimitiveList/{name}": removed, f"$setElementOrder/{name}": new}
        return {part: items for part, items in parts.items() if items}
    before = {item[meta.merge_key]: item for item in old}
    order = [{meta.merge_key: item[meta.merge_key]} for item in new]
    items = []
    for item in new:
        item_key = {meta.merge_key: item[meta.merge_key]}
        old_item = before.get(item[meta.merge_key])
        changed = item if old_item is None else strategic_difference(old_item, item, meta.key)
        if changed:
            items.append(changed | item_key)
    new_keys = {item[meta.merge_key] for item in new}
    items += [{"$patch": "delete", meta.merge_key: old_key} for old_key in before if old_key not in new_keys]
    return {name: items, f"$setElementOrder/{name}": order}


@property_settings(80)
@given(kinds, st.data())
def test_patching_object_with_itself_is_a_noop(key: str, data: st.DataObject) -> None:
    obj = data.draw(objects(key))
    assert apply_strategic_merge_patch(obj, obj, key) == obj
    assert apply_strategic_merge_patch(obj, {}, key) == obj


@property_settings(80)
@given(kinds, st.data())
def test_strategic_patch_equals_merge_patch_without_lists(key: str, data: st.DataObject) -> None:
    old, new = data.draw(objects(key, lists=False)), data.draw(objects(key, lists=False))
    patch = difference(old, new)
    assert apply_strategic_merge_patch(old, patch, key) == apply_merge_patch(old, patch) == new
    assert apply_strategic_merge_patch(old, new, key) == apply_merge_patch(old, new)


@property_settings(120)
@given(kinds, st.data())
def test_kubectl_style_patch_turns_old_into_new(key: str, data: st.DataObject) -> None:
    old, new = data.draw(objects(key)), data.draw(objects(key))
    before = copy.deepcopy(old)
    patch = strategic_difference(old, new, key)
    result = apply_strategic_merge_patch(old, patch, key)
    assert (result, old) == (new, before)
    assert apply_strategic_merge_patch(result, patch, key) == new


@property_settings(60)
@given(st.data())
def test_merge_updates_matching_items_and_keeps_others(data: st.DataObject) -> None:
    spec = {"containers": [{"name": name, "image": "old"} for name in data.draw(st.permutations(["a", "b", "c"]))]}
    desired = data.draw(st.lists(st.sampled_from(["a", "b", "c", "d", "e"]), unique=True, max_size=4))
    result = apply_strategic_merge_patch(
        spec, {"containers": [{"name": name, "image": "new"} for name in desired]}, POD_SPEC
    )
    images = {item["name"]: item["image"] for item in result["containers"]}
    assert images == {"a": "old", "b": "old", "c": "old"} | dict.fromkeys(desired, "new")
    untouched = [item["name"] for item in result["containers"] if item["name"] not in desired]
    assert untouched == [item["name"] for item in spec["containers"] if item["name"] not in desired]
    assert [item["name"] for item in result["containers"] if item["name"] in desired] == desired


@property_settings(60)
@given(st.permutations(["a", "b", "c", "d"]), st.permutations(["a", "b", "c", "d"]))
def test_set_element_order_determines_order(current: list[str], desired: list[str]) -> None:
    spec = {"containers": [{"name": name} for name in current]}
    patch = {"$setElementOrder/containers": [{"name": name} for name in desired]}
    result = apply_strategic_merge_patch(spec, patch, POD_SPEC)
    assert [item["name"] for item in result["containers"]] == desired


@pytest.mark.slow
@property_settings(60)
@given(st.data())
def test_three_way_merge_preserves_fields_set_by_others(data: st.DataObject) -> None:
    """Like kubectl apply, compute deletions from the last applied config and changes from the live object."""
    applied, desired = data.draw(objects(POD_SPEC)), data.draw(objects(POD_SPEC))
    others = {"nodeName": "theirs", "containers": [{"name": "theirs", "image": "i"}]}
    live = apply_strategic_merge_patch(
        {name: applied[name] for name in applied if name != "nodeName"}, others, POD_SPEC
    )
    desired = {name: value for name, value in desired.items() if name not in ("nodeName", "containers")}
    applied = {name: value for name, value in applied.items() if name not in ("nodeName", "containers")}
    deletions = dict.fromkeys(applied.keys() - desired.keys())
    result = apply_strategic_merge_patch(
        live, deletions | strategic_difference(live, live | desired, POD_SPEC), POD_SPEC
    )
    assert result["nodeName"] == "theirs"
    assert any(item == {"name": "theirs", "image": "i"} for item in result["containers"])
    assert {name: result[name] for name in desired} == desired
    assert not deletions.keys() & result.keys()


@pytest.mark.parametrize("key", KINDS)
def test_sampled_kinds_have_patch_metadata(key: str) -> None:
    assert lookup_patch_meta(key)
