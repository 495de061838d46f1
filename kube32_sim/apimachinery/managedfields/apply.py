"""Server-side apply: merge a configuration into an object, detect conflicts and prune released fields.

What the manager applied before and no longer does goes, unless somebody else owns it too; what it applies anew and
others own is a conflict, unless it is the same or forced.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Any

from kube32_sim.apimachinery.errors import MAX_FIELD_ERRORS, ApiError
from kube32_sim.apimachinery.managedfields.compare import (
    child_shape,
    effective_kind,
    include_struct_members,
    index_items,
    path_element,
    to_field_set,
)
from kube32_sim.apimachinery.managedfields.entries import APPLY, ManagedFields, Manager, VersionedSet
from kube32_sim.apimachinery.managedfields.fieldset import (
    MEMBER,
    FieldSet,
    difference,
    field,
    format_path,
    from_path,
    intersection,
    iter_paths,
    union,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.managedfields.update import (
    Conflicts,
    ManagedWrite,
    VersionConverter,
    diff_versions,
    revoke_ownership,
)
from kube32_sim.apimachinery.types import JsonObject


def merge_values(shape: Shape, live: Any, config: Any) -> Any:
    """`live` with what `config` says: maps and lists with keys item by item, everything else as a whole.

    Null says nothing of a map or list whose fields or items are managed by themselves, and is a value elsewhere.
    """
    if config is None:
        return live if live and effective_kind(shape, live) != LEAF else None
    kinds = {effective_kind(shape, value) for value in (live, config) if value is not None}
    if len(kinds) != 1 or LEAF in kinds or not (live or config):
        return config
    if MAP in kinds:
        return _merge_maps(shape, live or {}, config)
    return _merge_lists(shape, live or [], config)


def _merge_maps(shape: Shape, live: JsonObject, config: JsonObject) -> JsonObject:
    made = dict(live)
    for name, value in config.items():
        made[name] = merge_values(child_shape(shape, name), live[name], value) if name in live else value
    return made


def _merge_lists(shape: Shape, live: Sequence[Any], config: Sequence[Any]) -> list[Any]:
    """In the order of `config`; items that only the live object has stay behind the one they follow there.

    An item that the live list repeats counts for nothing: what is applied takes the place of all.
    """
    there = index_items(shape, live)
    ours, theirs = ([path_element(shape, one) for one in values] for values in (config, live))
    wanted, done = set(ours), set[str | None]()
    shared = [element for element in reversed(ours) if element in there]
    made: list[Any] = []
    left = right = 0
    while left < len(theirs) or right < len(ours):
        element = theirs[left] if left < len(theirs) else None
        turn = ours[right] if right < len(ours) else None
        if left < len(theirs) and element not in wanted:
            made.append(live[left])
            left += 1
            continue
        if element != turn and None not in (element, turn) and shared and shared[-1] != element:
            left += 1  # an item of both, whose turn comes later
            continue
        if element is not None and (element == turn or element in done):
            left += 1
        if turn is not None:
            found = there.get(turn, ())
            value = config[right]
            made.append(merge_values(shape.item or FREE_SHAPE, found[0], value) if len(found) == 1 else value)
            done.add(turn)
            right += 1
            if shared and shared[-1] == turn:
                shared.pop()
    return made


def remove_fields(shape: Shape, value: Any, fields: FieldSet) -> Any:
    """A map or list without the fields of a set; None where nothing is left of it."""
    kind = effective_kind(shape, value)
    if not value:
        return value
    if kind == MAP:
        return _remove_from_map(shape, value, fields) or None
    if kind in (KEYED, SET):
        return _remove_from_list(shape, value, fields) or None
    return None if isinstance(value, list | dict) else value


def _is_member(node: FieldSet) -> bool:
    return not node or MEMBER in node


def _remove_from_map(shape: Shape, value: JsonObject, fields: FieldSet) -> JsonObject:
    made = {}
    for name, item in value.items():
        node = fields.get(field(name))
        if node is None:
            made[name] = item
        elif not _is_member(node):
            made[name] = remove_fields(child_shape(shape, name), item, node)
    return made


def _remove_from_list(shape: Shape, value: Sequence[Any], fields: FieldSet) -> list[Any]:
    made = []
    for item in value:
        node = fields.get(path_element(shape, item) or "")
        if node is None:
            made.append(item)
        elif not _is_member(node):
            made.append(remove_fields(shape.item or FREE_SHAPE, item, node))
    return made


_NAME = from_path((field("metadata"), field("name")))
"""Every configuration says it, and nobody owns it: what it is in is not given up with the last thing else in it."""


class ApplyConflictError(Exception):
    """Others own fields that are applied with other values."""

    def __init__(self, conflicts: Conflicts) -> None:
        super().__init__("conflict")
        self.conflicts = conflicts


def apply_config(
    write: ManagedWrite, owners: ManagedFields, live: JsonObject, config: JsonObject, *, force: bool
) -> tuple[JsonObject | None, ManagedFields]:
    """(the object wanted, None where it is the live one; its owners).  Raises ApplyConflictError.

    All objects are without managedFields and in the version of the request; config has been checked (see `validation`).
    """
    manager = Manager(write.manager, APPLY, "", write.subresource)
    last = owners.get(manager)
    fields = write.field_filter.apply(to_field_set(write.shape, config))
    own = VersionedSet(fields, write.version, last.time if last is not None else "")
    made = merge_values(write.shape, live, config)
    if last is not None and (last.version != write.version or difference(last.fields, fields)):
        said = own._replace(fields=union(fields, _NAME))
        made = _prune(write, made, {**owners, manager: said}, last)
    wanted = {**owners, manager: own}
    found = diff_versions(write, wanted, live, made)
    left, conflicts = revoke_ownership(wanted, found, manager)
    if conflicts and not force:
        raise ApplyConflictError(conflicts)
    if made == live:
        return None, left
    if manager in left:
        left[manager] = left[manager]._replace(time=write.now)
    return made, left


def _prune(write: ManagedWrite, made: JsonObject, owners: ManagedFields, last: VersionedSet) -> JsonObject:
    """Without what only this manager had applied, and does no longer."""
    shape = write.versions.shape(last.version)
    if shape is None:
        return made
    made = write.versions.convert(made, write.version, last.version)
    before = include_struct_members(shape, last.fields)
    pruned = remove_fields(shape, made, before) or {}
    pruned = _add_back_owned(write.versions, last.version, made, pruned, owners)
    everything, left = (include_struct_members(shape, to_field_set(shape, one)) for one in (made, pruned))
    pruned = remove_fields(shape, made, intersection(difference(everything, left), before)) or {}
    return write.versions.convert(pruned, last.version, write.version)


def _add_back_owned(
    versions: VersionConverter, version: str, made: JsonObject, pruned: JsonObject, owners: ManagedFields
) -> JsonObject:
    """With what was taken out put back where somebody owns it, this manager's new configuration included."""
    by_version: dict[str, FieldSet] = {}
    for entry in owners.values():
        by_version[entry.version] = union(by_version.get(entry.version, {}), entry.fields)
    for other in sorted(by_version, key=lambda one: one != version):
        shape = versions.shape(other)
        if shape is not None:
            there, left = (versions.convert(obj, version, other) for obj in (made, pruned))
            pruned = versions.convert(_add_back_fields(shape, there, left, by_version[other]), other, version)
    return pruned


def _add_back_fields(shape: Shape, made: JsonObject, pruned: JsonObject, fields: FieldSet) -> JsonObject:
    everything, left = (include_struct_members(shape, to_field_set(shape, one)) for one in (made, pruned))
    kept = union(left, include_struct_members(shape, fields))
    return remove_fields(shape, made, difference(everything, kept)) or {}


def conflict_error(conflicts: Conflicts) -> ApiError:
    """409, with a cause for each field, or for as many as anybody reads."""
    managers = sorted(conflicts, key=Manager.identifier)
    fields = ((manager, path) for manager in managers for path in iter_paths(conflicts[manager]))
    told = [(manager.describe(), format_path(path)) for manager, path in islice(fields, MAX_FIELD_ERRORS)]
    causes = [
        {"reason": "FieldManagerConflict", "message": f"conflict with {who}", "field": path} for who, path in told
    ]
    return ApiError(409, "Conflict", _format_conflicts(told), {"causes": causes})


def _format_conflicts(told: list[tuple[str, str]]) -> str:
    if len(told) == 1:
        who, path = told[0]
        return f"Apply failed with 1 conflict: conflict with {who}: {path}"
    lines: list[str] = []
    count = f"at least {len(told)}" if len(told) == MAX_FIELD_ERRORS else str(len(told))
    for who in dict.fromkeys(who for who, _ in told):
        lines.append(f"conflicts with {who}:")
        lines += [f"- {path}" for other, path in told if other == who]
    return f"Apply failed with {count} conflicts: " + "\n".join(lines)


def exclude_allowed(conflicts: Conflicts, allowed: FieldSet) -> Conflicts:
    """The conflicts about other fields than those allowed."""
    left = {manager: difference(fields, allowed) for manager, fields in conflicts.items()}
    return {manager: fields for manager, fields in left.items() if fields}
