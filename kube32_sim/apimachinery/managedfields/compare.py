"""Compute the field set of an object and the differences between two objects.

An absent field differs from a null one. Adding or removing a field affects the field and all of its children. Filling
or emptying an existing list or map affects only the children.
"""

from itertools import filterfalse
from typing import Any

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    MEMBER,
    FieldSet,
    build_field_element,
    build_key_element,
    build_value_element,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.types import JsonObject

ItemIndex = dict[str, list[Any]]
_SCALAR_TYPES = frozenset((str, int))  # safe as cache keys, unlike bool and float: True == 1 == 1.0

_ABSENT = object()
_NO_FIELDS: dict[str, tuple[str, Shape]] = {}


def build_path_element(shape: Shape, item: Any) -> str | None:
    """Return the path element that identifies a list item, or None if the item has no keys."""
    if shape.kind == SET:
        return build_value_element(item)
    if not isinstance(item, dict):
        return None
    names = shape.keys
    key: Any = item.get(names[0]) if len(names) == 1 else tuple(map(item.get, names))
    if key.__class__ is str or (key.__class__ is tuple and _SCALAR_TYPES.issuperset(map(type, key))):
        cached = shape.element_cache.get(key)
        if cached is not None:
            return cached
        element = _compute_path_element(shape, item)
        if element is not None:
            shape.element_cache[key] = element
        return element
    return _compute_path_element(shape, item)


def _compute_path_element(shape: Shape, item: JsonObject) -> str | None:
    keys = {name: item[name] for name in shape.keys if name in item}
    for name, default in shape.defaults.items():
        keys.setdefault(name, default)
    return build_key_element(keys) if keys else None


def index_items(shape: Shape, values: Any) -> ItemIndex:
    """Group the items of a list by path element. Duplicates share an entry."""
    index: ItemIndex = {}
    for item in values or ():
        element = build_path_element(shape, item)
        if element is not None:
            index.setdefault(element, []).append(item)
    return index


def _index_unique_items(shape: Shape, values: Any) -> dict[str, Any] | None:
    """Index the items of a list by path element, or return None if a key is missing or duplicated."""
    index: dict[str, Any] = {}
    for item in values or ():
        element = build_path_element(shape, item)
        if element is None or element in index:
            return None
        index[element] = item
    return index


def get_effective_kind(shape: Shape, value: Any) -> int:
    """Return how to traverse `value`: as a MAP, KEYED, SET or LEAF. A value that does not fit `shape` is a LEAF."""
    if isinstance(value, dict):
        return MAP if shape.kind in (FREE, MAP) else LEAF
    return shape.kind if isinstance(value, list) and shape.kind in (KEYED, SET) else LEAF


def get_child_shape(shape: Shape, name: str) -> Shape:
    """Return the shape of a map entry, or `FREE_SHAPE` if the schema does not declare it."""
    return (shape.get_child(name) if shape.kind == MAP else None) or FREE_SHAPE


def collect_fields(shape: Shape, value: Any) -> FieldSet:
    """Return a field set node that contains a value and all of its descendants.

    An atomic or empty value produces a leaf node, which is an empty dict.
    """
    if not value:
        return EMPTY_SET
    kind = get_effective_kind(shape, value)
    if kind == LEAF:
        return EMPTY_SET
    result: FieldSet = {MEMBER: EMPTY_SET}
    if kind == MAP:
        fields = shape.fields if shape.kind == MAP else {}
        if not fields and shape.item is not None and shape.item.kind == LEAF:
            return result | {"f:" + name: EMPTY_SET for name in value}
        for name, item in value.items():
            entry = fields.get(name)
            if entry is None:
                result[build_field_element(name)] = collect_fields(shape.item or FREE_SHAPE, item)
            elif entry[1].kind == LEAF:
                result[entry[0]] = EMPTY_SET
            else:
                result[entry[0]] = collect_fields(entry[1], item)
        return result
    for element, items in index_items(shape, value).items():
        result[element] = collect_fields(shape.item or FREE_SHAPE, items[0]) if len(items) == 1 else EMPTY_SET
    return result if len(result) > 1 else EMPTY_SET


def compare_values(shape: Shape, old: Any, new: Any) -> tuple[FieldSet, FieldSet]:
    """Compare two lists or maps and return (added or changed fields, removed fields)."""
    changed: FieldSet = {}
    removed: FieldSet = {}
    if isinstance(new, dict) or isinstance(old, dict):
        _compare_maps(shape, old or {}, new or {}, changed, removed)
    else:
        _compare_lists(shape, old, new, changed, removed)
    return changed, removed


def _compare_maps(shape: Shape, old: JsonObject, new: JsonObject, changed: FieldSet, removed: FieldSet) -> None:
    fields = shape.fields if shape.kind == MAP else _NO_FIELDS
    for name, value in new.items():
        before = old.get(name, _ABSENT)
        if before is value or is_json_equal(before, value):
            continue
        element, child = fields.get(name) or ("f:" + name, get_child_shape(shape, name))
        if child.kind == LEAF:
            changed[element] = EMPTY_SET
        elif before is _ABSENT:
            changed[element] = collect_fields(child, value)
        else:
            _record_differences(child, element, before, value, changed, removed)
    for name in filterfalse(new.__contains__, old):
        element, child = fields.get(name) or (build_field_element(name), get_child_shape(shape, name))
        removed[element] = collect_fields(child, old[name])


def _compare_lists(shape: Shape, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    before = _index_unique_items(shape, old)
    after = _index_unique_items(shape, new)
    if before is None or after is None:
        _compare_lists_with_duplicates(shape, index_items(shape, old), index_items(shape, new), changed, removed)
        return
    item = shape.item or FREE_SHAPE
    for element, value in after.items():
        previous = before.get(element, _ABSENT)
        if previous is _ABSENT:
            changed[element] = collect_fields(item, value)
        elif previous is not value and not is_json_equal(previous, value):
            _record_differences(item, element, previous, value, changed, removed)
    for element, value in before.items():
        if element not in after:
            removed[element] = collect_fields(item, value)


def _compare_lists_with_duplicates(
    shape: Shape, old: ItemIndex, new: ItemIndex, changed: FieldSet, removed: FieldSet
) -> None:
    """Compare lists that contain duplicates, treating items with the same key as one atomic value."""
    item = shape.item or FREE_SHAPE
    for element, after in new.items():
        before = old.get(element, [])
        if len(before) <= 1 and len(after) == 1:
            if not before:
                changed[element] = collect_fields(item, after[0])
            elif not is_json_equal(before[0], after[0]):
                _record_differences(item, element, before[0], after[0], changed, removed)
        elif len(after) == 1:
            changed[element] = collect_fields(item, after[0])
            removed[element] = EMPTY_SET
        elif not is_json_equal(before, after):
            changed[element] = EMPTY_SET
            if len(before) == 1:
                removed[element] = collect_fields(item, before[0])
    for element, before in old.items():
        if element not in new:
            removed[element] = collect_fields(item, before[0]) if len(before) == 1 else EMPTY_SET


def _record_differences(shape: Shape, element: str, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    """Record the differences between two unequal values in `changed` and `removed`."""
    # If one value is null, traverse both with the kind of the non-null value.
    old_kind = get_effective_kind(shape, new if old is None else old)
    new_kind = old_kind if new is None else get_effective_kind(shape, new)
    if old_kind != new_kind or new_kind == LEAF or not (old or new):
        changed[element] = EMPTY_SET
        if old_kind != new_kind:
            _record_type_change(shape, element, old, new, changed, removed)
        return
    changed_children, removed_children = compare_values(shape, old, new)
    if changed_children:
        changed[element] = changed_children
    if removed_children:
        removed[element] = removed_children


def _record_type_change(shape: Shape, element: str, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    """Record a map's children as added or removed when a value changes type to or from a map."""
    if get_effective_kind(shape, new) == MAP:
        changed[element] = collect_fields(shape, new)
    elif get_effective_kind(shape, old) == MAP and old:
        removed[element] = {name: node for name, node in collect_fields(shape, old).items() if name != MEMBER}


def to_field_set(shape: Shape, value: Any) -> FieldSet:
    """Return the set of fields that are specified in a list or map from an apply configuration."""
    result: FieldSet = {}
    if isinstance(value, dict):
        for name, item in value.items():
            named = shape.kind == MAP and name in shape.fields
            node = _build_child_field_set(
                get_child_shape(shape, name), item, member=item is None or item == {} or not named
            )
            if node is not None:
                result[build_field_element(name)] = node
        return result
    for element, items in index_items(shape, value).items():
        node = _build_child_field_set(shape.item or FREE_SHAPE, items[0], member=True) if len(items) == 1 else None
        result[element] = EMPTY_SET if node is None else node
    return result


def _build_child_field_set(shape: Shape, value: Any, *, member: bool) -> FieldSet | None:
    if get_effective_kind(shape, value) == LEAF:
        return EMPTY_SET
    node = to_field_set(shape, value)
    if not node:
        return EMPTY_SET if member else None
    return {MEMBER: EMPTY_SET, **node} if member else node


def include_struct_members(shape: Shape, fields: FieldSet) -> FieldSet:
    """Return a copy of `fields` in which every struct field that has children is itself a member."""
    result: FieldSet = {}
    for element, node in fields.items():
        if not node:
            result[element] = node
            continue
        inner = FREE_SHAPE
        named = False
        if element[:2] == "f:":
            name = element[2:]
            inner = get_child_shape(shape, name)
            named = shape.kind == MAP and name in shape.fields
        elif shape.kind == KEYED and shape.item is not None:
            inner = shape.item
        result[element] = {MEMBER: EMPTY_SET} if named else {}
        result[element] |= include_struct_members(inner, node)
    return result
