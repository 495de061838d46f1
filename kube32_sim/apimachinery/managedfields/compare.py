"""Which fields an object has, and in which two objects differ, by their shape.

Absent is not null: a field that comes or goes counts with everything in it, a list or map that merely fills or empties
only with what comes or goes in it.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    MEMBER,
    FieldSet,
    field,
    key_element,
    value_element,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.types import JsonObject

ItemIndex = dict[str, list[Any]]
_SCALAR_TYPES = frozenset((str, int))
"""Classes of key values by which elements are remembered: of others, one equals another that is written otherwise."""
ELEMENT_CACHE_SIZE = 1024
"""How many elements a list's shape remembers."""
_ABSENT = object()
_NO_FIELDS: dict[str, tuple[str, Shape]] = {}


def path_element(shape: Shape, item: Any) -> str | None:
    """The path element of a list's item; None where it has nothing that tells it from others."""
    if shape.kind == SET:
        return value_element(item)
    if not isinstance(item, dict):
        return None
    names = shape.keys
    known: Any = item.get(names[0]) if len(names) == 1 else tuple(map(item.get, names))
    if known.__class__ is str or (known.__class__ is tuple and _SCALAR_TYPES.issuperset(map(type, known))):
        found = shape.elements.get(known)
        if found is not None:
            return found
        made = _compute_element(shape, item)
        if made is not None:
            if len(shape.elements) >= ELEMENT_CACHE_SIZE:
                shape.elements.clear()
            shape.elements[known] = made
        return made
    return _compute_element(shape, item)


def _compute_element(shape: Shape, item: JsonObject) -> str | None:
    keys = {name: item[name] for name in shape.keys if name in item}
    for name, default in shape.defaults.items():
        keys.setdefault(name, default)
    return key_element(keys) if keys else None


def index_items(shape: Shape, values: Any) -> ItemIndex:
    """Path element -> the items of a list that it stands for: more than one where the list repeats itself."""
    found: ItemIndex = {}
    for item in values or ():
        element = path_element(shape, item)
        if element is not None:
            found.setdefault(element, []).append(item)
    return found


def _index_unique_items(shape: Shape, values: Any) -> dict[str, Any] | None:
    """Path element -> item; None where the list repeats itself."""
    found: dict[str, Any] = {}
    for item in values or ():
        element = path_element(shape, item)
        if element is None or element in found:
            return None
        found[element] = item
    return found


def effective_kind(shape: Shape, value: Any) -> int:
    """The kind by which a value is walked: that of its shape, where it is what its shape says."""
    kind = shape.kind
    if kind == FREE:
        return MAP if isinstance(value, dict) else LEAF
    if kind == MAP:
        return MAP if isinstance(value, dict) else LEAF
    if kind in (KEYED, SET):
        return kind if isinstance(value, list) else LEAF
    return kind


def child_shape(shape: Shape, name: str) -> Shape:
    """What is under a name in a map; what nobody foresaw is free."""
    return (shape.child(name) if shape.kind == MAP else None) or FREE_SHAPE


def collect_fields(shape: Shape, value: Any) -> FieldSet:
    """Everything in a value that came or went as a whole, as what is below its path element; `{}`: it alone."""
    if not value:
        return EMPTY_SET
    kind = effective_kind(shape, value)
    if kind == LEAF:
        return EMPTY_SET
    made: FieldSet = {MEMBER: EMPTY_SET}
    if kind == MAP:
        fields = shape.fields if shape.kind == MAP else {}
        if not fields and shape.item is not None and shape.item.kind == LEAF:
            return made | {"f:" + name: EMPTY_SET for name in value}
        for name, item in value.items():
            entry = fields.get(name)
            if entry is None:
                made[field(name)] = collect_fields(shape.item or FREE_SHAPE, item)
            elif entry[1].kind == LEAF:
                made[entry[0]] = EMPTY_SET
            else:
                made[entry[0]] = collect_fields(entry[1], item)
        return made
    for element, items in index_items(shape, value).items():
        made[element] = collect_fields(shape.item or FREE_SHAPE, items[0]) if len(items) == 1 else EMPTY_SET
    return made if len(made) > 1 else EMPTY_SET


def compare_values(shape: Shape, old: Any, new: Any) -> tuple[FieldSet, FieldSet]:
    """(what is new or another in the second of two lists or maps, what only the first has), below their path."""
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
        if before is value or before == value:
            continue
        element, child = fields.get(name) or ("f:" + name, child_shape(shape, name))
        if before is _ABSENT:
            changed[element] = collect_fields(child, value)
        elif child.kind == LEAF:
            changed[element] = EMPTY_SET
        else:
            _compare(child, element, before, value, changed, removed)
    for name, value in old.items():
        if name not in new:
            removed[field(name)] = collect_fields(child_shape(shape, name), value)


def _compare_lists(shape: Shape, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    before, after = _index_unique_items(shape, old), _index_unique_items(shape, new)
    if before is None or after is None:
        _compare_repeated(shape, index_items(shape, old), index_items(shape, new), changed, removed)
        return
    item = shape.item or FREE_SHAPE
    for element, value in after.items():
        there = before.get(element, _ABSENT)
        if there is _ABSENT:
            changed[element] = collect_fields(item, value)
        elif there is not value and there != value:
            _compare(item, element, there, value, changed, removed)
    for element, value in before.items():
        if element not in after:
            removed[element] = collect_fields(item, value)


def _compare_repeated(shape: Shape, old: ItemIndex, new: ItemIndex, changed: FieldSet, removed: FieldSet) -> None:
    """Lists of which one repeats itself: items of the same element are one, which changes as a whole."""
    item = shape.item or FREE_SHAPE
    for element, there in new.items():
        before = old.get(element, [])
        if len(before) <= 1 and len(there) == 1:
            if not before:
                changed[element] = collect_fields(item, there[0])
            elif before[0] != there[0]:
                _compare(item, element, before[0], there[0], changed, removed)
        elif len(there) == 1:
            changed[element] = collect_fields(item, there[0])
            removed[element] = EMPTY_SET
        elif before != there:
            changed[element] = EMPTY_SET
            if len(before) == 1:
                removed[element] = collect_fields(item, before[0])
    for element, before in old.items():
        if element not in new:
            removed[element] = collect_fields(item, before[0]) if len(before) == 1 else EMPTY_SET


def _compare(shape: Shape, element: str, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    """Two values that are not the same."""
    kinds = {effective_kind(shape, value) for value in (old, new) if value is not None}
    if len(kinds) != 1 or LEAF in kinds or not (old or new):
        changed[element] = EMPTY_SET
        if len(kinds) == 2:
            _compare_type_change(shape, element, old, new, changed, removed)
        return
    more, less = compare_values(shape, old, new)
    if more:
        changed[element] = more
    if less:
        removed[element] = less


def _compare_type_change(shape: Shape, element: str, old: Any, new: Any, changed: FieldSet, removed: FieldSet) -> None:
    """What was in a map that became something else is gone, what is in one that came of something else is new."""
    if effective_kind(shape, new) == MAP:
        changed[element] = collect_fields(shape, new)
    elif effective_kind(shape, old) == MAP and old:
        removed[element] = {name: node for name, node in collect_fields(shape, old).items() if name != MEMBER}


def to_field_set(shape: Shape, value: Any) -> FieldSet:
    """The fields that an applied list or map says something about, below its path."""
    made: FieldSet = {}
    if isinstance(value, dict):
        for name, item in value.items():
            named = shape.kind == MAP and name in shape.fields
            node = _child_field_set(child_shape(shape, name), item, member=item is None or item == {} or not named)
            if node is not None:
                made[field(name)] = node
        return made
    for element, items in index_items(shape, value).items():
        node = _child_field_set(shape.item or FREE_SHAPE, items[0], member=True) if len(items) == 1 else None
        made[element] = EMPTY_SET if node is None else node
    return made


def _child_field_set(shape: Shape, value: Any, *, member: bool) -> FieldSet | None:
    if effective_kind(shape, value) == LEAF:
        return EMPTY_SET
    node = to_field_set(shape, value)
    if not node:
        return EMPTY_SET if member else None
    return {MEMBER: EMPTY_SET, **node} if member else node


def include_struct_members(shape: Shape, fields: FieldSet) -> FieldSet:
    """The set, and of what it holds something of, the fields of structs themselves."""
    made: FieldSet = {}
    for element, node in fields.items():
        if not node:
            made[element] = node
            continue
        inner, named = FREE_SHAPE, False
        if element[:2] == "f:":
            name = element[2:]
            inner, named = child_shape(shape, name), shape.kind == MAP and name in shape.fields
        elif shape.kind == KEYED and shape.item is not None:
            inner = shape.item
        made[element] = {MEMBER: EMPTY_SET} if named else {}
        made[element] |= include_struct_members(inner, node)
    return made
